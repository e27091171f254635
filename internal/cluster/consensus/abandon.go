package consensus

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// ErrAbandoned is returned by Run after [Node.Abandon]. The server no longer has a log and can be restarted as a new
// server.
var ErrAbandoned = errors.New("this server archived its Raft log and is restarting as a new server")

// abandonError makes Run return and then rename the log directory.
type abandonError struct{ reason string }

func (a *abandonError) Error() string { return "log " + a.reason }

// Abandon discards this server's log so that the server can join another cluster or replicate the log from a leader. It
// rejects new writes, waits for those in flight, and then calls confirm. If confirm returns nil, Run renames the log
// directory to <dir>.<reason>-<time> and returns [ErrAbandoned]. Otherwise Abandon returns the error and the server
// keeps running. Abandon returns before Run does.
func (n *Node) Abandon(ctx context.Context, reason string, confirm func() error) error {
	r, err := n.currentRunState()
	if err != nil {
		return err
	}
	r.writes.closed.Store(true)
	r.writes.waitUntilDrained(ctx, time.Millisecond)
	if err = ctx.Err(); err == nil {
		err = confirm()
	}
	if err != nil {
		r.writes.closed.Store(false)
		return err
	}
	r.watchdog.requestNodeStop(&abandonError{reason})
	return nil
}

// archiveLogDir renames the log directory after the Node has stopped.
func (n *Node) archiveLogDir(a *abandonError) error {
	if n.cfg.Dir == "" {
		return ErrAbandoned
	}
	archived, err := ArchiveDir(n.cfg.Dir, a.reason)
	if err != nil {
		return fmt.Errorf("archive the Raft log: %w", err)
	}
	n.log.Warn("archived the Raft log, restarting as a new server", "archived_to", archived, "reason", a.reason)
	return ErrAbandoned
}
