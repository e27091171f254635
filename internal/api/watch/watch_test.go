package watch_test

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/api/watch"
)

// fakeAgent returns its responses in order. Further requests block until they are canceled.
type fakeAgent struct {
	responses []fakeResponse
	requests  []string
	at        []time.Duration
	began     time.Time
}

type fakeResponse struct {
	status int
	index  string
	body   string
	err    error
}

func (a *fakeAgent) Do(ctx context.Context, method, path string, q url.Values, _ []byte) (int, http.Header, []byte, error) {
	a.requests = append(a.requests, method+" "+path+"?"+q.Encode())
	a.at = append(a.at, time.Since(a.began))
	if len(a.responses) == 0 {
		<-ctx.Done()
		return 0, nil, nil, ctx.Err()
	}
	next := a.responses[0]
	a.responses = a.responses[1:]
	h := http.Header{}
	if strings.HasPrefix(path, "/v1/agent/service/") {
		h.Set("X-Consul-ContentHash", next.index)
	} else {
		h.Set("X-Consul-Index", next.index)
	}
	return next.status, h, []byte(next.body), next.err
}

// runPlan runs the plan for an hour of fake time and returns the reported changes.
func runPlan(t *testing.T, p watch.Plan, responses ...fakeResponse) (reported []string, failures []time.Duration, a *fakeAgent) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		a = &fakeAgent{responses: responses, began: time.Now()}
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		err := p.Run(ctx, a, func(_ context.Context, c watch.Change) error {
			reported = append(reported, c.Index+" "+string(c.Body))
			return nil
		}, func(_ error, delay time.Duration) error {
			failures = append(failures, delay)
			return nil
		})
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("Follow returned %v", err)
		}
	})
	return reported, failures, a
}

func TestOnlyNewContentIsReported(t *testing.T) {
	t.Parallel()
	const entry = `[{"LockIndex":0,"Key":"a","Flags":7,"Value":"eA==","CreateIndex":3,"ModifyIndex":5}]`
	const reported = `{"Key":"a","CreateIndex":3,"ModifyIndex":5,"LockIndex":0,"Flags":7,"Value":"eA==","Session":""}`
	tests := []struct {
		name      string
		plan      watch.Plan
		responses []fakeResponse
		want      []string
	}{
		{
			name: "a key that is created, does not change, and is deleted", plan: watch.Plan{Type: "key", Key: "a"},
			responses: []fakeResponse{{404, "2", "", nil}, {200, "5", entry, nil}, {200, "5", entry, nil}, {200, "9", entry, nil}, {404, "11", "", nil}},
			want:      []string{"2 null", "5 " + reported, "11 null"},
		},
		{
			name: "keys under a prefix", plan: watch.Plan{Type: "keyprefix", Prefix: "a"},
			responses: []fakeResponse{{404, "2", "", nil}, {200, "5", entry, nil}},
			want:      []string{"2 null", "5 [" + reported + "]"},
		},
		{
			name: "an indented answer is reported in compact form", plan: watch.Plan{Type: "nodes"},
			responses: []fakeResponse{{200, "4", "[\n    {\n  \"Node\": \"x\" } ]\n", nil}, {200, "6", `[{"Node":"x"}]`, nil}},
			want:      []string{`4 [{"Node":"x"}]`},
		},
		{
			name: "changes during a failure are reported once", plan: watch.Plan{Type: "services"},
			responses: []fakeResponse{{200, "4", "{}", nil}, {500, "", "No cluster leader", nil}, {0, "", "", errors.New("refused")}, {200, "9", `{"a":[]}`, nil}},
			want:      []string{"4 {}", `9 {"a":[]}`},
		},
		{
			name: "an index that fell", plan: watch.Plan{Type: "services"},
			responses: []fakeResponse{{200, "40", "{}", nil}, {200, "3", "{}", nil}, {200, "3", `{"b":[]}`, nil}},
			want:      []string{"40 {}", `3 {"b":[]}`},
		},
		{
			name: "events, whose indexes have no order", plan: watch.Plan{Type: "event"},
			responses: []fakeResponse{
				{200, "1", "[]", nil},
				{200, "18225785456782475264", `[{"ID":"fceeff4f-0000-0000-0000-000000000000"}]`, nil},
				{200, "18225785456782475264", `[{"ID":"fceeff4f-0000-0000-0000-000000000000"}]`, nil},
				{200, "3", `[{"ID":"fceeff4f-0000-0000-0000-000000000000"},{"ID":"00000000-0000-0000-0000-000000000002"},{"ID":"00000000-0000-0001-0000-000000000002"}]`, nil},
			},
			want: []string{"1 []", `18225785456782475264 [{"ID":"fceeff4f-0000-0000-0000-000000000000"}]`,
				`3 [{"ID":"00000000-0000-0000-0000-000000000002"},{"ID":"00000000-0000-0001-0000-000000000002"}]`},
		},
		{
			name: "a service of the agent, by its hash", plan: watch.Plan{Type: "agent_service", ServiceID: "s"},
			responses: []fakeResponse{{404, "", "unknown service ID: s", nil}, {200, "h1", `{"ID":"s"}`, nil}},
			want:      []string{" null", `h1 {"ID":"s"}`},
		},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			reported, _, _ := runPlan(t, tt.plan, tt.responses...)
			if !slices.Equal(reported, tt.want) {
				t.Errorf("reported %q, want %q", reported, tt.want)
			}
		})
	}
}

func TestBackoffAfterFailures(t *testing.T) {
	t.Parallel()
	bad := fakeResponse{500, "", "No cluster leader", nil}
	_, failures, a := runPlan(t, watch.Plan{Type: "nodes"}, bad, bad, bad, bad, bad, bad, bad, fakeResponse{200, "4", "[]", nil}, bad)
	want := []time.Duration{5 * time.Second, 20 * time.Second, 45 * time.Second, 80 * time.Second, 125 * time.Second, 3 * time.Minute, 3 * time.Minute, 5 * time.Second}
	if !slices.Equal(failures, want) {
		t.Errorf("pauses %v, want %v", failures, want)
	}
	if last := a.requests[len(a.requests)-1]; strings.Contains(last, "index") {
		t.Errorf("the request after a failure waits for a change: %s", last)
	}
}

func TestRequests(t *testing.T) {
	t.Parallel()
	tests := []struct {
		plan watch.Plan
		want string
	}{
		{watch.Plan{Type: "key", Key: "a b/c?"}, "GET /v1/kv/a%20b/c%3F?"},
		{watch.Plan{Type: "keyprefix", Prefix: "a/", Datacenter: "dc2", Stale: true}, "GET /v1/kv/a/?dc=dc2&recurse=&stale="},
		{watch.Plan{Type: "services", Filter: "x == y", Token: "t"}, "GET /v1/catalog/services?filter=x+%3D%3D+y&token=t"},
		{watch.Plan{Type: "service", Service: "web/1", Tags: []string{"a", "b"}, PassingOnly: true}, "GET /v1/health/service/web%2F1?passing=1&tag=a&tag=b"},
		{watch.Plan{Type: "checks"}, "GET /v1/health/state/any?"},
		{watch.Plan{Type: "checks", State: "critical"}, "GET /v1/health/state/critical?"},
		{watch.Plan{Type: "checks", Service: "web"}, "GET /v1/health/checks/web?"},
		{watch.Plan{Type: "connect_roots"}, "GET /v1/agent/connect/ca/roots?"},
		{watch.Plan{Type: "connect_leaf", Service: "web"}, "GET /v1/agent/connect/ca/leaf/web?"},
	}
	for _, tt := range tests {
		t.Run(tt.want, func(t *testing.T) {
			t.Parallel()
			if err := tt.plan.Validate(); err != nil {
				t.Fatal(err)
			}
			a := &fakeAgent{responses: []fakeResponse{{200, "3", "[]", nil}, {200, "3", "[]", nil}}}
			if _, err := tt.plan.Get(t.Context(), a); err != nil || a.requests[0] != tt.want {
				t.Errorf("asked %q, want %q (%v)", a.requests, tt.want, err)
			}
		})
	}
}

func TestInvalidPlans(t *testing.T) {
	t.Parallel()
	tests := []struct {
		plan watch.Plan
		want string
	}{
		{watch.Plan{}, "Watch type must be specified"},
		{watch.Plan{Type: "nods"}, "Unsupported watch type: nods"},
		{watch.Plan{Type: "event", Key: "x"}, `does not accept "key"`},
		{watch.Plan{Type: "key"}, `requires "key"`},
		{watch.Plan{Type: "keyprefix", Key: "x"}, `requires "prefix"`},
		{watch.Plan{Type: "service"}, `requires "service"`},
		{watch.Plan{Type: "services", Service: "x"}, `does not accept "service"`},
		{watch.Plan{Type: "nodes", PassingOnly: true}, `does not accept "passingonly"`},
		{watch.Plan{Type: "key", Key: "x", Filter: "y"}, `does not accept "filter"`},
		{watch.Plan{Type: "checks", Service: "x", State: "any"}, "not both"},
	}
	for _, tt := range tests {
		if err := tt.plan.Validate(); err == nil || !strings.Contains(err.Error(), tt.want) {
			t.Errorf("%+v: error %v, want one with %q", tt.plan, err, tt.want)
		}
	}
}
