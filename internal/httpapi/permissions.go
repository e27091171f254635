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

// permissionsCheckInterval is how often the permissions of streaming clients are rechecked.
const permissionsCheckInterval = 2 * time.Second

// hasValidToken reports whether the request's token is valid. If it is not, the handler returns the error.
func (m *Mux) hasValidToken(ctx context.Context, c routedRequest) bool {
	if m.cfg.PermissionsVersion == nil {
		return true
	}
	_, err := m.cfg.PermissionsVersion(ctx, c.req.Options.Token, false)
	return err == nil
}

// handleFailClosed runs the handler, and replaces its response with an error if it did not authorize the request.
func (m *Mux) handleFailClosed(ctx context.Context, c routedRequest) (*Response, error) {
	if m.cfg.ACLs == nil {
		return m.handleAndRecheckACL(ctx, c)
	}
	var trace *authz.Trace
	if !c.route.Public {
		trace = new(authz.Trace)
	}
	ctx = authz.WithTrace(ctx, trace)
	wasEnabled := m.cfg.ACLs.Enabled()
	resp, err := m.handleAndRecheckACL(ctx, c)
	if err == nil && !wasEnabled && m.cfg.ACLs.Enabled() && (c.route.Method == http.MethodGet || c.route.Reads) && c.route.Where != Local {
		// A new server learns that ACLs are enabled from the state that the read waited for.
		c.req.Options.MinIndex = 0
		resp, err = m.handleAndRecheckACL(ctx, c)
	}
	if err != nil {
		return resp, err
	}
	if err := trace.RequireResolve(); err != nil {
		return nil, err
	}
	return resp, nil
}

// handleAndRecheckACL runs the handler. If the token's permissions change while a blocking query waits, it reruns the
// handler with the new permissions, without blocking.
func (m *Mux) handleAndRecheckACL(ctx context.Context, c routedRequest) (*Response, error) {
	o := &c.req.Options
	if m.cfg.PermissionsVersion == nil || o.MinIndex == 0 && c.route.Where != Local {
		return c.route.Handle(ctx, c.req)
	}
	before, err := m.cfg.PermissionsVersion(ctx, o.Token, false)
	if err != nil {
		return c.route.Handle(ctx, c.req)
	}
	before = c.blocking.pinPermissions(before)
	resp, err := c.route.Handle(ctx, c.req)
	switch {
	case err == nil && resp != nil && resp.Stream != nil:
		guarded := *resp
		guarded.Stream = m.guardStreamPermissions(o.Token, before, resp.Stream)
		return &guarded, nil
	case o.MinIndex > 0:
		if after, checkErr := m.cfg.PermissionsVersion(ctx, o.Token, false); checkErr != nil || after != before {
			if p, ok := errors.AsType[*query.Parked](err); ok {
				p.End()
			}
			o.MinIndex = 0
			return c.route.Handle(ctx, c.req)
		}
	}
	return resp, err
}

// guardStreamPermissions wraps stream so that it is closed when the token's permissions change. The client can reopen
// it with the new permissions.
func (m *Mux) guardStreamPermissions(token string, before any, stream func(context.Context, io.Writer) error) func(context.Context, io.Writer) error {
	return func(ctx context.Context, w io.Writer) (err error) {
		_ = RunUntilPermissionsChange(ctx, m.cfg.PermissionsVersion, token, before, func(ctx context.Context) error { // the client only sees the stream close
			err = stream(ctx, w)
			return err
		})
		return err
	}
}

// PermissionsVersionFunc returns a comparable value that changes with a token's permissions, or an error for an unknown
// token. fresh bypasses caches.
type PermissionsVersionFunc = func(ctx context.Context, token string, fresh bool) (any, error)

// ErrPermissionsChanged closes a stream whose token still exists but has different permissions.
var ErrPermissionsChanged = failure.New(failure.Conflict, "the permissions of the token have changed: open the stream again")

// RunUntilPermissionsChange calls run with a context that is canceled within a few seconds after permissions stops
// returning before for token. In that case it returns the error from permissions or ErrPermissionsChanged; otherwise it
// returns run's error.
func RunUntilPermissionsChange(ctx context.Context, permissions PermissionsVersionFunc, token string, before any, run func(context.Context) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var revoked error
	var watching sync.WaitGroup
	watching.Go(func() {
		tick := time.NewTicker(permissionsCheckInterval)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
			case <-ctx.Done():
				return
			}
			if now, err := permissions(ctx, token, true); (err != nil || now != before) && ctx.Err() == nil {
				revoked = cmp.Or[error](err, ErrPermissionsChanged)
				cancel()
				return
			}
		}
	})
	err := run(ctx)
	cancel()
	watching.Wait()
	return cmp.Or(revoked, err)
}
