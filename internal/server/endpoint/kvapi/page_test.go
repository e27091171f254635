package kvapi_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http/httptest"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/kv"
)

// TestPagesUnderWrites reads pages while other keys are written and deleted. Each unchanged key must be in exactly one
// page.
func TestPagesUnderWrites(t *testing.T) {
	r := rand.New(rand.NewPCG(7, 8))
	for _, list := range []string{"keys", "recurse", "keys&separator=/"} {
		s, h := newTestServer(t, authz.Open{})
		write := func(c kv.Change) {
			if _, err := s.Apply(t.Context(), kv.TypeChange, &c); err != nil {
				t.Fatal(err)
			}
		}
		want := []string{"p/"}
		write(kv.Change{Op: kv.Set, Key: "p/"})
		for i := range 50 {
			key := fmt.Sprintf("p/%02d", i)
			if i%3 == 0 {
				key += "/ä&below"
			}
			write(kv.Change{Op: kv.Set, Key: key})
			if strings.HasSuffix(list, "/") && i%3 == 0 {
				key = key[:5]
			}
			want = append(want, key)
		}
		write(kv.Change{Op: kv.Set, Key: "q"})
		var got []string
		for after, pages := "", 0; ; pages++ {
			w := httptest.NewRecorder()
			h.ServeHTTP(w, httptest.NewRequest("GET", "/v1/kv/p/?limit=7&after="+after+"&"+list, nil))
			if w.Code != 200 || pages > 100 {
				t.Fatalf("%s: page %d: %d %s", list, pages, w.Code, w.Body)
			}
			var rows []any
			if err := json.Unmarshal(w.Body.Bytes(), &rows); err != nil || len(rows) > 7 {
				t.Fatalf("%s: %d rows, %v", list, len(rows), err)
			}
			for _, row := range rows {
				key, _ := row.(string)
				if e, ok := row.(map[string]any); ok {
					key = e["Key"].(string)
				}
				if !strings.Contains(key, "new") {
					got = append(got, key)
				}
			}
			if after = w.Header().Get("X-Ctl-Next"); after == "" {
				break
			}
			for range 5 {
				write(kv.Change{Op: []kv.Op{kv.Set, kv.Delete}[r.IntN(2)], Key: fmt.Sprintf("p/%02dnew%d", r.IntN(50), r.IntN(3))})
			}
			if _, err := url.QueryUnescape(after); err != nil {
				t.Fatal(err)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s:\n  got  %q\n  want %q", list, got, want)
		}
	}
}

func TestInvalidPages(t *testing.T) {
	_, h := newTestServer(t, authz.Open{})
	for _, limit := range []string{"", "0", "-1", "x", "10001"} {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest("GET", "/v1/kv/?keys&after=a&limit="+limit, nil))
		if w.Code != 400 || !strings.Contains(w.Body.String(), "from 1 to 10000") {
			t.Errorf("limit %q: %d %s", limit, w.Code, w.Body)
		}
	}
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest("GET", "/v1/kv/none?recurse&limit=5", nil))
	if w.Code != 200 || w.Body.String() != "[]" {
		t.Errorf("an empty page: %d %s", w.Code, w.Body)
	}
}
