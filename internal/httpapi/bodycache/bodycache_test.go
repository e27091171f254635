package bodycache

import (
	"context"
	"net/http/httptest"
	"testing"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/query"
)

// localDispatcher is the Dispatcher of an agent that serves all requests.
type localDispatcher struct{ httpapi.Dispatcher }

func (localDispatcher) CanServeLocally(httpapi.Placement, string) bool { return true }

// TestCacheIsLimited adds bodies whose total size is above the limit, and counts their compressed forms.
func TestCacheIsLimited(t *testing.T) {
	var c Cache[int, string]
	const size = maxBytes / 4
	var last *httpapi.SharedBody
	for i := range 6 {
		last = httpapi.NewSharedBody(make([]byte, size))
		c.Add(i, "", query.Result{}, last)
	}
	if c.bytes != maxBytes || len(c.bodies) != 4 {
		t.Errorf("got %d bodies with %d bytes, want 4 with %d", len(c.bodies), c.bytes, maxBytes)
	}
	if body, _ := c.Get(1, ""); body != nil {
		t.Error("the body that was not used for the longest time is still kept")
	}

	m, err := httpapi.NewMux(httpapi.Config{Dispatcher: localDispatcher{}, Routes: []httpapi.Route{{
		Method: "GET", Pattern: "/v1/x",
		Handle: func(context.Context, *httpapi.Request) (*httpapi.Response, error) {
			return &httpapi.Response{Shared: last}, nil
		},
	}}})
	if err != nil {
		t.Fatal(err)
	}
	r, w := httptest.NewRequest("GET", "/v1/x", nil), httptest.NewRecorder()
	r.Header.Set("Accept-Encoding", "gzip")
	m.ServeHTTP(w, r)
	if w.Header().Get("Content-Encoding") != "gzip" {
		t.Fatal("the response is not compressed")
	}
	if body, _ := c.Get(5, ""); body != last || len(c.bodies) != 3 || c.bytes <= 3*size {
		t.Errorf("got %d bodies with %d bytes, want 3 and the compressed form of one", len(c.bodies), c.bytes)
	}

	for i := range 6 {
		c.remove(i)
	}
	if c.bytes != 0 {
		t.Errorf("got %d bytes without a body", c.bytes)
	}
}
