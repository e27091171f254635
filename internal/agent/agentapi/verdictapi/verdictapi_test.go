package verdictapi

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// fakeAgent responds to each path with respond, and records the tokens of the requests.
type fakeAgent struct {
	respond func(ctx context.Context, path string) (status int, body string)
	tokens  chan string
}

func (f fakeAgent) Do(ctx context.Context, _, path string, q url.Values, _ []byte) (int, http.Header, []byte, error) {
	f.tokens <- q.Get("token")
	status, body := f.respond(ctx, path)
	return status, http.Header{}, []byte(body), ctx.Err()
}

func (fakeAgent) Resolve(ctx context.Context, token string) (authz.Authorizer, error) {
	if token == "unknown" {
		return nil, failure.New(failure.PermissionDenied, "ACL not found")
	}
	return authz.Open{}.Resolve(ctx, token)
}

// getVerdict returns the verdict as JSON, and the tokens that the agent received.
func getVerdict(t *testing.T, token string, respond func(context.Context, string) (int, string)) (string, []string) {
	t.Helper()
	agent := fakeAgent{respond, make(chan string, 100)}
	a := &API{Authz: agent, Self: agent}
	resp, err := a.handleGetVerdict(t.Context(), &httpapi.Request{Options: query.Options{Token: token}})
	var tokens []string
	for len(agent.tokens) > 0 {
		tokens = append(tokens, <-agent.tokens)
	}
	if err != nil {
		return err.Error(), tokens
	}
	body, err := json.Marshal(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return string(body), tokens
}

func denyAll(context.Context, string) (int, string) { return 403, "Permission denied" }

func TestVerdictIsReadWithTheCallersToken(t *testing.T) {
	t.Parallel()
	// An empty token would become the agent's default token.
	for token, want := range map[string]string{"secret": "secret", "": "anonymous", "unknown": ""} {
		_, tokens := getVerdict(t, token, denyAll)
		if (len(tokens) == 0) != (want == "") {
			t.Errorf("token %q: the agent got %d requests; want none only for an unknown token", token, len(tokens))
		}
		for _, got := range tokens {
			if got != want {
				t.Errorf("token %q: the agent got %q, want %q", token, got, want)
			}
		}
	}
}

func TestUnreadableClusterIsNeverHealthy(t *testing.T) {
	t.Parallel()
	for name, respond := range map[string]func(context.Context, string) (int, string){
		"denied":    denyAll,
		"malformed": func(context.Context, string) (int, string) { return 200, "{" },
		"hanging":   func(ctx context.Context, _ string) (int, string) { <-ctx.Done(); return 500, "" },
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			got, _ := getVerdict(t, "", respond)
			for _, want := range []string{`{"Unknown":["`, `"Status":"UNKNOWN"`, `"Missing":[]`} {
				if !strings.Contains(got, want) || time.Since(began) > 5*time.Second {
					t.Errorf("%s: got %s after %v, want %s within 5s", name, got, time.Since(began), want)
				}
			}
		})
	}
}

func TestLostQuorumIsStaleWhileTheAgentStillNamesALeader(t *testing.T) {
	t.Parallel()
	got, _ := getVerdict(t, "", func(_ context.Context, path string) (int, string) {
		switch path {
		case "/v1/status/leader":
			return 200, `"a:1"`
		case "/v1/agent/members":
			return 200, `[{"Name":"a","Status":1,"Tags":{"role":"consul","id":"1"}},
				{"Name":"b","Status":4,"Tags":{"role":"consul","id":"2"}}]`
		case "/v1/operator/raft/configuration":
			return 200, `{"Servers":[{"ID":"1","Node":"a","Address":"a:1","Voter":true,"Leader":true},
				{"ID":"2","Node":"b","Address":"b:1","Voter":true}]}`
		}
		return 200, "null"
	})
	for _, want := range []string{`"Stale":true`, `"Status":"CRITICAL"`, `"Alive":1,"Needed":2,"Missing":["2"]`} {
		if !strings.Contains(got, want) {
			t.Errorf("one of two voters is down: got %s, want %s", got, want)
		}
	}
}
