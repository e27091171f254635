// Package limit implements the commands that set, list and lift rate limits on single tokens and nodes. Consul's CLI has
// none of them.
package limit

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	consulapi "github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// NewCommand returns `ctl limit`.
func NewCommand(f *cli.Factory) *cobra.Command {
	return cli.Group("limit", "Rate-limit one token or node", `ctl limit set -accessor-id 4b7c9a1e -rate 5 -ttl 30m
ctl limit list
ctl limit lift -accessor-id 4b7c9a1e`, newSetCommand(f), newListCommand(f), newLiftCommand(f))
}

// targetFlags contains the flags that select a token or node.
type targetFlags struct {
	api.LimitTarget
	conn *cli.Conn
}

func addTargetFlags(f *cli.Factory, cmd *cobra.Command) *targetFlags {
	t := &targetFlags{conn: f.ConnectServer(cmd)}
	cmd.Flags().StringVar(&t.Token, "accessor-id", "", "`ID` of the token, a unique ID prefix, or anonymous")
	cmd.Flags().StringVar(&t.Node, "node", "", "`NAME` of the node")
	t.conn.CompleteFlag(cmd, "node", agentconn.NodeNames)
	return t
}

// uuidLength is the length of a full AccessorID.
const uuidLength = 36

// resolve connects to the agent and returns the target. A prefix must match one of the results of listAccessors, which
// errors describe as kind.
func (t *targetFlags) resolve(
	cmd *cobra.Command, kind string, listAccessors func(context.Context) ([]string, error),
) (api.LimitTarget, error) {
	target := t.LimitTarget
	if target.Validate() != nil {
		return target, cli.Usagef(cmd, "specify either -accessor-id or -node (-token is the token that runs this command)")
	}
	if target.Token == "anonymous" {
		target.Token = api.AnonymousAccessorID
	}
	if _, err := t.conn.Client(); err != nil || target.Token == "" || len(target.Token) >= uuidLength {
		return target, err
	}
	ids, err := listAccessors(cmd.Context())
	if err != nil {
		return target, cli.Failf("cannot expand the -accessor-id prefix; specify the full ID: %w", err)
	}
	prefix := strings.ToLower(target.Token)
	ids = slices.DeleteFunc(ids, func(id string) bool { return !strings.HasPrefix(strings.ToLower(id), prefix) })
	switch len(ids) {
	case 0:
		return target, cli.FailKindf(failure.NotFound, "no %s matches the -accessor-id prefix %q", kind, prefix)
	case 1:
		return api.LimitTarget{Token: ids[0]}, nil
	default:
		return target, cli.Failf("%d tokens match the -accessor-id prefix %q; specify more of the ID", len(ids), prefix)
	}
}

func (t *targetFlags) allAccessors(ctx context.Context) (ids []string, err error) {
	var tokens []struct{ AccessorID string }
	_, err = t.conn.API().Get(ctx, "/v1/acl/tokens", client.Options{}, &tokens)
	for _, token := range tokens {
		ids = append(ids, token.AccessorID)
	}
	return ids, err
}

// limitedAccessors uses only a route that is never limited.
func (t *targetFlags) limitedAccessors(ctx context.Context) (ids []string, err error) {
	limits, err := t.conn.API().Limits(ctx, client.Options{})
	for _, l := range limits {
		ids = append(ids, l.Token)
	}
	return ids, err
}

// explainFailure returns the error for a failed request. An older agent or leader responds with 404, as a current one
// does for an unknown target. Only the text, which is part of the API, distinguishes them.
func explainFailure(action string, err error) error {
	if client.StatusCode(err) == http.StatusNotFound && strings.Contains(err.Error(), failure.TextInvalidPath) {
		return cli.FailKindf(failure.Unsupported, "cannot %s: the agent or its servers do not support limits; upgrade "+
			"them to this version of ctl", action)
	}
	return cli.Failf("cannot %s: %w", action, err)
}

func newSetCommand(f *cli.Factory) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "set [options] (-accessor-id ID | -node NAME) -rate RATE",
		Short: "Limit the request rate of a token or node",
		Long: `Limit the HTTP requests of one token, or of all clients of one node's agent, in
this datacenter. Excess requests get status 429 with a Retry-After header. The
limit replaces any existing limit on the token or node, and expires after -ttl.
Run "ctl top" to find the caller. Requires operator:write.

Each agent and server applies the rate separately. Session renewals, TTL check
updates, DNS queries, "ctl top" and "ctl limit" are never limited. An agent's
own catalog updates are delayed, but not rejected.

You cannot limit the token that runs this command or the last management token.`,
		Example: `ctl limit set -accessor-id 4b7c9a1e -rate 5
ctl limit set -node web-17 -rate 50 -ttl 15m
ctl limit set -accessor-id anonymous -rate 0`,
		Args: cli.NoArguments,
	}
	flags := addTargetFlags(f, cmd)
	rate := cmd.Flags().Float64("rate", 0, "maximum `RATE` in requests per second; 0 rejects all requests (required)")
	ttl := cmd.Flags().Duration("ttl", api.DefaultLimitTTL, "`DURATION` after which the limit expires, up to 720h")
	var change *cli.Change
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if !cmd.Flags().Changed("rate") {
			return cli.Usagef(cmd, "missing -rate; specify the number of requests per second to allow")
		}
		if err := cmp.Or(api.CheckLimitRate("-rate", *rate), api.CheckLimitTTL("-ttl", *ttl)); err != nil {
			return cli.Usagef(cmd, "%v", err)
		}
		target, err := flags.resolve(cmd, "token", flags.allAccessors)
		if err != nil {
			return err
		}
		if ok, err := change.Begin("limit %v to %s requests per second for %v", target, formatRate(*rate), *ttl); !ok || err != nil {
			return err
		}
		l, err := flags.conn.API().SetLimit(cmd.Context(), target, *rate, *ttl, client.Options{})
		if err != nil {
			return explainFailure("set the limit", err)
		}
		for _, warning := range l.Warnings {
			cli.Warnf(cmd, "%s", warning)
		}
		return change.Record(targetName(l), "Limited %v to %s requests per second until %s", l.LimitTarget,
			formatRate(l.Rate), formatExpiry(l))
	}
	change = f.Change(cmd, flags.conn)
	return cmd
}

func newLiftCommand(f *cli.Factory) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "lift [options] (-accessor-id ID | -node NAME)",
		Aliases: []string{"delete"},
		Short:   "Remove the limit on a token or node",
		Long: `Remove the limit on a token or node before it expires. Requires operator:write.
This command is never rate-limited.`,
		Example: "ctl limit lift -accessor-id 4b7c9a1e\nctl limit lift -node web-17",
		Args:    cli.NoArguments,
	}
	flags := addTargetFlags(f, cmd)
	var change *cli.Change
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		target, err := flags.resolve(cmd, "limit", flags.limitedAccessors)
		if err != nil {
			return err
		}
		if ok, err := change.Begin("lift the limit on %v", target); !ok || err != nil {
			return err
		}
		if err := flags.conn.API().LiftLimit(cmd.Context(), target, client.Options{}); err != nil {
			return explainFailure("lift the limit", err)
		}
		return change.Record(cmp.Or(target.Token, target.Node), "Lifted the limit on %v", target)
	}
	change = f.Change(cmd, flags.conn)
	return cmd
}

func formatRate(rate float64) string  { return strconv.FormatFloat(rate, 'f', -1, 64) }
func formatExpiry(l api.Limit) string { return l.Expires.Local().Format(time.RFC3339) }
func targetName(l api.Limit) string   { return cmp.Or(l.Token, l.Node, "(hidden)") }

var limitView = cli.View[api.Limit]{
	Empty: "No limits",
	Name:  targetName,
	Columns: []cli.Column[api.Limit]{
		{Name: "Caller", Value: func(l api.Limit) string {
			if l.Hidden {
				return targetName(l)
			}
			return l.String()
		}},
		{Name: "Rate", Value: func(l api.Limit) string { return formatRate(l.Rate) + "/s" }},
		{Name: "Expires", Value: formatExpiry},
		{Name: "Description", Fit: true, Value: func(l api.Limit) string { return l.Description }},
	},
}

func newListCommand(f *cli.Factory) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "list [options]",
		Short: "List the limits in the datacenter",
		Long: `List the limits that have not expired. Requires operator:read. Tokens are hidden
without acl:read, and nodes are hidden without node:read.`,
		Example: "ctl limit list\nctl limit list -stale   # works without a leader",
		Args:    cli.NoArguments,
	}
	out, conn := f.Output(cmd), f.ConnectServer(cmd)
	watch := f.Watch(cmd, out, conn)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if _, err := conn.Client(); err != nil {
			return err
		}
		key := func(l api.Limit) string { return cmp.Or(l.Token, l.Node, l.Expires.String()) }
		_, err := cli.Read(cmd.Context(), watch, limitView, key, func(q *consulapi.QueryOptions) ([]api.Limit, *consulapi.QueryMeta, error) {
			limits, err := conn.API().Limits(q.Context(), client.Options{})
			if err != nil {
				err = explainFailure("list the limits", err)
			}
			return limits, nil, err // a watch polls, because expiry does not end a blocking query
		})
		return err
	}
	return cmd
}
