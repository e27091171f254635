// Package demo implements the command that starts a small cluster for trying out ctl.
//
// The cluster consists of real agents, which are child processes of this binary on loopback addresses, and the services
// of a shop, which this process serves over HTTP. Some services are broken; their health checks fail with the reasons
// that they return.
package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"time"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/argv"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

// startTimeout limits the time until the cluster has a leader and every check has run.
const startTimeout = time.Minute

type options struct {
	f      *cli.Factory
	client *api.Client // connects to entryNode
}

// NewCommand returns `ctl demo`.
func NewCommand(f *cli.Factory) *cobra.Command {
	o := &options{f: f}
	cmd := &cobra.Command{
		Use:   "demo [COMMAND...]",
		Short: "Start a local demo cluster with sample services",
		Long: `Start a local demo cluster with three servers, three client agents and the
services of a sample online shop. Some services are broken on purpose, others
hold locks, three have sidecar proxies, and one node is in maintenance mode.
There are also KV keys and intentions to edit. Press Ctrl-C to stop the demo.

If you pass a COMMAND, it runs with CTL_HTTP_ADDR set to the demo cluster's
address, and the cluster stops when the command exits.

The agents listen on 127.0.0.2 through 127.0.0.7, so the demo can run alongside
an agent on 127.0.0.1. Their data is stored in a temporary directory that is
removed on exit. If a demo cluster is already running on this host, the command
reuses it.`,
		Example: `ctl demo
ctl demo ctl dash`,
		RunE: func(cmd *cobra.Command, args []string) error { return o.run(cmd.Context(), args) },
	}
	argv.StopFlagsAtFirstArg(cmd)
	return cmd
}

func (o *options) run(ctx context.Context, command []string) (err error) {
	signals := []os.Signal{syscall.SIGTERM, syscall.SIGHUP}
	if len(command) > 0 {
		if command[0], err = resolveExecutable(command[0]); err != nil {
			return err
		}
		// The terminal also sends Ctrl-C to the command, which may use it for something else. Unlike an ignored signal,
		// a caught one keeps its default action in the child.
		signal.Notify(make(chan os.Signal, 1), os.Interrupt)
	} else {
		signals = append(signals, os.Interrupt)
	}
	ctx, stop := signal.NotifyContext(ctx, signals...)
	defer stop()
	if o.client, err = newAPIClient(entryNode); err != nil {
		return err
	}
	running, err := o.client.Agent().Self()
	switch {
	case err != nil || running["Config"]["Datacenter"] != datacenter:
		return o.runDemoCluster(ctx, command)
	case len(command) > 0:
		return o.execUserCommand(ctx, command)
	}
	_, err = fmt.Fprintf(o.f.Streams.Out, "The demo is already running. %s", o.formatUIHint())
	return err
}

func newAPIClient(n node) (*api.Client, error) {
	// The official client would read a token from the environment if this one were empty.
	return api.NewClient(&api.Config{Address: n.httpURL(), Token: "none", HttpClient: &http.Client{Timeout: 10 * time.Second}})
}

// printInstructions prints things to try. Each command is on its own line, so that it can be copied into any shell. The
// last one opens the dashboard.
func (o *options) printInstructions(leader *agent, dir string) error {
	ctl := o.f.BinaryName
	_, err := fmt.Fprintf(o.f.Streams.Out, `The demo is ready: a shop with %d services, some of them broken on purpose.
Press Ctrl-C to stop it. In another terminal, connect to the demo cluster:

    export CTL_HTTP_ADDR=%s

See which checks are failing and why, then fix the orders service:

    %s health
    %s kv put %s %d

%s
Kill the leader, %s. Another server takes over, and the old leader restarts after %v:

    kill -9 %d

Logs are in %s.
%s`, len(services), entryNode.httpURL(), ctl, ctl, poolKey, requiredPoolSize, o.formatMeshHint(),
		leader.name, restartDelay, leader.pid(), dir, o.formatUIHint())
	return err
}

func (o *options) formatMeshHint() string {
	return fmt.Sprintf(`Call the %[1]s service through the service mesh. Intentions allow the first
call (from %[2]s) and deny the second (from %[3]s):

    curl %[4]s
    curl %[5]s
    %[6]s why %[3]s %[1]s
`, meshDestination, allowedCaller.service, deniedCaller.service,
		allowedCaller.upstreamURL(), deniedCaller.upstreamURL(), o.f.BinaryName)
}

func (o *options) formatUIHint() string {
	return fmt.Sprintf("Open the web UI at %[1]s/ui/ or start the dashboard:\n\n    %[2]s dash -http-addr=%[1]s\n\n",
		entryNode.httpURL(), o.f.BinaryName)
}

// runDemoCluster runs the demo until ctx is done or command exits.
func (o *options) runDemoCluster(ctx context.Context, command []string) (err error) {
	dir, err := os.MkdirTemp("", "ctl-demo-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	s := &shop{client: o.client, startedAt: time.Now()}
	defer s.close()
	if err := s.startHealthEndpoints(); err != nil {
		return err
	}
	signalCtx := ctx
	ctx, cancel := context.WithCancelCause(ctx)
	statusOut := io.Writer(o.f.Streams.Err)
	if len(command) > 0 {
		statusOut = io.Discard // the screen belongs to the command
	}
	c := newCluster(dir, statusOut, cancel)
	defer c.wait()
	defer cancel(nil)
	fmt.Fprintln(o.f.Streams.Err, "Starting three servers and three client agents...")
	if err := c.startAgents(ctx); err != nil {
		return err
	}
	if err := o.seedAndAwaitChecks(ctx, func() { c.startSidecars(ctx) }); err != nil {
		if signalCtx.Err() != nil {
			return cli.ErrInterrupted
		}
		return err
	}
	c.ready.Store(true)
	for _, t := range lockTasks {
		for _, n := range t.nodes {
			c.wg.Go(func() { t.keepAcquiringLock(ctx, n) })
		}
	}
	if len(command) > 0 {
		return o.execUserCommand(ctx, command)
	}
	if err := o.printInstructions(c.leaderOrFirstServer(o.client), dir); err != nil {
		return err
	}
	<-ctx.Done()
	return nil
}

// seedAndAwaitChecks waits for a leader, writes the KV keys and config entries, starts the sidecars, puts a node into
// maintenance mode, and waits until every check has run and the mesh carries traffic.
func (o *options) seedAndAwaitChecks(ctx context.Context, startSidecars func()) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	for _, pair := range seedKV {
		err := pollUntilSuccess(ctx, "a leader", func() error {
			_, err := o.client.KV().Put(&api.KVPair{Key: pair[0], Value: []byte(pair[1])}, new(api.WriteOptions).WithContext(ctx))
			return err
		})
		if err != nil {
			return err
		}
	}
	for _, e := range seedConfigEntries {
		if _, _, err := o.client.ConfigEntries().Set(e, new(api.WriteOptions).WithContext(ctx)); err != nil {
			return fmt.Errorf("write config entry %s/%s: %w", e.GetKind(), e.GetName(), err)
		}
	}
	startSidecars()
	owner, err := newAPIClient(maintenanceNode)
	if err != nil {
		return err
	}
	err = pollUntilSuccess(ctx, maintenanceNode.name, func() error { return owner.Agent().EnableNodeMaintenance("replacing a disk") })
	if err != nil {
		return err
	}
	query := new(api.QueryOptions).WithContext(ctx)
	err = pollUntilSuccess(ctx, "the health checks", func() error {
		checks, _, err := o.client.Health().State(api.HealthAny, query)
		if err != nil {
			return err
		}
		return errors.Join(verifyChecksHaveRun(checks), verifySidecarsPass(checks))
	})
	if err != nil {
		return err
	}
	return pollUntilSuccess(ctx, "the service mesh", func() error { return allowedCaller.callUpstream(ctx) })
}

// verifyChecksHaveRun returns an error unless every service check has run and maintenance mode is on.
func verifyChecksHaveRun(checks api.HealthChecks) error {
	ran, maintenance := 0, false
	for _, c := range checks {
		maintenance = maintenance || c.CheckID == api.NodeMaint
		if c.ServiceID != "" && c.Output != "" {
			ran++
		}
	}
	want := 0
	for _, s := range services {
		want += len(s.nodes)
		if s.hasSidecar() {
			want += len(s.nodes)
		}
	}
	if ran < want || !maintenance {
		return fmt.Errorf("%d of %d checks have run", ran, want)
	}
	return nil
}

// resolveExecutable returns the path of the named executable. The name ctl stands for this binary, which may have
// another name or not be in PATH.
func resolveExecutable(name string) (string, error) {
	if name == "ctl" {
		return os.Executable()
	}
	return exec.LookPath(name)
}

// execUserCommand runs command with the demo's address in CTL_HTTP_ADDR.
func (o *options) execUserCommand(ctx context.Context, command []string) error {
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	cmd.Env = append(os.Environ(), "CTL_HTTP_ADDR="+entryNode.httpURL())
	err := cmd.Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.Exited() {
		return cli.ExitWithCode(exit.ExitCode(), nil)
	}
	return err
}
