// Package roll implements the command that runs a command for one node at a time, to restart, upgrade or reboot hosts.
//
// It upgrades older clusters, so it keeps its lock and progress in the KV store and needs no route of its own.
// Invariants: the command runs only for a drained node that the cluster can do without; commands of two runs never
// overlap; a node is recorded before it is drained, so that every exit can name it. See
// docs/decisions/0083-roll-from-the-operators-host.md.
package roll

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/ctl-sh/ctl/internal/cli/argv"
	"github.com/ctl-sh/ctl/internal/cli/supervisor"
	"github.com/ctl-sh/ctl/internal/util/shellquote"
	"github.com/ctl-sh/ctl/internal/util/subprocess"
	"github.com/spf13/cobra"
)

// options holds the flags and arguments.
type options struct {
	servers         bool
	service, filter string
	skip            []string
	command         []string

	minHealthy                 int
	allowOutage, expectRestart bool
	timeout, drainWait         time.Duration
	settle                     time.Duration // negative selects it per node
	resume, abort, force       bool
}

const longHelp = `Restart, upgrade or reboot hosts without downtime. COMMAND, usually ssh, runs on
this host once per node, without a shell. {node} and {address} in its arguments
are replaced with the node's name and IP address, which are also set in the
environment as CTL_NODE and CTL_NODE_ADDRESS.

By default, all nodes that run an agent are rolled: the followers, then the
leader, then the client agents. For each node, ctl roll:

  1. Checks that the servers keep their quorum, and that each service on the
     node keeps -min-healthy instances on other nodes.
  2. Drains the node, and transfers leadership if the node is the leader.
  3. Runs COMMAND.
  4. Waits until the agent responds, the services and checks are as healthy as
     before, and a server has caught up and votes again.
  5. Ends maintenance mode, unless an operator has also drained the node.

The first failure stops the roll and leaves that node drained. Run the same
command again to resume. COMMAND runs again for a node on which it failed or was
interrupted, so it must be safe to repeat. Only one roll can run in a datacenter
at a time.

Exit codes:

  1   COMMAND failed, or the arguments are invalid
  10  an agent is unreachable
  12  the token lacks a permission
  13  no node matches
  14  another roll is running or unfinished, or the lock was lost
  15  COMMAND or the node's recovery exceeded -timeout
  16  taking the node out of service would cause an outage`

// NewCommand returns `ctl roll`.
func NewCommand(f *cli.Factory) *cobra.Command {
	o := &options{}
	var conn *cli.Conn
	var change *cli.Change
	cmd := &cobra.Command{
		Use:   "roll [options] -- COMMAND...",
		Short: "Restart, upgrade or reboot hosts one at a time",
		Long:  longHelp,
		Example: `ctl roll -- ssh {address} sudo systemctl restart ctl
ctl roll -servers --dry-run -- ./upgrade.sh {address}
ctl roll -service web -min-healthy 2 -- ssh {node} sudo systemctl restart web
ctl roll -filter 'Meta.rack == "r1"' -expect-restart -- ./reboot.sh {address}
ctl roll -abort                 # discard an unfinished roll`,
		RunE: func(cmd *cobra.Command, args []string) error {
			o.command = args
			if err := o.validate(cmd); err != nil {
				return err
			}
			return o.run(cmd, f, conn, change)
		},
	}
	argv.StopFlagsAtFirstArg(cmd)
	flags := cmd.Flags()
	flags.BoolVar(&o.servers, "servers", false, "roll only the servers, including read replicas")
	flags.StringVar(&o.service, "service", "", "roll only the nodes that run the service `NAME`")
	flags.StringVar(&o.filter, "filter", "", "roll only the nodes that match `EXPRESSION`, as in \"ctl catalog nodes\"")
	flags.StringSliceVar(&o.skip, "skip", nil, "`NODE` to leave out for the rest of the roll, even if you resume "+
		"without this flag; can be repeated")
	flags.IntVar(&o.minHealthy, "min-healthy", 1, "minimum `NUMBER` of healthy instances that each service must keep; "+
		"0 allows draining the last instance")
	flags.BoolVar(&o.allowOutage, "allow-outage", false, "allow losing quorum in a cluster of one or two servers")
	flags.BoolVar(&o.expectRestart, "expect-restart", false, "wait for the agent to restart after COMMAND exits, "+
		"and fail if it does not; use this for reboots")
	flags.DurationVar(&o.timeout, "timeout", 10*time.Minute,
		"maximum `DURATION` for COMMAND, and then for the node to recover")
	flags.DurationVar(&o.drainWait, "drain-wait", 2*time.Second, "`DURATION` between draining a node's services and "+
		"running COMMAND, for DNS caches and open requests")
	flags.DurationVar(&o.settle, "settle", 0, "`DURATION` for which a node must stay healthy (default: until its "+
		"checks have run again; at least 3s, or 10s if the agent did not restart)")
	flags.BoolVar(&o.resume, "resume", false, "resume the unfinished roll even if COMMAND has changed")
	flags.BoolVar(&o.abort, "abort", false, "discard the unfinished roll")
	flags.BoolVar(&o.force, "force", false, "take over from a roll that stopped responding without waiting for its "+
		"COMMAND to time out")
	conn = f.Connect(cmd)
	change = f.Change(cmd, conn)
	change.RequireConfirmation()
	conn.CompleteFlag(cmd, "service", agentconn.ServiceNames)
	conn.CompleteFlag(cmd, "skip", agentconn.NodeNames)
	cli.UseDetailedExitCodes(cmd)
	return cmd
}

func (o *options) validate(cmd *cobra.Command) error {
	given := cmd.Flags().Changed
	switch {
	case given("service") && o.service == "":
		return cli.Usagef(cmd, "-service must not be empty")
	case given("filter") && strings.TrimSpace(o.filter) == "":
		return cli.Usagef(cmd, "-filter must not be empty")
	case o.servers && o.service+o.filter != "", o.service != "" && o.filter != "":
		return cli.Usagef(cmd, "-servers, -service and -filter are mutually exclusive")
	case o.minHealthy < 0:
		return cli.Usagef(cmd, "-min-healthy must be at least 0")
	case o.timeout <= 0:
		return cli.Usagef(cmd, "-timeout must be greater than 0")
	case o.timeout > maxTimeout:
		return cli.Usagef(cmd, "-timeout must be at most %v", maxTimeout)
	case o.drainWait < 0:
		return cli.Usagef(cmd, "-drain-wait must be at least 0")
	case o.settle < 0 || o.settle >= o.timeout:
		return cli.Usagef(cmd, "-settle must be at least 0 and less than -timeout")
	case o.abort && (len(o.command)+len(o.skip) > 0 || o.resume || o.selector() != ""):
		return cli.Usagef(cmd, "-abort cannot be combined with a command, a node selection or -resume")
	case o.abort:
		return nil
	case len(o.command) == 0:
		return cli.Usagef(cmd, "missing command; specify it after --")
	}
	if !given("settle") {
		o.settle = -1
	}
	if program := o.command[0]; expandPlaceholders(program, node{}) == program {
		if _, err := exec.LookPath(program); err != nil {
			return cli.Usagef(cmd, "cannot run the command: %w; it is not run in a shell, so use `sh -c` if you "+
				"need one", err)
		}
	}
	return nil
}

// selector returns the flag that selects the nodes as the operator would type it, or "" for all nodes.
func (o *options) selector() string {
	switch {
	case o.servers:
		return "-servers"
	case o.service != "":
		return "-service " + shellquote.Quote(o.service)
	case o.filter != "":
		return "-filter " + shellquote.Quote(o.filter)
	}
	return ""
}

// commandHash identifies the command. The command itself is not stored, because it may contain secrets.
func (o *options) commandHash() string {
	return fmt.Sprintf("%x", sha256.Sum256([]byte(strings.Join(o.command, "\x00"))))
}

func (o *options) run(cmd *cobra.Command, f *cli.Factory, conn *cli.Conn, change *cli.Change) error {
	if _, err := conn.Client(); err != nil {
		return err
	}
	child := supervisor.Command{
		Stdout:      f.Streams.Out.Raw(),
		Stderr:      f.Streams.Err.Raw(),
		Terminal:    subprocess.HasTerminal(),
		KeepDaemons: true, // such as an SSH control master, or an agent on this host
	}
	if cmd.Flags().Changed("format") || cmd.Flags().Changed("jq") {
		child.Stdout = child.Stderr
	}
	if f.Streams.InTerminal {
		child.Stdin = f.Streams.In
	}
	r := &roller{
		options: o,
		cluster: newHTTPCluster(conn),
		// A failed write to stdout must not stop a roll halfway; it is reported on exit.
		report:      func(name, text string) { _ = change.Record(name, "%s", text) },
		undoCommand: "drain -undo",
	}
	r.execute = func(ctx context.Context, n node, deadline time.Time) error {
		child.MarkerFile = r.self.commandMarker()
		return runChild(ctx, child, o.command, n, deadline)
	}
	if _, name := conn.Context(); name != "" {
		r.undoCommand += " -context " + shellquote.Quote(name)
	}
	ctx, stop := cancelOnSignal(cmd.Context())
	description, err := r.plan(ctx, change.DryRun())
	err = r.explainExit(ctx, err)
	stop() // Ctrl-C must end the prompt
	if err != nil || description == "" {
		return err
	}
	if ok, err := change.Begin("%s", description); !ok {
		return r.explainExit(cmd.Context(), err)
	}
	// A closed stdout must not kill the roll before it has named the drained node. The child would inherit Ignore.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	ctx, stop = cancelOnSignal(cmd.Context())
	defer stop()
	return r.explainExit(ctx, r.run(ctx))
}

// cancelOnSignal returns a context that a termination signal cancels. Its cause has the exit code.
func cancelOnSignal(parent context.Context) (ctx context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(parent)
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	if !signal.Ignored(syscall.SIGHUP) { // nohup
		signal.Notify(signals, syscall.SIGHUP)
	}
	go func() {
		select {
		case s := <-signals:
			code := cli.ExitTerminated
			if s == os.Interrupt {
				code = cli.ExitInterrupted
			}
			cancel(cli.ExitWithCode(code, cli.Failf("The roll was interrupted.")))
		case <-ctx.Done():
		}
	}()
	return ctx, func() {
		signal.Stop(signals)
		cancel(nil)
	}
}

func expandPlaceholders(arg string, n node) string {
	return strings.NewReplacer("{node}", n.Name, "{address}", n.Address).Replace(arg)
}

// errExpired is the result of a command that was terminated at its deadline.
var errExpired = errors.New("the command timed out")

// runChild runs the command for a node. The command and its descendants are terminated at the deadline, when ctx is
// done, or when this process is killed.
func runChild(ctx context.Context, child supervisor.Command, command []string, n node, deadline time.Time) error {
	for _, arg := range command {
		child.Args = append(child.Args, expandPlaceholders(arg, n))
	}
	child.Env = append(os.Environ(), "CTL_NODE="+n.Name, "CTL_NODE_ADDRESS="+n.Address)
	terminateAt := func(t time.Time) supervisor.Deadline {
		return supervisor.Deadline{Term: t, Kill: t.Add(supervisor.GracePeriod)}
	}
	process, err := supervisor.Start(child, terminateAt(deadline))
	if err != nil {
		return err
	}
	select {
	case result := <-process.Done:
		if result.Expired {
			return errExpired
		}
		return result.Err
	case <-ctx.Done():
		process.SetDeadline(terminateAt(time.Now()))
		<-process.Done
		return context.Cause(ctx)
	}
}
