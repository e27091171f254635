package httpapi

import (
	"cmp"
	"context"
	"io"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

// permissionsCheckInterval is how often the permissions of streaming clients are rechecked.
const permissionsCheckInterval = 2 * time.Second

// recordPermissionsVersion records the token's permissions in x; a resumed request keeps those of its first run. It
// returns false if they are unknown, in which case the handler rejects the token.
func (m *Mux) recordPermissionsVersion(ctx context.Context, x *exchange) bool {
	if m.cfg.PermissionsVersion == nil {
		return false
	}
	current, err := m.cfg.PermissionsVersion(ctx, x.req.Options.Token, false)
	if err == nil && x.resumed == nil {
		x.permissions = current
	}
	return err == nil
}

// permissionsChanged reports whether the token was deleted, or has other permissions than recordPermissionsVersion
// recorded.
func (m *Mux) permissionsChanged(ctx context.Context, x *exchange) bool {
	current, err := m.cfg.PermissionsVersion(ctx, x.req.Options.Token, false)
	return err != nil || current != x.permissions
}

// closeOnPermissionsChange wraps stream so that it is closed when the token's permissions differ from initialVersion.
// The client can reopen it with the new permissions.
func (m *Mux) closeOnPermissionsChange(token string, initialVersion any, stream func(context.Context, io.Writer) error) func(context.Context, io.Writer) error {
	return func(ctx context.Context, w io.Writer) (err error) {
		_ = RunUntilPermissionsChange(ctx, m.cfg.PermissionsVersion, token, initialVersion, func(ctx context.Context) error { // the client only sees the stream close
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
var ErrPermissionsChanged = failure.New(failure.Conflict, "the token's permissions have changed; reopen the stream")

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
