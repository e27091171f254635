package catalogapi

import (
	"context"
	"errors"

	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// Authorize fails with failure.PermissionDenied unless the token may write the owner of an effect, and otherwise adds
// the owner to scope. The error names the owner only if the token may read it or the request contains its name.
func Authorize(auth authz.Authorizer, e catalog.Effect, scope *catalog.Scope) error {
	if auth.Allow(resourceOf(e.Owner), e.Owner.Name, authz.Write) {
		scope.Add(e.Owner)
		return nil
	}
	shown := e.Requested
	if !e.Missing && auth.Allow(resourceOf(e.Owner), e.Owner.Name, authz.Read) {
		shown = e.Owner
	}
	return authz.Denied(auth, resourceOf(shown), shown.Name, authz.Write)
}

func resourceOf(o catalog.Owner) authz.Resource {
	if o.Service {
		return authz.Service
	}
	return authz.Node
}

// maxAttempts limits how often a write is authorized again. Each repetition needs a concurrent write that gives one of
// the same rows to yet another owner.
const maxAttempts = 8

// RetryOutOfScope calls write, which authorizes and applies a scoped command, until the state did not change under it.
// All calls get the same scope, so that owners that were authorized once stay in it.
func RetryOutOfScope(write func(scope *catalog.Scope) (any, error)) (result any, err error) {
	var scope catalog.Scope
	for range maxAttempts {
		if result, err = write(&scope); !errors.Is(err, catalog.ErrOutOfScope) {
			break
		}
	}
	return result, err
}

// authorizeEffects authorizes the effects that collect finds in the leader's state. A stale read is enough, because
// Apply checks the scope again.
func (a *api) authorizeEffects(ctx context.Context, auth authz.Authorizer, scope *catalog.Scope, collect func(*catalog.Effects)) error {
	var effects []catalog.Effect
	_, err := a.Reader.Read(ctx, query.Options{Mode: query.Stale}, func(_ store.WatchSet, tx *store.Txn) (_ query.Result, err error) {
		e := catalog.NewEffects(tx)
		collect(e)
		effects, err = e.List()
		return query.Result{}, err
	})
	if err != nil {
		return err
	}
	for _, e := range effects {
		if err := Authorize(auth, e, scope); err != nil {
			return err
		}
	}
	return nil
}

// authorizeRemoval fails with failure.PermissionDenied unless the token may write the node, or the owners of the
// service or check that is removed.
func (a *api) authorizeRemoval(ctx context.Context, auth authz.Authorizer, scope *catalog.Scope, r *catalog.Removal) error {
	if auth.Allow(authz.Node, r.Node, authz.Write) {
		scope.Add(catalog.Owner{Name: r.Node})
		return nil
	}
	return a.authorizeEffects(ctx, auth, scope, func(e *catalog.Effects) { e.Deregister(r) })
}
