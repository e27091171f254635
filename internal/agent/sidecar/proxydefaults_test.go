package sidecar_test

import (
	"bytes"
	"context"
	"log/slog"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/checks"
	"github.com/ctl-sh/ctl/internal/agent/local"
	"github.com/ctl-sh/ctl/internal/agent/sidecar"
	"github.com/ctl-sh/ctl/internal/api/client"
)

// fakeServers responds to queries with the newest entries, or with an error status.
type fakeServers struct {
	mu      sync.Mutex
	status  int
	entries string
	index   uint64
	changed chan struct{}
	queries []string // the token and the services of each query
}

func (s *fakeServers) setResponse(status int, entries string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.status, s.entries = status, entries
	s.index++
	close(s.changed)
	s.changed = make(chan struct{})
}

// Do implements client.Transport.
func (s *fakeServers) Do(ctx context.Context, _, _ string, q url.Values, _ []byte) (int, http.Header, []byte, error) {
	index, _ := strconv.ParseUint(q.Get("index"), 10, 64)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.queries = append(s.queries, q.Get("token")+":"+q["service"][0])
	for s.index <= index {
		changed := s.changed
		s.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
		s.mu.Lock()
		if ctx.Err() != nil {
			return 0, nil, nil, ctx.Err()
		}
	}
	return s.status, http.Header{"X-Consul-Index": {strconv.FormatUint(s.index, 10)}}, []byte(s.entries), nil
}

func registerGateway(t *testing.T, state *local.State, name, token string) {
	t.Helper()
	d, err := local.ParseService([]byte(`{"Name":"` + name + `","Kind":"mesh-gateway","Port":1,"Token":"` + token + `"}`))
	if err == nil {
		err = d.Validate()
	}
	if err == nil {
		err = state.RegisterService(d, local.FromAPI, false, nil)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func TestDefaultsWatcher(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		from := &fakeServers{status: http.StatusOK, index: 5, changed: make(chan struct{}), entries: `{"Proxy":{"Mode":"transparent"}}`}
		state := local.New(local.Config{Node: local.Node{Name: "n1"}, ProxyDefaults: true}, checks.New(checks.Config{}))
		k := sidecar.NewDefaultsWatcher(state, client.New(from), slog.New(slog.DiscardHandler))
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		running.Go(func() {
			if err := k.Run(ctx, func() {}); err != nil {
				t.Error(err)
			}
		})
		register := func(name, token string) {
			t.Helper()
			registerGateway(t, state, name, token)
		}
		mode := func(when, name, want string) {
			t.Helper()
			time.Sleep(time.Minute)
			synctest.Wait()
			got := ""
			if p := state.Service(name).Proxy; p != nil {
				got = p.Mode
			}
			if got != want || len(state.DefaultsNeeded(true)) > 0 {
				t.Errorf("%s: mode of %s is %q, want %q; waits for %v", when, name, got, want, state.DefaultsNeeded(true))
			}
		}
		register("a", "s")
		mode("after the registration", "a", "transparent")
		from.setResponse(http.StatusOK, `{"Proxy":{"Mode":"direct"}}`)
		mode("after a change of the entry", "a", "direct")
		from.setResponse(http.StatusForbidden, "")
		mode("after the token has lost its rights", "a", "direct")
		register("b", "refused")
		mode("without rights", "b", "")
		from.setResponse(http.StatusOK, `{"Proxy":{"Mode":"direct"}}`)
		register("c", "s")
		k.Refresh(t.Context())
		mode("with the token of another one", "c", "direct")
		cancel()
		running.Wait()
		for _, query := range from.queries {
			if query != "s:a" && query != "refused:b" && query != "s:c" {
				t.Errorf("asked for %s", query)
			}
		}
	})
}

// TestUndecodableEntries registers proxies while an entry cannot be decoded. The other entries still apply.
func TestUndecodableEntries(t *testing.T) {
	t.Parallel()
	const global = `"Proxy":{"Mode":"transparent"}`
	for _, c := range []struct{ name, entries, service, entry, mode string }{
		{"a text for a number", `{` + global + `,"Services":{"a":{"Mode":"direct","MaxInboundConnections":"x"}}}`, "a", "service-defaults/a", "transparent"},
		{"more levels than an entry may have", `{` + global + `,"Services":{"a":{"EnvoyExtensions":[{"Arguments":` +
			strings.Repeat(`{"a":`, 9996) + `1` + strings.Repeat(`}`, 9996) + `}]}}}`, "a", "service-defaults/a", "transparent"},
		{"settings of all proxies", `{"Proxy":{"Mode":5},"Services":{"a":{"Mode":"direct"}}}`, "a", "proxy-defaults/global", "direct"},
		{"no JSON", `{` + global + `,"Services":{`, "a", "all", "transparent"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			from := &fakeServers{status: http.StatusOK, index: 5, changed: make(chan struct{}), entries: c.entries}
			state := local.New(local.Config{Node: local.Node{Name: "n1"}, ProxyDefaults: true}, checks.New(checks.Config{}))
			var log bytes.Buffer
			k := sidecar.NewDefaultsWatcher(state, client.New(from), slog.New(slog.NewTextHandler(&log, nil)))
			registerGateway(t, state, "a", "s")
			for range 2 { // the second time, the log already has the warning
				k.Refresh(t.Context())
				if waiting := state.DefaultsNeeded(true); len(waiting) > 0 {
					t.Errorf("proxies wait for %v", waiting)
				}
				if p := state.Service("a").Proxy; p == nil || p.Mode != c.mode {
					t.Errorf("settings %+v, want the mode %s", p, c.mode)
				}
				registerGateway(t, state, "b", "t")
			}
			if got, want := log.String(), "service="+c.service+" entry="+c.entry+" "; strings.Count(got, "level=WARN") != 1 || !strings.Contains(got, want) {
				t.Errorf("log %s, want one warning with %s", got, want)
			}
		})
	}
}
