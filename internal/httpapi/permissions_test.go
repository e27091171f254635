package httpapi

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

// TestPermissionChange changes a token's permissions during a blocking query and a stream.
func TestPermissionChange(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var version atomic.Int64
		var indexes []uint64
		m, err := NewMux(Config{
			Dispatcher: localDispatcher{},
			PermissionsVersion: func(_ context.Context, token string, _ bool) (any, error) {
				if token == "revoked" {
					return nil, errors.New("unknown token")
				}
				return version.Load(), nil
			},
			Routes: []Route{
				{Method: http.MethodGet, Pattern: "/v1/read", Where: Server, Handle: func(_ context.Context, r *Request) (*Response, error) {
					indexes = append(indexes, r.Options.MinIndex)
					if r.Options.MinIndex > 0 {
						time.Sleep(time.Second)
					}
					if version.Load() > 0 {
						return nil, failure.New(failure.PermissionDenied, failure.TextPermissionDenied)
					}
					return &Response{Raw: []byte("data")}, nil
				}},
				{Method: http.MethodGet, Pattern: "/v1/stream", Where: Local, Handle: func(context.Context, *Request) (*Response, error) {
					return &Response{Stream: func(ctx context.Context, w io.Writer) error {
						_, err := io.WriteString(w, "a line\n")
						<-ctx.Done()
						return err
					}}, nil
				}},
			},
		})
		if err != nil {
			t.Fatal(err)
		}
		get := func(path string) *httptest.ResponseRecorder {
			w := httptest.NewRecorder()
			m.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
			return w
		}
		if w := get("/v1/read?index=5"); w.Code != 200 || len(indexes) != 1 {
			t.Errorf("unchanged rights: %d, %d runs of the handler", w.Code, len(indexes))
		}
		time.AfterFunc(500*time.Millisecond, func() { version.Store(1) })
		if w := get("/v1/read?index=5"); w.Code != 403 || len(indexes) != 3 || indexes[2] != 0 {
			t.Errorf("rights that change during a read: %d, runs with the indexes %v", w.Code, indexes)
		}
		start := time.Now()
		time.AfterFunc(10*time.Second, func() { version.Store(2) })
		if w := get("/v1/stream"); !strings.HasPrefix(w.Body.String(), "a line") {
			t.Errorf("the stream: %q", w.Body)
		}
		if took := time.Since(start); took < 10*time.Second || took > 13*time.Second {
			t.Errorf("the stream ended after %v, want 2 s after the change at 10 s", took)
		}
	})
}
