package httpapi

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"time"

	"github.com/ctl-sh/ctl/internal/httpapi/httpserver"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

const (
	// defaultMaxBody is the maximum body size of routes that do not set one; it is sufficient for
	// JSON.
	defaultMaxBody = 1 << 20
)

func (r *boundRoute) maxBody() int64 {
	switch {
	case r.MaxBody > 0:
		return r.MaxBody
	case r.Method == http.MethodGet, r.Method == http.MethodDelete:
		return 0
	case r.Public:
		return maxPublicBody
	default:
		return defaultMaxBody
	}
}

// readBody reads the whole body into req, or returns the error response. The request has had no
// effect by then.
func (m *Mux) readBody(w http.ResponseWriter, r *http.Request, quota *bodyQuota) *answer {
	route, req := quota.route, quota.req
	limit := route.maxBody()
	if limit == 0 || r.ContentLength == 0 {
		return nil
	}
	if r.ContentLength > limit {
		return tooLarge(fmt.Sprintf("Request body(%d bytes) too large", r.ContentLength), route)
	}
	rc := http.NewResponseController(w)
	// The deadline must not apply after the body, because the connection is read further to detect
	// that the client disconnects.
	defer func() { _ = rc.SetReadDeadline(time.Time{}) }() // fails only if the connection is closed
	body, err := m.readAll(rc, r, limit, quota.grow)
	switch {
	case err == nil:
		req.Body = body
		return nil
	case errors.Is(err, errTooLarge):
		return tooLarge("Request body too large", route)
	case failure.Is(err, failure.PermissionDenied), failure.Is(err, failure.RateLimited):
		a := failedAnswer(err)
		a.close, a.unread = true, true
		return a
	case errors.Is(err, os.ErrDeadlineExceeded):
		a := text(http.StatusRequestTimeout, fmt.Sprintf("No data for %[2]s after %[1]d bytes of the request body; nothing was done", len(body), m.cfg.BodyIdleTimeout))
		a.close = true
		return a
	default:
		a := text(http.StatusBadRequest, cutOff(len(body), r.ContentLength))
		a.close = true
		return a
	}
}

func cutOff(got int, promised int64) string {
	if promised < 0 {
		return fmt.Sprintf("Request body is incomplete, received %d bytes; nothing was done", got)
	}
	return fmt.Sprintf("Request body is incomplete, received %d of %d bytes; nothing was done", got, promised)
}

func tooLarge(what string, route *boundRoute) *answer {
	s := fmt.Sprintf("%s, max size: %d bytes.", what, route.maxBody())
	if route.MaxBodyKey != "" {
		s += " See " + route.MaxBodyKey + " in the agent's configuration."
	}
	a := text(http.StatusRequestEntityTooLarge, s)
	a.close, a.unread = true, true
	return a
}

// Many clients send their whole body before they read the response. Up to this size and time the
// rest of the body is read, because closing a connection with unread data resets it, and the client
// would lose the response.
const (
	swallowBytes = 16 << 20
	swallowPiece = 64 << 10
)

// swallow sends the response that was written, and then reads and discards the rest of the request.
// net/http does neither for a client that announced that it closes the connection.
func swallow(w http.ResponseWriter, r *http.Request) {
	rc := http.NewResponseController(w)
	err := rc.Flush()
	for n := 0; n < swallowBytes && err == nil; n += swallowPiece {
		if err = rc.SetReadDeadline(time.Now().Add(httpserver.Lingering)); err == nil {
			_, err = io.CopyN(io.Discard, r.Body, swallowPiece)
		}
	}
}

var errTooLarge = errors.New("body above the limit")

// readAll reads at most limit bytes, each part within the idle timeout. If it fails, it also
// returns the data received so far. The buffer grows with the data, whatever the Content-Length, if grow allows it.
func (m *Mux) readAll(rc *http.ResponseController, r *http.Request, limit int64, grow func(context.Context, int64) error) ([]byte, error) {
	// One additional byte makes it possible to detect the end.
	size := limit
	if r.ContentLength > 0 {
		size = r.ContentLength
	}
	body := make([]byte, 0, min(size, smallBodyBytes)+1)
	for {
		if len(body) == cap(body) {
			capacity := min(int64(4*cap(body)), size+1)
			if err := grow(r.Context(), capacity-int64(cap(body))); err != nil {
				return body, err
			}
			grown := make([]byte, len(body), capacity)
			copy(grown, body)
			body = grown
		}
		// Connections without deadlines exist only in tests, where no client is slow.
		_ = rc.SetReadDeadline(time.Now().Add(m.cfg.BodyIdleTimeout))
		n, err := r.Body.Read(body[len(body):cap(body)])
		body = body[:len(body)+n]
		switch {
		case int64(len(body)) > limit:
			return body, errTooLarge
		case err == io.EOF:
			return body, nil
		case err != nil:
			return body, err
		}
	}
}

// bodyReader reads a body for a handler, each part within the idle timeout.
type bodyReader struct {
	rc    *http.ResponseController
	body  io.Reader
	idle  time.Duration
	ended bool
}

// Read implements io.Reader.
func (b *bodyReader) Read(p []byte) (int, error) {
	_ = b.rc.SetReadDeadline(time.Now().Add(b.idle)) // fails only in tests, where no client is slow
	n, err := b.body.Read(p)
	b.ended = b.ended || errors.Is(err, io.EOF)
	return n, err
}
