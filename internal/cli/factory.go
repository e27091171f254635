// Package cli contains what all ctl commands share: flags, output formats, help, error reporting, confirmation prompts
// and exit codes. Package agentconn connects them to an agent. Each command has its own package; package cmd assembles
// them.
//
// Commands use only the public HTTP API, through the official Go client, so they work with any agent that implements
// it. Results go to stdout and everything else to stderr. A command never exits, prints an error or reads the
// environment itself; it returns an error that Main handles. Consul's flags, messages and exit codes are preserved.
package cli

import (
	"context"
	"net"
	"os"
	"time"

	"github.com/ctl-sh/ctl/internal/util/buildinfo"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Factory holds the dependencies of commands. It is initialized once and not modified while a command runs.
type Factory struct {
	Streams *iostreams.Streams
	// LookupEnv reads the environment.
	LookupEnv func(name string) (string, bool)
	Build     buildinfo.Info
	// BinaryName is the name or path by which the binary was invoked, for use in suggested commands.
	BinaryName string
	// Agent creates the agent command, the only one that starts server code. It is a dependency so
	// that this tree does not import the agent; if it is nil, there is no such command.
	Agent func(*Factory) *cobra.Command
	// CompletionTimeout is the timeout for queries to the agent during a completion; zero means 300
	// ms.
	CompletionTimeout time.Duration
	// Dial opens connections to agents that are not addressed by a socket path; nil uses the network. Tests with a fake
	// clock use in-memory connections.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)

	conn *Conn // connection of the running command, for error reports; nil if it has none
	// sharedConnFlags holds the connection flags, which all commands of a tree share because only one of them runs. It
	// is nil before the first command is created and after Root.
	sharedConnFlags *pflag.FlagSet
	exitCodes       string // value of --exit-codes; empty if not given
}

// NewFactory returns the factory of this process, with its streams, environment and build
// information.
func NewFactory() *Factory {
	return &Factory{Streams: iostreams.System(), LookupEnv: os.LookupEnv, Build: buildinfo.Get(), BinaryName: os.Args[0]}
}
