package poll

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

type roundTripFunc func(*http.Request) (*http.Response, error)

func (f roundTripFunc) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

func TestWatchTiming(t *testing.T) {
	for _, c := range []struct {
		name    string
		indexes []string // of the responses; "error" is a failure
		want    string   // time and index of each request
	}{
		{"changes", []string{"5", "6"}, "[0s: 20ms:5 40ms:6]"},
		{"a restore", []string{"40", "3", "3"}, "[0s: 20ms:40 40ms: 60ms:3]"},
		{"no index", []string{"", ""}, "[0s: 10s: 20s:]"},
		{"failures", []string{"5", "error", "error"}, "[0s: 20ms:5 1.02s: 2.02s:]"},
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				var requests []string
				start := time.Now()
				serve := roundTripFunc(func(r *http.Request) (*http.Response, error) {
					requests = append(requests, fmt.Sprintf("%v:%s", time.Since(start), r.URL.Query().Get("index")))
					if len(requests) > len(c.indexes) {
						cancel()
						return nil, ctx.Err()
					}
					index, status := c.indexes[len(requests)-1], http.StatusOK
					if index == "error" {
						status = http.StatusInternalServerError
					}
					return &http.Response{
						StatusCode: status,
						Header:     http.Header{"X-Consul-Index": {index}},
						Body:       io.NopCloser(strings.NewReader("1")),
					}, nil
				})
				endpoint := api.Endpoint{URL: "http://agent", HTTP: &http.Client{Transport: serve}}
				a := &Agent{Client: api.NewClient(endpoint, "", "", time.Now), UpdateIf: func(func() bool) {}}
				Watch(ctx, a, "/v1/x", nil, MinWatchInterval, func(*source.Problem) {}, func(int, bool) {})
				if got := fmt.Sprint(requests); got != c.want {
					t.Errorf("requests for the indexes %q = %s, want %s", c.indexes, got, c.want)
				}
			})
		})
	}
}
