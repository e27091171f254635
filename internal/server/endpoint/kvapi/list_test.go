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

// keyByKey allows everything, but only key by key, so that no list is kept.
type keyByKey struct{}

func (keyByKey) Resolve(context.Context, string) (authz.Authorizer, error)   { return keyByKey{}, nil }
func (keyByKey) Allow(authz.Resource, string, authz.Access) bool             { return true }
func (keyByKey) AllowPrefix(_ authz.Resource, _ string, a authz.Access) bool { return a == authz.List }

// TestKeptListsAreCurrent compares lists that may be kept with those that are read each time, after random writes.
func TestKeptListsAreCurrent(t *testing.T) {
	s, kept := serve(t, authz.Open{})
	read := s.routes(keyByKey{})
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
		want := get(read, path)
		for range 1 + rng.IntN(3) {
			if got := get(kept, path); got != want {
				t.Fatalf("step %d, %.20s…: got %.200s…, want %.200s…", n, path, got, want)
			}
		}
	}
}
