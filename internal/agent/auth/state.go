package auth

import (
	"cmp"
	"context"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/endpoint/aclapi"
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/acl/rules"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

var errTokenNotFound = failure.New(failure.PermissionDenied, failure.TextACLNotFound)

// stateStoreTokens looks up tokens in a server's state. Changes take effect immediately.
type stateStoreTokens struct {
	cfg    *Config
	db     *store.DB
	reader endpoint.Reader

	mu     sync.RWMutex
	cached map[string]*stateEntry // by secret
}

// stateEntry is a cached token.
type stateEntry struct {
	subject
	parsed []rules.Policy // of the Set
	// changed contains the channels that are closed when the token, or a source of its rules, changes.
	changed []<-chan struct{}
	// storedAccessor is set even for requests without a token, once the anonymous token exists.
	storedAccessor string
	// recorded is the last Unix time, in seconds, at which Config.RecordUse was called.
	recorded atomic.Int64
}

// recordInterval is the number of seconds between two calls of Config.RecordUse for an entry.
const recordInterval = 60

// recordUse costs one atomic load for all but one request per interval.
func (s *stateStoreTokens) recordUse(e *stateEntry, now time.Time) {
	last := e.recorded.Load()
	if now.Unix()/recordInterval != last/recordInterval && e.recorded.CompareAndSwap(last, now.Unix()) &&
		s.cfg.RecordUse != nil && e.storedAccessor != "" {
		s.cfg.RecordUse(e.storedAccessor, now)
	}
}

func (e *stateEntry) isCurrent(now time.Time) bool {
	for _, c := range e.changed {
		select {
		case <-c:
			return false
		default:
		}
	}
	return !e.isExpired(now)
}

func (s *stateStoreTokens) lookupSubject(ctx context.Context, token string) (*subject, error) {
	s.mu.RLock()
	old := s.cached[token]
	s.mu.RUnlock()
	if now := time.Now(); old != nil && old.isCurrent(now) {
		s.recordUse(old, now)
		return &old.subject, nil
	}
	e, err := s.loadEntry(token)
	if e == nil && err == nil {
		// The token may have been created a moment ago on another server.
		noop := func(store.WatchSet, *store.Txn) (query.Result, error) { return query.Result{}, nil }
		if _, err = s.reader.Read(ctx, query.Options{}, noop); err == nil {
			e, err = s.loadEntry(token)
		}
	}
	switch {
	case err != nil:
		return nil, err
	case old == nil:
	case e != nil && reflect.DeepEqual(old.parsed, e.parsed):
		e.Set = old.Set // nothing changes for this token
	default:
		defer s.cfg.invalidateToken(token)
	}
	if e == nil {
		s.mu.Lock()
		delete(s.cached, token)
		s.mu.Unlock()
		return nil, s.tokenNotFoundError(token)
	}
	s.mu.Lock()
	full := len(s.cached) >= maxCached
	if full || s.cached == nil {
		s.cached = map[string]*stateEntry{}
	}
	s.cached[token] = e
	s.mu.Unlock()
	if full {
		s.cfg.invalidateAll() // a change of the evicted tokens would not be noticed
	}
	s.recordUse(e, time.Now())
	return &e.subject, nil
}

// loadEntry returns the valid token with a secret, or nil. Until the leader has created the anonymous token, requests
// without a token have no rules.
func (s *stateStoreTokens) loadEntry(token string) (*stateEntry, error) {
	secret := cmp.Or(token, acl.AnonymousSecret)
	tx, abandoned := s.db.Read()
	ws := store.WatchSet{}
	t, _, err := acl.TokenBySecret(ws, tx, secret)
	if err != nil {
		return nil, err
	}
	e := &stateEntry{changed: []<-chan struct{}{abandoned}}
	switch {
	case t == nil && secret != acl.AnonymousSecret, t != nil && t.Expired(time.Now()):
		return nil, nil
	case t != nil:
		e.description, e.storedAccessor = t.Description, t.AccessorID
		if token != "" {
			e.accessor = t.AccessorID
		}
		if t.Expires != 0 {
			e.expires = time.Unix(0, t.Expires)
		}
		expanded, err := acl.ExpandToken(ws, tx, t)
		if err != nil {
			return nil, err
		}
		if e.parsed, err = expanded.Rules(s.cfg.Datacenter); err != nil {
			return nil, failure.Newf(failure.PermissionDenied, "%s: the token has an invalid policy: %w", failure.TextPermissionDenied, err)
		}
	}
	for c := range ws {
		e.changed = append(e.changed, c)
	}
	e.Set = rules.NewSet(e.parsed, s.cfg.Allow)
	return e, nil
}

// tokenNotFoundError returns the error for a secret without a valid token.
func (s *stateStoreTokens) tokenNotFoundError(token string) error {
	done, err := s.isBootstrapped()
	switch {
	case err != nil:
		return err
	case !done && token != "" && s.cfg.Primary == s.cfg.Datacenter:
		return failure.Newf(failure.PermissionDenied, "%s: %s", failure.TextNotBootstrapped, failure.TextACLNotFound)
	default:
		return errTokenNotFound
	}
}

// rulesForToken returns the policies that a token has in a datacenter.
func (s *stateStoreTokens) rulesForToken(ctx context.Context, token, datacenter string) (*aclapi.Rules, error) {
	secret := cmp.Or(token, acl.AnonymousSecret)
	var found aclapi.Rules
	_, err := s.reader.Read(ctx, query.Options{Mode: query.Stale}, func(ws store.WatchSet, tx *store.Txn) (query.Result, error) {
		found = aclapi.Rules{Policies: []aclapi.PolicyText{}}
		t, res, err := acl.TokenBySecret(ws, tx, secret)
		switch {
		case err != nil, t == nil && secret == acl.AnonymousSecret:
			return res, err
		case t == nil, t.Local && !strings.EqualFold(datacenter, s.cfg.Datacenter):
			return res, errTokenNotFound
		}
		found.AccessorID, found.Description, found.Expires = t.AccessorID, t.Description, t.Expires
		expanded, err := acl.ExpandToken(ws, tx, t)
		for _, p := range expanded.Policies {
			if p.AppliesInDatacenter(datacenter) {
				found.Policies = append(found.Policies, aclapi.PolicyText{Name: p.Name, Rules: p.Rules})
			}
		}
		return res, err
	})
	return &found, err
}

// isBootstrapped reports whether a management token was created. In a secondary datacenter, this fact is replicated
// after the tokens.
func (s *stateStoreTokens) isBootstrapped() (bool, error) {
	tx, _ := s.db.Read()
	last, err := acl.LastBootstrapIndex(tx)
	return last != 0, err
}

// isDatacenterLocalToken reports whether a secret belongs to a local token of this datacenter.
func (s *stateStoreTokens) isDatacenterLocalToken(token string) (bool, error) {
	tx, _ := s.db.Read()
	t, _, err := acl.TokenBySecret(nil, tx, token)
	return t != nil && t.Local, err
}

// currentPhase returns the phase in the state, or the strictest one if it cannot be read.
func (s *stateStoreTokens) currentPhase() acl.Phase {
	tx, _ := s.db.Read()
	p, _, err := acl.CurrentPhase(nil, tx)
	if err != nil {
		return acl.Enforcing
	}
	return p
}
