package cli

import (
	"fmt"

	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/ctl-sh/ctl/internal/cli/contextfile"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// Conn is a command's connection to an agent: Connect and ConnectServer return it.
type Conn = agentconn.Conn

// Transport lets components of agents send their requests over a Conn.
type Transport = agentconn.Transport

// groupHTTP marks the flags of a Conn, which help lists in a separate group.
const groupHTTP = "HTTP API Options"

const groupKey = "ctl.group"

// Connect adds the connection flags to cmd, for commands that query the agent itself.
func (f *Factory) Connect(cmd *cobra.Command) *Conn { return f.connect(cmd, false) }

// ConnectServer adds the connection flags to cmd, for commands that query the servers through the
// agent: those of Connect, and --datacenter and --stale.
func (f *Factory) ConnectServer(cmd *cobra.Command) *Conn { return f.connect(cmd, true) }

func (f *Factory) connect(cmd *cobra.Command, server bool) *Conn {
	flags := cmd.Flags()
	if f.connecting == nil {
		f.connecting = connectionFlags(false)
	}
	flags.AddFlagSet(f.connecting)
	if server {
		flags.AddFlagSet(connectionFlags(true))
	}
	flags.String(agentconn.ContextFlag, "", "`NAME` of the context to use; see \"ctl context\"")
	flags.Lookup(agentconn.ContextFlag).Annotations = map[string][]string{groupKey: {groupHTTP}}
	// Names are fixed; this fails only for a flag that does not exist.
	_ = cmd.RegisterFlagCompletionFunc(agentconn.ContextFlag, f.CompleteContexts(-1))
	c := agentconn.New(f.environment(), flags)
	if server {
		c.CompleteFlag(cmd, "datacenter", agentconn.DatacenterNames)
	}
	return c
}

// connectionFlags returns the flags of AddFlags, marked for the help.
func connectionFlags(servers bool) *pflag.FlagSet {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.SortFlags = false // help has them in the order of Settings
	agentconn.AddFlags(flags, servers)
	flags.VisitAll(func(flag *pflag.Flag) { flag.Annotations = map[string][]string{groupKey: {groupHTTP}} })
	return flags
}

// environment returns the environment of the command's connections. Errors are reported with the
// address of the connection that was opened last.
func (f *Factory) environment() agentconn.Environment {
	return agentconn.Environment{
		Streams:           f.Streams,
		LookupEnv:         f.LookupEnv,
		Dial:              f.Dial,
		CompletionTimeout: f.CompletionTime,
		OnOpen:            func(c *Conn) { f.conn = c },
	}
}

// Target resolves the context name, as for a command with --context and no other flag.
func (f *Factory) Target(name string) (*agentconn.Target, error) {
	return agentconn.NewForContext(f.environment(), name).Target()
}

// TargetQuietly is Target without a token command, which may prompt; the token is then missing.
// Error reports keep using the command's own connection.
func (f *Factory) TargetQuietly(name string) (*agentconn.Target, error) {
	env := f.environment()
	env.NoPrompt, env.OnOpen = true, nil
	return agentconn.NewForContext(env, name).Target()
}

// ConnTo returns a second Conn, to the context name, that ignores the command's flags and
// environment. Errors are reported with the address of the command's own connection, so their text
// must name the context.
func (f *Factory) ConnTo(name string) (*Conn, error) {
	env := f.environment()
	env.OnOpen = nil
	c := agentconn.NewForContext(env, name)
	_, err := c.Client()
	return c, err
}

// ConnAt is ConnTo for the settings of a connection by their names, such as http-addr and token-file.
func (f *Factory) ConnAt(settings map[string]string) (*Conn, error) {
	env := f.environment()
	env.OnOpen, env.LookupEnv = nil, func(string) (string, bool) { return "", false }
	flags := connectionFlags(false)
	for name, value := range settings {
		if err := flags.Set(name, value); err != nil {
			return nil, fmt.Errorf("set %s of the connection: %w", name, err)
		}
	}
	c := agentconn.New(env, flags)
	_, err := c.Client()
	return c, err
}

// Contexts reads the operator's contexts and returns them with the path of their file. The path is
// empty if there is no home directory.
func (f *Factory) Contexts() (file *contextfile.File, path string, err error) {
	return agentconn.LoadContexts(f.LookupEnv)
}

// CompleteContexts returns a completion that offers the names of all contexts for the first n
// arguments; a negative n means all arguments.
func (f *Factory) CompleteContexts(n int) cobra.CompletionFunc {
	return func(_ *cobra.Command, args []string, _ string) ([]cobra.Completion, cobra.ShellCompDirective) {
		file, _, err := f.Contexts()
		if err != nil || (n >= 0 && len(args) >= n) {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return file.Names(), cobra.ShellCompDirectiveNoFileComp
	}
}

// Explain returns the source of every setting of a command with the connection c. It does not connect
// and runs no token command.
func (f *Factory) Explain(c *Conn) ([]agentconn.ExplainedSetting, error) {
	rows, err := c.Explain()
	if err != nil {
		return nil, err
	}
	for _, other := range []struct{ name, env string }{{exitCodesFlag, exitCodesEnv}, {"no-prompt", noPromptEnv}, {"color", "NO_COLOR"}} {
		if value, ok := f.LookupEnv(other.env); ok && value != "" {
			rows = append(rows, agentconn.ExplainedSetting{Setting: other.name, Value: value, Source: other.env})
		}
	}
	return rows, nil
}

// Environment returns the settings given by environment variables, by name: CTL_* first, then
// CONSUL_*.
func (f *Factory) Environment() map[string]string { return agentconn.EnvSettings(f.LookupEnv) }
