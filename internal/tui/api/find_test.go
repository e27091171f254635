package api

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/tui/source"
)

func TestFindKeysAndChecks(t *testing.T) {
	t.Parallel()
	var filter string
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/v1/kv/":
			_, _ = w.Write([]byte(`["a","b/c","d"]`))
		case "/v1/health/state/any":
			filter = r.URL.Query().Get("filter")
			_, _ = w.Write([]byte(`[{"Node":"n1","CheckID":"x","Name":"x.y answers","Status":"passing"}]`))
		}
	}))
	defer server.Close()
	c := NewClient(Endpoint{URL: server.URL}, "", "", time.Now)
	var keys []string
	err := c.FindKeys(t.Context(), func(name string) bool {
		keys = append(keys, name)
		return name != "b/c"
	})
	if err != nil || !slices.Equal(keys, []string{"a", "b/c"}) {
		t.Errorf("keys until b/c: %q, %v", keys, err)
	}
	var checks []*source.Check
	err = c.FindChecks(t.Context(), `x.y"`, func(c *source.Check) bool {
		checks = append(checks, c)
		return true
	})
	if err != nil || len(checks) != 1 || checks[0].Name != "x.y answers" {
		t.Errorf("checks: %+v, %v", checks, err)
	}
	if want := `Name matches "(?i)x\\.y\"" or CheckID matches "(?i)x\\.y\"" or ServiceName matches "(?i)x\\.y\""`; filter != want {
		t.Errorf("the filter is %s\nwant %s", filter, want)
	}
	server.Config.Handler = http.NotFoundHandler()
	if err := c.FindKeys(t.Context(), func(string) bool { return true }); err != nil {
		t.Errorf("without keys: %v", err)
	}
}
