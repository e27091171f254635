package failure

import (
	"net/http"
	"testing"
)

func TestKindOfResponse(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name   string
		status int
		header http.Header
		text   string
		want   Kind
	}{
		{"outcome unknown, not unavailable", 503, http.Header{OutcomeHeader: {"unknown"}}, "leadership lost", OutcomeUnknown},
		{"kind in the header, not by status", 500, http.Header{KindHeader: {"timeout"}}, "", Timeout},
		{"kind in the header, not by text", 500, http.Header{KindHeader: {"invalid"}}, `invalid name "No cluster leader"`, Invalid},
		{"a kind of a later version", 429, http.Header{KindHeader: {"new"}}, "", RateLimited},
		{"Consul without a leader", 500, nil, "rpc error making call: No cluster leader", NoLeader},
		{"Consul without servers", 500, nil, "No known Consul servers", NoLeader},
		{"Consul without the datacenter", 500, nil, "No path to datacenter", NoPath},
		{"text of another status", 403, nil, "No cluster leader", PermissionDenied},
		{"other failure", 500, nil, "boom", Internal},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			if got := KindOfResponse(c.status, c.header.Get, c.text); got != c.want {
				t.Errorf("KindOfAnswer(%d, %v, %q) = %v, want %v", c.status, c.header, c.text, got, c.want)
			}
		})
	}
}
