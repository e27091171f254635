package agentproc

import (
	"context"
	"os"
	"os/signal"
	"syscall"
)

// SignalContext returns a context for a command that must stop its agents before it exits. The context is canceled on
// SIGINT and SIGTERM. SIGPIPE no longer kills the process. It does not cancel the context either, because every write
// to a broken socket raises it.
func SignalContext() (context.Context, context.CancelFunc) {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // agents would inherit signal.Ignore
	return signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
}
