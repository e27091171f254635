package inprocess_test

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"testing"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/inprocess"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/google/go-cmp/cmp"
)

func TestRequestAndResponseArriveUnchanged(t *testing.T) {
	t.Parallel()
	var sent httpapi.WireRequest
	transport := inprocess.Transport(func(_ context.Context, r *httpapi.WireRequest) *httpapi.WireResponse {
		sent = *r
		return &httpapi.WireResponse{
			Status: http.StatusConflict,
			Header: "X-A: b: c\nX-A: d\nmalformed\n\nX-Empty: \n",
			Body:   []byte("out"),
			Kind:   uint8(failure.Conflict),
		}
	})
	query := url.Values{"token": {"t"}, "filter": {"a&token=root"}}
	status, header, body, err := transport.Do(t.Context(), http.MethodPut, "/v1/kv/a?b", query, []byte("in"))

	// Requests must not look as if the agent itself, or a network client, had sent them.
	got := []any{sent.Method, sent.Path, sent.RawQuery, sent.Token, string(sent.Body), sent.RemoteAddr, sent.FromAgent}
	want := []any{"PUT", "/v1/kv/a?b", "filter=a%26token%3Droot&token=t", "t", "in", "@", false}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("request (-want +got):\n%s", diff)
	}
	wantHeader := http.Header{"X-A": {"b: c", "d"}, "X-Empty": {""}}
	wantHeader.Set(failure.KindHeader, failure.Conflict.String())
	if diff := cmp.Diff([]any{409, wantHeader, "out", nil}, []any{status, header, string(body), err}); diff != "" {
		t.Errorf("response (-want +got):\n%s", diff)
	}
}

func TestCancellationDoesNotHideAnOutcome(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		rule     string
		status   int
		canceled bool
		want     error
	}{
		{"a write that was applied is reported", 200, true, nil},
		{"so is a denial", 403, true, nil},
		{"a server error is a response", 500, false, nil},
		{"unless the caller has caused it", 500, true, context.Canceled},
	} {
		ctx, cancel := context.WithCancel(t.Context())
		transport := inprocess.Transport(func(context.Context, *httpapi.WireRequest) *httpapi.WireResponse {
			if c.canceled {
				cancel()
			}
			return &httpapi.WireResponse{Status: c.status}
		})
		status, _, _, err := transport.Do(ctx, http.MethodPut, "/", nil, nil)
		cancel()
		if !errors.Is(err, c.want) || err == nil && status != c.status {
			t.Errorf("%s: response %d: got %d, %v; want the error %v", c.rule, c.status, status, err, c.want)
		}
	}
}
