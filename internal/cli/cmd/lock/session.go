package lock

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/supervisor"
	"github.com/ctl-sh/ctl/internal/util/watchable"
	"github.com/hashicorp/consul/api"
)

const (
	// sessionTTL is both the TTL and the lock-delay of the session. A successful renewal proves that the session
	// existed after the request was sent. So no other session gets the lock for sessionTTL after that, whether the
	// session then expires or is destroyed.
	sessionTTL = 15 * time.Second
	// killAfter and termAfter are the times from sending the last successful renewal to SIGKILL and SIGTERM. The last
	// second allows for process exit and clock drift.
	killAfter = sessionTTL - time.Second
	termAfter = killAfter - 4*time.Second
	// renewInterval is the interval between successful renewals. Until one succeeds, it is retried at half the
	// interval. An outage shorter than termAfter - 1.5*renewInterval does not lose the lock.
	renewInterval = 2 * time.Second
)

var errSessionInvalidated = errors.New("the session was invalidated")

// session is a self-renewing session.
type session struct {
	id string
	// lastRenewal is the time at which the last successful renewal, or the creation, was sent.
	lastRenewal watchable.Value[time.Time]
	// invalidated is closed when a server has reported that the session does not exist.
	invalidated chan struct{}

	api  *api.Session
	conn *cli.Conn
}

// createSession creates a session. The caller must run keepAlive.
//
// The session has no health checks. With serfHealth, gossip could invalidate it before its TTL, for example during an
// agent restart.
func createSession(ctx context.Context, conn *cli.Conn, client *api.Client, name, behavior string) (*session, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	s := &session{invalidated: make(chan struct{}), api: client.Session(), conn: conn}
	s.lastRenewal.Set(time.Now())
	var err error
	s.id, _, err = s.api.CreateNoChecks(&api.SessionEntry{
		Name:      name,
		Behavior:  behavior,
		TTL:       sessionTTL.String(),
		LockDelay: sessionTTL,
	}, conn.WriteOptions(ctx))
	return s, err
}

// keepAlive renews the session until ctx is done. Renewals overlap, so that one that hangs does not delay the next.
func (s *session) keepAlive(ctx context.Context) {
	var renewals sync.WaitGroup
	defer renewals.Wait()
	markInvalidated := sync.OnceFunc(func() { close(s.invalidated) })
	tick := time.NewTicker(renewInterval / 2)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return
		}
		if time.Since(s.lastRenewal.Get()) < renewInterval*3/4 {
			continue
		}
		renewals.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, termAfter)
			defer cancel()
			sent := time.Now()
			entry, _, err := s.api.Renew(s.id, s.conn.WriteOptions(ctx))
			switch {
			case err != nil: // the deadline is unchanged
			case entry == nil:
				markInvalidated()
			default:
				s.lastRenewal.Update(func(last time.Time) time.Time {
					if last.After(sent) {
						return last
					}
					return sent
				})
			}
		})
	}
}

// childDeadline returns the times at which the child must be terminated unless another renewal succeeds.
func (s *session) childDeadline() supervisor.Deadline {
	renewed := s.lastRenewal.Get()
	return supervisor.Deadline{Term: renewed.Add(termAfter), Kill: renewed.Add(killAfter)}
}

// destroy ignores errors, because the session then expires.
func (s *session) destroy(ctx context.Context) { _, _ = s.api.Destroy(s.id, s.conn.WriteOptions(ctx)) }
