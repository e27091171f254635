// Package agent holds the command that runs an agent. It is the only command that starts server
// code.
//
// It builds the configuration from flags and files, sets up the log, and handles signals. SIGHUP
// reloads the configuration, and so does a change of its files if auto_reload_config is on. SIGINT
// and SIGTERM leave the cluster or only stop the agent, as configured; a second one ends the
// process immediately. Exit codes are those of Consul's agent: 0 after leaving, 1 after a stop
// without leaving and after any failure.
package agent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
	"github.com/spf13/cobra"

	"github.com/ctl-sh/ctl/internal/agent"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/config/cmdline"
	"github.com/ctl-sh/ctl/internal/util/hclfile"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// leaveTime is the timeout of a graceful leave that a signal requested.
const leaveTime = 15 * time.Second

type options struct {
	f     *cli.Factory
	flags *cmdline.Flags
}

// NewCommand returns `ctl agent`.
func NewCommand(f *cli.Factory) *cobra.Command {
	o := &options{f: f}
	cmd := &cobra.Command{
		Use:   "agent [options]",
		Short: "Run an agent: a server or a client of a cluster",
		Long: `Run an agent in the foreground until it receives a signal to stop. A server stores the
state of the cluster together with the other servers; a client forwards requests to
them. Both are configured by files (JSON or HCL) and flags; flags override files.`,
		Example: `ctl agent -dev                                # one server, in memory
ctl agent -config-dir /etc/ctl.d              # with these files
ctl agent -retry-join 10.0.0.1                # a client of that server`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				return cli.Usagef(cmd, "Unexpected argument %q: agent takes only options", args[0])
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, _ []string) error { return o.run(cmd.Context()) },
	}
	o.flags = cmdline.Bind(cmd.Flags())
	return cmd
}

// load reads and resolves the configuration.
func (o *options) load() (*config.Runtime, []config.Warning, error) {
	cfg, warnings, err := o.flags.Load(hclfile.OS{})
	if err != nil {
		return nil, warnings, err
	}
	rt, more, err := cfg.Resolve(config.LocalHost())
	return rt, append(warnings, more...), err
}

func (o *options) run(ctx context.Context) (err error) {
	rt, warnings, err := o.load()
	if err != nil {
		return fmt.Errorf("the agent cannot start with this configuration: %w", err)
	}
	if !rt.LogJSON {
		banner(o.f.Streams.Out, rt, o.f.Build)
	}
	logs, err := logging.Open(logging.Config{
		Level: rt.LogLevel, JSON: rt.LogJSON, File: rt.LogFile,
		RotateBytes: rt.LogRotateBytes, RotateDuration: rt.LogRotateDuration, RotateMaxFiles: rt.LogRotateMaxFiles,
		Syslog: rt.EnableSyslog, SyslogFacility: rt.SyslogFacility, Console: o.f.Streams.Out,
	})
	if err != nil {
		return fmt.Errorf("set up the log: %w", err)
	}
	defer func() { err = errors.Join(err, logs.Close()) }()
	for _, w := range warnings {
		logs.Logger().Warn(w.String())
	}
	// Signals are caught before the agent is started, so that one that arrives during the start
	// also stops it in order.
	signals := make(chan os.Signal, 4)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	defer signal.Stop(signals)
	signal.Ignore(syscall.SIGPIPE)
	var join []string
	for {
		a, err := agent.New(agent.Config{Runtime: rt, Logs: logs, Load: o.load, Join: join, Notify: tellServiceManager(logs)})
		if err != nil {
			logs.Logger().Error("the agent cannot start", logging.KeyError, err)
			return err
		}
		err = o.live(ctx, a, rt, logs, signals)
		again, ok := errors.AsType[*agent.RestartError](err)
		if !ok {
			return err
		}
		join = again.Join
		logs.Logger().Warn("restarting as a new server")
		if fresh, _, err := o.load(); err == nil { // a reload may have changed the files
			rt = fresh
		}
	}
}

// live runs a until it ends or a signal ends it.
func (o *options) live(ctx context.Context, a *agent.Agent, rt *config.Runtime, logs *logging.Logs, signals <-chan os.Signal) error {
	ended := make(chan error, 1)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() { ended <- a.Run(ctx) }()
	if address := httpAddress(rt); address != "" && rt.DevMode && !rt.LogJSON && o.f.Streams.OutTerminal {
		go func() { // ends with ctx
			if a.AwaitCluster(ctx) {
				fmt.Fprint(o.f.Streams.Out, invitation(o.f.Program, address))
			}
		}()
	}
	log := logs.Logger()
	reload := func() {
		if _, err := a.Reload(ctx); err != nil {
			log.Error("configuration not reloaded; the previous one stays active", logging.KeyError, err)
		}
	}
	var (
		look   <-chan time.Time
		follow follower
	)
	if rt.AutoReloadConfig {
		ticker := time.NewTicker(lookEvery)
		defer ticker.Stop()
		look = ticker.C
	}
	for {
		select {
		case <-look:
			if follow.due(o.flags.Fingerprint(hclfile.OS{}), o.flags.LoadedFingerprint()) {
				log.Info("configuration files have changed")
				reload()
			}
		case err := <-ended:
			if _, again := errors.AsType[*agent.RestartError](err); err != nil && !again {
				log.Error("the agent failed", logging.KeyError, err)
			}
			return err
		case sig := <-signals:
			if sig == syscall.SIGHUP {
				reload()
				continue
			}
			log.Info("caught a signal", "signal", sig)
			return end(a, rt, logs, sig, signals, ended)
		}
	}
}

// end stops the agent gracefully or not, depending on the signal and the configuration. Another
// signal ends the process immediately.
func end(a *agent.Agent, rt *config.Runtime, logs *logging.Logs, sig os.Signal, signals <-chan os.Signal, ended <-chan error) error {
	log := logs.Logger()
	leave := rt.LeaveOnTerminate
	if sig == os.Interrupt {
		leave = !rt.SkipLeaveOnInterrupt
	}
	left := make(chan error, 1)
	if leave {
		log.Info("leaving the cluster gracefully; a second signal ends the agent immediately")
		go func() {
			ctx, cancel := context.WithTimeout(context.Background(), leaveTime)
			defer cancel()
			left <- a.Leave(ctx)
		}()
	} else {
		log.Info("Graceful shutdown disabled. Exiting")
		a.Stop()
	}
	for {
		select {
		case err := <-left:
			if err != nil {
				log.Warn("the agent did not leave cleanly", logging.KeyError, err)
			}
			a.Stop()
		case err := <-ended:
			if err == nil && !leave {
				return cli.ErrReported
			}
			return err
		case sig := <-signals:
			if sig == syscall.SIGHUP {
				continue
			}
			log.Warn("received a second signal: ending immediately", "signal", sig)
			return errors.New("ended by a second signal before shutdown was complete")
		}
	}
}

// tellServiceManager returns a function that reports the agent's state to systemd. Without systemd
// the function does nothing.
func tellServiceManager(logs *logging.Logs) func(string) {
	return func(state string) {
		if _, err := daemon.SdNotify(false, state); err != nil {
			logs.Logger().Warn("could not report state to the service manager", "state", state, logging.KeyError, err)
		}
	}
}
