package auth

import (
	"context"
	"net/url"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/server/endpoint/aclapi"
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/acl/rules"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// The values of Config.DownPolicy.
const (
	DownAllow  = "allow"
	DownDeny   = "deny"
	DownExtend = "extend-cache"
	DownAsync  = "async-cache"
)

// maxFreshAge is the maximum age of cached rules for callers that request fresh ones.
const maxFreshAge = 2 * time.Second

// remoteTokens looks up tokens at another agent, and caches them.
type remoteTokens struct {
	cfg *Config
	// primary is the datacenter that a server in a secondary datacenter queries. It is "" on a client agent, which
	// queries a server in its own datacenter.
	primary  string
	inflight singleflight.Group
	mu       sync.Mutex
	cached   map[string]*remoteEntry
	// lastFailure is the time of the last request to the primary datacenter, if it got no response. Client requests do
	// not wait for that datacenter again.
	lastFailure time.Time
}

// remoteEntry is a cached token.
type remoteEntry struct {
	subject
	policies  []aclapi.PolicyText // of the Set
	fetchedAt time.Time
}

func newRemoteTokens(cfg *Config, primary string) *remoteTokens {
	return &remoteTokens{cfg: cfg, primary: primary, cached: map[string]*remoteEntry{}}
}

// expireAll makes the next request with each token fetch its rules from a server. Until one responds, the down policy
// decides whether the cached rules apply.
func (r *remoteTokens) expireAll() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for token, e := range r.cached {
		old := *e
		old.fetchedAt = time.Time{}
		r.cached[token] = &old
	}
}

func (r *remoteTokens) lookupSubject(ctx context.Context, token string) (*subject, error) {
	e, err := r.getOrFetchEntry(ctx, token)
	if err != nil {
		return nil, err
	}
	return &e.subject, nil
}

// getOrFetchEntry returns a token's entry, or the down policy's.
func (r *remoteTokens) getOrFetchEntry(ctx context.Context, token string) (*remoteEntry, error) {
	r.mu.Lock()
	e := r.cached[token]
	r.mu.Unlock()
	now, ttl := time.Now(), r.cfg.TTL
	if ctx.Value(freshKey{}) != nil {
		ttl = min(ttl, maxFreshAge)
	}
	if e != nil && e.isExpired(now) {
		e = nil
	}
	switch {
	case e != nil && now.Sub(e.fetchedAt) < ttl:
		return e, nil
	case e != nil && r.cfg.DownPolicy == DownAsync:
		go func() { _, _ = r.refreshEntryCoalesced(context.WithoutCancel(ctx), token) }() // the next request tries again
		return e, nil
	}
	if e != nil && r.checkPrimaryDownAndRetry(ctx, token) { // an uncached token may be valid: the datacenter may have recovered
		return r.entryUnderDownPolicy(e), nil
	}
	waitCtx := ctx
	if limit, ok := ctx.Value(maxWaitKey{}).(time.Duration); ok {
		var cancel context.CancelFunc
		waitCtx, cancel = context.WithTimeout(ctx, limit)
		defer cancel()
	}
	fresh, err := r.refreshEntryCoalesced(waitCtx, token)
	switch {
	case err == nil:
		return fresh, nil
	case failure.Is(err, failure.PermissionDenied):
		return nil, err // a definite response: the token is unknown
	case ctx.Err() != nil:
		return nil, ctx.Err()
	}
	return r.entryUnderDownPolicy(e), nil
}

// WithMaxWait returns a context in which the down policy applies once a lookup has waited limit for another agent. The
// lookup continues in the background and updates the cache. limit must not come from a request: it would let the caller
// choose the down policy.
func WithMaxWait(ctx context.Context, limit time.Duration) context.Context {
	return context.WithValue(ctx, maxWaitKey{}, limit)
}

// maxWaitKey is the context key of WithMaxWait.
type maxWaitKey struct{}

const (
	// primaryRetryInterval is the time between two attempts to reach an unresponsive primary datacenter.
	primaryRetryInterval = time.Second
	// primaryDownPeriod is the time after a failed attempt during which requests do not wait for it. Longer keeps
	// possibly outdated rules in effect; shorter makes more requests wait.
	primaryDownPeriod = 30 * time.Second
)

// checkPrimaryDownAndRetry reports whether the primary datacenter recently failed to respond. It periodically retries
// in the background.
func (r *remoteTokens) checkPrimaryDownAndRetry(ctx context.Context, token string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	since := now.Sub(r.lastFailure)
	if since > primaryDownPeriod {
		return false
	}
	if since > primaryRetryInterval {
		r.lastFailure = now
		go func() { _, _ = r.refreshEntryCoalesced(context.WithoutCancel(ctx), token) }() // records whether there is a response
	}
	return true
}

// setPrimaryDown records whether the primary datacenter failed to respond.
func (r *remoteTokens) setPrimaryDown(down bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lastFailure = time.Time{}
	if down {
		r.lastFailure = time.Now()
	}
}

// rulesForToken returns a token's rules, for client agents. It fails as NoServer while they are unknown because the
// primary datacenter is unreachable.
func (r *remoteTokens) rulesForToken(ctx context.Context, token string) (*aclapi.Rules, error) {
	e, err := r.getOrFetchEntry(ctx, token)
	if err != nil {
		return nil, err
	}
	if e.fetchedAt.IsZero() {
		return nil, failure.Newf(failure.NoServer, "cannot resolve the token: primary datacenter %s is unreachable and the "+
			"token is not cached", r.primary)
	}
	found := &aclapi.Rules{AccessorID: e.accessor, Description: e.description, Policies: e.policies}
	if !e.expires.IsZero() {
		found.Expires = e.expires.UnixNano()
	}
	return found, nil
}

// entryUnderDownPolicy returns the entry to use while no server responds. cached may be nil.
func (r *remoteTokens) entryUnderDownPolicy(cached *remoteEntry) *remoteEntry {
	allow := r.cfg.Allow
	switch r.cfg.DownPolicy {
	case DownAllow:
		allow = true
	case DownDeny:
		allow = false
	default:
		if cached != nil {
			return cached
		}
	}
	return &remoteEntry{subject: subject{Set: rules.NewSet(nil, allow), accessor: "primary-dc-down"}}
}

// refreshEntryCoalesced fetches a token's rules from a server. Concurrent calls for the same token share one request.
func (r *remoteTokens) refreshEntryCoalesced(ctx context.Context, token string) (*remoteEntry, error) {
	result := r.inflight.DoChan(token, func() (any, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), fetchTimeout)
		defer cancel()
		return r.fetchAndCacheEntry(ctx, token)
	})
	select {
	case res := <-result:
		if res.Err != nil {
			return nil, res.Err
		}
		return res.Val.(*remoteEntry), nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// fetchTimeout is the time after which a server counts as unreachable.
const fetchTimeout = 10 * time.Second

func (r *remoteTokens) fetchAndCacheEntry(ctx context.Context, token string) (*remoteEntry, error) {
	secret := token
	if secret == "" {
		secret = acl.AnonymousSecret // the API would use the agent's token
	}
	var found aclapi.Rules
	o := client.Options{Token: secret, Stale: true, Datacenter: r.primary}
	if r.primary != "" {
		o.Query = url.Values{aclapi.RulesDatacenterParam: {r.cfg.Datacenter}}
	}
	_, err := r.cfg.API.Get(ctx, aclapi.RulesPath, o, &found)
	denied := failure.Is(err, failure.PermissionDenied)
	r.setPrimaryDown(r.primary != "" && err != nil && !denied)
	if err != nil {
		if denied {
			r.mu.Lock()
			old := r.cached[token]
			delete(r.cached, token)
			r.mu.Unlock()
			if old != nil {
				r.cfg.invalidateToken(token)
			}
			err = client.StripStatus(err)
		}
		return nil, err
	}
	e := &remoteEntry{fetchedAt: time.Now(), policies: found.Policies}
	e.accessor, e.description = found.AccessorID, found.Description
	if token == "" {
		e.accessor = ""
	}
	if found.Expires != 0 {
		e.expires = time.Unix(0, found.Expires)
	}
	r.mu.Lock()
	old := r.cached[token]
	r.mu.Unlock()
	if old != nil && slices.Equal(old.policies, e.policies) {
		e.Set = old.Set
		r.storeEntry(token, e)
		return e, nil
	}
	var policies []rules.Policy
	for _, p := range found.Policies {
		parsed, err := rules.Parse(p.Rules)
		if err != nil {
			return nil, failure.Newf(failure.PermissionDenied, "%s: invalid policy %s: %w", failure.TextPermissionDenied, p.Name, err)
		}
		policies = append(policies, rules.Policy{Name: p.Name, Rules: parsed})
	}
	e.Set = rules.NewSet(policies, r.cfg.Allow)
	r.storeEntry(token, e)
	if old != nil {
		r.cfg.invalidateToken(token)
	}
	return e, nil
}

func (r *remoteTokens) storeEntry(token string, e *remoteEntry) {
	r.mu.Lock()
	full := len(r.cached) >= maxCached
	if full {
		r.cached = map[string]*remoteEntry{}
	}
	r.cached[token] = e
	r.mu.Unlock()
	if full {
		r.cfg.invalidateAll() // a change of the evicted tokens would not be noticed
	}
}
