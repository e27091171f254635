package auth_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/auth"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

func TestPhases(t *testing.T) {
	dir := t.TempDir()
	invalidated := 0
	cfg := auth.Config{
		Dir: dir, Node: "n1", TTL: time.Hour, API: client.New(&fakeServers{tokens: map[string]string{"reader": readKeys}}),
		Invalidate: func(changed func(string) bool) {
			if changed("any token") {
				invalidated++
			}
		},
	}
	g, err := auth.NewResolver(cfg)
	if err != nil {
		t.Fatal(err)
	}
	allowed := func(token string, r authz.Resource, access authz.Access) bool {
		t.Helper()
		return authz.Require(g.WithClientAddress(t.Context(), "10.0.0.1:4000"), g, token, r, "a", access) == nil
	}
	for _, c := range []struct {
		phase                                        acl.Phase
		read, write, unknown, readACL, writePrefixed bool
	}{
		{acl.Off, true, true, true, true, true},
		{acl.Permissive, true, true, true, false, true},
		{acl.Enforcing, true, false, false, false, false},
	} {
		if err := g.SetPhase(c.phase); err != nil {
			t.Fatal(err)
		}
		if invalidated != int(c.phase) {
			t.Errorf("%s: cached responses were dropped %d times, want once for each change of the phase", c.phase, invalidated)
		}
		if got := allowed("reader", authz.Key, authz.Read); got != c.read {
			t.Errorf("%s: a right: %t", c.phase, got)
		}
		if got := allowed("reader", authz.Key, authz.Write); got != c.write {
			t.Errorf("%s: a missing right: %t", c.phase, got)
		}
		if got := allowed("other", authz.Key, authz.Read); got != c.unknown {
			t.Errorf("%s: an unknown token: %t", c.phase, got)
		}
		if got := allowed("reader", authz.ACL, authz.Read); got != c.readACL {
			t.Errorf("%s: reading tokens: %t", c.phase, got)
		}
		if got := authz.RequirePrefix(t.Context(), g, "reader", authz.Key, "a", authz.Write) == nil; got != c.writePrefixed {
			t.Errorf("%s: writing a prefix: %t", c.phase, got)
		}
		again, err := auth.NewResolver(cfg)
		if err != nil || again.Phase() != c.phase {
			t.Errorf("after a restart: %s, %v; want %s", again.Phase(), err, c.phase)
		}
		if c.phase != acl.Permissive {
			continue
		}
		resp, err := g.Routes()[0].Handle(t.Context(), &httpapi.Request{})
		if !failure.Is(err, failure.PermissionDenied) {
			t.Errorf("refusals without a token: %v, %v", resp, err)
		}
		for _, want := range []auth.Denial{
			{Client: "10.0.0.1", Accessor: "a", Resource: authz.Key, Access: authz.Write, Names: []string{"a"}, Requests: 1},
			{Client: "10.0.0.1", Accessor: "an unknown token", Resource: authz.Key, Access: authz.Read, Names: []string{"a"}, Requests: 1},
		} {
			if !containsDenial(g.Denials(), want) {
				t.Errorf("%+v lacks %+v", g.Denials(), want)
			}
		}
	}
	if err := os.WriteFile(filepath.Join(dir, auth.PhaseFile), []byte("off"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := auth.NewResolver(cfg); !failure.Is(err, failure.Invalid) {
		t.Errorf("a damaged file opens the gate: %v", err)
	}
	cfg.Enabled = true
	if g, err := auth.NewResolver(cfg); err != nil || g.Phase() != acl.Enforcing {
		t.Errorf("with acl.enabled: %v, %v", g.Phase(), err)
	}
}

func containsDenial(list []auth.Denial, want auth.Denial) bool {
	for _, r := range list {
		if r.Client == want.Client && r.Accessor == want.Accessor && r.Resource == want.Resource && r.Access == want.Access &&
			r.Requests == want.Requests && len(r.Names) == len(want.Names) && r.Names[0] == want.Names[0] {
			return true
		}
	}
	return false
}
