package catalogapi_test

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/httpapi"
)

func readHealthExport(t *testing.T, a *setup) *httpapi.WireResponse {
	t.Helper()
	return newMux(t, a).Do(t.Context(), &httpapi.WireRequest{Method: http.MethodGet, Path: api.HealthExportPath, Token: "secret"})
}

func TestHealthExport(t *testing.T) {
	a, _ := newWritableSetup(t)
	mustRegister(t, newMux(t, a),
		`{"Node":"n1","Address":"10.0.0.1","Service":{"Service":"web","Tags":["b","a","b"]},"Check":{"CheckID":"tcp","Name":"Port","ServiceID":"web","Status":"warning"}}`,
		`{"Node":"n1","SkipNodeUpdate":true,"Service":{"ID":"WEB","Service":"db"}}`,
		`{"Node":"n2","Address":"10.0.0.2","Service":{"Service":"db"},"Check":{"CheckID":"power","Name":"Power","Status":"critical"}}`)
	const want = `[{"n":"n1","i":[{"i":"WEB","s":"db","h":true},{"i":"web","s":"web","t":["a","b"]}],` +
		`"c":[{"i":"tcp","n":"Port","h":"warning","d":"web","s":"web"}]},` +
		`{"n":"n2","i":[{"i":"db","s":"db"}],"c":[{"i":"power","n":"Power","h":"critical"}]}]`
	if got := readHealthExport(t, a); string(got.Body) != want || strings.Contains(got.Header, api.IncompleteHeader) {
		t.Errorf("got  %s %s\nwant %s", got.Body, got.Header, want)
	}
	a.Authz = singleReadAuthorizer{node: "n1", service: "db"}
	const visible = `[{"n":"n1","i":[{"i":"WEB","s":"db","h":true}]}]`
	if got := readHealthExport(t, a); string(got.Body) != visible || !strings.Contains(got.Header, api.IncompleteHeader) {
		t.Errorf("with one node and one service: got %s %s, want %s marked as incomplete", got.Body, got.Header, visible)
	}
}

func TestHealthExportKeepsHostileTagsDistinct(t *testing.T) {
	long := strings.Repeat("€", 1000)
	tags := []string{"", "a", "a\x00", "\x00a", long + "1", long + "2"}
	for _, want := range []int{6, 8} { // the two long replacements are replaced again
		a, _ := newWritableSetup(t)
		list, _ := json.Marshal(tags)
		mustRegister(t, newMux(t, a), `{"Node":"n1","Address":"10.0.0.1","Service":{"Service":"web","Tags":`+string(list)+`}}`)
		var nodes []api.ExportedNode
		if err := json.Unmarshal(readHealthExport(t, a).Body, &nodes); err != nil {
			t.Fatal(err)
		}
		got := nodes[0].Instances[0].Tags
		if all := strings.Join(got, ""); len(got) != want || len(all) > 1300 || strings.ContainsAny(all, "\x00\uFFFD") {
			t.Errorf("got %q, want %d short and valid tags", got, want)
		}
		tags = append(tags, got...) // the second round also has tags that equal the replacements
	}
}
