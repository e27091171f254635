package replication_test

import (
	"net/http"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/util/codec"
)

func TestForwardedRequestsOnlyChangeSharedState(t *testing.T) {
	withFederation(t, func(t *testing.T, dc1, dc2 *datacenter) {
		wrap := func(inner *httpapi.WireRequest) *httpapi.WireRequest {
			body, err := codec.Encode(inner)
			if err != nil {
				t.Fatal(err)
			}
			return &httpapi.WireRequest{Method: http.MethodPut, Path: "/v1/internal/ctl/primary", Body: body, From: httpapi.FromServer}
		}
		write := func(name, query string) *httpapi.WireRequest {
			body := `{"Kind":"service-defaults","Name":"` + name + `"}`
			return &httpapi.WireRequest{Method: http.MethodPut, Path: "/v1/config", RawQuery: query, Body: []byte(body), Token: root}
		}
		dc1.mux.ServeWire(t.Context(), wrap(write("passed", "")))
		dc1.mux.ServeWire(t.Context(), wrap(wrap(write("nested", ""))))
		dc1.mux.ServeWire(t.Context(), wrap(write("bounced", "dc="+dc2.name)))
		got := dc1.do("GET config/service-defaults")
		if !strings.Contains(got, "passed") || strings.Contains(got, "nested") || strings.Contains(got, "bounced") {
			t.Errorf("got %s, want only the entry that was passed directly", got)
		}
	})
}
