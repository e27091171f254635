package leafcert

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/pki/spiffe"
	"github.com/ctl-sh/ctl/internal/server/endpoint/caapi"
	"github.com/ctl-sh/ctl/internal/server/signer"
	"github.com/ctl-sh/ctl/internal/state/ca"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// Leaf is the certificate of a service with its private key. It never changes.
type Leaf struct {
	caapi.SignResponse
	// PrivateKeyPEM is a secret.
	PrivateKeyPEM string
	Service       string

	createdAt time.Time
	renewAt   time.Time
}

// isUnexpired reports whether the leaf has not expired.
func (l *Leaf) isUnexpired(now time.Time) bool { return l != nil && now.Before(l.ValidBefore) }

// key identifies a leaf. Tokens do not share leaves, because the servers check the token at every
// signing.
type key struct{ token, service string }

// entry is a leaf and its readers. Store.mu guards the fields below state.
type entry struct {
	key   key
	state watchable.Value[leafState]

	lastRequest time.Time
	waiting     int
	cancel      context.CancelFunc
}

// leafState is the current state of a leaf.
type leafState struct {
	leaf    *Leaf // nil before the first was signed
	err     error // error of the last attempt
	deleted bool  // whether the entry was deleted, so that the reader must find another
}

// Leaf returns the certificate of a service. If index is not zero, it waits until the leaf's
// ModifyIndex is higher, but at most for wait. It fails if there is no valid leaf and the servers
// sign none: with PermissionDenied if the token does not allow it, with RateLimited if there are
// too many requests.
func (s *Store) Leaf(ctx context.Context, token, service string, index uint64, wait time.Duration) (*Leaf, Freshness, error) {
	id := spiffe.ID{Kind: spiffe.Service, TrustDomain: "x", Datacenter: s.cfg.Datacenter, Name: service}
	if err := id.Validate(); err != nil {
		return nil, Freshness{}, failure.Wrap(failure.BadRequest, err)
	}
	deadline := time.NewTimer(wait)
	defer deadline.Stop()
	fresh := Freshness{Hit: true}
	for {
		e, err := s.acquireEntry(key{token, service})
		if err != nil {
			return nil, Freshness{}, err
		}
		leaf, err := s.awaitLeaf(ctx, e, index, deadline.C, &fresh)
		s.releaseEntry(e)
		if leaf != nil || err != nil {
			return leaf, fresh, err
		}
		// The entry was deleted at this moment.
	}
}

// awaitLeaf waits for a change of e. It returns neither leaf nor error if e was deleted.
func (s *Store) awaitLeaf(ctx context.Context, e *entry, waitIndex uint64, deadline <-chan time.Time, fresh *Freshness) (*Leaf, error) {
	for {
		state, changed := e.state.Watch()
		valid := state.leaf.isUnexpired(time.Now())
		switch {
		case state.deleted:
			return nil, nil
		case valid && state.leaf.ModifyIndex > waitIndex:
			return state.leaf, nil
		case !valid && state.err != nil:
			return nil, state.err
		}
		var timeout <-chan time.Time
		if valid {
			timeout = deadline
		} else {
			fresh.Hit = false
		}
		select {
		case <-changed:
		case <-timeout:
			if state.leaf.isUnexpired(time.Now()) {
				return state.leaf, nil
			}
			waitIndex = 0 // it expired meanwhile: wait for a new leaf or an error
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// acquireEntry returns the entry of k and counts another reader. It creates the entry if there is none.
func (s *Store) acquireEntry(k key) (*entry, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r, err := s.ensureRootsWatchLocked()
	if err != nil {
		return nil, err
	}
	e := s.leaves[k]
	if e == nil {
		if len(s.leaves) >= s.cfg.MaxLeaves && !s.evictOldestIdleLocked() {
			return nil, failure.Newf(failure.RateLimited, "the leaf certificate cache is full: all %d certificates are in use", len(s.leaves))
		}
		ctx, cancel := context.WithCancel(s.running)
		e = &entry{key: k, cancel: cancel}
		s.leaves[k] = e
		s.wg.Go(func() {
			defer cancel()
			s.runRenewalLoop(ctx, e, r)
		})
	}
	e.waiting++
	e.lastRequest = time.Now()
	return e, nil
}

func (s *Store) releaseEntry(e *entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	e.waiting--
}

// evictOldestIdleLocked deletes the entry with the oldest request among those without readers, and reports whether
// there was one. The caller holds the lock.
func (s *Store) evictOldestIdleLocked() bool {
	var oldest *entry
	for _, e := range s.leaves {
		if e.waiting == 0 && (oldest == nil || e.lastRequest.Before(oldest.lastRequest)) {
			oldest = e
		}
	}
	if oldest != nil {
		s.removeEntryLocked(oldest)
	}
	return oldest != nil
}

func (s *Store) removeEntryLocked(e *entry) {
	if s.leaves[e.key] == e {
		delete(s.leaves, e.key)
	}
	e.cancel()
	e.state.Update(func(l leafState) leafState { l.deleted = true; return l })
}

// removeIfUnusedSince deletes e if it has no readers and no request after since.
func (s *Store) removeIfUnusedSince(e *entry, since time.Time) (dropped bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e.waiting > 0 || e.lastRequest.After(since) {
		return false
	}
	s.removeEntryLocked(e)
	return true
}

// runRenewalLoop issues e's leaf and renews it, until it is no longer needed.
func (s *Store) runRenewalLoop(ctx context.Context, e *entry, r *rootsWatch) {
	retry, fastRetry := backoff.New(minBackoff, maxBackoff), backoff.New(minBackoff, maxTemporaryBackoff)
	start := time.Now()
	for {
		leaf, err := s.issueLeaf(ctx, e.key, r)
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			next := retry
			if isTemporary(err) && time.Since(start) < temporaryRetryPeriod {
				next = fastRetry
			}
			if s.publishSignError(e, err, start) || next.Wait(ctx) != nil {
				return
			}
			continue
		}
		retry.Reset()
		fastRetry.Reset()
		e.state.Set(leafState{leaf: leaf})
		s.cfg.Logger.Debug("issued leaf certificate", logging.KeyService, e.key.service, "serial", leaf.SerialNumber, "expires", leaf.ValidBefore)
		if !s.awaitRenewalDue(ctx, e, leaf, r) {
			return
		}
		start = time.Now()
	}
}

const (
	// temporaryRetryPeriod is how long a temporary error is retried before the first reader receives it.
	temporaryRetryPeriod = 10 * time.Second
	// maxTemporaryBackoff is the maximum time between these attempts. A longer backoff would leave most of
	// temporaryRetryPeriod unused, and the servers' rate limit with it.
	maxTemporaryBackoff = time.Second
)

// isTemporary reports whether err is temporary: too many requests at the servers, or a leader that
// changed during the signing. A certificate that was signed but did not arrive does no harm.
func isTemporary(err error) bool {
	return failure.Is(err, failure.RateLimited) || failure.Is(err, failure.OutcomeUnknown)
}

// publishSignError publishes an error. It reports whether the entry is no longer needed, because it has
// neither a leaf nor readers.
func (s *Store) publishSignError(e *entry, err error, firstAttemptAt time.Time) (entryDropped bool) {
	old := e.state.Get().leaf
	now := time.Now()
	if !old.isUnexpired(now) && isTemporary(err) && now.Sub(firstAttemptAt) < temporaryRetryPeriod {
		return false
	}
	if old != nil {
		level := s.cfg.Logger.Warn
		if !old.isUnexpired(now) {
			level = s.cfg.Logger.Error
		}
		level("failed to renew leaf certificate, will retry", logging.KeyService, e.key.service, "expires", old.ValidBefore, logging.KeyError, err)
		e.state.Set(leafState{leaf: old, err: err})
		return !old.isUnexpired(now) && s.removeIfUnusedSince(e, now.Add(-s.cfg.IdleAfter))
	}
	// Current readers receive the error. The next one creates a new entry.
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.leaves[e.key] == e {
		delete(s.leaves, e.key)
	}
	e.state.Set(leafState{err: err})
	return true
}

// rootWait is how long a leaf waits for the first root of a cluster.
const rootWait = 10 * time.Second

// awaitActiveRoot waits until there is an active root.
func (s *Store) awaitActiveRoot(ctx context.Context, r *rootsWatch) (*Roots, error) {
	deadline := time.NewTimer(rootWait)
	defer deadline.Stop()
	for {
		state, changed := r.state.Watch()
		switch {
		case state.Roots != nil && state.ActiveID != "":
			return state.Roots, nil
		case state.Roots == nil && state.err != nil:
			return nil, state.err
		}
		select {
		case <-changed:
		case <-deadline.C:
			return nil, failure.New(failure.Unavailable, "the cluster CA has no root certificate yet")
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// issueLeaf creates a key, and has the servers sign a certificate for it.
func (s *Store) issueLeaf(ctx context.Context, k key, r *rootsWatch) (*Leaf, error) {
	roots, err := s.awaitActiveRoot(ctx, r)
	if err != nil {
		return nil, err
	}
	private, keyPEM, err := signer.NewKey(ca.KeyEC, 256)
	if err != nil {
		return nil, err
	}
	id := spiffe.ID{Kind: spiffe.Service, TrustDomain: roots.TrustDomain, Datacenter: s.cfg.Datacenter, Name: k.service}
	csr, err := signer.NewRequest(signer.Request{Identity: id}, private)
	if err != nil {
		return nil, err
	}
	leaf := &Leaf{PrivateKeyPEM: keyPEM, Service: k.service}
	if _, err := s.cfg.API.Put(ctx, caapi.SignPath, client.Options{Token: k.token}, caapi.SignRequest{CSR: csr}, &leaf.SignResponse); err != nil {
		return nil, client.StripStatus(err)
	}
	now := time.Now()
	leaf.createdAt = now
	if !leaf.isUnexpired(now) {
		return nil, failure.Newf(failure.Unavailable, "the servers issued a certificate that already expired at %s; check "+
			"that this node's clock is in sync with the servers", leaf.ValidBefore.Format(time.RFC3339))
	}
	leaf.renewAt = now.Add(jitteredRenewalAge(leaf.ValidBefore.Sub(now)))
	return leaf, nil
}

// jitteredRenewalAge returns the age at which a leaf is renewed: about two thirds of its lifetime, with jitter so that
// leaves of the same age are not renewed at once.
func jitteredRenewalAge(lifetime time.Duration) time.Duration {
	const from, spread = 0.6, 0.4 / 3
	return time.Duration((from + spread*rand.Float64()) * float64(lifetime))
}

// awaitRenewalDue waits until the leaf must be renewed, because of its age, because it is not valid yet, or because
// another root has become active. It returns false if the leaf is no longer needed.
func (s *Store) awaitRenewalDue(ctx context.Context, e *entry, leaf *Leaf, r *rootsWatch) bool {
	age := time.NewTimer(time.Until(leaf.renewAt))
	defer age.Stop()
	clock := time.NewTicker(signer.PrematureCheckInterval)
	defer clock.Stop()
	for {
		state, changed := r.state.Watch()
		if state.supersedesLeaf(leaf) {
			if s.removeIfUnusedSince(e, leaf.createdAt) {
				return false
			}
			return s.waitRotationJitter(ctx, leaf)
		}
		select {
		case <-changed:
		case <-clock.C:
			if signer.IsPremature(leaf.ValidAfter, time.Now()) {
				return !s.removeIfUnusedSince(e, leaf.createdAt)
			}
		case <-age.C:
			return !s.removeIfUnusedSince(e, leaf.createdAt)
		case <-ctx.Done():
			return false
		}
	}
}

// maxRootsLag is how long after a leaf's creation the cached roots may be older than it.
const maxRootsLag = 10 * time.Second

// supersedesLeaf reports whether the active root differs from the one that signed leaf. Roots that are older than the
// leaf do not count.
func (r rootState) supersedesLeaf(leaf *Leaf) bool {
	return r.Roots != nil && r.ActiveID != "" && r.ActiveID != leaf.RootID &&
		(r.Index > leaf.ModifyIndex || r.receivedAt.Sub(leaf.createdAt) > maxRootsLag)
}

// After a rotation, all agents together renew about signRate leaves per second. That is half of
// what servers sign by default.
const (
	signRate  = 25
	maxSpread = 10 * time.Minute
)

// waitRotationJitter waits for a random time after a rotation, but at most until the leaf must be renewed
// anyway.
func (s *Store) waitRotationJitter(ctx context.Context, leaf *Leaf) bool {
	within := min(max(time.Second, time.Duration(s.cfg.Nodes())*time.Second/signRate), maxSpread)
	t := time.NewTimer(min(rand.N(within), max(0, time.Until(leaf.renewAt))))
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}

// LeafStats returns the number of leaves, and the time until the first of them expires.
func (s *Store) LeafStats() (n int, firstExpiry time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	for _, e := range s.leaves {
		leaf := e.state.Get().leaf
		if leaf == nil {
			continue
		}
		if left := leaf.ValidBefore.Sub(now); n == 0 || left < firstExpiry {
			firstExpiry = left
		}
		n++
	}
	return n, firstExpiry
}
