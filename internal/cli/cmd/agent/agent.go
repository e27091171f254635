// Package agent implements `ctl agent`, the only command that starts server code.
//
// It builds the configuration from flags and files, sets up logging and handles signals. SIGHUP reloads the
// configuration, as does a change to its files if auto_reload_config is enabled. SIGINT and SIGTERM either leave the
// cluster or just stop the agent, as configured; a second signal exits immediately. SIGUSR2 never leaves. Exit codes
// match Consul's agent: 0 after leaving, 1 after stopping without leaving and after any failure.
package agent

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
	"github.com/spf13/cobra"

	"github.com/ctl-sh/ctl/internal/agent"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/cmd/agent/earlysignal"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/config/cmdline"
	"github.com/ctl-sh/ctl/internal/util/hclfile"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// leaveTimeout limits a graceful leave triggered by a signal.
const leaveTimeout = 15 * time.Second

type options struct {
	f     *cli.Factory
	flags *cmdline.Flags
}

// NewCommand returns `ctl agent`.
func NewCommand(f *cli.Factory) *cobra.Command {
	o := &options{f: f}
	cmd := &cobra.Command{
		Use:   "agent [options]",
		Short: "Run a server or client agent",
		Long: `Run an agent in the foreground until it is stopped by a signal. Servers store
and replicate the cluster state; client agents forward requests to the servers.

Configure the agent with JSON or HCL files and with flags. Flags take precedence
over files.

SIGHUP reloads the configuration. SIGTERM and SIGINT stop the agent, and by
default a client agent also leaves the cluster. To restart an agent, stop it
with SIGUSR2: it never leaves, so its services and sessions are preserved.`,
		Example: `ctl agent -dev                                # single in-memory server
ctl agent -config-dir /etc/ctl.d              # load configuration files
ctl agent -retry-join 10.0.0.1                # join a cluster as a client`,
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 {
				return cli.Usagef(cmd, "Unexpected argument %q: agent accepts only flags", args[0])
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, _ []string) error { return o.runAgent(cmd.Context()) },
	}
	o.flags = cmdline.Bind(cmd.Flags())
	return cmd
}

// loadConfig reads and resolves the configuration.
func (o *options) loadConfig() (*config.Runtime, []config.Warning, error) {
	cfg, warnings, err := o.flags.Load(hclfile.OS{})
	if err != nil {
		return nil, warnings, err
	}
	rt, more, err := cfg.Resolve(config.LocalHost())
	return rt, append(warnings, more...), err
}

func (o *options) runAgent(ctx context.Context) (err error) {
	rt, warnings, err := o.loadConfig()
	if err != nil {
		return fmt.Errorf("cannot start the agent with this configuration: %w", err)
	}
	if !rt.LogJSON {
		printBanner(o.f.Streams.Out, rt, o.f.Build)
	}
	logs, err := logging.Open(logging.Config{
		Level: rt.LogLevel, JSON: rt.LogJSON, File: rt.LogFile,
		RotateBytes: rt.LogRotateBytes, RotateDuration: rt.LogRotateDuration, RotateMaxFiles: rt.LogRotateMaxFiles,
		Syslog: rt.EnableSyslog, SyslogFacility: rt.SyslogFacility, Console: o.f.Streams.Out,
	})
	if err != nil {
		return fmt.Errorf("set up logging: %w", err)
	}
	defer func() { err = errors.Join(err, logs.Close()) }()
	for _, w := range warnings {
		logs.Logger().Warn(w.String())
	}
	// Catch signals before starting the agent, so that one that arrives during startup also shuts it down cleanly.
	signals := earlysignal.Caught
	signal.Notify(signals, append([]os.Signal{syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP}, earlysignal.Restart...)...)
	defer signal.Stop(signals)
	signal.Ignore(syscall.SIGPIPE)
	var join []string
	for {
		a, err := agent.New(agent.Config{Runtime: rt, Logs: logs, Load: o.loadConfig, Join: join, Notify: newSystemdNotifier(logs)})
		if err != nil {
			logs.Logger().Error("failed to start agent", logging.KeyError, err)
			return err
		}
		err = o.superviseAgent(ctx, a, rt, logs, signals)
		restart, ok := errors.AsType[*agent.RestartError](err)
		if !ok {
			return err
		}
		join = restart.Join
		logs.Logger().Warn("restarting as a new server")
		if fresh, _, err := o.loadConfig(); err == nil { // a reload may have changed the files
			rt = fresh
		}
	}
}

// superviseAgent runs a, handling reloads and signals, until it exits.
func (o *options) superviseAgent(ctx context.Context, a *agent.Agent, rt *config.Runtime, logs *logging.Logs, signals <-chan os.Signal) error {
	exited := make(chan error, 1)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	go func() { exited <- a.Run(ctx) }()
	if address := localHTTPAddress(rt); address != "" && rt.DevMode && !rt.LogJSON && o.f.Streams.OutTerminal {
		go func() { // exits when ctx is done
			if a.AwaitCluster(ctx) {
				fmt.Fprint(o.f.Streams.Out, formatDevHint(o.f.BinaryName, address, webUIURL(rt)))
			}
		}()
	}
	log := logs.Logger()
	reload := func() {
		if _, err := a.Reload(ctx); err != nil {
			log.Error("failed to reload configuration, keeping the previous configuration", logging.KeyError, err)
		}
	}
	var (
		poll    <-chan time.Time
		watcher configWatcher
	)
	if rt.AutoReloadConfig {
		ticker := time.NewTicker(configPollInterval)
		defer ticker.Stop()
		poll = ticker.C
	}
	for {
		select {
		case <-poll:
			if watcher.shouldReload(o.flags.Fingerprint(hclfile.OS{}), o.flags.LoadedFingerprint()) {
				log.Info("configuration files changed")
				reload()
			}
		case err := <-exited:
			if _, restarting := errors.AsType[*agent.RestartError](err); err != nil && !restarting {
				log.Error("agent failed", logging.KeyError, err)
			}
			return err
		case sig := <-signals:
			if sig == syscall.SIGHUP {
				reload()
				continue
			}
			log.Info("caught signal", "signal", sig)
			return shutdownOnSignal(a, rt, logs, sig, signals, exited)
		}
	}
}

// shutdownOnSignal stops the agent, gracefully or not depending on the signal and the configuration. A second signal
// exits immediately, except for SIGTERM after a restart signal: a script sends both if it cannot choose the service
// manager's signal, or if the agent may be too old to know the first.
func shutdownOnSignal(a *agent.Agent, rt *config.Runtime, logs *logging.Logs, sig os.Signal, signals <-chan os.Signal, exited <-chan error) error {
	log := logs.Logger()
	restarting := slices.Contains(earlysignal.Restart, sig)
	leave := rt.LeaveOnTerminate && !restarting
	if sig == os.Interrupt {
		leave = !rt.SkipLeaveOnInterrupt
	}
	leaveDone := make(chan error, 1)
	switch {
	case restarting:
		log.Info("stopping for a restart without leaving the cluster")
		a.Stop()
	case leave:
		log.Info("leaving the cluster gracefully; send a second signal to exit immediately")
		go func() {
			ctx, cancel := context.WithTimeout(context.Background(), leaveTimeout)
			defer cancel()
			leaveDone <- a.Leave(ctx)
		}()
	default:
		log.Info("Graceful shutdown disabled. Exiting")
		a.Stop()
	}
	for {
		select {
		case err := <-leaveDone:
			if err != nil {
				log.Warn("failed to leave the cluster gracefully", logging.KeyError, err)
			}
			a.Stop()
		case err := <-exited:
			if err == nil && !leave {
				return cli.ErrReported
			}
			return err
		case sig := <-signals:
			if sig == syscall.SIGHUP || slices.Contains(earlysignal.Restart, sig) || restarting && sig == syscall.SIGTERM {
				continue
			}
			log.Warn("caught second signal, exiting immediately", "signal", sig)
			return errors.New("shutdown was interrupted by a second signal")
		}
	}
}

// newSystemdNotifier returns a function that reports the agent's state to systemd. Without systemd
// the function does nothing.
func newSystemdNotifier(logs *logging.Logs) func(string) {
	return func(state string) {
		if _, err := daemon.SdNotify(false, state); err != nil {
			logs.Logger().Warn("failed to notify the service manager", "state", state, logging.KeyError, err)
		}
	}
}
