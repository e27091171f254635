package api

import (
	"context"
	"strings"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

// typedClient returns a client with the typed methods for routes under /v1/ctl/. Failed requests return a *Problem.
func (c *Client) typedClient() *client.HTTPClient {
	return client.NewHTTP(c.send, client.ErrorFormat{Status: c.problemFromResponse})
}

// ReadTop reads the heaviest callers and the rate limits. It does not require a leader. The result has no Status.
func (c *Client) ReadTop(ctx context.Context, by, sortBy string) (top source.Top, err error) {
	typed := c.typedClient().WithTimeout(RequestTimeout)
	top.Sample, err = typed.Top(ctx, by, sortBy, client.Options{})
	if source.KindOf(err) == source.Missing {
		err = &source.Problem{Text: source.TopUnsupported, At: c.Now()}
	}
	if err != nil {
		return top, err
	}
	if top.Limits, err = typed.Limits(ctx, client.Options{Stale: true}); err != nil {
		top.LimitsError = source.AsProblem(err, c.Now()).Text
	}
	return top, ctx.Err()
}

func (c *Client) setLimit(ctx context.Context, a source.SetLimit) (string, error) {
	limit, err := c.typedClient().SetLimit(ctx, a.Target, a.Rate, a.TTL, client.Options{})
	text := "limit of " + source.FormatLimitRate(limit.Rate) + "/s set on " + a.Target.String()
	return strings.Join(append([]string{text}, limit.Warnings...), "\n"), err
}

func (c *Client) liftLimit(ctx context.Context, a source.LiftLimit) (string, error) {
	return "limit lifted on " + a.Target.String(), c.typedClient().LiftLimit(ctx, a.Target, client.Options{})
}
