package agent

import (
	"context"
	"fmt"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/datadir"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// persistentDir returns the data directory, or "" in dev mode, which stores nothing.
func persistentDir(rt *config.Runtime) string {
	if rt.DevMode {
		return ""
	}
	return rt.DataDir
}

// openDataDirAndIdentity locks the data directory and determines the node ID. A server also recovers its Raft peers,
// checks that it was not down for too long, and records that it is running.
func (a *Agent) openDataDirAndIdentity(rt *config.Runtime) (err error) {
	dir := persistentDir(rt)
	if !rt.DevMode {
		if a.lock, err = datadir.Open(dir); err != nil {
			return err
		}
	}
	if rt.Server && dir != "" {
		storage := raftSettings(rt)
		storage.Logger = a.log
		if err := datadir.RecoverPeers(storage); err != nil {
			return err
		}
	}
	if rt.Server {
		a.id, a.identity, err = datadir.OpenServerIdentity(dir, rt.NodeID, raftSettings(rt).OnCorruption, a.log)
	} else {
		a.id, err = datadir.LoadOrCreateNodeID(dir, rt.NodeID)
	}
	if err != nil {
		return err
	}
	if rt.Server && dir != "" {
		now := time.Now()
		if err := datadir.CheckRejoinAge(dir, rt.ServerRejoinAgeMax, now); err != nil {
			return err
		}
		if err := datadir.RecordLastSeen(dir, now); err != nil {
			return fmt.Errorf("write server metadata: %w", err)
		}
	}
	return nil
}

// lastSeenInterval is the interval at which a server records that it is running.
const lastSeenInterval = time.Hour

func (a *Agent) runLastSeenUpdater(ctx context.Context, ready func()) error {
	ready()
	tick := time.NewTicker(lastSeenInterval)
	defer tick.Stop()
	dir := a.rt.Load().DataDir
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return datadir.RecordLastSeen(dir, time.Now())
		}
		if err := datadir.RecordLastSeen(dir, time.Now()); err != nil {
			a.log.Warn("failed to record this server's last-seen time", logging.KeyError, err)
		}
	}
}
