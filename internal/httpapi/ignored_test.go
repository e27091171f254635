package httpapi

import (
	"net/http"
	"net/url"
	"testing"
)

func TestOptionsThatConsulAccepts(t *testing.T) {
	for _, tt := range []struct {
		pattern, query, cacheControl string
		wantErr                      bool
	}{
		{"/v1/kv/{key...}", "wait=-1s", "", false},
		{"/v1/kv/{key...}", "wait=x", "", true},
		{"/v1/kv/{key...}", "ns=x", "", true},
		{"/v1/kv/{key...}", "", "max-age=-1, stale-if-error", false},
		{"/v1/kv/{key...}", "", "max-age=99999999999", false},
		{"/v1/kv/{key...}", "", "max-age=x", true},
		{"/v1/query/{id}/execute", "ns=x&partition=x", "", false},
		{"/v1/query/{id}/execute", "stale&consistent", "", true},
		{"/v1/agent/services", "stale&consistent&index=x", "max-age=x", false},
		{"/v1/agent/services", "partition=x", "", true},
		{"/v1/agent/service/{id}", "wait=x", "", true},
		{"/v1/catalog/datacenters", "dc=dc2", "", false},
	} {
		q, _ := url.ParseQuery(tt.query)
		route := &Route{Method: http.MethodGet, Pattern: tt.pattern}
		opts, err := optionParser{}.parseOptions(q, http.Header{"Cache-Control": {tt.cacheControl}}, route, false)
		if (err != nil) != tt.wantErr || opts.Datacenter != "" || opts.MaxWait < 0 || opts.MaxAge < 0 {
			t.Errorf("%+v: got %+v, %v", tt, opts, err)
		}
	}
}
