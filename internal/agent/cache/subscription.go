package cache

import (
	"context"
	"errors"
	"math/rand/v2"
	"strconv"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint/catalogapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint/streamapi"
	"github.com/ctl-sh/ctl/internal/server/stream"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// maxSubscriptions is half of the streams that a server accepts from one agent. Further entries use blocking queries.
const maxSubscriptions = 2048

var (
	errCacheFull = errors.New("the cache is full")
	errBehind    = errors.New("the server's state is older than the cache entry")
)

// listKind returns the kind of list that keeps entries of kind k up to date, or "" if there is none.
func (k kind) listKind() string {
	switch k {
	case kindService:
		return catalogapi.ListService
	case kindConnect:
		return catalogapi.ListConnect
	case kindIngress:
		return catalogapi.ListIngress
	default:
		return ""
	}
}

// keepEntryCurrent updates e until ctx is canceled, access is denied or the cache becomes too large. It uses
// subscriptions where it can, and blocking queries otherwise.
func (s *Store) keepEntryCurrent(ctx context.Context, k key, e *entry) {
	if s.cfg.Subscribe == nil || k.kind.listKind() == "" {
		s.watchEntry(ctx, k, e)
		return
	}
	for ctx.Err() == nil {
		if err := s.subscribeEntry(ctx, k, e); !failure.Is(err, failure.Unsupported) {
			return
		}
		// The server may be upgraded or replaced in the meantime.
		polling, cancel := context.WithTimeout(ctx, s.cfg.Wait)
		s.watchEntry(polling, k, e)
		expired := polling.Err() != nil
		cancel()
		if !expired {
			return
		}
	}
}

// subscribeEntry keeps e up to date with one subscription after another. It fails with Unsupported if blocking queries
// must be used instead; after any other error, the entry cannot be kept.
func (s *Store) subscribeEntry(ctx context.Context, k key, e *entry) error {
	defer s.subscriptions.Add(-1)
	if s.subscriptions.Add(1) > maxSubscriptions {
		return failure.New(failure.Unsupported, "too many subscriptions")
	}
	retry := backoff.New(minResubscribeDelay, maxResubscribeDelay)
	var interruptedAt time.Time // of the first failure since the last update
	for ctx.Err() == nil {
		signal := backoff.RetrySignal(ctx)
		before := e.current.Load()
		stale, err := s.runSubscription(ctx, k, e)
		if e.current.Load() != before {
			interruptedAt = time.Time{}
			retry.Reset()
		}
		switch {
		case err == nil:
			continue
		case errors.Is(err, errCacheFull), failure.Is(err, failure.PermissionDenied), failure.Is(err, failure.Unsupported):
			return err
		case interruptedAt.IsZero():
			interruptedAt = time.Now()
		}
		// Like a request, the entry rides out an election or a change of server.
		if ctx.Err() == nil && (!failure.KindOf(err).Retryable() || time.Since(interruptedAt) >= s.cfg.RetryTimeout) {
			e.markFailing(time.Now())
			s.cfg.Logger.Debug("failed to refresh cache entry", "name", k.name, logging.KeyError, err)
			// Clients that allow stale data still get the newest there is.
			if !stale && errors.Is(s.subscribe(ctx, k, e, true, 0), errCacheFull) {
				return errCacheFull
			}
		}
		if backoff.SleepUntilSignal(ctx, signal, retry.Next()) {
			retry.Reset()
		}
		if failure.KindOf(err).Retryable() {
			s.awaitServer(ctx, k, stale, interruptedAt)
		}
	}
	return ctx.Err()
}

// awaitServer blocks until a subscription for k is worth retrying. It returns in time for the entry to count as failing
// after RetryTimeout, and that often from then on.
func (s *Store) awaitServer(ctx context.Context, k key, stale bool, interruptedAt time.Time) {
	if s.cfg.Await == nil || s.cfg.RetryTimeout <= 0 {
		return
	}
	dc, need := k.dc, httpapi.NeedLeader
	if strings.HasSuffix(dc, PeerSuffix) {
		dc = ""
	}
	if stale {
		need = httpapi.NeedState
	}
	ctx, cancel := context.WithTimeout(ctx, s.cfg.RetryTimeout-time.Since(interruptedAt)%s.cfg.RetryTimeout)
	defer cancel()
	s.cfg.Await(httpapi.WithBackgroundRetry(ctx), dc, need)
}

// The bounds of the backoff between failed subscriptions. The upper one is also how long an entry may stay outdated
// after an outage; a lower one makes agents retry more often during it.
const (
	minResubscribeDelay = 50 * time.Millisecond
	maxResubscribeDelay = 5 * time.Second
)

// runSubscription runs one subscription in the entry's consistency mode, and reports whether that was the stale mode.
func (s *Store) runSubscription(ctx context.Context, k key, e *entry) (stale bool, err error) {
	round, stale, done := e.beginQuery(ctx)
	defer done()
	wait := s.cfg.Wait/2 + rand.N(s.cfg.Wait/2+1) // agents that subscribed together drift apart
	err = s.subscribe(round, k, e, stale, wait)
	if errors.Is(err, errBehind) {
		// The server lags behind, or the state was restored from an older one. Only the leader knows which.
		stale, err = false, s.subscribe(round, k, e, false, wait)
	}
	if round.Err() != nil && ctx.Err() == nil {
		return stale, nil // interrupted by switchToLinearizable
	}
	return stale, err
}

// subscribe applies the updates of one subscription to e. With a wait of 0 it only reads the current state, and e keeps
// counting as failing if it did. It fails with errBehind, and changes nothing, if a stale read would go back in time.
func (s *Store) subscribe(ctx context.Context, k key, e *entry, stale bool, wait time.Duration) error {
	found := e.current.Load().found
	if found == nil {
		return failure.New(failure.Unsupported, "the server does not have the entry's route")
	}
	req := &streamapi.SubscribeRequest{
		Kind:             k.kind.listKind(),
		Name:             k.name,
		TranslateOutside: s.cfg.TranslateOutside,
		Token:            k.token,
		Datacenter:       k.dc,
		Stale:            stale,
		Wait:             wait,
		Digests:          found.Digests(streamapi.MaxDigests),
	}
	if peer, ok := strings.CutSuffix(k.dc, PeerSuffix); ok {
		req.Datacenter, req.Peer = "", peer
	}
	// The server ends the subscription, unless it hangs.
	ctx, cancel := context.WithTimeout(ctx, wait+wait/8+s.cfg.RetryTimeout+s.cfg.LoadTimeout)
	defer cancel()
	var edits []stream.Edit
	first := true
	err := s.cfg.Subscribe(ctx, req, func(u *streamapi.Update) error {
		old := e.current.Load()
		if first && stale && u.Index < old.index {
			return errBehind
		}
		if edits = append(edits, u.Edits...); u.More {
			return nil
		}
		got, err := applyUpdate(old.content, edits, u)
		if err != nil {
			return err
		}
		edits, first = nil, false
		if wait > 0 {
			e.failingSince.Store(0)
		}
		if !s.storeVersion(e, got, !stale) {
			return errCacheFull
		}
		return nil
	})
	if err == nil && first {
		return failure.New(failure.Unavailable, "the subscription ended before its first update")
	}
	return err
}

// applyUpdate returns the reply that results from applying edits, the last of which came in u, to old.
func applyUpdate(old *content, edits []stream.Edit, u *streamapi.Update) (reply, error) {
	found, err := old.found.Apply(edits)
	if err != nil {
		return reply{}, err
	}
	got := reply{
		content:     old,
		index:       u.Index,
		filtered:    u.Filtered,
		knownLeader: u.KnownLeader,
		lastContact: u.LastContact,
	}
	if u.Restored > 0 {
		got.restored = strconv.FormatUint(u.Restored, 10)
	}
	if found != old.found {
		got.content = &content{found: found, exists: len(found.Rows()) > 0}
	}
	return got, nil
}
