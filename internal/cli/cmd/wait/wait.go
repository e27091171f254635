// Package wait holds the command that waits until a condition of the cluster is true, for scripts:
// wait.
//
// It uses blocking queries for endpoints that have an index (services and keys), and polls the
// others once per second (leader and members). Consul has no such command, so exit codes are
// detailed. It keeps waiting while the agent cannot be reached or has no leader, because scripts
// often wait for just that. Errors that do not resolve by themselves, such as a refused token, end
// it immediately.
package wait

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

// Intervals between queries: for endpoints without an index, after the first failure, and the
// maximum after repeated failures.
const (
	pollTime     = time.Second
	retryTime    = 250 * time.Millisecond
	maxRetryTime = 5 * time.Second
)

// defaultTimeout applies if no timeout is given: a script that hangs is worse than one that fails.
const defaultTimeout = 5 * time.Minute

type options struct {
	conn    *cli.Conn
	out     *cli.Output
	timeout time.Duration

	poll, retry time.Duration
}

// NewCommand returns `ctl wait`.
func NewCommand(f *cli.Factory) *cobra.Command {
	return newCommand(f, pollTime, retryTime)
}

func newCommand(f *cli.Factory, poll, retry time.Duration) *cobra.Command {
	o := &options{poll: poll, retry: retry}
	cmd := &cobra.Command{
		Use:   "wait [options] CONDITION",
		Short: "Wait for a leader, members, a healthy service or a key",
		Long: `Wait until a condition is true, then print it and exit. Conditions:

  leader                      the cluster has a leader
  members=N, members>=N       so many members are alive
  service/NAME [passing>=N]   so many instances, 1 without a number, have only
                              checks that pass; passing=N is exactly so many
  kv KEY                      the key exists
  kv KEY=VALUE                the key has this value; KEY ends at its first "="
                              and KEY=VALUE alone means the same

Quote conditions with ">", which the shell would interpret. The command keeps waiting
while the agent cannot be reached or has no leader. Exit codes: 0 the condition is
true, 15 timeout, 12 the token lacks the permission, 1 the condition is invalid.`,
		Example: `ctl wait leader
ctl wait -timeout 10m "members>=3"
ctl wait service/web "passing>=2"
ctl wait kv config/limit=10 && echo go`,
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := parse(args)
			if err != nil {
				return cli.Usagef(cmd, "%w", err)
			}
			if o.timeout < 0 {
				return cli.Usagef(cmd, "-timeout %v is negative; 0 means no timeout", o.timeout)
			}
			return o.run(cmd.Context(), c)
		},
		ValidArgsFunction: o.complete,
	}
	cmd.Flags().DurationVar(&o.timeout, "timeout", defaultTimeout, "give up after this `TIME`; 0 is never")
	o.out = f.Output(cmd)
	o.conn = f.ConnectServer(cmd)
	cli.DetailedExit(cmd)
	return cmd
}

// complete completes conditions, with the names of services and keys.
func (o *options) complete(cmd *cobra.Command, args []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
	switch {
	case len(args) == 0 && strings.HasPrefix(typed, servicePrefix):
		return o.conn.CompleteAfter(servicePrefix, agentconn.LiveServices)(cmd, args, typed)
	case len(args) == 1 && args[0] == "kv":
		return o.conn.Complete(agentconn.LiveKeys, 2)(cmd, args, typed)
	case len(args) == 0:
		return []cobra.Completion{"leader", "members=", "service/", "kv"}, cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
	case len(args) == 1 && strings.HasPrefix(args[0], servicePrefix):
		return []cobra.Completion{"passing>="}, cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
	default:
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
}

// outcome is the result of a wait.
type outcome struct {
	Condition string
	State     string // last observed state
	Seconds   float64
}

var view = cli.View[outcome]{
	Columns: []cli.Column[outcome]{
		{Name: "Condition", Value: func(o outcome) string { return o.Condition }},
		{Name: "State", Value: func(o outcome) string { return o.State }},
		{Name: "Waited", Value: func(o outcome) string { return fmt.Sprintf("%.1fs", o.Seconds) }},
	},
	Line: func(w io.Writer, _ int, o outcome) { fmt.Fprintf(w, "%s: %s\n", o.Condition, o.State) },
}

func (o *options) run(ctx context.Context, c condition) error {
	client, err := o.conn.Client()
	if err != nil {
		return err
	}
	if o.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, o.timeout)
		defer cancel()
	}
	begun := time.Now()
	state, err := o.await(ctx, client, c)
	if err != nil {
		return err
	}
	found := outcome{Condition: c.String(), State: state, Seconds: time.Since(begun).Seconds()}
	return cli.ShowDocument(o.out, view, found, []outcome{found}, func(w io.Writer) error {
		view.Line(w, 0, found)
		return nil
	})
}

// await waits until c is true and returns the observed state.
func (o *options) await(ctx context.Context, client *api.Client, c condition) (string, error) {
	state, index, retry := "no response yet", uint64(0), o.retry
	for {
		q := o.conn.Query(ctx)
		q.WaitIndex = index
		holds, now, next, err := c.ask(client, q)
		switch {
		case err != nil && ctx.Err() != nil:
			return "", o.gaveUp(c, state)
		case err != nil && final(err):
			return "", cli.Failf("Error waiting for %s: %w", c, err)
		case err != nil:
			state, index = err.Error(), 0
			if !backoff.Sleep(ctx, retry) {
				return "", o.gaveUp(c, state)
			}
			retry = min(2*retry, max(maxRetryTime, o.retry))
			continue
		case holds:
			return now, nil
		}
		state, retry = now, o.retry
		if next < index {
			next = 0 // the servers' state was reset, as by a restore: start with a new index
		}
		if index = next; index == 0 && !backoff.Sleep(ctx, o.poll) {
			return "", o.gaveUp(c, state)
		}
	}
}

func (o *options) gaveUp(c condition, state string) error {
	return cli.Fail(failure.Timeout, "Condition not true after %v (-timeout): %s. Last state: %s", o.timeout, c, state)
}

// final reports whether an error will not resolve by itself.
func final(err error) bool {
	if status, ok := errors.AsType[api.StatusError](err); ok {
		if strings.Contains(status.Body, failure.TextNotBootstrapped) { // the first leader is about to create the tokens
			return false
		}
		return status.Code >= 400 && status.Code < 500 && status.Code != http.StatusTooManyRequests
	}
	var certificate *tls.CertificateVerificationError
	return errors.As(err, &certificate)
}
