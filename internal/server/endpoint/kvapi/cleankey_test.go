package kvapi_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/ctl-sh/ctl/internal/state/acl/authz"
)

func sendKV(h http.Handler, method, path, body string) *httptest.ResponseRecorder {
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest(method, "/v1/kv/"+path, strings.NewReader(body)))
	return w
}

func TestUncleanKeyFallsBackToCleanKey(t *testing.T) {
	_, h := newTestServer(t, authz.Open{})
	for _, key := range []string{"x/y", "x/.hidden", "both/y", "both//y"} {
		sendKV(h, "PUT", key, key)
	}
	for path, want := range map[string]string{
		"x//y?raw":      "x/y",
		"x/./y?raw":     "x/y",
		"z/../x/y?raw":  "x/y",
		"%2Fx/y?raw":    "x/y",
		"x/.hidden?raw": "x/.hidden",
		"both//y?raw":   "both//y",
		"both/y?raw":    "both/y",
		"x//?keys":      `["x/.hidden","x/y"]`,
		"x/.?keys":      `["x/.hidden"]`,
		"both//?keys":   `["both//y"]`,
		"x//missing":    "",
		"../x/y?raw":    "",
		"x/..":          "",
	} {
		if w := sendKV(h, "GET", path, ""); w.Body.String() != want || (w.Code == http.StatusNotFound) != (want == "") {
			t.Errorf("GET %s: got %d %q, want %q", path, w.Code, w.Body, want)
		}
	}
}

func TestBlockingQueryOnUncleanKeyWatchesBothKeys(t *testing.T) {
	for _, path := range []string{"x//y?raw", "x//?keys"} {
		for _, key := range []string{"x/y", "x//y"} {
			synctest.Test(t, func(t *testing.T) {
				_, h := newTestServer(t, authz.Open{})
				sendKV(h, "PUT", "other", "")
				index := sendKV(h, "GET", path, "").Header().Get("X-Consul-Index")
				done := make(chan *httptest.ResponseRecorder, 1)
				go func() { done <- sendKV(h, "GET", path+"&index="+index, "") }()
				synctest.Wait()
				sendKV(h, "PUT", key, key)
				synctest.Wait()
				if len(done) == 0 {
					t.Errorf("GET %s still blocks after a write of %s", path, key)
				}
				if w := <-done; !strings.Contains(w.Body.String(), key) {
					t.Errorf("GET %s after a write of %s: got %d %q", path, key, w.Code, w.Body)
				}
			})
		}
	}
}
