// Package monitor implements the commands that stream logs: monitor for the queried agent, and logs for any number of
// agents.
package monitor

import (
	"context"
	"fmt"
	"os"
	"os/signal"
	"syscall"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/spf13/cobra"
)

type monitorOptions struct {
	f     *cli.Factory
	conn  *cli.Conn
	level string
	json  bool
}

// NewCommand returns `ctl monitor`.
func NewCommand(f *cli.Factory) *cobra.Command {
	o := &monitorOptions{f: f}
	cmd := &cobra.Command{
		Use:        "monitor [options]",
		SuggestFor: []string{"log"},
		Short:      "Stream logs from an agent",
		Long: `Stream logs from an agent until you press Ctrl-C. You can choose a more verbose
log level than the one the agent is configured with.`,
		Example: `ctl monitor
ctl monitor -log-level debug
ctl monitor -log-json | jq .`,
		Args: cli.IgnoreArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
			defer stop()
			return o.runMonitor(ctx)
		},
	}
	cmd.Flags().StringVar(&o.level, "log-level", "INFO", "minimum log `LEVEL`: trace, debug, info, warn or error")
	cmd.Flags().BoolVar(&o.json, "log-json", false, "print each line as a JSON object")
	o.conn = f.Connect(cmd)
	return cmd
}

// runMonitor copies log lines until ctx is done, which is success, or the agent closes the stream, which is an error.
func (o *monitorOptions) runMonitor(ctx context.Context) error {
	client, err := o.conn.Client()
	if err != nil {
		return err
	}
	start := client.Agent().Monitor
	if o.json {
		start = client.Agent().MonitorJSON
	}
	// A goroutine in the official client reads the stream. Closing stop terminates it, even if it is waiting to deliver
	// a line.
	stop := make(chan struct{})
	lines, err := start(o.level, stop, o.conn.QueryOptions(ctx))
	if err != nil {
		if ctx.Err() != nil {
			return nil
		}
		return cli.Failf("Error starting monitor: %w", err)
	}
	defer func() {
		close(stop)
		for range lines {
		}
	}()
	for {
		select {
		case <-ctx.Done():
			return nil
		case line := <-lines:
			if line == "" { // the client sends "" at the end of the stream
				if ctx.Err() != nil {
					return nil
				}
				return cli.Failf("The log stream was closed: the agent stopped or the connection was lost.")
			}
			if _, err := fmt.Fprintln(o.f.Streams.Out, line); err != nil {
				return fmt.Errorf("write log line: %w", err)
			}
		}
	}
}
