package streamapi

import (
	"bytes"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/consensus"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/server/stream"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// Local is the source of the topics about the agent itself.
type Local interface {
	// Datacenter returns the agent's datacenter.
	Datacenter() string
	// Members returns the members of a pool and a channel that is closed when they change; no
	// members, and nil, if the agent is not in the pool.
	Members(wan bool) ([]gossip.Member, <-chan struct{})
	// Subscribe returns a subscription to new log lines.
	Subscribe(level string, json bool) (*logging.Subscription, error)
}

// Raft is the source of the topic about the servers.
type Raft interface {
	Leadership() *watchable.Value[consensus.Leadership]
	Configuration() ([]consensus.Server, uint64, error)
	Stats() map[string]string
}

// The topics that are not part of the replicated state.
const (
	membersTopic = "members"
	wanTopic     = "members:wan"
	raftTopic    = "raft"
	logPrefix    = "log:"
)

// isAgentTopic reports whether this agent produces the topic itself.
func (a *API) isAgentTopic(name string) bool {
	return name == membersTopic || name == wanTopic || strings.HasPrefix(name, logPrefix)
}

// streamAgentTopic sends one of this agent's topics until ctx is canceled.
func (a *API) streamAgentTopic(ctx context.Context, token, name string, o *frameWriter) error {
	auth, err := a.Authz.Resolve(ctx, token)
	if err != nil {
		return err
	}
	if level, ok := strings.CutPrefix(name, logPrefix); ok {
		return a.streamAgentLog(ctx, auth, name, level, o)
	}
	t := diffingTopic{name: name, rows: map[string][]byte{}}
	for {
		members, changed := a.Local.Members(name == wanTopic)
		rows := make(map[string]any, len(members))
		for i := range members {
			if auth.Allow(authz.Node, members[i].Name, authz.Read) {
				rows[members[i].Name] = &members[i]
			}
		}
		if err := t.sendChanges(rows, o); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
		}
	}
}

// diffingTopic is a topic whose rows are all read each time; only changed ones are sent.
type diffingTopic struct {
	name string
	rows map[string][]byte
	sent bool
}

func (t *diffingTopic) sendChanges(rows map[string]any, o *frameWriter) error {
	var buf []byte
	add := func(f stream.Frame) {
		f.Topic = t.name
		buf = f.Append(buf)
	}
	if !t.sent {
		add(stream.Frame{Type: stream.FrameReset, Reason: stream.ReasonStart})
	}
	for _, key := range slices.Sorted(maps.Keys(rows)) {
		b, err := json.Marshal(rows[key])
		if err != nil {
			return err
		}
		if !bytes.Equal(b, t.rows[key]) {
			t.rows[key] = b
			add(stream.Frame{Type: stream.FramePut, Key: key, Row: b})
		}
	}
	for _, key := range slices.Sorted(maps.Keys(t.rows)) {
		if _, ok := rows[key]; !ok {
			delete(t.rows, key)
			add(stream.Frame{Type: stream.FrameDel, Key: key})
		}
	}
	if !t.sent {
		add(stream.Frame{Type: stream.FrameReady})
		t.sent = true
	}
	if len(buf) == 0 {
		return nil
	}
	_, err := o.Write(buf)
	return err
}

// failTopicAndWait sends an error frame for a topic and blocks until ctx is canceled, so that the other topics
// continue.
func failTopicAndWait(ctx context.Context, name string, err error, o *frameWriter) error {
	if err := o.writeFrame(stream.Frame{Type: stream.FrameError, Topic: name, Kind: failure.KindOf(err).String(), Text: err.Error()}); err != nil {
		return err
	}
	<-ctx.Done()
	return ctx.Err()
}

func (a *API) streamAgentLog(ctx context.Context, auth authz.Authorizer, name, level string, o *frameWriter) error {
	if !auth.Allow(authz.Agent, a.NodeName, authz.Read) {
		return failTopicAndWait(ctx, name, failure.Newf(failure.PermissionDenied, "%s: token lacks permission '%s:%s' on %q", failure.TextPermissionDenied, authz.Agent, authz.Read, a.NodeName), o)
	}
	lines, err := a.Local.Subscribe(level, false)
	if err != nil {
		return failTopicAndWait(ctx, name, failure.Wrap(failure.BadRequest, err), o)
	}
	defer lines.Close()
	if err := o.writeFrame(stream.Frame{Type: stream.FrameReady, Topic: name}); err != nil {
		return err
	}
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case line, ok := <-lines.Lines():
			if !ok {
				return stream.ErrStopped
			}
			f := stream.Frame{Type: stream.FrameLine, Topic: name, Text: strings.TrimSuffix(string(line), "\n")}
			if err := o.writeFrame(f); err != nil {
				return err
			}
		}
	}
}

// raftPollInterval is the interval at which a stream reads the log indexes. A leader change is sent immediately.
const raftPollInterval = 250 * time.Millisecond

// raftRow is the only row of the raft topic.
type raftRow struct {
	Leader     string // the leader's ID
	LeaderAddr string
	Term       uint64
	Commit     uint64
	Applied    uint64
	LastLog    uint64
	Snapshot   uint64
	Servers    []raftServer
}

type raftServer struct {
	ID, Node, Address string
	Leader, Voter     bool
}

func (a *API) streamRaftStatus(ctx context.Context, token string, o *frameWriter) error {
	if err := authz.Require(ctx, a.Authz, token, authz.Operator, "", authz.Read); err != nil {
		return failTopicAndWait(ctx, raftTopic, err, o)
	}
	t := diffingTopic{name: raftTopic, rows: map[string][]byte{}}
	tick := time.NewTicker(raftPollInterval)
	defer tick.Stop()
	for {
		l, changed := a.Raft.Leadership().Watch()
		if err := t.sendChanges(map[string]any{raftTopic: a.buildRaftRow(l)}, o); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
		case <-tick.C:
		}
	}
}

func (a *API) buildRaftRow(l consensus.Leadership) raftRow {
	stats := a.Raft.Stats()
	number := func(key string) uint64 {
		n, _ := strconv.ParseUint(stats[key], 10, 64) // missing while Raft starts: 0
		return n
	}
	r := raftRow{
		Leader: l.LeaderID, LeaderAddr: l.LeaderAddr, Term: max(l.Term, number("term")), Commit: number("commit_index"),
		Applied: number("applied_index"), LastLog: number("last_log_index"), Snapshot: number("last_snapshot_index"),
	}
	servers, _, err := a.Raft.Configuration()
	if err != nil {
		return r // Raft has not started: no servers
	}
	names := map[string]string{}
	members, _ := a.Local.Members(false)
	for _, m := range members {
		if s, ok := gossip.ServerFromMember(m); ok {
			names[s.RaftID] = s.Name
		}
	}
	for _, s := range servers {
		r.Servers = append(r.Servers, raftServer{ID: s.ID, Node: names[s.ID], Address: s.Address, Leader: s.ID == l.LeaderID, Voter: s.Voter})
	}
	return r
}
