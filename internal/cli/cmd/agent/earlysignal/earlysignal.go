// Package earlysignal catches the agent's restart signal from the start of the process.
//
// The Go runtime discards SIGUSR2 until a handler is installed, and initializing all packages can take half a second on
// a busy host. This package is initialized among the first, as long as it imports only these standard packages.
package earlysignal

import (
	"os"
	"os/signal"
	"slices"
)

// Caught receives the [Restart] signals if the process may be an agent. The agent adds its other signals.
var Caught = catch()

func catch() chan os.Signal {
	c := make(chan os.Signal, 4)
	if len(Restart) > 0 && slices.Contains(os.Args, "agent") {
		signal.Notify(c, Restart...)
	}
	return c
}
