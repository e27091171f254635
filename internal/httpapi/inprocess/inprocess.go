// Package inprocess connects the API client to the HTTP API of the same process, without a socket.
package inprocess

import (
	"context"
	"net/http"
	"net/url"
	"strings"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Transport is a client.Transport without a network: the Do method of a *httpapi.Mux.
type Transport func(ctx context.Context, r *httpapi.WireRequest) *httpapi.WireResponse

// Do implements client.Transport. It fails only if ctx is done.
func (do Transport) Do(ctx context.Context, method, path string, query url.Values, body []byte) (int, http.Header, []byte, error) {
	resp := do(ctx, &httpapi.WireRequest{
		Method: method, Path: path, RawQuery: query.Encode(), Body: body, RemoteAddr: "@", Token: query.Get("token"),
	})
	if resp.Status >= http.StatusInternalServerError && ctx.Err() != nil {
		return 0, nil, nil, ctx.Err()
	}
	header := http.Header{}
	for line := range strings.SplitSeq(resp.Header, "\n") {
		if key, value, ok := strings.Cut(line, ": "); ok {
			header.Add(key, value)
		}
	}
	if resp.Kind != 0 {
		header.Set(failure.KindHeader, failure.Kind(resp.Kind).String())
	}
	return resp.Status, header, resp.Body, nil
}

// WithShallowStack wraps fetch for client.Watch so that it waits for changes with a small stack, which matters for
// thousands of queries. fetch must send one repeatable request.
func WithShallowStack[T any](fetch func(ctx context.Context, index uint64) (T, uint64, error)) func(ctx context.Context, index uint64) (T, uint64, error) {
	return func(ctx context.Context, index uint64) (T, uint64, error) {
		var w httpapi.Waiter
		request := w.Context(ctx)
		for {
			result, newIndex, err := fetch(request, index)
			if !w.Wait(ctx) {
				return result, newIndex, err
			}
		}
	}
}
