package httpapi

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// rightsPause is the interval at which the rights of the clients of streams are checked.
const rightsPause = 2 * time.Second

// known reports whether the token of a request is valid. If it is not, the handler returns the error.
func (m *Mux) known(ctx context.Context, c call) bool {
	if m.cfg.Rights == nil {
		return true
	}
	_, err := m.cfg.Rights(ctx, c.req.Options.Token, false)
	return err == nil
}

// failClosed runs the handler of a request, and replaces its response by an error if it did not authorize the request.
func (m *Mux) failClosed(ctx context.Context, c call) (*Response, error) {
	if m.cfg.ACLs == nil {
		return m.permitted(ctx, c)
	}
	var trace *authz.Trace
	if !c.route.Public {
		trace = new(authz.Trace)
	}
	ctx = authz.WithTrace(ctx, trace)
	wasEnabled := m.cfg.ACLs.Enabled()
	resp, err := m.permitted(ctx, c)
	if err == nil && !wasEnabled && m.cfg.ACLs.Enabled() && (c.route.Method == http.MethodGet || c.route.Reads) && c.route.Where != Local {
		// A new server learns that ACLs are on from the state for which the read has waited.
		c.req.Options.MinIndex = 0
		resp, err = m.permitted(ctx, c)
	}
	if err != nil {
		return resp, err
	}
	if err := trace.RequireResolve(); err != nil {
		return nil, err
	}
	return resp, nil
}

// permitted runs the handler of a request. If the rights of the token change while a blocking read waits, it runs again
// with the new ones, without waiting.
func (m *Mux) permitted(ctx context.Context, c call) (*Response, error) {
	o := &c.req.Options
	if m.cfg.Rights == nil || o.MinIndex == 0 && c.route.Where != Local {
		return c.route.Handle(ctx, c.req)
	}
	before, err := m.cfg.Rights(ctx, o.Token, false)
	if err != nil {
		return c.route.Handle(ctx, c.req)
	}
	before = c.stay.keepRights(before)
	resp, err := c.route.Handle(ctx, c.req)
	switch {
	case err == nil && resp != nil && resp.Stream != nil:
		ended := *resp
		ended.Stream = m.whilePermitted(o.Token, before, resp.Stream)
		return &ended, nil
	case o.MinIndex > 0:
		if after, failed := m.cfg.Rights(ctx, o.Token, false); failed != nil || after != before {
			if p, ok := errors.AsType[*query.Parked](err); ok {
				p.End()
			}
			o.MinIndex = 0
			return c.route.Handle(ctx, c.req)
		}
	}
	return resp, err
}

// whilePermitted returns a stream that ends when the rights of the token change. The client can open it again with the new
// ones.
func (m *Mux) whilePermitted(token string, before any, stream func(context.Context, io.Writer) error) func(context.Context, io.Writer) error {
	return func(ctx context.Context, w io.Writer) (err error) {
		_ = WhilePermitted(ctx, m.cfg.Rights, token, before, func(ctx context.Context) error { // the client only sees the end
			err = stream(ctx, w)
			return err
		})
		return err
	}
}

// RightsFunc returns a comparable value that changes with the permissions of a token, and fails for an unknown token.
// fresh bypasses caches.
type RightsFunc = func(ctx context.Context, token string, fresh bool) (any, error)

// ErrPermissionsChanged ends a stream whose token still exists, but has other permissions.
var ErrPermissionsChanged = failure.New(failure.Conflict, "the permissions of the token have changed: open the stream again")

// WhilePermitted calls run with a context that ends within a few seconds after rights no longer returns before for the
// token. It then returns the error of rights or ErrPermissionsChanged, and otherwise that of run.
func WhilePermitted(ctx context.Context, rights RightsFunc, token string, before any, run func(context.Context) error) error {
	ctx, end := context.WithCancel(ctx)
	defer end()
	var revoked error
	var watching sync.WaitGroup
	watching.Go(func() {
		tick := time.NewTicker(rightsPause)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
			case <-ctx.Done():
				return
			}
			if now, err := rights(ctx, token, true); (err != nil || now != before) && ctx.Err() == nil {
				revoked = cmp.Or[error](err, ErrPermissionsChanged)
				end()
				return
			}
		}
	})
	err := run(ctx)
	end()
	watching.Wait()
	return cmp.Or(revoked, err)
}
