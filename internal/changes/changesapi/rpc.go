package changesapi

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ctl-sh/ctl/internal/backoff"
	"github.com/ctl-sh/ctl/internal/failure"
)

// recheckInterval is how often a server checks the token of a stream. More lets a deleted token read for longer; less
// costs more lookups.
const recheckInterval = 2 * time.Second

var errPermissionsChanged = failure.New(failure.Conflict, "the permissions of the token have changed: open the stream again")

// ServeRPC is Serve for a request of another agent, which cannot be trusted to apply the limits, or to end the stream when
// its token is deleted or its permissions change. host identifies the caller for quotas; it is "" for a server, which
// relays the streams of many agents and has none.
func (a *API) ServeRPC(ctx context.Context, host string, req *Request, send func(lines []byte) error) error {
	if n := max(len(req.Topics), len(req.Have)); n > MaxTopics {
		return failure.Newf(failure.BadRequest, "%d topics exceed the limit of %d per stream; open another stream", n, MaxTopics)
	}
	slices.Sort(req.Topics)
	req.Topics = slices.Compact(req.Topics)
	if host != "" {
		quotas := a.quotasOf(ctx, req.Token)
		for i := range quotas {
			quotas[i].callers += ", from " + host
			quotas[i].limit *= 2 // the agent enforces the limit itself, and its closed streams end here a moment later
		}
		release, err := a.acquire(quotas)
		if err != nil {
			return err
		}
		defer release()
	}
	if !a.own(req.Datacenter) {
		return a.Serve(ctx, req, send) // a server of that datacenter checks the token
	}
	before, err := a.Rights(ctx, req.Token, false)
	if err != nil {
		return err
	}
	watching, stop := context.WithCancel(ctx)
	defer stop()
	parts, watching := errgroup.WithContext(watching)
	parts.Go(func() error { return a.awaitPermissionChange(watching, req.Token, before) })
	parts.Go(func() error {
		err := a.Serve(watching, req, send)
		if err == nil {
			stop()
		}
		return err
	})
	return parts.Wait()
}

// awaitPermissionChange fails when the permissions of a token are no longer those of before. It returns nil when ctx ends.
func (a *API) awaitPermissionChange(ctx context.Context, token string, before any) error {
	for backoff.Pause(ctx, recheckInterval) {
		now, err := a.Rights(ctx, token, true)
		if err != nil {
			return err
		}
		if now != before {
			return errPermissionsChanged
		}
	}
	return nil
}
