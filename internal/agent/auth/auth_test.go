package auth_test

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/auth"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/server/endpoint/aclapi"
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// fakeServers serves token lookups. tokens maps secrets to their rules.
type fakeServers struct {
	tokens   map[string]string
	down     bool
	delay    time.Duration
	requests int
}

func (s *fakeServers) Do(_ context.Context, _, path string, query url.Values, _ []byte) (int, http.Header, []byte, error) {
	s.requests++
	if s.delay > 0 {
		<-time.After(s.delay)
	}
	if s.down {
		return 0, nil, nil, errors.New("no server answers")
	}
	rules, ok := s.tokens[query.Get("token")]
	if !ok || path != aclapi.RulesPath {
		return http.StatusForbidden, nil, []byte(failure.TextACLNotFound), nil
	}
	b, err := json.Marshal(aclapi.Rules{AccessorID: "a", Policies: []aclapi.PolicyText{{Name: "p", Rules: rules}}})
	return http.StatusOK, nil, b, err
}

// newClientResolver returns the resolver of a client agent with ACLs that reaches s.
func newClientResolver(t *testing.T, s *fakeServers, cfg auth.Config) *auth.Resolver {
	t.Helper()
	cfg.Enabled, cfg.API = true, client.New(s)
	r, err := auth.NewResolver(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

const readKeys = `key_prefix "" { policy = "read" }`

func TestResolver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &fakeServers{tokens: map[string]string{"t": readKeys, "anonymous": ""}}
		r := newClientResolver(t, s, auth.Config{TTL: 30 * time.Second, DownPolicy: auth.DownExtend})
		allowed := func(token string) string {
			t.Helper()
			auth, err := r.Resolve(t.Context(), token)
			switch {
			case err != nil:
				return err.Error()
			case auth.Allow(authz.Key, "a", authz.Read):
				return "yes"
			}
			return "no"
		}
		for range 3 {
			if got := allowed("t"); got != "yes" {
				t.Fatal(got)
			}
		}
		if got := allowed(""); got != "no" || s.requests != 2 {
			t.Errorf("without a token: %s; the servers were asked %d times, want 2", got, s.requests)
		}
		if got := allowed("unknown"); got != failure.TextACLNotFound {
			t.Errorf("unknown token: %s", got)
		}

		// A change takes effect after the TTL.
		s.tokens["t"] = ""
		if got := allowed("t"); got != "yes" {
			t.Errorf("within the TTL: %s", got)
		}
		time.Sleep(31 * time.Second)
		if got := allowed("t"); got != "no" {
			t.Errorf("after the TTL: %s", got)
		}

		// While no server responds, cached rules stay in effect.
		s.tokens["t"] = readKeys
		time.Sleep(31 * time.Second)
		allowed("t")
		s.down = true
		time.Sleep(time.Hour)
		if got := allowed("t"); got != "yes" {
			t.Errorf("known token without servers: %s", got)
		}
		if got := allowed("new"); got != "no" {
			t.Errorf("unknown token without servers: %s", got)
		}

		// A deleted token is evicted.
		s.down = false
		delete(s.tokens, "t")
		if got := allowed("t"); got != failure.TextACLNotFound {
			t.Errorf("deleted token: %s", got)
		}
		s.down = true
		if got := allowed("t"); got != "no" {
			t.Errorf("deleted token without servers: %s", got)
		}
	})
}

func TestCanReadAny(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &fakeServers{tokens: map[string]string{"reader": readKeys, "empty": ""}}
		r := newClientResolver(t, s, auth.Config{TTL: time.Minute})
		start := time.Now()
		for token, want := range map[string]bool{"reader": true, "empty": false, "unknown": false} {
			if got := r.CanReadAny(t.Context(), token); got != want {
				t.Errorf("CanReadAny(%q) = %t, want %t", token, got, want)
			}
		}
		if took := time.Since(start); took != 0 {
			t.Errorf("took %v, want no delay: the handler delays an unknown token", took)
		}
	})
}

// TestPrimaryDatacenterReturns checks that requests use cached rules without waiting for a datacenter that has just
// failed to respond, but not once it responds to others, nor long after the failure.
func TestPrimaryDatacenterReturns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &fakeServers{tokens: map[string]string{"t": readKeys, "other": ""}}
		r := newClientResolver(t, s, auth.Config{Datacenter: "dc2", Primary: "dc1", TTL: time.Minute, DownPolicy: auth.DownExtend, DB: storetest.Open(t, acl.Module())})
		resolve := func(when, token string, known bool, requests int) {
			t.Helper()
			before := s.requests
			if _, err := r.Resolve(t.Context(), token); (err == nil) != known || s.requests != before+requests {
				t.Errorf("%s: error %v, asked %d times; want a known token: %t, asked %d times", when, err, s.requests-before, known, requests)
			}
			synctest.Wait()
		}
		fail := func() {
			t.Helper()
			s.down, s.tokens["t"] = false, readKeys
			time.Sleep(time.Hour)
			resolve("before the failure", "t", true, 1)
			s.down = true
			time.Sleep(2 * time.Minute)
			resolve("first request after the failure", "t", true, 1)
			resolve("second request after the failure", "t", true, 0)
			s.down = false
			delete(s.tokens, "t")
		}
		fail()
		time.Sleep(time.Hour)
		resolve("an hour later", "t", false, 1)
		fail()
		resolve("another token", "other", true, 1)
		resolve("after an answer about another token", "t", false, 1)
	})
}

// TestMaxWait checks that a lookup stops waiting for slow servers, uses only cached rules meanwhile, and still learns
// about new and deleted tokens.
func TestMaxWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &fakeServers{tokens: map[string]string{"t": readKeys}, delay: 5 * time.Second}
		r := newClientResolver(t, s, auth.Config{TTL: time.Second, DownPolicy: auth.DownExtend})
		check := func(when string, want bool) {
			t.Helper()
			start := time.Now()
			err := authz.Require(auth.WithMaxWait(t.Context(), time.Second), r, "t", authz.Key, "a", authz.Read)
			if took := time.Since(start); (err == nil) != want || took != time.Second {
				t.Errorf("%s: error %v after %v, want access %t after 1s", when, err, took, want)
			}
			time.Sleep(time.Minute)
			synctest.Wait()
		}
		check("uncached token", false)
		check("cached by the first lookup", true)
		delete(s.tokens, "t")
		check("deleted, before the servers respond", true)
		check("deleted, after they have responded", false)
	})
}

func TestDownPolicies(t *testing.T) {
	for policy, want := range map[string]bool{auth.DownAllow: true, auth.DownDeny: false, auth.DownExtend: false, auth.DownAsync: false} {
		r := newClientResolver(t, &fakeServers{down: true}, auth.Config{TTL: time.Second, DownPolicy: policy})
		auth, err := r.Resolve(t.Context(), "t")
		if err != nil || auth.Allow(authz.Key, "a", authz.Read) != want {
			t.Errorf("%s: %v, %v", policy, auth, err)
		}
	}
}

func TestTokens(t *testing.T) {
	dir := t.TempDir()
	s, err := auth.OpenStore(auth.Tokens{Default: "d", Agent: "a"}, dir, func() {})
	if err != nil {
		t.Fatal(err)
	}
	if got := s.AgentToken() + s.DefaultToken() + s.DNSToken() + s.ConfigFileToken(); got != "addd" {
		t.Error(got)
	}
	for name, secret := range map[string]string{"agent": "a2", "acl_agent_master_token": "r", "dns": "n"} {
		if err := s.Set(name, secret); err != nil {
			t.Error(err)
		}
	}
	if err := s.Set("bogus", "x"); !failure.Is(err, failure.NotFound) {
		t.Error(err)
	}
	s.Configure(auth.Tokens{Default: "d2", Agent: "a3"})
	want := auth.Tokens{Default: "d2", Agent: "a2", AgentRecovery: "r", DNS: "n"}
	if got := s.Get(); got != want {
		t.Errorf("%+v", got)
	}
	again, err := auth.OpenStore(auth.Tokens{Default: "d2"}, dir, func() {})
	if err != nil || again.Get() != want {
		t.Errorf("after a restart: %+v, %v", again.Get(), err)
	}
	if info, err := os.Stat(filepath.Join(dir, auth.TokensFile)); err != nil || info.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", info.Mode(), err)
	}

	// The recovery token needs no server.
	res := newClientResolver(t, &fakeServers{down: true}, auth.Config{Node: "n1", Tokens: s, DownPolicy: auth.DownDeny})
	auth, err := res.Resolve(t.Context(), "r")
	if err != nil || !auth.Allow(authz.Agent, "n1", authz.Write) || auth.Allow(authz.Agent, "n2", authz.Read) || !auth.Allow(authz.Node, "n2", authz.Read) {
		t.Errorf("recovery token: %v, %v", auth, err)
	}
}
