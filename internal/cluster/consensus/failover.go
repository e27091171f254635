package consensus

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"syscall"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
	"github.com/ctl-sh/ctl/internal/util/netutil"
)

// Delays before a follower becomes a candidate after the leader has crashed. The voters are staggered in ID order,
// because two simultaneous candidates would split the vote and then wait for an election timeout.
const (
	campaignStagger = 150 * time.Millisecond // between consecutive voters
	campaignJitter  = 20 * time.Millisecond
	campaignGrace   = 150 * time.Millisecond // for an election that another server has started
)

// When a process is killed, the OS closes its sockets one by one, and the listener may be the last. So a successful
// dial does not prove that the leader is still running, and is repeated.
const (
	redialInterval = 20 * time.Millisecond
	dialAttempts   = 10
)

// crashDetector detects that the leader's process has exited, and starts an election before raft's timers do.
type crashDetector struct {
	cfg           *Config
	raft          *raft.Raft
	elections     *electionPolicy
	addresses     *addressResolver
	dial          func(raft.ServerAddress, time.Duration) (net.Conn, error)
	startElection func(id string, done <-chan struct{}) // see guardedTransport.startElection
}

// run checks the leader whenever an inbound connection is closed, and starts an election if the leader's host refuses
// connections to its port. This shortens failover after a crash from more than a second to about 100 ms. If the leader
// is unreachable, raft's timers decide.
func (f *crashDetector) run(ctx context.Context, connClosed <-chan struct{}) {
	for {
		select {
		case <-connClosed:
			f.campaignIfLeaderCrashed(ctx)
		case <-ctx.Done():
			return
		}
	}
}

// isConnectionLost reports whether the peer accepted a connection and then closed it, as happens during the TLS
// handshake with a process that is being killed.
func isConnectionLost(err error) bool {
	return errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) || errors.Is(err, io.EOF)
}

func (f *crashDetector) campaignIfLeaderCrashed(ctx context.Context) {
	addr, id := f.raft.LeaderWithID()
	if f.raft.State() != raft.Follower || id == "" || !f.elections.isEligibleVoter() || f.elections.fullDiskBlocksCandidacy() {
		return
	}
	since := time.Now()
	if !f.probeLeaderExited(ctx, id, addr, since) || !backoff.Sleep(ctx, campaignStaggerDelay(f.elections.latestRaftServers(), id, raft.ServerID(f.cfg.ID))+rand.N(campaignJitter)) {
		return
	}
	if _, now := f.raft.LeaderWithID(); now == "" {
		// Another server has started an election. If its log is shorter than this one's, it does
		// not get this server's vote and may lose.
		if !backoff.Sleep(ctx, campaignGrace) {
			return
		}
		if _, now := f.raft.LeaderWithID(); now != "" {
			return
		}
	} else if now != id || f.raft.LastContact().After(since) {
		return
	}
	if f.raft.State() != raft.Follower {
		return
	}
	f.cfg.Logger.Info("leader process exited, starting an election", logging.KeyLeader, id, logging.KeyAddress, addr)
	f.startElection(f.cfg.ID, ctx.Done())
}

// probeLeaderExited reports whether the leader's address refuses connections. It returns false if the
// leader sends a message, or accepts connections in all attempts.
func (f *crashDetector) probeLeaderExited(ctx context.Context, id raft.ServerID, addr raft.ServerAddress, suspectedAt time.Time) bool {
	for range dialAttempts {
		c, err := f.dial(f.addresses.idQualifiedAddress(id, addr), f.cfg.Reloadable.HeartbeatTimeout)
		switch {
		case err == nil:
			_ = c.Close() // it was only a probe
		case !isConnectionLost(err):
			// If another server has the address, the leader's process has exited as well.
			return netutil.IsConnRefused(err) || failure.Is(err, failure.Conflict)
		}
		if !backoff.Sleep(ctx, redialInterval) || f.raft.LastContact().After(suspectedAt) {
			return false
		}
	}
	return false
}

// campaignStaggerDelay returns how long the server self waits for voters with lower IDs.
func campaignStaggerDelay(servers []raft.Server, deadLeader, self raft.ServerID) time.Duration {
	before := 0
	for _, s := range servers {
		if s.Suffrage == raft.Voter && s.ID != deadLeader && s.ID < self {
			before++
		}
	}
	return time.Duration(before) * campaignStagger
}
