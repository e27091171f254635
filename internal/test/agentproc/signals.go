package agentproc

import (
	"context"
	"os"
	"os/signal"
	"syscall"
)

// SignalContext returns the context for a program that must stop its agents before it ends. The context ends at SIGINT and SIGTERM.
// SIGPIPE no longer ends the program. It does not end the context either, because each write to a broken socket causes it.
func SignalContext() (context.Context, context.CancelFunc) {
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // agents would inherit signal.Ignore
	return signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
}
