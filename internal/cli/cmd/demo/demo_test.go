package demo

import (
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/ctl-sh/ctl/internal/api/health"
	"github.com/ctl-sh/ctl/internal/cli/clitest"
)

// TestReasons checks what operators read about each kind of failure.
func TestReasons(t *testing.T) {
	t.Parallel()
	pool := ""
	agent := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if pool == "" {
			http.NotFound(w, nil)
			return
		}
		_ = json.NewEncoder(w).Encode([]api.KVPair{{Key: poolKey, Value: []byte(pool)}})
	}))
	defer agent.Close()
	client, err := api.NewClient(&api.Config{Address: agent.URL})
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		name   string
		pool   string
		health healthHandler
		want   string
	}{
		{"a small pool", "50", servePoolExhausted, "500 connection pool exhausted (50/50)"},
		{"a sufficient pool", "100\n", servePoolExhausted, "200"},
		{"a pool without a number", "many", servePoolExhausted, `500 config/orders/pool_size is not a number: "many"`},
		{"no key", "", servePoolExhausted, "500 missing configuration key config/orders/pool_size"},
		{"a rate limit", "", serveRateLimited, "429 rate limited: 1000 requests per second"},
		{"a healthy service", "", serveHealthy, "200"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			pool = tt.pool
			w := httptest.NewRecorder()
			tt.health(&shop{client: client}, w, httptest.NewRequest(http.MethodGet, "/health", nil))
			output := "HTTP GET http://a/health: " + w.Result().Status + " Output: " + w.Body.String()
			if got := health.ShortReason(output); got != tt.want {
				t.Errorf("reason of %q = %q, want %q", output, got, tt.want)
			}
		})
	}
}

func TestFlapping(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &shop{startedAt: time.Now()}
		var codes []int
		for range 6 {
			w := httptest.NewRecorder()
			serveFlapping(s, w, nil)
			codes = append(codes, w.Code)
			time.Sleep(5 * time.Second)
		}
		if codes[0] != 503 || codes[2] != 200 || codes[4] != 503 {
			t.Errorf("codes every 5 s: %v, want failures and successes in turn", codes)
		}
	})
}

func TestUnknownCommand(t *testing.T) {
	t.Parallel()
	got := clitest.Do(t, NewCommand, clitest.Run{Args: []string{"demo", "no-such-program"}})
	if got.Code != 1 || !strings.Contains(got.Err, "no-such-program") {
		t.Errorf("exit code %d, error %q, want 1 and the name of the program", got.Code, got.Err)
	}
}
