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

// The pauses before a follower becomes a candidate after the leader has died. The voters take
// turns, in the order of their ids, because two simultaneous candidates would split the votes and
// then wait for an election timeout.
const (
	campaignTurn   = 150 * time.Millisecond // between one voter's turn and the next
	campaignJitter = 20 * time.Millisecond
	campaignGrace  = 150 * time.Millisecond // for an election that another server has started
)

// When a process is killed, the system closes its connections one after the other, and its listener
// may be the last. So a successful dial does not prove that the leader still runs, and is repeated.
const (
	dialAgain    = 20 * time.Millisecond
	dialAttempts = 10
)

// failover detects that the leader's process has ended, and starts an election before the timers of
// raft do.
type failover struct {
	cfg       *Config
	raft      *raft.Raft
	elections *elections
	addresses *addresses
	dial      func(raft.ServerAddress, time.Duration) (net.Conn, error)
	campaign  func(id string, done <-chan struct{}) // see gate.campaign
}

// run checks the leader whenever a connection from another server ends, and starts an election if
// the leader's machine refuses connections to its port. This shortens an election after a crash
// from more than a second to about a tenth. If the leader is unreachable, raft's timers decide.
func (f *failover) run(ctx context.Context, ended <-chan struct{}) {
	for {
		select {
		case <-ended:
			f.checkLeader(ctx)
		case <-ctx.Done():
			return
		}
	}
}

// connectionLost reports whether the other side accepted a connection and then closed it, as
// happens during the TLS handshake with a process that is being killed.
func connectionLost(err error) bool {
	return errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) || errors.Is(err, io.EOF)
}

func (f *failover) checkLeader(ctx context.Context) {
	addr, id := f.raft.LeaderWithID()
	if f.raft.State() != raft.Follower || id == "" || !f.elections.mayWin() || f.elections.abstains() {
		return
	}
	asked := time.Now()
	if !f.processEnded(ctx, id, addr, asked) || !backoff.Sleep(ctx, turn(f.elections.servers(), id, raft.ServerID(f.cfg.ID))+rand.N(campaignJitter)) {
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
	} else if now != id || f.raft.LastContact().After(asked) {
		return
	}
	if f.raft.State() != raft.Follower {
		return
	}
	f.cfg.Logger.Info("the leader's process has ended; starting an election", logging.KeyLeader, id, logging.KeyAddress, addr)
	f.campaign(f.cfg.ID, ctx.Done())
}

// processEnded reports whether the leader's address refuses connections. It returns false if the
// leader sends a message, or accepts connections in all attempts.
func (f *failover) processEnded(ctx context.Context, id raft.ServerID, addr raft.ServerAddress, asked time.Time) bool {
	for range dialAttempts {
		c, err := f.dial(f.addresses.dial(id, addr), f.cfg.Reloadable.HeartbeatTimeout)
		switch {
		case err == nil:
			_ = c.Close() // it was only a test
		case !connectionLost(err):
			// If another server has the address, the leader's process has ended as well.
			return netutil.IsConnRefused(err) || failure.Is(err, failure.Conflict)
		}
		if !backoff.Sleep(ctx, dialAgain) || f.raft.LastContact().After(asked) {
			return false
		}
	}
	return false
}

// turn returns how long the server own waits for voters with lower ids.
func turn(servers []raft.Server, dead, own raft.ServerID) time.Duration {
	before := 0
	for _, s := range servers {
		if s.Suffrage == raft.Voter && s.ID != dead && s.ID < own {
			before++
		}
	}
	return time.Duration(before) * campaignTurn
}
