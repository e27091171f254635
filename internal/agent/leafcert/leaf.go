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

	made    time.Time
	renewAt time.Time
}

// holds reports whether the leaf has not expired.
func (l *Leaf) holds(now time.Time) bool { return l != nil && now.Before(l.ValidBefore) }

// key identifies a leaf. Tokens do not share leaves, because the servers check the token at every
// signing.
type key struct{ token, service string }

// entry is a leaf and its readers. Store.mu guards the fields below state.
type entry struct {
	key   key
	state watchable.Value[leafState]

	asked   time.Time // time of the last request
	waiting int
	cancel  context.CancelFunc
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
	over := time.NewTimer(wait)
	defer over.Stop()
	fresh := Freshness{Hit: true}
	for {
		e, err := s.enter(key{token, service})
		if err != nil {
			return nil, Freshness{}, err
		}
		leaf, err := s.await(ctx, e, index, over.C, &fresh)
		s.leave(e)
		if leaf != nil || err != nil {
			return leaf, fresh, err
		}
		// The entry was deleted at this moment.
	}
}

// await waits for a change of e. It returns neither leaf nor error if e was deleted.
func (s *Store) await(ctx context.Context, e *entry, index uint64, over <-chan time.Time, fresh *Freshness) (*Leaf, error) {
	for {
		now, changed := e.state.Watch()
		holds := now.leaf.holds(time.Now())
		switch {
		case now.deleted:
			return nil, nil
		case holds && now.leaf.ModifyIndex > index:
			return now.leaf, nil
		case !holds && now.err != nil:
			return nil, now.err
		}
		var timeout <-chan time.Time
		if holds {
			timeout = over
		} else {
			fresh.Hit = false
		}
		select {
		case <-changed:
		case <-timeout:
			if now.leaf.holds(time.Now()) {
				return now.leaf, nil
			}
			index = 0 // it expired meanwhile: wait for a new leaf or an error
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// enter returns the entry of k and counts another reader. It creates the entry if there is none.
func (s *Store) enter(k key) (*entry, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r, err := s.followedLocked()
	if err != nil {
		return nil, err
	}
	e := s.leaves[k]
	if e == nil {
		if len(s.leaves) >= s.cfg.MaxLeaves && !s.evict() {
			return nil, failure.Newf(failure.RateLimited, "this agent keeps %d certificates already, all of them in use", len(s.leaves))
		}
		ctx, cancel := context.WithCancel(s.running)
		e = &entry{key: k, cancel: cancel}
		s.leaves[k] = e
		s.wg.Go(func() {
			defer cancel()
			s.keep(ctx, e, r)
		})
	}
	e.waiting++
	e.asked = time.Now()
	return e, nil
}

func (s *Store) leave(e *entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	e.waiting--
}

// evict deletes the entry with the oldest request among those without readers, and reports whether
// there was one. The caller holds the lock.
func (s *Store) evict() bool {
	var oldest *entry
	for _, e := range s.leaves {
		if e.waiting == 0 && (oldest == nil || e.asked.Before(oldest.asked)) {
			oldest = e
		}
	}
	if oldest != nil {
		s.dropLocked(oldest)
	}
	return oldest != nil
}

func (s *Store) dropLocked(e *entry) {
	if s.leaves[e.key] == e {
		delete(s.leaves, e.key)
	}
	e.cancel()
	e.state.Update(func(l leafState) leafState { l.deleted = true; return l })
}

// dropUnless deletes e if it has no readers and no request after since.
func (s *Store) dropUnless(e *entry, since time.Time) (dropped bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e.waiting > 0 || e.asked.After(since) {
		return false
	}
	s.dropLocked(e)
	return true
}

// keep creates the leaf of e and renews it, until it is no longer needed.
func (s *Store) keep(ctx context.Context, e *entry, r *roots) {
	pause, short := backoff.New(minPause, maxPause), backoff.New(minPause, temporaryPause)
	began := time.Now()
	for {
		leaf, err := s.make(ctx, e.key, r)
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			next := pause
			if isTemporary(err) && time.Since(began) < temporaryWait {
				next = short
			}
			if s.failed(e, err, began) || next.Wait(ctx) != nil {
				return
			}
			continue
		}
		pause.Reset()
		short.Reset()
		e.state.Set(leafState{leaf: leaf})
		s.cfg.Logger.Debug("created a certificate", logging.KeyService, e.key.service, "serial", leaf.SerialNumber, "until", leaf.ValidBefore)
		if !s.awaitRenewal(ctx, e, leaf, r) {
			return
		}
		began = time.Now()
	}
}

const (
	// temporaryWait is how long a temporary error is retried before the first reader receives it.
	temporaryWait = 10 * time.Second
	// temporaryPause is the maximum time between these attempts. Longer pauses would leave most of
	// temporaryWait unused, and the servers' limit with it.
	temporaryPause = time.Second
)

// isTemporary reports whether err is temporary: too many requests at the servers, or a leader that
// changed during the signing. A certificate that was signed but did not arrive does no harm.
func isTemporary(err error) bool {
	return failure.Is(err, failure.RateLimited) || failure.Is(err, failure.OutcomeUnknown)
}

// failed publishes an error. It reports whether the entry is no longer needed, because it has
// neither a leaf nor readers.
func (s *Store) failed(e *entry, err error, began time.Time) (done bool) {
	old := e.state.Get().leaf
	now := time.Now()
	if !old.holds(now) && isTemporary(err) && now.Sub(began) < temporaryWait {
		return false
	}
	if old != nil {
		level := s.cfg.Logger.Warn
		if !old.holds(now) {
			level = s.cfg.Logger.Error
		}
		level("cannot renew a certificate; will retry", logging.KeyService, e.key.service, "until", old.ValidBefore, logging.KeyError, err)
		e.state.Set(leafState{leaf: old, err: err})
		return !old.holds(now) && s.dropUnless(e, now.Add(-s.cfg.IdleAfter))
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

// active waits until there is a root that signs.
func (s *Store) active(ctx context.Context, r *roots) (*Roots, error) {
	over := time.NewTimer(rootWait)
	defer over.Stop()
	for {
		now, changed := r.state.Watch()
		switch {
		case now.Roots != nil && now.ActiveID != "":
			return now.Roots, nil
		case now.Roots == nil && now.err != nil:
			return nil, now.err
		}
		select {
		case <-changed:
		case <-over.C:
			return nil, failure.New(failure.Unavailable, "the cluster's certificate authority has no root yet")
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// make creates a key, and has the servers sign a certificate for it.
func (s *Store) make(ctx context.Context, k key, r *roots) (*Leaf, error) {
	roots, err := s.active(ctx, r)
	if err != nil {
		return nil, err
	}
	private, text, err := signer.NewKey(ca.KeyEC, 256)
	if err != nil {
		return nil, err
	}
	id := spiffe.ID{Kind: spiffe.Service, TrustDomain: roots.TrustDomain, Datacenter: s.cfg.Datacenter, Name: k.service}
	csr, err := signer.NewRequest(signer.Request{Identity: id}, private)
	if err != nil {
		return nil, err
	}
	leaf := &Leaf{PrivateKeyPEM: text, Service: k.service}
	if _, err := s.cfg.API.Put(ctx, caapi.SignPath, client.Options{Token: k.token}, caapi.SignRequest{CSR: csr}, &leaf.SignResponse); err != nil {
		return nil, client.StripStatus(err)
	}
	now := time.Now()
	leaf.made = now
	if !leaf.holds(now) {
		return nil, failure.Newf(failure.Unavailable, "the servers signed a certificate that ended at %s: compare the clocks of this node and of the servers", leaf.ValidBefore.Format(time.RFC3339))
	}
	leaf.renewAt = now.Add(renewAfter(leaf.ValidBefore.Sub(now)))
	return leaf, nil
}

// renewAfter returns the age at which a leaf is renewed: about two thirds of its life, with a
// random part so that leaves of the same age are not renewed at once.
func renewAfter(life time.Duration) time.Duration {
	const from, spread = 0.6, 0.4 / 3
	return time.Duration((from + spread*rand.Float64()) * float64(life))
}

// awaitRenewal waits until the leaf must be renewed, because of its age, because it is not valid yet, or because
// another root signs now. It returns false if the leaf is no longer needed.
func (s *Store) awaitRenewal(ctx context.Context, e *entry, leaf *Leaf, r *roots) bool {
	age := time.NewTimer(time.Until(leaf.renewAt))
	defer age.Stop()
	clock := time.NewTicker(signer.PrematureCheckInterval)
	defer clock.Stop()
	for {
		now, changed := r.state.Watch()
		if now.replaces(leaf) {
			if s.dropUnless(e, leaf.made) {
				return false
			}
			return s.spread(ctx, leaf)
		}
		select {
		case <-changed:
		case <-clock.C:
			if signer.Premature(leaf.ValidAfter, time.Now()) {
				return !s.dropUnless(e, leaf.made)
			}
		case <-age.C:
			return !s.dropUnless(e, leaf.made)
		case <-ctx.Done():
			return false
		}
	}
}

// lag is how long after the creation of a leaf the roots in memory may be older than it.
const lag = 10 * time.Second

// replaces reports whether another root than that of leaf signs now. Roots that are older than the
// leaf do not count.
func (r rootState) replaces(leaf *Leaf) bool {
	return r.Roots != nil && r.ActiveID != "" && r.ActiveID != leaf.RootID &&
		(r.Index > leaf.ModifyIndex || r.at.Sub(leaf.made) > lag)
}

// After a rotation, all agents together renew about signRate leaves per second. That is half of
// what servers sign by default.
const (
	signRate  = 25
	maxSpread = 10 * time.Minute
)

// spread waits for a random time after a rotation, but at most until the leaf must be renewed
// anyway.
func (s *Store) spread(ctx context.Context, leaf *Leaf) bool {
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

// Leaves returns the number of leaves, and the time until the first of them expires.
func (s *Store) Leaves() (n int, first time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	for _, e := range s.leaves {
		leaf := e.state.Get().leaf
		if leaf == nil {
			continue
		}
		if left := leaf.ValidBefore.Sub(now); n == 0 || left < first {
			first = left
		}
		n++
	}
	return n, first
}
