package consensus

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// ErrAbandoned is the result of Run after [Node.Abandon]. The server has no log any more, and can
// be restarted as a new one.
var ErrAbandoned = errors.New("this server has moved its log away and restarts as a new server")

// abandoned is the error that ends Run, after which the log's directory is renamed.
type abandoned struct{ why string }

func (a *abandoned) Error() string { return "log " + a.why }

// Abandon removes this server's log, so that the server can join another cluster or copy the log
// from a leader. It refuses new writes, waits for those in progress, and then calls still. If that
// returns nil, Run renames the log's directory to <dir>.<why>-<time> and returns [ErrAbandoned].
// Otherwise Abandon returns the error, and the server continues. Abandon returns before Run does.
func (n *Node) Abandon(ctx context.Context, why string, still func() error) error {
	r, err := n.started()
	if err != nil {
		return err
	}
	r.writes.closed.Store(true)
	r.writes.drain(ctx, time.Millisecond)
	if err = ctx.Err(); err == nil {
		err = still()
	}
	if err != nil {
		r.writes.closed.Store(false)
		return err
	}
	r.watchdog.fail(&abandoned{why})
	return nil
}

// setAside renames the log's directory after the Node has stopped.
func (n *Node) setAside(a *abandoned) error {
	if n.cfg.Dir == "" {
		return ErrAbandoned
	}
	aside, err := SetAside(n.cfg.Dir, a.why)
	if err != nil {
		return fmt.Errorf("remove the log of this server: %w", err)
	}
	n.log.Warn("moved the log of this server away; it restarts as a new server", "set_aside_as", aside, "reason", a.why)
	return ErrAbandoned
}
