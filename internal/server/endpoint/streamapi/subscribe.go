package streamapi

import (
	"context"
	"time"

	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/stream"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

const (
	// MaxDigests is the maximum number of digests in a SubscribeRequest.
	MaxDigests = 1 << 16
	// updateBytes is the approximate size above which an Update is split. A slow agent ties up that much memory.
	updateBytes = 32 << 10
)

// Subscriptions serves a server's lists to agents. All exported fields are required.
type Subscriptions struct {
	Hub    *stream.Hub
	Reader *query.Engine
	// OpenList is [endpoint.Topics.OpenList].
	OpenList func(context.Context, endpoint.ListQuery) (stream.List, func(guard any) bool, error)
	// Permissions returns a comparable value that changes with a token's permissions, or an error for an unknown token.
	Permissions func(ctx context.Context, token string, fresh bool) (any, error)

	grants grantWatches
}

// Serve sends the current state of a list in this datacenter, and then its changes. send may block, and must not modify
// the edits.
//
// A subscription starts like a read in its consistency mode, and fails for the same reasons. Serve returns nil if the
// agent should subscribe again: when req.Wait has passed, or the token's permissions have changed. It fails with
// NoLeader when a blocking query would be interrupted for lack of a leader, and with Unsupported for an unknown kind of
// list.
func (s *Subscriptions) Serve(ctx context.Context, req *SubscribeRequest, send func(*Update) error) error {
	if n := len(req.Digests); n%stream.DigestSize != 0 || n > MaxDigests*stream.DigestSize {
		return failure.Newf(failure.BadRequest, "invalid digests of %d bytes: send at most %d digests of %d bytes each",
			n, MaxDigests, stream.DigestSize)
	}
	o := query.Options{MaxWait: req.Wait}
	if req.Stale {
		o.Mode = query.Stale
	}
	watch, err := s.Reader.BeginWatch(ctx, o)
	if err != nil {
		return err
	}
	defer watch.End()
	// The permissions are recorded before they are used, so that no change in between is missed.
	permissions, err := s.Permissions(ctx, req.Token, false)
	if err != nil {
		return err
	}
	list, canSee, err := s.OpenList(ctx, endpoint.ListQuery{
		Kind:             req.Kind,
		Name:             req.Name,
		Peer:             req.Peer,
		TranslateOutside: req.TranslateOutside,
		Token:            req.Token,
	})
	if err != nil {
		return err
	}
	sub := s.Hub.Subscribe(list, req.Digests, canSee)
	defer sub.Close()
	if req.Wait <= 0 {
		watch.Wait = 0
	}
	return s.sendChanges(ctx, sub, watch, grant{req.Token, permissions}, send)
}

// sendChanges sends the first delta of sub, and then further ones until the subscription must end.
func (s *Subscriptions) sendChanges(
	ctx context.Context, sub *stream.Subscriber, watch query.Watch, g grant, send func(*Update) error,
) error {
	expired := time.NewTimer(watch.Wait)
	defer expired.Stop()
	revoked, release := s.watchGrant(g)
	defer release()
	var leaderUnknown <-chan time.Time // fires while the agent reports that there is no leader
	for {
		delta, changed, err := sub.Next()
		if err != nil {
			return err
		}
		// After Next, so that a change is never sent under permissions that were revoked before it.
		if current, err := s.isCurrent(ctx, g); !current {
			return err
		}
		knownLeader, lastContact := s.Reader.Contact()
		if delta == nil && leaderUnknown != nil && knownLeader {
			return nil
		}
		if delta != nil {
			err := sendInParts(send, Update{
				Edits:       delta.Edits,
				Index:       delta.Index,
				Restored:    delta.Restored,
				Filtered:    delta.Filtered,
				KnownLeader: knownLeader,
				LastContact: lastContact,
			})
			if err != nil {
				return err
			}
			if delay := sub.BatchDelay(); delay > 0 && watch.Wait > 0 {
				backoff.Sleep(ctx, delay)
			}
		}
		if knownLeader {
			leaderUnknown = nil
		} else if delta != nil || leaderUnknown != nil {
			leaderUnknown = time.After(recheckInterval)
		}
		select {
		case <-changed:
		case <-leaderUnknown:
		case <-revoked:
			return nil
		case <-expired.C:
			return nil
		case <-watch.LeaderLost:
			return query.ErrLeaderLost
		case <-sub.Stopped():
			return failure.Wrap(failure.Unavailable, stream.ErrStopped)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// sendInParts sends u as one or more Updates of a limited size.
func sendInParts(send func(*Update) error, u Update) error {
	const editOverhead = 16 // bytes
	for {
		n := 0
		for size := 0; n < len(u.Edits) && size < updateBytes; n++ {
			size += len(u.Edits[n].Text) + editOverhead
		}
		part := u
		part.Edits, part.More = u.Edits[:n], n < len(u.Edits)
		if err := send(&part); err != nil || !part.More {
			return err
		}
		u.Edits = u.Edits[n:]
	}
}
