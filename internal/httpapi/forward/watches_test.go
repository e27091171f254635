package forward

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

func TestEqualBlockingReadsShareOneRequest(t *testing.T) {
	get := func(path, query, token string) *httpapi.WireRequest {
		return &httpapi.WireRequest{Method: http.MethodGet, Path: path, RawQuery: query, Token: token}
	}
	for _, c := range []struct {
		name string
		req  func(n int) *httpapi.WireRequest
		want int32 // requests for ten reads
	}{
		{"equal reads", func(int) *httpapi.WireRequest { return get("/v1/kv/a", "index=7&dc=dc2", "") }, 1},
		{"two tokens", func(n int) *httpapi.WireRequest { return get("/v1/kv/a", "index=7", fmt.Sprint(n%2)) }, 2},
		{"two keys", func(n int) *httpapi.WireRequest { return get(fmt.Sprint("/v1/kv/", n%2), "index=7", "") }, 2},
		{"two indexes", func(n int) *httpapi.WireRequest { return get("/v1/kv/a", fmt.Sprint("index=", 1+n%2), "") }, 2},
		{"reads that do not block", func(int) *httpapi.WireRequest { return get("/v1/kv/a", "index=0", "") }, 10},
		{"linearizable reads", func(int) *httpapi.WireRequest { return get("/v1/kv/a", "index=7&consistent", "") }, 10},
		{"order by distance from the agent", func(int) *httpapi.WireRequest { return get("/v1/kv/a", "index=7&near=_agent", "") }, 10},
		{"writes", func(int) *httpapi.WireRequest {
			return &httpapi.WireRequest{Method: http.MethodPut, Path: "/v1/kv/a", RawQuery: "index=7"}
		}, 10},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var w watchGroup
				var sent atomic.Int32
				send := func(context.Context) (*httpapi.WireResponse, error) {
					sent.Add(1)
					time.Sleep(time.Minute)
					return &httpapi.WireResponse{Status: 200, Body: []byte("v")}, nil
				}
				var reads sync.WaitGroup
				for n := range 10 {
					reads.Go(func() {
						var resp *httpapi.WireResponse
						var err error
						if key, ok := sharedWatchKey("dc2", c.req(n)); ok {
							resp, err = w.sendCoalesced(t.Context(), key, send)
						} else {
							resp, err = send(t.Context())
						}
						if err != nil || string(resp.Body) != "v" {
							t.Errorf("read %d: %v, %v", n, resp, err)
							return
						}
						resp.Body = append(resp.Body, byte('0'+n)) // must not change the others' response
					})
				}
				reads.Wait()
				if got := sent.Load(); got != c.want {
					t.Errorf("%d requests, want %d", got, c.want)
				}
				if len(w.waiting) != 0 {
					t.Errorf("%d reads are left", len(w.waiting))
				}
			})
		})
	}
}

func TestSharedReadIsCanceledWithLastClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w watchGroup
		ended := false
		send := func(ctx context.Context) (*httpapi.WireResponse, error) {
			<-ctx.Done()
			ended = true
			return nil, ctx.Err()
		}
		first, endFirst := context.WithCancel(t.Context())
		second, endSecond := context.WithCancelCause(t.Context())
		results := make(chan error, 2)
		for _, ctx := range []context.Context{first, second} {
			go func() {
				_, err := w.sendCoalesced(ctx, watchKey{}, send)
				results <- err
			}()
			synctest.Wait()
		}
		endFirst()
		if err := <-results; !failure.Is(err, failure.Timeout) {
			t.Errorf("the first read: %v", err)
		}
		synctest.Wait()
		if ended {
			t.Error("the request ended with the first client, but the second one still waits")
		}
		errCanceled := errors.New("gone")
		endSecond(errCanceled)
		if err := <-results; !errors.Is(err, errCanceled) {
			t.Errorf("the second read: %v, want the cause of its end", err)
		}
		synctest.Wait()
		if !ended || len(w.waiting) != 0 {
			t.Errorf("ended: %t, left: %d", ended, len(w.waiting))
		}
	})
}
