// Package cmd assembles all commands of ctl. It is the only package that imports them all; they do
// not import each other.
package cmd

import (
	stdcontext "context"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/cmd/acl"
	"github.com/ctl-sh/ctl/internal/cli/cmd/apply"
	"github.com/ctl-sh/ctl/internal/cli/cmd/catalog"
	"github.com/ctl-sh/ctl/internal/cli/cmd/changes"
	"github.com/ctl-sh/ctl/internal/cli/cmd/check"
	"github.com/ctl-sh/ctl/internal/cli/cmd/completion"
	"github.com/ctl-sh/ctl/internal/cli/cmd/config"
	"github.com/ctl-sh/ctl/internal/cli/cmd/connect"
	"github.com/ctl-sh/ctl/internal/cli/cmd/context"
	"github.com/ctl-sh/ctl/internal/cli/cmd/dashboard"
	"github.com/ctl-sh/ctl/internal/cli/cmd/debug"
	"github.com/ctl-sh/ctl/internal/cli/cmd/demo"
	"github.com/ctl-sh/ctl/internal/cli/cmd/doctor"
	"github.com/ctl-sh/ctl/internal/cli/cmd/event"
	"github.com/ctl-sh/ctl/internal/cli/cmd/health"
	"github.com/ctl-sh/ctl/internal/cli/cmd/info"
	"github.com/ctl-sh/ctl/internal/cli/cmd/intention"
	"github.com/ctl-sh/ctl/internal/cli/cmd/keygen"
	"github.com/ctl-sh/ctl/internal/cli/cmd/keyring"
	"github.com/ctl-sh/ctl/internal/cli/cmd/kv"
	"github.com/ctl-sh/ctl/internal/cli/cmd/limit"
	"github.com/ctl-sh/ctl/internal/cli/cmd/lock"
	"github.com/ctl-sh/ctl/internal/cli/cmd/maint"
	"github.com/ctl-sh/ctl/internal/cli/cmd/members"
	"github.com/ctl-sh/ctl/internal/cli/cmd/migrate"
	"github.com/ctl-sh/ctl/internal/cli/cmd/monitor"
	"github.com/ctl-sh/ctl/internal/cli/cmd/newcluster"
	"github.com/ctl-sh/ctl/internal/cli/cmd/operator"
	"github.com/ctl-sh/ctl/internal/cli/cmd/peering"
	"github.com/ctl-sh/ctl/internal/cli/cmd/query"
	"github.com/ctl-sh/ctl/internal/cli/cmd/reload"
	"github.com/ctl-sh/ctl/internal/cli/cmd/roll"
	"github.com/ctl-sh/ctl/internal/cli/cmd/rtt"
	"github.com/ctl-sh/ctl/internal/cli/cmd/services"
	"github.com/ctl-sh/ctl/internal/cli/cmd/session"
	"github.com/ctl-sh/ctl/internal/cli/cmd/snapshot"
	tlscmd "github.com/ctl-sh/ctl/internal/cli/cmd/tls"
	"github.com/ctl-sh/ctl/internal/cli/cmd/validate"
	"github.com/ctl-sh/ctl/internal/cli/cmd/version"
	"github.com/ctl-sh/ctl/internal/cli/cmd/wait"
	"github.com/ctl-sh/ctl/internal/cli/cmd/watch"
	"github.com/ctl-sh/ctl/internal/cli/cmd/why"
	"github.com/ctl-sh/ctl/internal/cli/supervisor"
	"github.com/spf13/cobra"
)

// topLevelCommand describes a subcommand of the root: its name, aliases and constructor.
type topLevelCommand struct {
	names      []string
	newCommand func(*cli.Factory) *cobra.Command
}

func topLevelCommands(f *cli.Factory) []topLevelCommand {
	list := []topLevelCommand{
		{[]string{"acl"}, acl.NewCommand},
		{[]string{"apply"}, apply.NewCommand},
		{[]string{"catalog"}, catalog.NewCommand},
		{[]string{"changes"}, changes.NewCommand},
		{[]string{"check"}, check.NewCommand},
		{[]string{"completion"}, completion.NewCommand},
		{[]string{"connect"}, connect.NewCommand},
		{[]string{"config"}, config.NewCommand},
		{[]string{"context"}, context.NewCommand},
		{[]string{"dashboard", "dash"}, dashboard.NewCommand},
		{[]string{"debug"}, debug.NewCommand},
		{[]string{"demo"}, demo.NewCommand},
		{[]string{"diff"}, apply.NewDiffCommand},
		{[]string{"doctor"}, doctor.NewCommand},
		{[]string{"drain"}, maint.NewDrainCommand},
		{[]string{"event"}, event.NewCommand},
		{[]string{"exec"}, event.NewExecCommand},
		{[]string{"export"}, apply.NewExportCommand},
		{[]string{"force-leave"}, members.NewForceLeaveCommand},
		{[]string{"health"}, health.NewCommand},
		{[]string{"info"}, info.NewCommand},
		{[]string{"init"}, newcluster.NewCommand},
		{[]string{"intention"}, intention.NewCommand},
		{[]string{"join"}, members.NewJoinCommand},
		{[]string{"keygen"}, keygen.NewCommand},
		{[]string{"keyring"}, keyring.NewCommand},
		{[]string{"kv"}, kv.NewCommand},
		{[]string{"leave"}, members.NewLeaveCommand},
		{[]string{"limit"}, limit.NewCommand},
		{[]string{"lock"}, lock.NewCommand},
		{[]string{"login"}, acl.NewLoginCommand},
		{[]string{"logout"}, acl.NewLogoutCommand},
		{[]string{"logs"}, monitor.NewLogsCommand},
		{[]string{"maint"}, maint.NewCommand},
		{[]string{"members"}, members.NewCommand},
		{[]string{"migrate"}, migrate.NewCommand},
		{[]string{"monitor"}, monitor.NewCommand},
		{[]string{"operator"}, operator.NewCommand},
		{[]string{"peering"}, peering.NewCommand},
		{[]string{"query"}, query.NewCommand},
		{[]string{"reload"}, reload.NewCommand},
		{[]string{"roll"}, roll.NewCommand},
		{[]string{"rtt"}, rtt.NewCommand},
		{[]string{"services", "service"}, services.NewCommand},
		{[]string{"session", "sessions"}, session.NewCommand},
		{[]string{"snapshot"}, snapshot.NewCommand},
		{[]string{"tls"}, tlscmd.NewCommand},
		{[]string{"top"}, dashboard.NewTopCommand},
		{[]string{"troubleshoot"}, why.NewTroubleshootCommand},
		{[]string{"validate"}, validate.NewCommand},
		{[]string{"wait"}, wait.NewCommand},
		{[]string{"watch"}, watch.NewCommand},
		{[]string{"why"}, why.NewCommand},
	}
	if f.Agent != nil {
		list = append(list, topLevelCommand{[]string{"agent"}, f.Agent})
	}
	return list
}

// helpGroups arranges the top-level commands in the output of ctl -h. See [cli.AddCommandGroup].
var helpGroups = []struct{ title, featured, others string }{
	{"Get started", "agent demo init", "completion context join validate version"},
	{"Inspect", "dashboard members", "changes info rtt"},
	{"Troubleshoot", "check doctor health why", "debug limit logs monitor top"},
	{"KV", "kv lock", "event session watch"},
	{"Services", "services", "catalog drain maint query"},
	{"Mesh", "connect intention", "config peering"},
	{"Security", "acl tls", "keygen keyring login logout"},
	{"Operate", "apply operator roll snapshot", "diff export force-leave leave migrate reload wait"},
}

// New returns the whole command tree. It may be used for one run.
func New(f *cli.Factory) *cobra.Command {
	root := newRootCommand(f, topLevelCommands(f))
	for _, g := range helpGroups {
		cli.AddCommandGroup(root, g.title, strings.Fields(g.featured), strings.Fields(g.others))
	}
	return root
}

// newTreeForArgs returns a tree with only the command that args begin with, because building all commands takes as long
// as running many of them. In all other cases, such as help, completion and flags before a command, it returns the
// whole tree.
func newTreeForArgs(f *cli.Factory, args []string) *cobra.Command {
	if len(args) == 0 {
		return New(f)
	}
	list := topLevelCommands(f)
	if i := slices.IndexFunc(list, func(c topLevelCommand) bool { return slices.Contains(c.names, args[0]) }); i >= 0 {
		return newRootCommand(f, list[i:i+1])
	}
	return New(f)
}

func newRootCommand(f *cli.Factory, list []topLevelCommand) *cobra.Command {
	subcommands := make([]*cobra.Command, 0, len(list))
	for _, c := range list {
		subcommands = append(subcommands, c.newCommand(f))
	}
	root := f.Root("ctl", "Run and manage a Consul-compatible cluster", `ctl provides Consul-compatible service discovery, health checks, a KV store and
a service mesh in a single binary.`,
		version.NewCommand(f), subcommands...)
	completion.AddInstallFlags(f, root)
	root.Example = `ctl demo         # start a sample cluster on this host
ctl agent -dev   # start a development server`
	return root
}

// Main runs the command line args, which exclude the binary name, and returns the exit code.
func Main(ctx stdcontext.Context, f *cli.Factory, args []string) int {
	if len(args) > 0 && args[0] == supervisor.Arg {
		return supervisor.Main(args[1:])
	}
	return f.Run(ctx, newTreeForArgs(f, args), args)
}
