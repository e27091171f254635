package federationapi

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/forward"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// fakeTransport maps request paths to a JSON body or "STATUS text". Other paths do not exist, and a request without the
// client's token, the datacenter and ?stale fails.
type fakeTransport map[string]string

// Do implements client.Transport.
func (a fakeTransport) Do(_ context.Context, _, path string, q url.Values, _ []byte) (int, http.Header, []byte, error) {
	if q.Get("token") != "secret" || q.Get("dc") != "dc2" || !q.Has("stale") {
		return 0, nil, nil, errors.New("wrong parameters: " + q.Encode())
	}
	body, ok := a[path]
	if text, denied := strings.CutPrefix(body, "403 "); denied {
		return http.StatusForbidden, nil, []byte(text), nil
	}
	if !ok {
		return http.StatusNotFound, nil, nil, nil
	}
	return http.StatusOK, nil, []byte(body), nil
}

// listDatacenters returns the response for a client with the token "secret".
func listDatacenters(t *testing.T, auth authz.Resolver, c Config) ([]Datacenter, error) {
	t.Helper()
	r := &httpapi.Request{}
	r.Options.Token = "secret"
	resp, err := New(endpoint.Deps{Authz: auth}, c).Routes[0].Handle(t.Context(), r)
	if err != nil {
		return nil, err
	}
	return resp.Body.([]Datacenter), nil
}

func newProbeResult(name, addr string, roundTrip time.Duration, leader string, err error) forward.ProbeResult {
	return forward.ProbeResult{
		Server: gossip.Server{Name: name, Addr: addr, Status: gossip.StatusAlive}, RoundTrip: roundTrip, Leader: leader, Err: err,
	}
}

func TestDatacenter(t *testing.T) {
	t.Parallel()
	const (
		critical       = "/v1/health/state/critical"
		mirrors        = "/v1/ctl/kv-mirrors"
		aclReplication = "/v1/acl/replication"
	)
	near, far := newProbeResult("s1.dc2", "10.0.0.1:8300", 40*time.Millisecond, "10.0.0.2:8300", nil), newProbeResult("s2.dc2", "10.0.0.2:8300", 50*time.Millisecond, "10.0.0.2:8300", nil)
	dead := newProbeResult("s3.dc2", "10.0.0.3:8300", 0, "", errors.New(`rpc error: code = Unavailable desc = "transport: Error while dialing: dial tcp 10.0.0.3:8300: connect: connection refused"`))
	const servers = `[{"Name":"s1","Address":"10.0.0.1:8300","Status":"alive","Error":""}]`
	for _, c := range []struct {
		name   string
		probes []forward.ProbeResult
		api    fakeTransport
		want   string // response fields
	}{
		{
			"the nearest server determines the time, and the leader has its name", []forward.ProbeResult{far, near}, fakeTransport{critical: `[{},{}]`},
			`{"RoundTrip":0.04,"Leader":"s2","Failing":2,"Error":"","Copies":[]}`,
		},
		{
			"a leader that gossip does not know has its address", []forward.ProbeResult{near}, fakeTransport{critical: `[]`},
			`{"Leader":"10.0.0.2:8300","Failing":0,"Servers":` + servers + `}`,
		},
		{
			"one server that does not answer", []forward.ProbeResult{dead, near}, fakeTransport{critical: `[]`},
			`{"RoundTrip":0.04,"Failing":0,"Servers":[{"Name":"s3","Address":"10.0.0.3:8300","Status":"alive","Error":"connection refused"},` + servers[1:] + `}`,
		},
		{
			"no server answers: nothing else is requested", []forward.ProbeResult{dead}, fakeTransport{critical: `[{}]`, mirrors: `[{}]`},
			`{"RoundTrip":null,"Leader":"","Failing":null,"Copies":[],"Error":""}`,
		},
		{"no server is known", nil, nil, `{"RoundTrip":null,"Leader":"","Servers":[],"Copies":[]}`},
		{
			"the token has no right there", []forward.ProbeResult{near}, fakeTransport{critical: "403 Permission denied"},
			`{"RoundTrip":0.04,"Failing":null,"Error":"Permission denied"}`,
		},
		{
			"copies of keys", []forward.ProbeResult{near}, fakeTransport{critical: `[]`, mirrors: `[{"Datacenter":"dc1","TargetPrefix":"config/","Lag":65.4,"Error":"no server"}]`},
			`{"Copies":[{"What":"KV prefix config/","From":"dc1","Lag":65.4,"Error":"no server"}]}`,
		},
		{
			"access control is not copied", []forward.ProbeResult{near}, fakeTransport{critical: `[]`, aclReplication: `{"Enabled":false,"LastErrorMessage":"old"}`},
			`{"Copies":[]}`,
		},
		{
			"the copy of access control is equal", []forward.ProbeResult{near},
			fakeTransport{critical: `[]`, aclReplication: `{"Enabled":true,"Running":true,"SourceDatacenter":"dc1","LastSuccess":"2026-01-01T00:01:00Z","LastError":"2026-01-01T00:00:00Z","LastErrorMessage":"old"}`},
			`{"Copies":[{"What":"ACLs","From":"dc1","Lag":0,"Error":""}]}`,
		},
		{
			"the copy of access control fails", []forward.ProbeResult{near},
			fakeTransport{critical: `[]`, aclReplication: `{"Enabled":true,"Running":true,"SourceDatacenter":"dc1","LastSuccess":"2026-01-01T00:00:00Z","LastError":"2026-01-01T00:01:30Z","LastErrorMessage":"denied"}`},
			`{"Copies":[{"What":"ACLs","From":"dc1","Lag":90,"Error":"denied"}]}`,
		},
		{
			"the copy of access control has never succeeded", []forward.ProbeResult{near},
			fakeTransport{critical: `[]`, aclReplication: `{"Enabled":true,"Running":true,"SourceDatacenter":"dc1","LastSuccess":"0001-01-01T00:00:00Z","LastError":"2026-01-01T00:01:30Z"}`},
			`{"Copies":[{"What":"ACLs","From":"dc1","Lag":0,"Error":"the last attempt failed"}]}`,
		},
		{
			"the copy of access control does not run", []forward.ProbeResult{near}, fakeTransport{critical: `[]`, aclReplication: `{"Enabled":true,"SourceDatacenter":"dc1"}`},
			`{"Copies":[{"What":"ACLs","From":"dc1","Lag":0,"Error":"replication is not running"}]}`,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			all, err := listDatacenters(t, authz.Open{}, Config{
				Names:        func() []string { return []string{"dc2"} },
				ProbeServers: func(context.Context, string) []forward.ProbeResult { return c.probes },
				API:          c.api,
			})
			if err != nil {
				t.Fatal(err)
			}
			text, err := json.Marshal(all[0])
			var got, want map[string]json.RawMessage
			if err = errors.Join(err, json.Unmarshal(text, &got), json.Unmarshal([]byte(c.want), &want)); err != nil {
				t.Fatal(err)
			}
			for field := range want {
				if string(got[field]) != string(want[field]) {
					t.Errorf("%s = %s, want %s", field, got[field], want[field])
				}
			}
		})
	}
}

// TestSlowDatacenters checks that two unresponsive datacenters are probed concurrently and with a timeout.
func TestSlowDatacenters(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		all, err := listDatacenters(t, authz.Open{}, Config{
			Names: func() []string { return []string{"dc1", "dc2", "dc3"} },
			ProbeServers: func(ctx context.Context, datacenter string) []forward.ProbeResult {
				if datacenter != "dc1" {
					<-ctx.Done()
				}
				return nil
			},
			API: fakeTransport{},
		})
		if err != nil || len(all) != 3 || all[0].Name != "dc1" || all[1].Name != "dc2" || all[2].Name != "dc3" {
			t.Errorf("got %+v, %v, want dc1, dc2 and dc3", all, err)
		}
		if took := time.Since(start); took != requestTimeout {
			t.Errorf("two datacenters that do not respond took %v, want %v", took, requestTimeout)
		}
	})
}

type denyAll struct{}

func (denyAll) Resolve(context.Context, string) (authz.Authorizer, error) { return denyAll{}, nil }
func (denyAll) Allow(authz.Resource, string, authz.Access) bool           { return false }
func (denyAll) AllowPrefix(authz.Resource, string, authz.Access) bool     { return false }

func TestOperatorReadIsRequired(t *testing.T) {
	t.Parallel()
	all, err := listDatacenters(t, denyAll{}, Config{Names: func() []string { return nil }})
	if !failure.Is(err, failure.PermissionDenied) {
		t.Errorf("got %v, %v without operator:read, want a refusal", all, err)
	}
}
