// Package lock implements the command that runs a child process while holding a lock.
//
// Flags, output, exit codes and KV keys match Consul's CLI, so that both can compete for the same lock.
//
// Invariant: the child and its descendants have exited before the lock is released, and before it can expire. See
// docs/decisions/0067-locks-exclude-by-deadline.md.
package lock

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/signal"
	"path"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/argv"
	"github.com/ctl-sh/ctl/internal/cli/supervisor"
	"github.com/ctl-sh/ctl/internal/util/subprocess"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

// exitCodeChildFailed is the exit code with -child-exit-code if the child fails.
const exitCodeChildFailed = 2

type lockOptions struct {
	f             *cli.Factory
	conn          *cli.Conn
	name          string
	maxHolders    int
	retries       int
	tryTimeout    time.Duration
	timeout       time.Duration
	childExitCode bool
	passStdin     bool
	shell         bool
	verbose       bool
}

// NewCommand returns `ctl lock`.
func NewCommand(f *cli.Factory) *cobra.Command {
	o := &lockOptions{f: f}
	cmd := &cobra.Command{
		Use:   "lock [options] PREFIX CHILD...",
		Short: "Run a command while holding a distributed lock",
		Long: `Acquire the lock under the KV prefix PREFIX, run a command, and release the lock
when the command exits. With -n, up to N holders can share the lock as a
semaphore. Signals are forwarded to the child process, which runs with
CONSUL_LOCK_HELD=true in its environment.

The child process and its descendants are terminated before anyone else can
acquire the lock.

  - If the session cannot be renewed, these processes receive SIGTERM 10s
    after the last successful renewal was sent, and SIGKILL 4s later.
  - If the lock is lost or the child process exits, any remaining processes
    receive SIGTERM immediately and SIGKILL within 5s.
  - If ctl itself is killed, the processes are also killed.

On systems other than Linux, a process that leaves the child's process group is
not terminated.`,
		Example: `ctl lock deploy ./deploy.sh
ctl lock -try 10s backup ./backup.sh      # give up after 10 s
ctl lock -n 3 workers ./work.sh           # at most 3 at the same time`,
		RunE: func(cmd *cobra.Command, args []string) error { return o.runLock(cmd, args) },
	}
	argv.StopFlagsAtFirstArg(cmd)
	flags := cmd.Flags()
	flags.IntVarP(&o.maxHolders, "limit", "n", 1, "maximum `NUMBER` of concurrent lock holders")
	flags.IntVar(&o.maxHolders, "n", 1, "same as -n, which Go's flag syntax allows to be written with two dashes")
	flags.Lookup("n").Hidden = true
	flags.StringVar(&o.name, "name", "", "session `NAME` (default: generated from the command)")
	flags.DurationVar(&o.tryTimeout, "try", 0, "maximum `DURATION` to wait for the lock; 0 waits forever")
	flags.DurationVar(&o.timeout, "timeout", 0, "older alias for -try")
	flags.IntVar(&o.retries, "monitor-retry", 3, "accepted for compatibility; `NUMBER` has no effect")
	flags.BoolVar(&o.childExitCode, "child-exit-code", false, "exit with code 2 instead of 0 if the child process fails")
	flags.BoolVar(&o.passStdin, "pass-stdin", false, "pass stdin to the child process")
	flags.BoolVar(&o.shell, "shell", true, "run the command in a shell")
	flags.BoolVar(&o.verbose, "verbose", false, "print each step")
	o.conn = f.ConnectServer(cmd)
	return cmd
}

func (o *lockOptions) runLock(cmd *cobra.Command, args []string) error {
	o.tryTimeout = cmp.Or(o.tryTimeout, o.timeout)
	switch {
	case len(args) < 2:
		return cli.Usagef(cmd, "Key prefix and child command must be specified")
	case o.maxHolders < 1:
		return cli.Usagef(cmd, "-n must be at least 1")
	case o.tryTimeout < 0:
		return cli.Usagef(cmd, "-try must be at least 0")
	case o.retries < 0:
		return cli.Usagef(cmd, "-monitor-retry must be at least 0")
	}
	client, err := o.conn.Client()
	if err != nil {
		return err
	}
	prefix, line := strings.TrimPrefix(args[0], "/"), strings.Join(args[1:], " ")
	name := cmp.Or(o.name, fmt.Sprintf("Consul lock for '%s' at '%s'", line, prefix))
	behavior := api.SessionBehaviorRelease
	if o.maxHolders > 1 {
		behavior = api.SessionBehaviorDelete // for the contender key
	}
	s, err := createSession(cmd.Context(), o.conn, client, name, behavior)
	if err != nil {
		return cli.Failf("Lock setup failed: %w", err)
	}
	c := contender{session: s, keys: lockKeys{
		kv:      client.KV(),
		conn:    o.conn,
		dir:     strings.TrimSuffix(path.Join(prefix, api.DefaultSemaphoreKey), api.DefaultSemaphoreKey),
		session: s.id,
		limit:   o.maxHolders,
	}}
	childArgs := args[1:]
	if o.shell {
		shell, _ := o.f.LookupEnv("SHELL")
		childArgs = subprocess.ShellArgs(shell, line)
	}
	return o.runChildUnderLock(cmd.Context(), c, childArgs)
}

// runChildUnderLock acquires the lock, runs the child, releases the lock and destroys the session.
func (o *lockOptions) runChildUnderLock(ctx context.Context, c contender, args []string) error {
	defer runInBackground(ctx, c.session.keepAlive)()
	signals := make(chan os.Signal, 8)
	supervisor.NotifySignals(signals)
	defer signal.Stop(signals)

	var childErr error
	lost := false
	err := o.acquireOrInterrupt(ctx, c, signals)
	if err == nil {
		o.logVerbose("Lock acquired; starting the child process")
		lost, childErr = o.superviseChild(ctx, c, args, signals)
		o.logVerbose("Releasing the lock")
	}
	signal.Stop(signals) // a signal may now interrupt a hanging release
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	releaseErr := c.releaseLock(ctx)
	c.session.destroy(ctx)
	switch {
	case err != nil:
		return err
	case releaseErr != nil:
		return cli.Failf("Lock release failed: %w", releaseErr)
	case lost && (childErr == nil || !o.childExitCode):
		return cli.Failf("The child process may not have finished because the lock was lost")
	case childErr == nil:
		return nil
	case o.childExitCode:
		return cli.ExitWithCode(exitCodeChildFailed, cli.Failf("Error running handler: %w", childErr))
	}
	return cli.ExitWithCode(cli.ExitOK, cli.Failf("Error running handler: %w", childErr))
}

// runInBackground runs f in a goroutine. stop cancels its context and waits for it.
func runInBackground(ctx context.Context, f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() { f(ctx) })
	return func() {
		cancel()
		running.Wait()
	}
}

func (o *lockOptions) logVerbose(text string) {
	if o.verbose {
		fmt.Fprintln(o.f.Streams.Err, text)
	}
}

// acquireOrInterrupt waits until the lock is held or a termination signal arrives.
func (o *lockOptions) acquireOrInterrupt(ctx context.Context, c contender, signals <-chan os.Signal) error {
	o.logVerbose("Waiting for the lock")
	done := make(chan error, 1)
	defer runInBackground(ctx, func(ctx context.Context) { done <- c.acquireLock(ctx, o.tryTimeout) })()
	for {
		select {
		case s := <-signals:
			switch s {
			case syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGABRT, syscall.SIGALRM:
				return cli.ErrInterrupted
			}
		case err := <-done:
			if err != nil {
				return cli.Failf("Lock acquisition failed: %w", err)
			}
			return nil
		}
	}
}

// superviseChild runs the child while the lock is held, and returns its result once its descendants have exited too.
// lost reports whether it was terminated because the lock was lost.
func (o *lockOptions) superviseChild(ctx context.Context, c contender, args []string, signals <-chan os.Signal) (lost bool, err error) {
	p := supervisor.Command{
		Args:     args,
		Env:      append(os.Environ(), "CONSUL_LOCK_HELD=true"),
		Stdout:   o.f.Streams.Out.Raw(),
		Stderr:   o.f.Streams.Err.Raw(),
		Terminal: subprocess.HasTerminal(),
	}
	if o.passStdin {
		p.Stdin = o.f.Streams.In
	}
	_, renewed := c.session.lastRenewal.Watch()
	child, err := supervisor.Start(p, c.session.childDeadline())
	if err != nil {
		return false, err
	}
	losses := make(chan lockLoss)
	defer runInBackground(ctx, func(ctx context.Context) { c.watchForLoss(ctx, losses) })()
	invalidated := c.session.invalidated
	for {
		var l lockLoss
		select {
		case result := <-child.Done:
			if result.Expired && !lost {
				fmt.Fprintf(o.f.Streams.Err, "The lock was lost (the session was not renewed for %s); the child process was terminated\n", termAfter)
			}
			return lost || result.Expired, result.Err
		case s := <-signals:
			child.Signal(s)
			continue
		case <-renewed:
			_, renewed = c.session.lastRenewal.Watch()
			child.SetDeadline(c.session.childDeadline())
			continue
		case <-invalidated:
			invalidated, l = nil, lockLoss{errSessionInvalidated, supervisor.GracePeriod}
		case l = <-losses:
		}
		renewed = nil
		d := c.session.childDeadline()
		d.Term = time.Now()
		d.Kill = d.Term.Add(min(l.grace, d.Kill.Sub(d.Term)))
		child.SetDeadline(d)
		if !lost {
			fmt.Fprintf(o.f.Streams.Err, "The lock was lost (%v); terminating the child process\n", l.reason)
		}
		lost = true
	}
}
