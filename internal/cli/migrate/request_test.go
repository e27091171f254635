package migrate

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/cli/manifest"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// scriptedAgent returns its responses in order and repeats the last one. The first three characters of each are the
// status.
type scriptedAgent struct {
	responses []string
	header    http.Header
	requests  int
}

func (s *scriptedAgent) Do(context.Context, string, string, url.Values, []byte) (*http.Response, error) {
	text := s.responses[min(s.requests, len(s.responses)-1)]
	s.requests++
	status := 0
	for _, digit := range text[:3] {
		status = 10*status + int(digit-'0')
	}
	header := s.header
	if header == nil {
		header = http.Header{}
	}
	return &http.Response{StatusCode: status, Header: header, Body: io.NopCloser(strings.NewReader(strings.TrimSpace(text[3:])))}, nil
}

// TestElections checks that requests wait a limited time for a new leader, and that other errors return immediately.
func TestElections(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		name      string
		responses []string
		status    int
		requests  int // 0 for several times
	}{
		{"a new leader", []string{"500 No cluster leader", "500 No cluster leader", "200 true"}, 200, 3},
		{"too many requests", []string{"429 slow down", "200 true"}, 200, 2},
		{"never a leader", []string{"500 No cluster leader"}, 500, 0},
		{"an invalid object", []string{"500 invalid name"}, 500, 1},
		{"a conflict", []string{"409 index"}, 409, 1},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				agent, start := &scriptedAgent{responses: test.responses}, time.Now()
				resp, err := retryingAgent{agent}.Do(t.Context(), "PUT", "/v1/kv/a", nil, nil)
				if err != nil {
					t.Fatal(err)
				}
				defer resp.Body.Close()
				body, err := io.ReadAll(resp.Body)
				last := test.responses[len(test.responses)-1]
				if err != nil || resp.StatusCode != test.status || string(body) != last[4:] {
					t.Errorf("status %d, body %s, error %v, want %s", resp.StatusCode, body, err, last)
				}
				if test.requests != 0 && agent.requests != test.requests {
					t.Errorf("%d requests, want %d", agent.requests, test.requests)
				}
				if waited := time.Since(start); waited > 2*electionTimeout {
					t.Errorf("waited for %s, want about %s at most", waited, electionTimeout)
				}
			})
		})
	}
}

// unresponsiveAgent is an agent that accepts requests and does not respond.
type unresponsiveAgent struct{}

func (unresponsiveAgent) Do(ctx context.Context, _, _ string, _ url.Values, _ []byte) (*http.Response, error) {
	<-ctx.Done()
	return nil, ctx.Err()
}

func TestSuspendedAgent(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		resp, err := retryingAgent{unresponsiveAgent{}}.Do(t.Context(), "GET", "/v1/kv/", nil, nil)
		if resp != nil {
			defer resp.Body.Close()
		}
		if err == nil || !strings.Contains(err.Error(), "no response within 3m") {
			t.Errorf("error %v, want one about the missing response", err)
		}
	})
}

// TestFilteredLists checks that the old cluster cannot seem to have fewer objects than it has.
func TestFilteredLists(t *testing.T) {
	t.Parallel()
	for _, agent := range []*scriptedAgent{
		{responses: []string{"403 Permission denied"}},
		{responses: []string{"200 []"}, header: http.Header{"X-Consul-Results-Filtered-By-Acls": {"true"}}},
	} {
		_, _, err := listKeys(t.Context(), unfilteredAgent{agent})
		if !failure.Is(err, failure.PermissionDenied) || !strings.Contains(err.Error(), "lacks permissions for /v1/kv/") {
			t.Errorf("list of keys with a response %s: error %v, want one about missing rights", agent.responses[0], err)
		}
	}
}

func TestTokensThatCannotBeCopied(t *testing.T) {
	t.Parallel()
	agent := &scriptedAgent{responses: []string{`200 [
		{"AccessorID":"1","SecretID":"s1","Legacy":true,"Type":"client"},
		{"AccessorID":"2","SecretID":"s2","ExpirationTime":"2020-01-01T00:00:00Z"},
		{"AccessorID":"3","SecretID":"s3","Policies":null,"Unknown":{"a":1},"Namespace":"default"}]`}}
	found, omitted, err := listTokens(t.Context(), agent)
	if err != nil || len(found) != 1 || found[0].Name != "3" {
		t.Errorf("tokens %v, error %v, want only token 3", found, err)
	}
	if len(omitted) != 2 || !strings.Contains(omitted[0].Reason, "before Consul 1.4") || omitted[1].Reason != "it has expired" {
		t.Errorf("omitted %+v, want tokens 1 and 2 with the reasons", omitted)
	}
	if _, _, err := listTokens(t.Context(), &scriptedAgent{responses: []string{`200 [{"AccessorID":"1","SecretID":"<hidden>"}]`}}); !failure.Is(err, failure.PermissionDenied) {
		t.Errorf("hidden secrets: error %v, want one about missing rights", err)
	}
}

func TestReferences(t *testing.T) {
	t.Parallel()
	others := map[string]bool{"policy ops": true, "role web": true}
	for _, test := range []struct{ kind, spec, want string }{
		{KindToken, `{"SecretID":"s","Policies":[{"Name":"a"},{"Name":"Ops"}]}`, "policy Ops"},
		{KindToken, `{"SecretID":"s","Roles":[{"Name":"web"}]}`, "role web"},
		{KindToken, `{"SecretID":"s","Policies":[{"ID":"00000000-0000-0000-0000-000000000001"}]}`, ""},
		{manifest.KindRole, `{"Policies":[{"Name":"ops"}]}`, "policy ops"},
		{manifest.KindAuthMethod, `{"BindingRules":[{"BindType":"service","BindName":"web"},{"BindType":"role","BindName":"web"}]}`, "role web"},
		{manifest.KindKey, `{"Value":"x"}`, ""},
	} {
		if got := findACLReference(&manifest.Document{Kind: test.kind, Spec: []byte(test.spec)}, others); got != test.want {
			t.Errorf("reference of %s %s = %q, want %q", test.kind, test.spec, got, test.want)
		}
	}
}

// TestEnterpriseFields checks that fields of Consul Enterprise with their defaults do not prevent a copy.
func TestEnterpriseFields(t *testing.T) {
	t.Parallel()
	const in = `"Partition":"default","Namespace":"default"`
	for kind, spec := range map[string]string{
		"service-defaults":   `"Protocol":"http"`,
		"service-intentions": `"Sources":[{"Name":"*","Action":"allow","Type":"consul","Precedence":8,` + in + `}]`,
		"service-splitter":   `"Splits":[{"Weight":100,` + in + `}]`,
		"service-resolver":   `"Redirect":{"Service":"b",` + in + `}`,
	} {
		agent := &scriptedAgent{responses: []string{fmt.Sprintf(`200 [{"Kind":%q,"Name":"web",%s,%s,"CreateIndex":5,"ModifyIndex":7}]`, kind, in, spec)}}
		found, omitted, err := manifest.FindKind(kind).List(t.Context(), agent)
		if err != nil || len(found) != 1 {
			t.Errorf("%s: found %v, omitted %v, error %v, want one", kind, found, omitted, err)
		}
	}
}

// agentByPath is an agent that responds to some paths, and to others with status 404.
type agentByPath map[string]string

func (b agentByPath) Do(ctx context.Context, method, path string, query url.Values, body []byte) (*http.Response, error) {
	text, known := b[path]
	if !known {
		text = "404 Invalid URL path"
	}
	return (&scriptedAgent{responses: []string{text}}).Do(ctx, method, path, query, body)
}

func TestUnsupportedFeatures(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		agent agentByPath
		want  []string
	}{
		{agentByPath{"/v1/config/service-intentions": "200 []"}, nil},
		{agentByPath{
			"/v1/namespaces": `200 [{"Name":"default"},{"Name":"team"}]`, "/v1/partitions": `200 [{"Name":"default"},{"Name":"edge"}]`,
			"/v1/config/service-intentions": "200 []", "/v1/connect/intentions": `200 [{}]`,
		}, []string{"partition edge (Consul Enterprise only)", "namespace team (Consul Enterprise only)"}},
		{agentByPath{"/v1/config/service-intentions": "400 invalid config entry kind: service-intentions", "/v1/connect/intentions": `200 [{},{}]`},
			[]string{"2 intentions in the format used before Consul 1.9; upgrade the old cluster to migrate them"}},
	} {
		got, err := UnsupportedFeatures(t.Context(), test.agent)
		if err != nil || !slices.Equal(got, test.want) {
			t.Errorf("Unsupported(%v) = %q, error %v, want %q", test.agent, got, err, test.want)
		}
	}
}
