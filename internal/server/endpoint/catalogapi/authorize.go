package catalogapi

import (
	"context"
	"errors"

	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// AuthorizeEffect adds the owner of e to scope if the token is allowed to write it, and otherwise fails with
// failure.PermissionDenied. The error names the owner only if the token can read it or the request contains its name.
func AuthorizeEffect(auth authz.Authorizer, e catalog.Effect, scope *catalog.Scope) error {
	if auth.Allow(resourceForOwner(e.Owner), e.Owner.Name, authz.Write) {
		scope.Add(e.Owner)
		return nil
	}
	reported := e.Requested
	if !e.Missing && auth.Allow(resourceForOwner(e.Owner), e.Owner.Name, authz.Read) {
		reported = e.Owner
	}
	return authz.DeniedError(auth, resourceForOwner(reported), reported.Name, authz.Write)
}

func resourceForOwner(o catalog.Owner) authz.Resource {
	if o.Service {
		return authz.Service
	}
	return authz.Node
}

// maxAttempts limits how often a write is reauthorized. Each retry takes a concurrent write that moves one of the same
// rows to yet another owner.
const maxAttempts = 8

// RetryOutOfScope calls write, which authorizes and applies a scoped command, until no concurrent change invalidates
// the scope. All calls share one scope, so owners stay authorized across retries.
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
func (a *catalogAPI) authorizeEffects(ctx context.Context, auth authz.Authorizer, scope *catalog.Scope, collect func(*catalog.Effects)) error {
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
		if err := AuthorizeEffect(auth, e, scope); err != nil {
			return err
		}
	}
	return nil
}

// authorizeRemoval fails with failure.PermissionDenied unless the token can write the node, or the owners of the
// removed service or check.
func (a *catalogAPI) authorizeRemoval(ctx context.Context, auth authz.Authorizer, scope *catalog.Scope, r *catalog.Removal) error {
	if auth.Allow(authz.Node, r.Node, authz.Write) {
		scope.Add(catalog.Owner{Name: r.Node})
		return nil
	}
	return a.authorizeEffects(ctx, auth, scope, func(e *catalog.Effects) { e.Deregister(r) })
}
