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

// maxAge is the maximum age of rules for those who ask for current ones.
const maxAge = 2 * time.Second

// remoteTokens looks up tokens at another agent, and caches them.
type remoteTokens struct {
	cfg *Config
	// primary is the datacenter to query, for a server of a secondary one. It is "" on a client agent, which queries a server
	// of its own.
	primary string
	asked   singleflight.Group
	mu      sync.Mutex
	known   map[string]*entry
	// away is the time of the last request to the primary datacenter, if it did not answer. Requests of clients do not wait
	// for it again.
	away time.Time
}

// entry is a cached token.
type entry struct {
	subject
	policies []aclapi.PolicyText // of the Set
	read     time.Time
}

func newRemoteTokens(cfg *Config, primary string) *remoteTokens {
	return &remoteTokens{cfg: cfg, primary: primary, known: map[string]*entry{}}
}

// expire makes the next request with each token ask a server for its rules. Until one answers, the known ones have effect,
// according to the down policy.
func (r *remoteTokens) expire() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for token, e := range r.known {
		old := *e
		old.read = time.Time{}
		r.known[token] = &old
	}
}

func (r *remoteTokens) lookup(ctx context.Context, token string) (*subject, error) {
	e, err := r.get(ctx, token)
	if err != nil {
		return nil, err
	}
	return &e.subject, nil
}

// get returns the entry of a token, or that of the down policy.
func (r *remoteTokens) get(ctx context.Context, token string) (*entry, error) {
	r.mu.Lock()
	e := r.known[token]
	r.mu.Unlock()
	now, ttl := time.Now(), r.cfg.TTL
	if ctx.Value(nowKey{}) != nil {
		ttl = min(ttl, maxAge)
	}
	if e != nil && e.expired(now) {
		e = nil
	}
	switch {
	case e != nil && now.Sub(e.read) < ttl:
		return e, nil
	case e != nil && r.cfg.DownPolicy == DownAsync:
		go func() { _, _ = r.refresh(context.WithoutCancel(ctx), token) }() // the next request tries again
		return e, nil
	}
	if e != nil && r.isAway(ctx, token) { // a token that was never seen may be valid: the datacenter may have returned
		return r.down(e), nil
	}
	fresh, err := r.refresh(ctx, token)
	switch {
	case err == nil:
		return fresh, nil
	case failure.Is(err, failure.PermissionDenied):
		return nil, err // an answer: the token is unknown
	case ctx.Err() != nil:
		return nil, ctx.Err()
	}
	return r.down(e), nil
}

const (
	// awayPause is the time between two attempts to reach a datacenter that did not answer.
	awayPause = time.Second
	// awayTime is the time for which requests do not wait for it after an attempt. Longer lets rules have effect that may have
	// changed since; shorter lets more requests wait.
	awayTime = 30 * time.Second
)

// isAway reports whether the primary datacenter did not answer a short time ago. From time to time, it asks again in the
// background.
func (r *remoteTokens) isAway(ctx context.Context, token string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	since := now.Sub(r.away)
	if since > awayTime {
		return false
	}
	if since > awayPause {
		r.away = now
		go func() { _, _ = r.refresh(context.WithoutCancel(ctx), token) }() // it records whether there is an answer
	}
	return true
}

// setAway records whether the primary datacenter did not answer.
func (r *remoteTokens) setAway(away bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.away = time.Time{}
	if away {
		r.away = time.Now()
	}
}

// rules returns the rules of a token, for client agents. It fails as NoServer while they are unknown because the primary
// datacenter does not answer.
func (r *remoteTokens) rules(ctx context.Context, token string) (*aclapi.Rules, error) {
	e, err := r.get(ctx, token)
	if err != nil {
		return nil, err
	}
	if e.read.IsZero() {
		return nil, failure.Newf(failure.NoServer, "the primary datacenter %s does not answer, and the rules of the token are unknown here", r.primary)
	}
	found := &aclapi.Rules{AccessorID: e.accessor, Description: e.description, Policies: e.policies}
	if !e.expires.IsZero() {
		found.Expires = e.expires.UnixNano()
	}
	return found, nil
}

// down returns the result while no server answers. known may be nil.
func (r *remoteTokens) down(known *entry) *entry {
	allow := r.cfg.Allow
	switch r.cfg.DownPolicy {
	case DownAllow:
		allow = true
	case DownDeny:
		allow = false
	default:
		if known != nil {
			return known
		}
	}
	return &entry{subject: subject{Set: rules.NewSet(nil, allow), accessor: "primary-dc-down"}}
}

// refresh gets the rules of a token from a server. Requests for the same token at the same time share an answer.
func (r *remoteTokens) refresh(ctx context.Context, token string) (*entry, error) {
	result := r.asked.DoChan(token, func() (any, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), askTimeout)
		defer cancel()
		return r.ask(ctx, token)
	})
	select {
	case res := <-result:
		if res.Err != nil {
			return nil, res.Err
		}
		return res.Val.(*entry), nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// askTimeout is the time after which a server counts as unreachable.
const askTimeout = 10 * time.Second

func (r *remoteTokens) ask(ctx context.Context, token string) (*entry, error) {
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
	refused := failure.Is(err, failure.PermissionDenied)
	r.setAway(r.primary != "" && err != nil && !refused)
	if err != nil {
		if refused {
			r.mu.Lock()
			old := r.known[token]
			delete(r.known, token)
			r.mu.Unlock()
			if old != nil {
				r.cfg.invalidate(token)
			}
			err = client.StripStatus(err)
		}
		return nil, err
	}
	e := &entry{read: time.Now(), policies: found.Policies}
	e.accessor, e.description = found.AccessorID, found.Description
	if token == "" {
		e.accessor = ""
	}
	if found.Expires != 0 {
		e.expires = time.Unix(0, found.Expires)
	}
	r.mu.Lock()
	old := r.known[token]
	r.mu.Unlock()
	if old != nil && slices.Equal(old.policies, e.policies) {
		e.Set = old.Set
		r.keep(token, e)
		return e, nil
	}
	var policies []rules.Policy
	for _, p := range found.Policies {
		parsed, err := rules.Parse(p.Rules)
		if err != nil {
			return nil, failure.Newf(failure.PermissionDenied, "%s: the policy %s cannot be used: %w", failure.TextPermissionDenied, p.Name, err)
		}
		policies = append(policies, rules.Policy{Name: p.Name, Rules: parsed})
	}
	e.Set = rules.NewSet(policies, r.cfg.Allow)
	r.keep(token, e)
	if old != nil {
		r.cfg.invalidate(token)
	}
	return e, nil
}

func (r *remoteTokens) keep(token string, e *entry) {
	r.mu.Lock()
	full := len(r.known) >= maxCached
	if full {
		r.known = map[string]*entry{}
	}
	r.known[token] = e
	r.mu.Unlock()
	if full {
		r.cfg.invalidateAll() // a change of the evicted tokens would not be noticed
	}
}
