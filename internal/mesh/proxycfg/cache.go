package proxycfg

import (
	"context"
	"iter"
	"reflect"
	"slices"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/httpapi/inprocess"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Cache is the cache of the agent in which a Watcher runs. Package agent/cache implements it.
type Cache interface {
	// ShareWatch runs watch once for all callers with equal keys, until the last one calls stop. It returns the latest
	// published value, or nil, and passes each later one to onChange, which must not block or use the Cache.
	ShareWatch(key any, watch WatchFunc, onChange func(any)) (latest any, stop func())
	// WatchInstances yields the instances that q selects, and again after changes, until ctx is done. They may be stale
	// and must not be modified. It yields an error if they cannot be loaded, and retries.
	WatchInstances(ctx context.Context, q InstanceQuery) iter.Seq2[[]catalog.Health, error]
}

// WatchFunc publishes the values of an object until ctx is done or the object cannot change anymore.
type WatchFunc func(ctx context.Context, publish func(any))

// InstanceQuery selects instances like a request to /v1/health/connect or, with NonMesh, /v1/health/service.
type InstanceQuery struct {
	Service string
	NonMesh bool
	// Datacenter is ignored if Peer is set.
	Datacenter, Peer string
	Filter           string
	// Token returns the token to read with, which may change.
	Token func() string
}

// result is the latest state of an object. It is immutable.
type result struct {
	// value is the result of the last successful read, or nil before the first one.
	value any
	// err is the error of the last read, or nil.
	err error
}

// startWatch starts to watch an object. Until the object is stopped, w is notified of each change.
func (w *Watcher) startWatch(ctx context.Context, k objectKey) *object {
	o := &object{}
	onChange := func(r any) {
		o.latest.Store(r.(*result))
		w.enqueueChange(o)
	}
	cache, resolveToken := w.c.Cache, w.c.ResolveToken // a shared watch may outlive w
	watch := func(ctx context.Context, publish func(any)) {
		k.publishChanges(k.watch(ctx, cache, resolveToken), publish)
	}
	if cache == nil {
		ctx, o.stop = context.WithCancel(ctx)
		w.unshared.Go(func() { watch(ctx, onChange) })
		return o
	}
	var latest any
	if latest, o.stop = cache.ShareWatch(k, watch, onChange); latest != nil {
		o.latest.CompareAndSwap(nil, latest.(*result))
	}
	return o
}

// Query timing. maxBackoff also bounds how long a proxy takes to notice that an unreachable agent or server is back.
const (
	blockingQueryWait = 5 * time.Minute
	minBackoff        = 200 * time.Millisecond
	maxBackoff        = 5 * time.Second
	pollInterval      = 10 * time.Second
	// serversPollInterval bounds how long a new peering or a new leader waits for mesh gateways.
	serversPollInterval = time.Second
	// maxRegistrationBackoff is less than DeregistrationGrace, so that a re-registered proxy is noticed in time.
	maxRegistrationBackoff = time.Second
)

type constantBackoff time.Duration

// Next and Reset implement client.Backoff.
func (a constantBackoff) Next() time.Duration { return time.Duration(a) }
func (constantBackoff) Reset()                {}

// watch yields the result of each read of the object until ctx is done. cache may be nil.
func (k *objectKey) watch(ctx context.Context, cache Cache, resolveToken func(string) string) iter.Seq2[any, error] {
	if k.kind == kindInstances && cache != nil {
		q := InstanceQuery{
			Service:    k.name,
			NonMesh:    k.nonMesh,
			Datacenter: k.datacenter,
			Peer:       k.peer,
			Filter:     k.filter,
			Token:      func() string { return resolveToken(k.token) },
		}
		return func(yield func(any, error) bool) {
			for rows, err := range cache.WatchInstances(ctx, q) {
				if !yield(k.toEndpoints(rows), err) {
					return
				}
			}
		}
	}
	var retry client.Backoff = backoff.New(minBackoff, maxBackoff)
	switch k.kind {
	case kindRegistration: // served by the local agent
		retry = backoff.New(minBackoff, maxRegistrationBackoff)
	case kindPreparedQuery, kindDatacenters:
		retry = constantBackoff(pollInterval)
	case kindPeeringServers:
		retry = constantBackoff(serversPollInterval)
	default:
	}
	return client.Watch(ctx, 0, retry, inprocess.WithShallowStack(k.newFetchFunc()))
}

// publishChanges publishes a *result for each read that differs from the one before. A failed read keeps the value.
func (k *objectKey) publishChanges(reads iter.Seq2[any, error], publish func(any)) {
	var old *result
	for value, err := range reads {
		next := &result{err: err}
		if err == nil {
			next.value = value
		}
		if old != nil && (err != nil || valuesEqual(old.value, value)) {
			if next.value = old.value; sameError(err, old.err) {
				continue
			}
		}
		old = next
		publish(next)
		if k.kind == kindAgent && (err == nil || failure.Is(err, failure.PermissionDenied)) {
			return // a node's name never changes
		}
	}
}

// valuesEqual reports whether two values of an object are equal. If so, the old one stays in use, so that snapshots
// share it.
func valuesEqual(old, value any) bool {
	if a, ok := old.(*Roots); ok {
		b, ok := value.(*Roots)
		return ok && a.PEM == b.PEM && a.TrustDomain == b.TrustDomain // the pools are derived from the PEM
	}
	if a, ok := old.(*Peers); ok {
		b, ok := value.(*Peers)
		return ok && a.text == b.text
	}
	if a, ok := old.(*Endpoints); ok {
		b, ok := value.(*Endpoints)
		return ok && a.Datacenter == b.Datacenter && slices.Equal(a.Instances, b.Instances)
	}
	return reflect.DeepEqual(old, value)
}

// sameError reports whether two errors have the same kind and text.
func sameError(a, b error) bool {
	if a == nil || b == nil {
		return a == nil && b == nil
	}
	return failure.KindOf(a) == failure.KindOf(b) && a.Error() == b.Error()
}
