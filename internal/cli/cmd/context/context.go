// Package context holds the commands for the operator's contexts: named clusters, selected with
// --context, CTL_CONTEXT or `ctl context use`.
//
// They change one local file and no cluster. Package cli defines how commands use a context;
// package contextfile defines how it is stored.
package context

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/ctl-sh/ctl/internal/cli/contextfile"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
	"github.com/spf13/cobra"
)

// NewCommand returns `ctl context` with its commands.
func NewCommand(f *cli.Factory) *cobra.Command {
	cmd := cli.Group("context", "Manage and switch between cluster contexts", `ctl context add prod -http-addr https://10.0.0.1:8501 -protected
ctl context use prod
ctl members -context staging`,
		newAddCommand(f), newImportCommand(f), newListCommand(f), newPreviousCommand(f), newRemoveCommand(f), newRenameCommand(f), newShowCommand(f), newUseCommand(f), newValidateCommand(f))
	cmd.Long = `A context is a named set of connection settings for a cluster: agent addresses,
token source, TLS files, and whether the cluster is read-only or protected. To
select a context, use --context or CTL_CONTEXT; the flag takes precedence. If
neither is set, commands use the current context, which you set with "ctl
context use".

Flags and environment variables override individual context settings. However,
if --http-addr or CTL_HTTP_ADDR sets a different address, ctl ignores the entire
context. This keeps the context's token from being sent to the wrong cluster.
Run "ctl config explain" to see the effective settings.`
	return cmd
}

type namedContext struct {
	*contextfile.Context
	Name    string
	Current bool
}

// contextJSON is the JSON form of a context, with the token redacted.
type contextJSON struct {
	Name      string   `json:"name"`
	Current   bool     `json:"current"`
	Addresses []string `json:"addresses"`
	*contextfile.Context
}

// redactedToken is shown instead of a token.
const redactedToken = "(secret)"

func (n namedContext) formatProtection() string {
	var marks []string
	if n.ReadOnly {
		marks = append(marks, "read-only")
	}
	if n.Protected {
		marks = append(marks, "protected")
	}
	return strings.Join(marks, ",")
}

func (n namedContext) formatTokenSource() string {
	switch {
	case n.TokenFile != "":
		return "file " + n.TokenFile
	case n.TokenCommand != "":
		return "command " + n.TokenCommand
	case n.Token != "":
		return redactedToken
	default:
		return ""
	}
}

func currentMarker(n namedContext) string {
	if n.Current {
		return "*"
	}
	return ""
}

var contextView = cli.View[namedContext]{
	Empty: "No contexts. Run `ctl context add` to create one.",
	Name:  func(n namedContext) string { return n.Name },
	Columns: []cli.Column[namedContext]{
		{Name: "Current", Value: currentMarker, Tone: func(namedContext) iostreams.Tone { return iostreams.Good }},
		{Name: "Name", Value: func(n namedContext) string { return n.Name }},
		{Name: "Addresses", Value: func(n namedContext) string { return strings.Join(n.Addresses, ",") }},
		{Name: "Token", Value: namedContext.formatTokenSource},
		{Name: "Mode", Value: namedContext.formatProtection, Tone: func(namedContext) iostreams.Tone { return iostreams.Warn }},
		{Name: "Color", Wide: true, Value: func(n namedContext) string { return n.Color }},
		{Name: "Datacenter", Wide: true, Value: func(n namedContext) string { return n.Datacenter }},
		{Name: "CA", Wide: true, Value: func(n namedContext) string { return n.CAFile + n.CAPath }},
		{Name: "Certificate", Wide: true, Value: func(n namedContext) string { return n.ClientCert }},
	},
	JSON: func(n namedContext) any {
		copied := *n.Context
		if copied.Token != "" {
			copied.Token = redactedToken
		}
		return contextJSON{n.Name, n.Current, n.Addresses, &copied}
	},
}

func newListCommand(f *cli.Factory) *cobra.Command {
	var out *cli.Output
	cmd := &cobra.Command{
		Use:   "list [options]",
		Short: "List contexts",
		Long:  "List contexts. An asterisk marks the current context, set with \"ctl context use\".",
		Example: `ctl context list
ctl context list -o name`,
		Args: cli.NoArguments,
		RunE: func(*cobra.Command, []string) error {
			file, _, err := f.Contexts()
			if err != nil {
				return err
			}
			var rows []namedContext
			for _, name := range file.Names() {
				rows = append(rows, namedContext{file.Contexts[name], name, name == file.Current})
			}
			return cli.Show(out, contextView, rows)
		},
	}
	out = f.Output(cmd)
	return cmd
}

func newShowCommand(f *cli.Factory) *cobra.Command {
	var out *cli.Output
	cmd := &cobra.Command{
		Use:   "show [options] [NAME]",
		Short: "Show a context",
		Long:  "Show the context NAME, or the current context if NAME is omitted. Tokens are never shown.",
		Example: `ctl context show
ctl context show prod -o yaml`,
		ValidArgsFunction: f.CompleteContexts(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			file, _, err := f.Contexts()
			if err != nil {
				return err
			}
			name, err := contextNameOrCurrent(f, cmd, file, args)
			if err != nil {
				return err
			}
			n := namedContext{file.Contexts[name], name, name == file.Current}
			return cli.ShowDocument(out, contextView, contextView.JSON(n), []namedContext{n}, func(w io.Writer) error {
				writeContext(w, n)
				return nil
			})
		},
	}
	out = f.Output(cmd)
	return cmd
}

func writeContext(w io.Writer, n namedContext) {
	const form = "%-16s %s\n"
	line := func(label, value string) {
		if value != "" {
			fmt.Fprintf(w, form, label+":", value)
		}
	}
	line("Name", n.Name)
	for i, a := range n.Addresses {
		label := "Address:"
		if i > 0 {
			label = "" // the addresses are one list: only the first line has a label
		}
		fmt.Fprintf(w, form, label, a)
	}
	line("Datacenter", n.Datacenter)
	line("Token", n.formatTokenSource())
	line("CA file", n.CAFile)
	line("CA directory", n.CAPath)
	line("Certificate", n.ClientCert)
	line("Key", n.ClientKey)
	line("TLS name", n.TLSServerName)
	if n.SkipVerify {
		line("Verification", "off (any certificate is accepted)")
	}
	line("Mode", n.formatProtection())
	line("Color", n.Color)
}

// contextNameOrCurrent returns the context named in args, or else the one in use.
func contextNameOrCurrent(f *cli.Factory, cmd *cobra.Command, file *contextfile.File, args []string) (string, error) {
	if len(args) > 1 {
		return "", cli.Usagef(cmd, "Too many arguments (expected at most 1, got %d)", len(args))
	}
	name := file.Current
	if env, _ := f.LookupEnv("CTL_CONTEXT"); env != "" {
		name = env
	}
	if len(args) == 1 {
		name = args[0]
	}
	if name == "" {
		return "", cli.Failf("No current context. Specify a NAME, or set the current context with `ctl context use`.")
	}
	_, err := file.Get(name)
	return name, err
}

type addOptions struct {
	f          *cli.Factory
	change     *cli.Change
	context    contextfile.Context
	storeToken bool
	replace    bool
	use        bool
}

func newAddCommand(f *cli.Factory) *cobra.Command {
	o := &addOptions{f: f}
	c := &o.context
	cmd := &cobra.Command{
		Use:   "add [options] NAME",
		Short: "Create a context",
		Long: `Create a context. If you specify multiple addresses, ctl tries the next one
whenever an agent is unreachable.

Supply the token from a file or from a command such as a password manager. To
store the token unencrypted in the contexts file instead, pass both --token and
--store-token.`,
		Example: `ctl context add local
ctl context add prod -http-addr 10.0.0.1:8500 -http-addr 10.0.0.2:8500
ctl context add live -http-addr https://10.0.0.1:8501 -protected -tint red
ctl context add audit -readonly -token-command "pass show ctl/audit"`,
		RunE: func(cmd *cobra.Command, args []string) error { return o.runAdd(cmd, args) },
	}
	flags := cmd.Flags()
	flags.StringArrayVar(&c.Addresses, "http-addr", nil, "agent `ADDRESS`; can be repeated (default "+agentconn.DefaultAddress+")")
	flags.StringVar(&c.Datacenter, "datacenter", "", "`NAME` of the datacenter to query (default: the agent's datacenter)")
	flags.StringVar(&c.TokenFile, "token-file", "", "`FILE` containing the ACL token")
	flags.StringVar(&c.TokenCommand, "token-command", "", "`COMMAND` that prints the ACL token")
	flags.StringVar(&c.Token, "token", "", "ACL `TOKEN`; requires --store-token")
	flags.BoolVar(&o.storeToken, "store-token", false, "store --token unencrypted in the contexts file")
	flags.StringVar(&c.CAFile, "ca-file", "", "`FILE` containing trusted CA certificates")
	flags.StringVar(&c.CAPath, "ca-path", "", "`DIR` containing trusted CA certificates")
	flags.StringVar(&c.ClientCert, "client-cert", "", "client certificate `FILE`; requires --client-key")
	flags.StringVar(&c.ClientKey, "client-key", "", "private key `FILE` for the client certificate")
	flags.StringVar(&c.TLSServerName, "tls-server-name", "", "server `NAME` to verify in agent certificates")
	flags.BoolVar(&c.SkipVerify, "skip-verify", false, "skip verification of agent certificates")
	flags.BoolVar(&c.ReadOnly, "readonly", false, "reject all commands that change the cluster")
	flags.BoolVar(&c.Protected, "protected", false, "require confirmation for every change, by typing the context name or passing --yes=NAME")
	flags.StringVar(&c.Color, "tint", "", "highlight `COLOR` for the context: "+strings.Join(contextfile.Colors(), ", "))
	flags.BoolVar(&o.replace, "replace", false, "replace an existing context with the same name")
	flags.BoolVar(&o.use, "use", false, "make the new context the current context")
	// Names are fixed; this fails only for a flag that does not exist.
	_ = cmd.RegisterFlagCompletionFunc("tint", cobra.FixedCompletions(contextfile.Colors(), cobra.ShellCompDirectiveNoFileComp))
	o.change = f.FileChange(cmd)
	return cmd
}

func (o *addOptions) runAdd(cmd *cobra.Command, args []string) error {
	if len(args) != 1 {
		return cli.Usagef(cmd, "Exactly one NAME is required.")
	}
	if o.context.Token != "" && !o.storeToken {
		return cli.Failf("The token would be stored unencrypted in the contexts file. Use --token-file or --token-command " +
			"instead, or pass --store-token to store it anyway.")
	}
	if len(o.context.Addresses) == 0 {
		o.context.Addresses = []string{agentconn.DefaultAddress}
	}
	// The path must not depend on the working directory.
	for _, path := range []*string{&o.context.TokenFile, &o.context.CAFile, &o.context.CAPath, &o.context.ClientCert, &o.context.ClientKey} {
		if *path == "" {
			continue
		}
		abs, err := filepath.Abs(*path)
		if err != nil {
			return fmt.Errorf("resolve path %s: %w", *path, err)
		}
		*path = abs
	}
	return addContext(o.f, o.change, args[0], &o.context, o.replace, o.use)
}

// addContext validates c and adds it to the contexts file.
func addContext(f *cli.Factory, change *cli.Change, name string, c *contextfile.Context, replace, makeCurrent bool) error {
	if err := contextfile.ValidateName(name); err != nil {
		return err
	}
	problems := []error{c.Validate()}
	for _, a := range c.Addresses {
		if a != "" { // Validate reports empty addresses
			problems = append(problems, agentconn.CheckAddress(a))
		}
	}
	if err := errors.Join(problems...); err != nil {
		return fmt.Errorf("context %q: %w", name, err)
	}
	description := fmt.Sprintf("add context %s (%s)", name, formatAddresses(c))
	return editContextsFile(f, change, description, name, func(file *contextfile.File) (string, error) {
		if file.Contexts[name] != nil && !replace {
			return "", cli.Failf("Context %q already exists. Use --replace to overwrite it.", name)
		}
		file.Contexts[name] = c
		message := fmt.Sprintf("Added context %s", name)
		if makeCurrent || file.Current == "" {
			if err := file.Use(name); err != nil {
				return "", err
			}
			message += "; it is now the current context"
		}
		return message, nil
	})
}

// editContextsFile reads the contexts file, applies modify, writes the file and reports the change to the named
// context. A dry run does everything except write, so that it finds errors.
func editContextsFile(f *cli.Factory, change *cli.Change, description, name string, modify func(*contextfile.File) (message string, err error)) error {
	file, path, err := f.Contexts()
	if err != nil {
		return err
	}
	message, err := modify(file)
	if err != nil {
		return err
	}
	if ok, err := change.Begin("%s", description); !ok {
		return err
	}
	if err := file.Save(path); err != nil {
		return err
	}
	return change.Record(name, "%s", message)
}

// asFileEditingCommand adds the flags of commands that modify the contexts file to cmd, and makes run its action.
func asFileEditingCommand(f *cli.Factory, cmd *cobra.Command, run func(cmd *cobra.Command, change *cli.Change, args []string) error) *cobra.Command {
	var change *cli.Change
	cmd.RunE = func(cmd *cobra.Command, args []string) error { return run(cmd, change, args) }
	change = f.FileChange(cmd)
	return cmd
}

func newUseCommand(f *cli.Factory) *cobra.Command {
	return asFileEditingCommand(f, &cobra.Command{
		Use:   "use [options] NAME",
		Short: "Set the current context",
		Long:  "Set the context that commands use by default. A flag or environment variable can override it.",
		Example: `ctl context use prod
ctl context previous`,
		ValidArgsFunction: f.CompleteContexts(1),
	}, func(cmd *cobra.Command, change *cli.Change, args []string) error {
		if len(args) != 1 {
			return cli.Usagef(cmd, "Exactly one NAME is required.")
		}
		return useContext(f, change, args[0])
	})
}

func useContext(f *cli.Factory, change *cli.Change, name string) error {
	err := editContextsFile(f, change, "use context "+name, name, func(file *contextfile.File) (string, error) {
		return fmt.Sprintf("Using context %s (%s)", name, formatAddresses(file.Contexts[name])), file.Use(name)
	})
	if err != nil || change.DryRun() {
		return err
	}
	for _, env := range []string{"CTL_CONTEXT", "CTL_HTTP_ADDR", "CONSUL_HTTP_ADDR"} {
		if value, _ := f.LookupEnv(env); value != "" {
			fmt.Fprintf(f.Streams.Err, "Note: %s is set and overrides the current context.\n", env)
		}
	}
	return nil
}

func formatAddresses(c *contextfile.Context) string {
	if c == nil {
		return ""
	}
	return strings.Join(c.Addresses, ", ")
}

func newPreviousCommand(f *cli.Factory) *cobra.Command {
	return asFileEditingCommand(f, &cobra.Command{
		Use:     "previous [options]",
		Short:   "Switch back to the previous context",
		Long:    "Switch back to the context that was current before the last \"ctl context use\".",
		Example: "ctl context previous",
		Args:    cli.NoArguments,
	}, func(_ *cobra.Command, change *cli.Change, _ []string) error {
		file, _, err := f.Contexts()
		if err != nil {
			return err
		}
		if file.Previous == "" {
			return cli.Failf("No previous context to switch to.")
		}
		return useContext(f, change, file.Previous)
	})
}

func newRenameCommand(f *cli.Factory) *cobra.Command {
	return asFileEditingCommand(f, &cobra.Command{
		Use:               "rename [options] OLD NEW",
		Short:             "Rename a context",
		Long:              "Rename a context. If it is the current context, it stays selected.",
		Example:           "ctl context rename prod production",
		ValidArgsFunction: f.CompleteContexts(1),
	}, func(cmd *cobra.Command, change *cli.Change, args []string) error {
		if len(args) != 2 {
			return cli.Usagef(cmd, "Both OLD and NEW are required.")
		}
		description := fmt.Sprintf("rename context %s to %s", args[0], args[1])
		return editContextsFile(f, change, description, args[1], func(file *contextfile.File) (string, error) {
			return fmt.Sprintf("Renamed context %s to %s", args[0], args[1]), file.Rename(args[0], args[1])
		})
	})
}

func newRemoveCommand(f *cli.Factory) *cobra.Command {
	return asFileEditingCommand(f, &cobra.Command{
		Use:               "remove [options] NAME...",
		Short:             "Remove contexts",
		Long:              "Remove contexts. This does not affect the clusters or files that they refer to.",
		Example:           "ctl context remove staging",
		ValidArgsFunction: f.CompleteContexts(-1),
	}, func(cmd *cobra.Command, change *cli.Change, args []string) error {
		if len(args) == 0 {
			return cli.Usagef(cmd, "At least one NAME is required.")
		}
		names := strings.Join(args, ", ")
		return editContextsFile(f, change, "remove context "+names, names, func(file *contextfile.File) (string, error) {
			for _, name := range args {
				if err := file.Remove(name); err != nil {
					return "", err
				}
			}
			return "Removed context " + names, nil
		})
	})
}

func newImportCommand(f *cli.Factory) *cobra.Command {
	var replace, use, storeToken bool
	cmd := asFileEditingCommand(f, &cobra.Command{
		Use:   "import [options] NAME",
		Short: "Create a context from environment variables",
		Long: `Create a context from the CTL_* and CONSUL_* environment variables. A token set
in the environment is only stored if you pass --store-token.`,
		Example: `CONSUL_HTTP_ADDR=10.0.0.1:8500 ctl context import old-cluster
ctl context import prod -use`,
	}, func(cmd *cobra.Command, change *cli.Change, args []string) error {
		if len(args) != 1 {
			return cli.Usagef(cmd, "Exactly one NAME is required.")
		}
		c, err := contextFromEnv(f, storeToken)
		if err != nil {
			return err
		}
		return addContext(f, change, args[0], c, replace, use)
	})
	cmd.Flags().BoolVar(&replace, "replace", false, "replace an existing context with the same name")
	cmd.Flags().BoolVar(&use, "use", false, "make the new context the current context")
	cmd.Flags().BoolVar(&storeToken, "store-token", false, "store the token from the environment unencrypted in the contexts file")
	return cmd
}

func contextFromEnv(f *cli.Factory, storeToken bool) (*contextfile.Context, error) {
	env := f.EnvSettings()
	if len(env) == 0 {
		return nil, cli.Failf("No connection settings found in the CTL_* or CONSUL_* environment variables.")
	}
	address := env["http-addr"]
	if address == "" {
		address = agentconn.DefaultAddress
	}
	if ssl := env["http-ssl"]; ssl == "true" || ssl == "1" {
		_, rest, found := strings.Cut(address, "://")
		if !found {
			rest = address
		}
		address = "https://" + rest
	}
	c := &contextfile.Context{
		Addresses: []string{address}, Datacenter: env["datacenter"],
		TokenFile: env["token-file"], TokenCommand: env["token-command"],
		CAFile: env["ca-file"], CAPath: env["ca-path"], ClientCert: env["client-cert"], ClientKey: env["client-key"],
		TLSServerName: env["tls-server-name"], SkipVerify: slices.Contains([]string{"false", "0", "f"}, env["http-ssl-verify"]),
	}
	switch token := env["token"]; {
	case token == "" || c.TokenFile != "" || c.TokenCommand != "":
	case storeToken:
		c.Token = token
	default:
		fmt.Fprintln(f.Streams.Err, "Note: the token was not stored. Pass --store-token to store it in the contexts file, or "+
			"set a --token-file or --token-command.")
	}
	if env["http-auth"] != "" {
		fmt.Fprintln(f.Streams.Err, "Note: the HTTP basic auth credentials were not stored because contexts do not support them.")
	}
	return c, nil
}
