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

// groupHTTP marks the flags of a Conn, which help lists in a separate group.
const groupHTTP = "HTTP API Options"

const groupKey = "ctl.group"

// Connect adds the connection flags to cmd, for commands that query the agent itself.
func (f *Factory) Connect(cmd *cobra.Command) *Conn { return f.registerConnFlags(cmd, false) }

// ConnectServer adds the connection flags to cmd, for commands that query the servers through the
// agent: those of Connect, and --datacenter and --stale.
func (f *Factory) ConnectServer(cmd *cobra.Command) *Conn { return f.registerConnFlags(cmd, true) }

func (f *Factory) registerConnFlags(cmd *cobra.Command, withServerFlags bool) *Conn {
	flags := cmd.Flags()
	if f.sharedConnFlags == nil {
		f.sharedConnFlags = connectionFlags(false)
	}
	flags.AddFlagSet(f.sharedConnFlags)
	if withServerFlags {
		flags.AddFlagSet(connectionFlags(true))
	}
	flags.String(agentconn.ContextFlag, "", "`NAME` of the context to use; see \"ctl context\"")
	flags.Lookup(agentconn.ContextFlag).Annotations = map[string][]string{groupKey: {groupHTTP}}
	// Names are fixed; this fails only for a flag that does not exist.
	_ = cmd.RegisterFlagCompletionFunc(agentconn.ContextFlag, f.CompleteContexts(-1))
	c := agentconn.New(f.connEnvironment(), flags)
	if withServerFlags {
		c.CompleteFlag(cmd, "datacenter", agentconn.DatacenterNames)
	}
	return c
}

// connectionFlags returns the flags added by agentconn.AddFlags, annotated with their help group.
func connectionFlags(serverQueryFlags bool) *pflag.FlagSet {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.SortFlags = false // help lists them in Settings order
	agentconn.AddFlags(flags, serverQueryFlags)
	flags.VisitAll(func(flag *pflag.Flag) { flag.Annotations = map[string][]string{groupKey: {groupHTTP}} })
	return flags
}

// connEnvironment returns the environment for the command's connections. Errors are reported with the address of the
// most recently opened connection.
func (f *Factory) connEnvironment() agentconn.Environment {
	return agentconn.Environment{
		Streams:           f.Streams,
		LookupEnv:         f.LookupEnv,
		Dial:              f.Dial,
		CompletionTimeout: f.CompletionTimeout,
		OnOpen:            func(c *Conn) { f.conn = c },
	}
}

// Target resolves the named context, as for a command with --context and no other flag.
func (f *Factory) Target(name string) (*agentconn.Target, error) {
	return agentconn.NewForContext(f.connEnvironment(), name).Target()
}

// TargetNoPrompt is like Target but skips the token command, which may prompt; the token is then empty. Error reports
// keep using the command's own connection.
func (f *Factory) TargetNoPrompt(name string) (*agentconn.Target, error) {
	env := f.connEnvironment()
	env.NoPrompt, env.OnOpen = true, nil
	return agentconn.NewForContext(env, name).Target()
}

// ConnToContext returns a second Conn, to the named context, that ignores the command's flags and environment. Errors
// are reported with the address of the command's own connection, so their text must name the context.
func (f *Factory) ConnToContext(name string) (*Conn, error) {
	env := f.connEnvironment()
	env.OnOpen = nil
	c := agentconn.NewForContext(env, name)
	_, err := c.Client()
	return c, err
}

// ConnFromSettings is like ConnToContext but takes connection settings by name, such as http-addr and token-file.
func (f *Factory) ConnFromSettings(settings map[string]string) (*Conn, error) {
	env := f.connEnvironment()
	env.OnOpen, env.LookupEnv = nil, func(string) (string, bool) { return "", false }
	flags := connectionFlags(false)
	for name, value := range settings {
		if err := flags.Set(name, value); err != nil {
			return nil, fmt.Errorf("apply connection setting %s: %w", name, err)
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

// ExplainSettings returns the source of every setting of a command that uses c. It does not connect or run the token
// command.
func (f *Factory) ExplainSettings(c *Conn) ([]agentconn.ExplainedSetting, error) {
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

// EnvSettings returns the settings given by environment variables, by name: CTL_* first, then
// CONSUL_*.
func (f *Factory) EnvSettings() map[string]string { return agentconn.EnvSettings(f.LookupEnv) }
