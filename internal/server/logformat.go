package server

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/consensus"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/cluster/identity"
	"github.com/ctl-sh/ctl/internal/server/fsm"
	"github.com/ctl-sh/ctl/internal/state/clusterinfo"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// formatInterval is how often the leader polls the servers that support only an older log format.
const formatInterval = 5 * time.Second

// logFormatManager manages the cluster's log format: the newest one that all its servers support. It keeps commands out
// of the log that an older server could not apply.
type logFormatManager struct {
	db            *store.DB
	log           *slog.Logger
	node          *consensus.Node
	servers       func() ([]gossip.Server, <-chan struct{})
	apply         func(ctx context.Context, typ uint8, body codec.Message) (any, error)
	fetchProgress func(ctx context.Context, s gossip.Server) (*logProgress, error)
	outdated      watchable.Value[[]string] // names of the servers that support only an older format
}

// firstCommandOfTerm returns the command with which a leader starts its term. It contains the cluster ID, if there is
// one, so that every log identifies its cluster from the beginning.
func (s *Server) firstCommandOfTerm() []byte {
	id := s.cfg.Identity.Get()
	if !id.Strict {
		return []byte{fsm.TypeNoop}
	}
	entry, err := codec.EncodeEntry(clusterinfo.TypeChange, &clusterinfo.Change{ID: id.Cluster, Format: 1})
	if err != nil {
		s.log.Error("failed to encode the cluster ID", "error", err)
		return []byte{fsm.TypeNoop}
	}
	return entry
}

// checkCommandSupported fails with Unsupported if some server in the cluster may not support the command, or a field
// of its body, yet. A new leader needs a moment to find out, especially in a new cluster; the check waits for it.
func (f *logFormatManager) checkCommandSupported(ctx context.Context, typ uint8, body codec.Message) error {
	need, ok := f.db.CommandFormat(typ)
	if !ok {
		return failure.Newf(failure.Internal, "no module declares command type %d", typ)
	}
	switch b := body.(type) {
	case store.Extended:
		need = max(need, b.RequiredFormat())
	case *store.Stage: // an older server would reject the rows, and so miss the restore
		need = max(need, f.db.TableFormat(b.Table))
	}
	if need == 0 || typ == clusterinfo.TypeChange {
		return nil
	}
	var limit <-chan time.Time
	for {
		outdated, changed := f.outdated.Watch()
		tx, _ := f.db.Read()
		info, err := clusterinfo.Get(nil, tx)
		if err != nil || info.Format >= need {
			return err
		}
		if len(outdated) > 0 {
			return upgradeRequiredError(strings.Join(outdated, ", "))
		}
		if limit == nil {
			limit = time.After(2 * rpcTimeout)
		}
		select {
		case <-changed:
		case <-limit:
			return upgradeRequiredError("the older servers")
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

func upgradeRequiredError(outdatedServers string) error {
	return failure.Newf(failure.Unsupported, "not all servers support this feature yet; upgrade %s", outdatedServers)
}

// runFormatUpgrades is the leader task that raises the cluster's log format to the newest one that all servers in the
// Raft configuration support. This also assigns an ID to a cluster that older servers created.
func (f *logFormatManager) runFormatUpgrades(ctx context.Context) error {
	for logged := ""; ; {
		tx, _ := f.db.Read()
		info, err := clusterinfo.Get(nil, tx)
		if err != nil || info.Format >= f.db.NewestFormat() {
			f.outdated.Set(nil)
			return err
		}
		common, outdated := f.newestCommonFormat(ctx)
		if common > info.Format {
			id := info.ID
			if id == "" {
				id = identity.NewClusterID()
			}
			if _, err := f.apply(ctx, clusterinfo.TypeChange, &clusterinfo.Change{ID: id, Format: common}); err != nil {
				return err
			}
			level := slog.LevelDebug // as in every new cluster
			if logged != "" {
				level = slog.LevelInfo
			}
			f.log.Log(ctx, level, "upgraded the log format now that all servers support it", "cluster", id, "format", common)
			continue
		}
		f.outdated.Set(outdated)
		if names := strings.Join(outdated, ", "); names != logged {
			f.log.Info("some servers run an older version or are not responding; requests that use newer features will be "+
				"rejected until those servers are upgraded or removed", "servers", names)
			logged = names
		}
		_, changed := f.servers()
		backoff.SleepUntilSignal(ctx, changed, formatInterval)
		if ctx.Err() != nil {
			return nil
		}
	}
}

// newestCommonFormat returns the newest log format that all servers in the Raft configuration support, and the names of
// the servers that support only an older one or do not respond.
func (f *logFormatManager) newestCommonFormat(ctx context.Context) (common uint64, outdated []string) {
	peers, _, err := f.node.Configuration()
	if err != nil {
		return 0, nil
	}
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	known, _ := f.servers()
	formats := make([]uint64, len(peers))
	var wg sync.WaitGroup
	for i, p := range peers {
		wg.Go(func() {
			server := gossip.Server{RaftID: p.ID, Addr: p.Address}
			if at := slices.IndexFunc(known, func(g gossip.Server) bool { return g.RaftID == p.ID }); at >= 0 {
				server = known[at] // it may have moved
			}
			if resp, err := f.fetchProgress(ctx, server); err == nil {
				formats[i] = resp.Format
			}
		})
	}
	wg.Wait()
	for i, p := range peers {
		if formats[i] >= f.db.NewestFormat() {
			continue
		}
		name := fmt.Sprintf("%s (%s)", p.ID, p.Address)
		if at := slices.IndexFunc(known, func(g gossip.Server) bool { return g.RaftID == p.ID }); at >= 0 {
			name = known[at].Name
		}
		outdated = append(outdated, name)
	}
	return slices.Min(formats), outdated
}
