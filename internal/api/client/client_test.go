package client_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/inprocess"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// forwardingDispatcher forwards requests to next, or serves them locally if next is nil.
type forwardingDispatcher struct{ next *httpapi.Mux }

func (h forwardingDispatcher) CanServeLocally(w httpapi.Placement, _ string) bool {
	return h.next == nil || w == httpapi.Local
}
func (h forwardingDispatcher) Forward(ctx context.Context, _ httpapi.Placement, _ string, r *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	return h.next.ServeWire(ctx, r), nil
}

// newClient returns a client whose requests for /v1/x are forwarded hops times and then served by handle.
func newClient(t *testing.T, hops int, handle func(context.Context, *httpapi.Request) (*httpapi.Response, error)) *client.Client {
	t.Helper()
	routes := []httpapi.Route{
		{Method: http.MethodGet, Pattern: "/v1/x/{name}", Where: httpapi.Leader, Handle: handle},
		{Method: http.MethodPut, Pattern: "/v1/x/{name}", Where: httpapi.Leader, Handle: handle},
	}
	var mux *httpapi.Mux
	for range hops + 1 {
		next, err := httpapi.NewMux(httpapi.Config{Routes: routes, Dispatcher: forwardingDispatcher{mux}})
		if err != nil {
			t.Fatal(err)
		}
		mux = next
	}
	return client.New(inprocess.Transport(mux.Do))
}

func TestKindsSurviveEveryHop(t *testing.T) {
	t.Parallel()
	kinds := []failure.Kind{
		failure.Internal, failure.BadRequest, failure.Invalid, failure.NotFound, failure.PermissionDenied, failure.Conflict, failure.TooLarge, failure.RateLimited,
		failure.NoLeader, failure.NoPath, failure.Unavailable, failure.OutcomeUnknown, failure.Timeout, failure.Unsupported, failure.NotStored,
	}
	for hops := range 3 {
		for _, kind := range kinds {
			c := newClient(t, hops, func(context.Context, *httpapi.Request) (*httpapi.Response, error) {
				return nil, failure.New(kind, "no luck")
			})
			_, getErr := c.Get(t.Context(), "/v1/x/a", client.Options{}, nil)
			_, putErr := c.Put(t.Context(), "/v1/x/a", client.Options{}, 1, nil)
			for method, err := range map[string]error{"Get": getErr, "Put": putErr} {
				statusErr, ok := errors.AsType[*client.StatusError](err)
				if !ok || failure.KindOf(err) != kind || statusErr.Status != kind.HTTPStatus() || statusErr.Text != "no luck" {
					t.Errorf("%s over %d hops from a server that fails with %v: got %v (%v), want %d: no luck", method, hops, kind, err, failure.KindOf(err), kind.HTTPStatus())
				}
			}
		}
	}
}

func TestFailuresWithoutAKind(t *testing.T) {
	t.Parallel()
	c := newClient(t, 0, func(context.Context, *httpapi.Request) (*httpapi.Response, error) {
		return nil, &httpapi.StatusError{Status: http.StatusUnauthorized, Text: "disabled"}
	})
	for path, want := range map[string]failure.Kind{"/v1/x/a": failure.Internal, "/v1/unknown": failure.NotFound} {
		_, err := c.Get(t.Context(), path, client.Options{}, nil)
		if statusErr, ok := errors.AsType[*client.StatusError](err); !ok || failure.KindOf(err) != want {
			t.Errorf("%s: got %v (%v), want an answer of kind %v", path, statusErr, failure.KindOf(err), want)
		}
	}
}

func TestGetAndPut(t *testing.T) {
	t.Parallel()
	var received *httpapi.Request
	c := newClient(t, 1, func(_ context.Context, r *httpapi.Request) (*httpapi.Response, error) {
		received = r
		return &httpapi.Response{Meta: &query.Meta{Index: 7, KnownLeader: true, LastContact: 30 * time.Millisecond}, Body: map[string]int{"N": 5}}, nil
	})
	o := client.Options{Token: "secret", Datacenter: "dc2", Stale: true, Index: 3, Wait: time.Minute, Query: map[string][]string{"tag": {"a", "b"}}}
	var got struct{ N int }
	resp, err := c.Get(t.Context(), "/v1/x/a%2Fb", o, &got)
	if err != nil || got.N != 5 || resp.Index != 7 || !resp.KnownLeader || resp.LastContact != 30*time.Millisecond || string(resp.Body) != `{"N":5}` {
		t.Errorf("Get: got %+v, %+v, %v", got, resp, err)
	}
	want := query.Options{Token: "secret", Datacenter: "dc2", Mode: query.Stale, MinIndex: 3, MaxWait: time.Minute}
	if have := received.Options; have.Token != want.Token || have.Datacenter != want.Datacenter || have.Mode != want.Mode || have.MinIndex != want.MinIndex || have.MaxWait != want.MaxWait {
		t.Errorf("Get was asked with %+v, want %+v", have, want)
	}
	if name := received.PathValue("name"); name != "a/b" || !slices.Equal(received.Query["tag"], []string{"a", "b"}) {
		t.Errorf("Get was asked for %q with the tags %q", name, received.Query["tag"])
	}
	for _, body := range []any{map[string]int{"a": 1}, json.RawMessage(`{"a":1}`)} {
		if _, err := c.Put(t.Context(), "/v1/x/a", client.Options{}, body, &got); err != nil || string(received.Body) != `{"a":1}` {
			t.Errorf("Put(%v) sent %s, %v", body, received.Body, err)
		}
	}
	var wrong []string
	if _, err := c.Get(t.Context(), "/v1/x/a", client.Options{}, &wrong); err == nil {
		t.Error("an object was read as a list without an error")
	}
}

func TestCanceledContextReturnsError(t *testing.T) {
	t.Parallel()
	c := newClient(t, 0, func(ctx context.Context, _ *httpapi.Request) (*httpapi.Response, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := c.Get(ctx, "/v1/x/a", client.Options{}, nil); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want the end of the context", err)
	}
}

// linearBackoff increases its delay by one second each time.
type linearBackoff struct{ n time.Duration }

func (s *linearBackoff) Next() time.Duration { s.n++; return s.n * time.Second }
func (s *linearBackoff) Reset()              { s.n = 0 }

func TestWatch(t *testing.T) {
	t.Parallel()
	failed := errors.New("no leader")
	type response struct {
		index uint64
		err   error
	}
	type request struct {
		index uint64
		after time.Duration // since the previous request
	}
	for _, c := range []struct {
		name         string
		from         uint64
		responses    []response
		wantRequests []request
	}{
		{"waits from the last index", 0, []response{{5, nil}, {5, nil}, {9, nil}}, []request{{0, 0}, {5, 0}, {5, 0}, {9, 0}}},
		{"begins where it is told to", 4, []response{{5, nil}}, []request{{4, 0}, {5, 0}}},
		{"an index that went back does not count", 0, []response{{40, nil}, {3, nil}, {3, nil}}, []request{{0, 0}, {40, 0}, {0, 0}, {3, 0}}},
		{
			"pauses longer after each failure, and then does not wait for a change", 0,
			[]response{{5, nil}, {0, failed}, {0, failed}, {7, failed}, {8, nil}, {0, failed}, {8, nil}},
			[]request{{0, 0}, {5, 0}, {0, time.Second}, {0, 2 * time.Second}, {0, 3 * time.Second}, {8, 0}, {0, time.Second}, {8, 0}},
		},
		{"pauses where there is no index", 0, []response{{5, nil}, {0, nil}, {0, nil}}, []request{{0, 0}, {5, 0}, {0, time.Second}, {0, 2 * time.Second}}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
				defer cancel()
				var requests []request
				last := time.Now()
				fetch := func(ctx context.Context, index uint64) (int, uint64, error) {
					requests = append(requests, request{index, time.Since(last)})
					last = time.Now()
					if len(requests) > len(c.responses) {
						<-ctx.Done()
						return 0, 0, ctx.Err()
					}
					a := c.responses[len(requests)-1]
					return len(requests), a.index, a.err
				}
				n := 0
				for got, err := range client.Watch(ctx, c.from, &linearBackoff{}, fetch) {
					if n++; got != n || !errors.Is(err, c.responses[n-1].err) {
						t.Errorf("answer %d: got %d, %v, want %v", n, got, err, c.responses[n-1].err)
					}
				}
				if n != len(c.responses) || ctx.Err() == nil {
					t.Errorf("%d answers before the end of the context, want %d", n, len(c.responses))
				}
				if !slices.Equal(requests, c.wantRequests) {
					t.Errorf("asked %v, want %v", requests, c.wantRequests)
				}
			})
		})
	}
}

func TestPacer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		failed := errors.New("no leader")
		outcomes := []error{failed, failed, failed, nil, failed, nil}
		pacer := &client.Pacer{
			PollInterval:  time.Minute,
			MinRetryDelay: time.Second,
			MaxRetryDelay: 3 * time.Second,
		}
		var delays []time.Duration
		last := time.Now()
		for _, err := range client.Watch(t.Context(), 0, pacer, func(context.Context, uint64) (int, uint64, error) {
			delays, last = append(delays, time.Since(last)), time.Now()
			return 0, 0, outcomes[len(delays)-1]
		}) {
			if pacer.Record(err); len(delays) == len(outcomes) {
				break
			}
		}
		if got, want := fmt.Sprint(delays), "[0s 1s 2s 3s 1m0s 1s]"; got != want {
			t.Errorf("delays for the outcomes %v = %s, want %s", outcomes, got, want)
		}
	})
}

func TestWatchStopsDuringBackoff(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 1500*time.Millisecond)
		defer cancel()
		began, queries := time.Now(), 0
		for range client.Watch(ctx, 0, &linearBackoff{}, func(context.Context, uint64) (int, uint64, error) { return 0, 0, errors.New("no") }) {
			queries++
		}
		if took := time.Since(began); took != 1500*time.Millisecond || queries != 2 {
			t.Errorf("ended after %v and %d questions, want 1.5s and 2", took, queries)
		}
	})
}

func TestWatchRetriesAtTheSignal(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		signal := make(chan struct{})
		ctx := backoff.WithRetrySignal(t.Context(), func() <-chan struct{} { return signal })
		began := time.Now()
		var sent []time.Duration
		for range client.Watch(ctx, 0, &linearBackoff{}, func(context.Context, uint64) (int, uint64, error) {
			if sent = append(sent, time.Since(began)); len(sent) == 3 { // while the failing query is in flight
				close(signal)
				signal = make(chan struct{})
			}
			return 0, 0, errors.New("ACL not found")
		}) {
			if len(sent) == 5 {
				break
			}
		}
		if got, want := fmt.Sprint(sent), "[0s 1s 3s 3s 4s]"; got != want {
			t.Errorf("queries at %s, want %s", got, want)
		}
	})
}

func TestWatchStopsOnBreak(t *testing.T) {
	t.Parallel()
	queries := 0
	for range client.Watch(t.Context(), 0, &linearBackoff{}, func(context.Context, uint64) (int, uint64, error) { queries++; return 0, 0, nil }) {
		break
	}
	if queries != 1 {
		t.Errorf("%d questions, want 1", queries)
	}
}

// TestUnwound performs a read that waits for a change, which happens at once.
func TestUnwound(t *testing.T) {
	t.Parallel()
	changed := make(chan struct{})
	close(changed)
	reads, ended := 0, 0
	c := newClient(t, 0, func(ctx context.Context, _ *httpapi.Request) (*httpapi.Response, error) {
		state := query.TakeParking(ctx).State
		if reads++; reads == 1 {
			return nil, &query.Parked{
				Changes: map[<-chan struct{}]struct{}{changed: {}}, Until: time.Now().Add(time.Hour), End: func() { ended++ }, State: "waits",
			}
		}
		return &httpapi.Response{Meta: &query.Meta{Index: 7}, Body: state}, nil
	})
	fetch := inprocess.WithShallowStack(func(ctx context.Context, index uint64) (state string, newIndex uint64, err error) {
		resp, err := c.Get(ctx, "/v1/x/a", client.Options{Index: index, Wait: time.Minute}, &state)
		return state, resp.Index, err
	})
	if state, newIndex, err := fetch(t.Context(), 3); state != "waits" || newIndex != 7 || err != nil || reads != 2 || ended != 1 {
		t.Errorf("got %q, %d, %v after %d reads and %d ends, want the result of the second one with the state of the first", state, newIndex, err, reads, ended)
	}
}

// A rebuilt cluster may have other data at the same index, so it must not wait for that index to pass.
func TestWatchDoesNotBlockOnTheIndexOfAnotherCluster(t *testing.T) {
	t.Parallel()
	var (
		cluster  string
		received []uint64
	)
	routes := []httpapi.Route{{Method: http.MethodGet, Pattern: "/v1/x", Where: httpapi.Leader,
		Handle: func(_ context.Context, r *httpapi.Request) (*httpapi.Response, error) {
			received = append(received, r.Options.MinIndex)
			return &httpapi.Response{Meta: &query.Meta{Index: 7}, Body: true}, nil
		},
	}}
	server, err := httpapi.NewMux(httpapi.Config{Routes: routes, Dispatcher: forwardingDispatcher{}, ClusterID: func() string { return cluster }})
	if err != nil {
		t.Fatal(err)
	}
	agent, err := httpapi.NewMux(httpapi.Config{Routes: routes, Dispatcher: forwardingDispatcher{server}})
	if err != nil {
		t.Fatal(err)
	}
	c := client.New(inprocess.Transport(agent.Do))
	clusters := []string{"red", "red", "blue", "blue"}
	for _, err := range client.Watch(t.Context(), 0, &linearBackoff{}, func(ctx context.Context, index uint64) (bool, uint64, error) {
		cluster = clusters[len(received)]
		a, err := c.Get(ctx, "/v1/x", client.Options{Index: index, Wait: time.Minute}, nil)
		return true, a.Index, err
	}) {
		if err != nil {
			t.Fatal(err)
		}
		if len(received) == len(clusters) {
			break
		}
	}
	if want := []uint64{0, 7, 0, 7}; !slices.Equal(received, want) {
		t.Errorf("clusters %v waited for the indexes %v, want %v", clusters, received, want)
	}
}
