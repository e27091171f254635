package client_test

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/api/client"
)

func newHTTPClient(t *testing.T, handle http.HandlerFunc) *client.HTTPClient {
	t.Helper()
	server := httptest.NewServer(handle)
	t.Cleanup(server.Close)
	endpoint := client.Endpoint{URL: server.URL + "/", HTTP: server.Client()}
	return client.NewHTTP(endpoint.Send, client.ErrorFormat{Status: client.ConsulStatusError})
}

func TestTokenIsSentInAHeader(t *testing.T) {
	t.Parallel()
	c := newHTTPClient(t, func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprintf(w, "%s %s", r.RequestURI, r.Header.Get("X-Consul-Token"))
	}).WithToken("default")
	for token, want := range map[string]string{"": "/v1/a%2Fb?dc=dc2 default", "own": "/v1/a%2Fb?dc=dc2 own"} {
		resp, err := c.Get(t.Context(), "/v1/a%2Fb", client.Options{Token: token, Datacenter: "dc2"}, nil)
		if err != nil || string(resp.Body) != want {
			t.Errorf("request with token %q = %s, %v, want %s", token, resp.Body, err, want)
		}
	}
}

func TestFailedHTTPResponse(t *testing.T) {
	t.Parallel()
	c := newHTTPClient(t, func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("X-Consul-Index", "7")
		w.WriteHeader(http.StatusNotFound)
		_, _ = io.WriteString(w, "gone"+strings.Repeat(" ", 1<<20)+"beyond the limit")
	})
	const want = "Unexpected response code: 404 (gone)"
	resp, err := c.Get(t.Context(), "/v1/a", client.Options{}, nil)
	if fmt.Sprint(err) != want || client.StatusCode(err) != http.StatusNotFound || resp.Index != 7 {
		t.Errorf("Get = index %d, %.100v, want 7, %s", resp.Index, err, want)
	}
	_, err = c.Open(t.Context(), http.MethodGet, "/v1/a", nil, nil)
	if fmt.Sprint(err) != want {
		t.Errorf("Open = %.100v, want %s", err, want)
	}
}
