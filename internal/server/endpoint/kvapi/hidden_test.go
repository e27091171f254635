package kvapi_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/ctl-sh/ctl/internal/state/acl/rules/rulestest"
	"github.com/ctl-sh/ctl/internal/state/kv"
)

func TestListDoesNotRevealHiddenKeys(t *testing.T) {
	t.Parallel()
	s, mux := newTestServer(t, &rulestest.Policy{Rules: `key_prefix "mine/" { policy = "read" }`})
	for _, key := range []string{"secret", "mine/a"} {
		if _, err := s.Apply(t.Context(), kv.TypeChange, &kv.Change{Op: kv.Set, Key: key}); err != nil {
			t.Fatal(err)
		}
	}
	get := func(target string) string {
		w := httptest.NewRecorder()
		mux.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/v1/kv/"+target+"&token=t", http.NoBody))
		return fmt.Sprint(w.Code, w.Header(), w.Body)
	}
	for _, params := range []string{"?keys", "?recurse", "?keys&limit=1", "?deleted"} {
		if got, want := get("sec"+params), get("sed"+params); got != want {
			t.Errorf("%s: a prefix with a hidden key gives\n%s\nand one without\n%s", params, got, want)
		}
	}
}
