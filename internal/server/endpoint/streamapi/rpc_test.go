package streamapi

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/stream"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// newIdleAPI returns an API whose streams stay open without data. permissions returns the permissions of every token.
func newIdleAPI(permissions func() (any, error)) *API {
	return &API{
		StateTopics:  stateTopics,
		Authz:        accessorResolver{},
		Permissions:  func(context.Context, string, bool) (any, error) { return permissions() },
		Hub:          new(stream.Hub),
		WaitForState: func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() },
	}
}

func discardLines([]byte) error { return nil }

func TestServerClosesStreamsWhenPermissionsChange(t *testing.T) {
	errDeleted := failure.New(failure.PermissionDenied, failure.TextACLNotFound)
	for _, c := range []struct {
		name        string
		permissions any
		err, want   error
	}{
		{"the token is deleted", "before", errDeleted, errDeleted},
		{"its rules change", "after", nil, httpapi.ErrPermissionsChanged},
		{"nothing changes", "before", nil, context.DeadlineExceeded},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				change := time.Now().Add(time.Minute)
				a := newIdleAPI(func() (any, error) {
					if time.Now().Before(change) {
						return "before", nil
					}
					return c.permissions, c.err
				})
				ctx, cancel := context.WithDeadline(t.Context(), change.Add(5*time.Second))
				defer cancel()
				err := a.ServeRPC(ctx, "web", &Request{Topics: []string{"kv:"}, Token: "a"}, discardLines)
				if !errors.Is(err, c.want) || time.Now().Before(change) {
					t.Errorf("ended %v after the change with %v, want %v", time.Since(change), err, c.want)
				}
			})
		})
	}
}

func TestServerLimitsStreamsPerHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newIdleAPI(func() (any, error) { return nil, nil })
		var streams sync.WaitGroup
		defer streams.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		err := a.ServeRPC(ctx, "web", &Request{Topics: make([]string, MaxTopics+1)}, discardLines)
		if !failure.Is(err, failure.BadRequest) {
			t.Errorf("too many topics: got %v, want a bad request", err)
		}
		for host, want := range map[string]int32{"web": 5, "db": 5, "": 0} {
			var rejected atomic.Int32
			for range 2*maxAnonymousStreams + 5 {
				streams.Go(func() {
					if failure.Is(a.ServeRPC(ctx, host, &Request{Topics: []string{"kv:"}}, discardLines), failure.RateLimited) {
						rejected.Add(1)
					}
				})
			}
			synctest.Wait()
			if got := rejected.Load(); got != want {
				t.Errorf("host %q: got %d anonymous streams rejected, want %d", host, got, want)
			}
		}
	})
}
