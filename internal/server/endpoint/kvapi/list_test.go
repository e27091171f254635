package kvapi_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/kv"
)

// perKeyAuthorizer allows everything, but only key by key, so that no list is cached.
type perKeyAuthorizer struct{}

func (perKeyAuthorizer) Resolve(context.Context, string) (authz.Authorizer, error) {
	return perKeyAuthorizer{}, nil
}
func (perKeyAuthorizer) Allow(authz.Resource, string, authz.Access) bool { return true }
func (perKeyAuthorizer) AllowPrefix(_ authz.Resource, _ string, a authz.Access) bool {
	return a == authz.List
}

// TestCachedListsAreCurrent compares cacheable lists with uncached ones after random writes.
func TestCachedListsAreCurrent(t *testing.T) {
	s, cached := newTestServer(t, authz.Open{})
	uncached := s.newHandler(perKeyAuthorizer{})
	rng := rand.New(rand.NewPCG(1, 2))
	fill := strings.Repeat("x", 700) // so that even lists of keys are large enough
	key := func() string { return fmt.Sprintf("%c/%s/%d", 'a'+rng.IntN(2), fill, rng.IntN(60)) }
	apply := func(c *kv.Change) {
		t.Helper()
		if _, err := s.Apply(t.Context(), kv.TypeChange, c); err != nil {
			t.Fatal(err)
		}
	}
	for range 100 {
		apply(&kv.Change{Op: kv.Set, Key: key(), Value: []byte("first")})
	}
	get := func(h http.Handler, path string) string {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest("GET", path, nil))
		return fmt.Sprint(w.Code, w.Header()["X-Consul-Index"], w.Body)
	}
	for n := range 300 {
		switch rng.IntN(12) {
		case 0:
			apply(&kv.Change{Op: kv.DeleteTree, Key: fmt.Sprintf("a/%s/%d", fill, rng.IntN(6))})
		case 1:
			if _, err := s.Apply(t.Context(), kv.TypeReap, &kv.Reap{Index: s.index - uint64(rng.IntN(20))}); err != nil {
				t.Fatal(err)
			}
		case 2, 3:
			apply(&kv.Change{Op: kv.Delete, Key: key()})
		case 4, 5, 6:
			apply(&kv.Change{Op: kv.Set, Key: key(), Value: fmt.Append(nil, n)})
		default: // no change
		}
		path := fmt.Sprintf("/v1/kv/%s?%s", []string{"", "a", "a/", "b/" + fill + "/1", "c"}[rng.IntN(5)], []string{"recurse", "keys", "keys&separator=/"}[rng.IntN(3)])
		want := get(uncached, path)
		for range 1 + rng.IntN(3) {
			if got := get(cached, path); got != want {
				t.Fatalf("step %d, %.20s…: got %.200s…, want %.200s…", n, path, got, want)
			}
		}
	}
}
