// Package wait implements `ctl wait`, with which scripts wait until a cluster condition is true.
//
// It uses blocking queries for endpoints that have an index (services and keys), and polls the others once per second
// (leader and members). Consul has no such command, so exit codes are detailed. It keeps waiting while the agent is
// unreachable or has no leader, because scripts often wait for exactly that. It exits immediately on permanent errors,
// such as a rejected token.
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

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

// Intervals between queries: for endpoints without an index, after the first failure, and the
// maximum after repeated failures.
const (
	defaultPollInterval = time.Second
	initialRetryDelay   = 250 * time.Millisecond
	maxRetryDelay       = 5 * time.Second
)

// defaultTimeout applies if no timeout is given: a script that hangs is worse than one that fails.
const defaultTimeout = 5 * time.Minute

type waitOptions struct {
	conn    *cli.Conn
	out     *cli.Output
	timeout time.Duration

	pollInterval, retryDelay time.Duration
}

// NewCommand returns `ctl wait`.
func NewCommand(f *cli.Factory) *cobra.Command {
	return newWaitCommand(f, defaultPollInterval, initialRetryDelay)
}

func newWaitCommand(f *cli.Factory, pollInterval, retryDelay time.Duration) *cobra.Command {
	o := &waitOptions{pollInterval: pollInterval, retryDelay: retryDelay}
	cmd := &cobra.Command{
		Use:   "wait [options] CONDITION",
		Short: "Wait for a leader, members, a healthy service or a key",
		Long: `Wait until a condition is met, then print it and exit. CONDITION is one of:

  leader                      the cluster has a leader
  members=N, members>=N       exactly N, or at least N, members are alive
  service/NAME [passing>=N]   at least N instances (default 1) pass all their
                              checks; use passing=N for exactly N
  kv KEY                      the key exists
  kv KEY=VALUE                the key has this value (split at the first "=");
                              you can omit "kv" in this form

If a condition contains ">", put it in quotes to prevent shell redirection.

The command keeps waiting if the agent is unreachable or the cluster has no
leader.

Exit codes:

  0   the condition was met
  1   the condition is invalid
  12  permission was denied
  15  the timeout expired`,
		Example: `ctl wait leader
ctl wait -timeout 10m "members>=3"
ctl wait service/web "passing>=2"
ctl wait kv config/limit=10 && echo go`,
		RunE: func(cmd *cobra.Command, args []string) error {
			c, err := parseCondition(args)
			if err != nil {
				return cli.Usagef(cmd, "%w", err)
			}
			if o.timeout < 0 {
				return cli.Usagef(cmd, "-timeout %v is negative; use 0 for no timeout", o.timeout)
			}
			return o.runWait(cmd.Context(), c)
		},
		ValidArgsFunction: o.completeCondition,
	}
	cmd.Flags().DurationVar(&o.timeout, "timeout", defaultTimeout, "maximum `DURATION` to wait; 0 waits forever")
	o.out = f.Output(cmd)
	o.conn = f.ConnectServer(cmd)
	cli.UseDetailedExitCodes(cmd)
	return cmd
}

// completeCondition completes conditions, including service and key names.
func (o *waitOptions) completeCondition(cmd *cobra.Command, args []string, toComplete string) ([]cobra.Completion, cobra.ShellCompDirective) {
	switch {
	case len(args) == 0 && strings.HasPrefix(toComplete, servicePrefix):
		return o.conn.CompleteWithPrefix(servicePrefix, agentconn.ServiceNames)(cmd, args, toComplete)
	case len(args) == 1 && args[0] == "kv":
		return o.conn.Complete(agentconn.KeyNames, 2)(cmd, args, toComplete)
	case len(args) == 0:
		return []cobra.Completion{"leader", "members=", "service/", "kv"}, cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
	case len(args) == 1 && strings.HasPrefix(args[0], servicePrefix):
		return []cobra.Completion{"passing>="}, cobra.ShellCompDirectiveNoFileComp | cobra.ShellCompDirectiveNoSpace
	default:
		return nil, cobra.ShellCompDirectiveNoFileComp
	}
}

type waitResult struct {
	Condition string
	State     string // last observed state
	Seconds   float64
}

var resultView = cli.View[waitResult]{
	Columns: []cli.Column[waitResult]{
		{Name: "Condition", Value: func(o waitResult) string { return o.Condition }},
		{Name: "State", Value: func(o waitResult) string { return o.State }},
		{Name: "Waited", Value: func(o waitResult) string { return fmt.Sprintf("%.1fs", o.Seconds) }},
	},
	Line: func(w io.Writer, _ int, o waitResult) { fmt.Fprintf(w, "%s: %s\n", o.Condition, o.State) },
}

func (o *waitOptions) runWait(ctx context.Context, c condition) error {
	client, err := o.conn.Client()
	if err != nil {
		return err
	}
	if o.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, o.timeout)
		defer cancel()
	}
	start := time.Now()
	state, err := o.waitForCondition(ctx, client, c)
	if err != nil {
		return err
	}
	found := waitResult{Condition: c.String(), State: state, Seconds: time.Since(start).Seconds()}
	return cli.ShowDocument(o.out, resultView, found, []waitResult{found}, func(w io.Writer) error {
		resultView.Line(w, 0, found)
		return nil
	})
}

// waitForCondition waits until c is true and returns the observed state.
func (o *waitOptions) waitForCondition(ctx context.Context, agent *api.Client, c condition) (string, error) {
	state := "no response yet"
	fetch := func(ctx context.Context, index uint64) (bool, uint64, error) {
		q := o.conn.QueryOptions(ctx)
		q.WaitIndex = index
		satisfied, current, newIndex, err := c.queryAndEvaluate(agent, q)
		if err == nil {
			state = current
		}
		return satisfied, newIndex, err
	}
	pacer := &client.Pacer{
		PollInterval:  o.pollInterval,
		MinRetryDelay: o.retryDelay,
		MaxRetryDelay: maxRetryDelay,
	}
	for satisfied, err := range client.Watch(ctx, 0, pacer, fetch) {
		switch pacer.Record(err); {
		case err != nil && isPermanentError(err):
			return "", cli.Failf("Error waiting for %s: %w", c, err)
		case err != nil:
			state = err.Error()
		case satisfied:
			return state, nil
		}
	}
	return "", cli.FailKindf(failure.Timeout,
		"Condition not met after %v (-timeout): %s. Last state: %s", o.timeout, c, state)
}

// isPermanentError reports whether retrying cannot resolve err.
func isPermanentError(err error) bool {
	if status, ok := errors.AsType[api.StatusError](err); ok {
		if strings.Contains(status.Body, failure.TextNotBootstrapped) { // the first leader is about to create the tokens
			return false
		}
		return status.Code >= 400 && status.Code < 500 && status.Code != http.StatusTooManyRequests
	}
	var certificate *tls.CertificateVerificationError
	return errors.As(err, &certificate)
}
