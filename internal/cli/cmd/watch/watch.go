// Package watch implements `ctl watch`, which prints the result of a query or runs a handler whenever it changes.
//
// Output and exit codes match Consul's CLI.
package watch

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/api/watch"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/argv"
	"github.com/ctl-sh/ctl/internal/util/subprocess"
	"github.com/spf13/cobra"
)

type watchOptions struct {
	f       *cli.Factory
	conn    *cli.Conn
	plan    watch.Plan
	shell   bool
	postURL string
}

// NewCommand returns `ctl watch`.
func NewCommand(f *cli.Factory) *cobra.Command {
	o := &watchOptions{f: f}
	cmd := &cobra.Command{
		Use:   "watch [options] [CHILD...]",
		Short: "Watch for changes and run a handler",
		Long: `Watch a query and run a handler command, once at startup and again whenever the
result changes. The handler receives the result as JSON on stdin and the
result's index in CONSUL_INDEX. If you specify neither a handler nor -post, the
command prints the result once and exits.

The watch keeps running if the agent becomes unreachable or a -post request
fails. If the handler command fails, the watch exits with code 1.

Set -type to one of: key, keyprefix, services, nodes, service, checks,
connect_roots, connect_leaf, agent_service, event.`,
		Example: `ctl watch -type=key -key=app/color cat
ctl watch -type=service -service=web -passingonly ./reload.sh
ctl watch -type=checks -state=critical
ctl watch -type=nodes -post http://127.0.0.1:9000/nodes`,
		RunE: func(cmd *cobra.Command, args []string) error { return o.runWatch(cmd, args) },
	}
	argv.StopFlagsAtFirstArg(cmd)
	flags := cmd.Flags()
	flags.StringVar(&o.plan.Type, "type", "", "`TYPE` of data to watch, such as key or service")
	flags.StringVar(&o.plan.Key, "key", "", "`KEY` to watch (for -type=key)")
	flags.StringVar(&o.plan.Prefix, "prefix", "", "key `PREFIX` to watch (for -type=keyprefix)")
	flags.StringVar(&o.plan.Service, "service", "", "service `NAME` to watch (for -type=service or -type=checks)")
	flags.StringArrayVar(&o.plan.Tags, "tag", nil, "only include instances with this `TAG`; can be repeated")
	flags.BoolVar(&o.plan.PassingOnly, "passingonly", false, "only include instances that pass all their checks")
	argv.AllowSeparateValue(flags.Lookup("passingonly"))
	flags.StringVar(&o.plan.State, "state", "", "check `STATE` to watch: any, passing, warning or critical")
	flags.StringVar(&o.plan.ServiceID, "service-id", "", "`ID` of the local service to watch (for -type=agent_service)")
	flags.StringVar(&o.plan.Name, "name", "", "event `NAME` to watch (for -type=event)")
	flags.StringVar(&o.plan.Filter, "filter", "", "filter the results with this `EXPRESSION`")
	flags.BoolVar(&o.shell, "shell", true, "run the command in a shell")
	flags.StringVar(&o.postURL, "post", "", "POST each result to this `URL` instead of running a command")
	o.conn = f.ConnectServer(cmd)
	return cmd
}

func (o *watchOptions) runWatch(cmd *cobra.Command, args []string) error {
	// These flags apply to only one type each, so the type may be omitted.
	if o.plan.Type == "" {
		switch {
		case o.plan.Key != "":
			o.plan.Type = "key"
		case o.plan.Prefix != "":
			o.plan.Type = "keyprefix"
		}
	}
	if err := o.plan.Validate(); err != nil {
		return cli.Usagef(cmd, "%w", err)
	}
	if o.postURL != "" && len(args) > 0 {
		return cli.Usagef(cmd, "-post and a handler command are mutually exclusive")
	}
	if u, err := url.Parse(o.postURL); o.postURL != "" && (err != nil || u.Host == "") {
		return cli.Usagef(cmd, "invalid -post %q: expected a URL such as http://127.0.0.1:9000/path", o.postURL)
	}
	if _, err := o.conn.Client(); err != nil {
		return err
	}
	transport := o.conn.Transport()
	if o.postURL == "" && len(args) == 0 {
		return o.printResultOnce(cmd.Context(), transport)
	}
	// If the agent is unreachable at startup, the settings are probably wrong: fail instead of retrying.
	if _, err := o.plan.Get(cmd.Context(), transport); err != nil {
		return cli.Failf("Error querying agent: %w", err)
	}
	// A signal is the normal way to stop a watch; a running handler must exit too.
	ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	h := o.newHandler(args)
	err := o.plan.Run(ctx, transport, func(ctx context.Context, c watch.Change) error {
		err := h.Handle(ctx, c)
		switch {
		case err == nil || ctx.Err() != nil:
			return nil
		case o.postURL == "":
			return cli.Failf("Error executing handler: %w", err)
		}
		fmt.Fprintf(o.f.Streams.Err, "Error executing handler: %v\n", err)
		return nil
	}, func(err error, delay time.Duration) error {
		fmt.Fprintf(o.f.Streams.Err, "Watch failed: %v; retrying in %s\n", err, delay)
		return nil
	})
	if errors.Is(err, context.Canceled) {
		return nil
	}
	return err
}

func (o *watchOptions) printResultOnce(ctx context.Context, transport client.Transport) error {
	c, err := o.plan.Get(ctx, transport)
	if err != nil {
		return cli.Failf("Error querying agent: %w", err)
	}
	var b bytes.Buffer
	if err := json.Indent(&b, c.Body, "", "    "); err != nil {
		return err
	}
	_, err = fmt.Fprintln(o.f.Streams.Out, b.String())
	return err
}

func (o *watchOptions) newHandler(args []string) watch.Handler {
	if o.postURL != "" {
		return &watch.Post{URL: o.postURL}
	}
	if o.shell {
		shell, _ := o.f.LookupEnv("SHELL")
		args = subprocess.ShellArgs(shell, strings.Join(args, " "))
	}
	return &watch.ExecHandler{Args: args, Stdout: o.f.Streams.Out, Stderr: o.f.Streams.Err}
}
