package catalogapi_test

import (
	"encoding/json"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"unicode/utf8"
)

// filterableRoutes lists the routes that accept a filter.
var filterableRoutes = []string{
	"/v1/health/service/web", "/v1/health/state/any", "/v1/health/node/n1", "/v1/catalog/service/web", "/v1/catalog/nodes", "/v1/catalog/services", "/v1/catalog/node/n1", "/v1/catalog/node-services/n1",
}

// FuzzFilter applies arbitrary filters to every list: either the filter is rejected, or the result is a subset of the
// full list.
func FuzzFilter(f *testing.F) {
	for _, seed := range []string{
		`Service.Port == 80`, `ServicePort == 80`, `Node.Meta.rack == r1 and Checks.Status != critical`, `ServiceMeta["a b"] is empty`,
		`"v1" in ServiceTags or Service.Tags contains "v1"`, `not (Node matches "^n[0-9]+$")`, `Status == passing`, `CheckID in Definition`,
		`Service.Weights.Passing == 1e3`, `Service.Proxy.Config.x == y`, `Meta.rack is not empty`, `((((`, `Node ==`, "Node == \"\xff\"", `Node matches "("`,
	} {
		for kind := range filterableRoutes {
			f.Add(seed, uint8(kind))
		}
	}
	mux := newMeshMux(f)
	whole := map[string]int{}
	for _, target := range filterableRoutes {
		whole[target] = doRequest(mux, http.MethodGet, target, "").Body.Len()
	}
	f.Fuzz(func(t *testing.T, filter string, kind uint8) {
		target := filterableRoutes[int(kind)%len(filterableRoutes)]
		w := doRequest(mux, http.MethodGet, target+"?filter="+url.QueryEscape(filter), "")
		switch body := w.Body.String(); {
		case w.Code == http.StatusOK && (!json.Valid(w.Body.Bytes()) || !utf8.ValidString(body) || len(body) > whole[target]):
			t.Errorf("%s answers %s", target, body)
		case w.Code != http.StatusOK && (w.Code != http.StatusInternalServerError || !strings.HasPrefix(body, "Failed to create boolean expression evaluator: ")):
			t.Errorf("%s answers %d %s", target, w.Code, body)
		}
	})
}
