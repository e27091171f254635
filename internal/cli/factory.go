// Package cli contains the common parts of all commands of ctl: their flags, the formats of output,
// help and errors, confirmations, and the table of exit codes. Package agentconn connects them to an
// agent. Each command has its own directory; package tree assembles them.
//
// Commands use only the public HTTP API, through the official Go client, so they work with any
// agent that implements it. Rules: results are written to standard output and everything else to
// standard error; a command never exits, prints an error or reads the environment itself, but
// returns an error that Main handles; flags, texts and exit codes of Consul's commands are kept.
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

// Factory holds the dependencies of commands. It is filled once and not modified while a command
// runs.
type Factory struct {
	Streams *iostreams.Streams
	// LookupEnv reads the environment.
	LookupEnv func(name string) (string, bool)
	Build     buildinfo.Info
	// Program is the name or path by which the user started this program, for commands that are
	// suggested to the user.
	Program string
	// Agent creates the agent command, the only one that starts server code. It is a dependency so
	// that this tree does not import the agent; if it is nil, there is no such command.
	Agent func(*Factory) *cobra.Command
	// CompletionTime is the timeout for queries to the agent during a completion; zero means 300
	// ms.
	CompletionTime time.Duration
	// Dial opens connections to agents that are not addressed by a socket path; nil uses the
	// network. Tests with fake time use connections in memory.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)

	conn *Conn // connection of the running command, for error reports; nil if it has none
	// connecting contains the connection flags, which all commands of a tree share, because only
	// one of them runs. It is nil before the first command is created and after Root.
	connecting *pflag.FlagSet
	exitCodes  string // value of --exit-codes; empty if not given
}

// NewFactory returns the factory of this process, with its streams, environment and build
// information.
func NewFactory() *Factory {
	return &Factory{Streams: iostreams.System(), LookupEnv: os.LookupEnv, Build: buildinfo.Get(), Program: os.Args[0]}
}
