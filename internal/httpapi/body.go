package httpapi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/httpapi/httpserver"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

const (
	// defaultMaxBody is the body size limit for routes that do not set one. It is enough for JSON.
	defaultMaxBody = 1 << 20
)

func (r *boundRoute) maxRequestBodyBytes() int64 {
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

// receiveBody reads a client's body, or prepares it for a handler that streams it.
func (m *Mux) receiveBody(x *exchange) *encodedResponse {
	if x.route.StreamBody {
		x.streamedBody = &bodyReader{
			rc:          http.NewResponseController(x.w),
			body:        x.r.Body,
			idleTimeout: m.cfg.BodyIdleTimeout,
		}
		x.req.Reader, x.canPark = x.streamedBody, false
		return nil
	}
	if rejection := m.readBody(x); rejection != nil {
		return rejection
	}
	x.audit.captureBody(x.req)
	return nil
}

// readBody reads the whole body into the request, or returns an error response. The request has had no effect at that
// point.
func (m *Mux) readBody(x *exchange) *encodedResponse {
	r, route := x.r, x.route
	limit := route.maxRequestBodyBytes()
	if limit == 0 || r.ContentLength == 0 {
		return nil
	}
	if r.ContentLength > limit {
		return bodyTooLargeResponse(fmt.Sprintf("Request body(%d bytes) too large", r.ContentLength), route)
	}
	rc := http.NewResponseController(x.w)
	// Clear the deadline after the body, because net/http keeps reading the connection to detect client disconnects.
	defer func() { _ = rc.SetReadDeadline(time.Time{}) }() // fails only if the connection is closed
	body, err := m.readBodyUpTo(rc, r, limit, func(ctx context.Context, n int64) error {
		return m.reserveRequestBodyBytes(ctx, x, n)
	})
	switch {
	case int64(len(body)) > limit:
		return bodyTooLargeResponse("Request body too large", route)
	case err == nil:
		x.req.Body = body
		return nil
	case failure.Is(err, failure.PermissionDenied), failure.Is(err, failure.RateLimited):
		a := errorResponse(err)
		a.close, a.bodyUnread = true, true
		return a
	case errors.Is(err, os.ErrDeadlineExceeded):
		a := textResponse(http.StatusRequestTimeout, fmt.Sprintf("Timed out reading the request body: no data for %[2]s after "+
			"%[1]d bytes; the request was not processed", len(body), m.cfg.BodyIdleTimeout))
		a.close = true
		return a
	default:
		a := textResponse(http.StatusBadRequest, incompleteBodyMessage(len(body), r.ContentLength))
		a.close = true
		return a
	}
}

func incompleteBodyMessage(received int, contentLength int64) string {
	if contentLength < 0 {
		return fmt.Sprintf("Request body is incomplete, received %d bytes; the request was not processed", received)
	}
	return fmt.Sprintf("Request body is incomplete, received %d of %d bytes; the request was not processed", received, contentLength)
}

func bodyTooLargeResponse(messagePrefix string, route *boundRoute) *encodedResponse {
	s := fmt.Sprintf("%s, max size: %d bytes.", messagePrefix, route.maxRequestBodyBytes())
	if route.MaxBodyKey != "" {
		s += " See " + route.MaxBodyKey + " in the agent configuration."
	}
	a := textResponse(http.StatusRequestEntityTooLarge, s)
	a.close, a.bodyUnread = true, true
	return a
}

// Many clients send their whole body before reading the response. The rest of the body is drained up to these limits,
// because closing a connection with unread data resets it and the client would lose the response.
const (
	maxDiscardBytes   = 16 << 20
	discardChunkBytes = 64 << 10
)

// flushAndDiscardBody flushes the response, then drains the rest of the request body. net/http does neither for a
// client that announced that it will close the connection.
func flushAndDiscardBody(w http.ResponseWriter, r *http.Request) {
	rc := http.NewResponseController(w)
	err := rc.Flush()
	for n := 0; n < maxDiscardBytes && err == nil; n += discardChunkBytes {
		if err = rc.SetReadDeadline(time.Now().Add(httpserver.LingerTimeout)); err == nil {
			_, err = io.CopyN(io.Discard, r.Body, discardChunkBytes)
		}
	}
}

// readBodyUpTo reads the body until it is complete or longer than limit, applying the idle timeout to each read. On
// error it also returns the data received so far. The buffer grows with the data, regardless of Content-Length, as long
// as reserveBytes allows it.
func (m *Mux) readBodyUpTo(rc *http.ResponseController, r *http.Request, limit int64, reserveBytes func(context.Context, int64) error) ([]byte, error) {
	// One extra byte lets the read detect EOF.
	size := limit
	if r.ContentLength > 0 {
		size = r.ContentLength
	}
	body := make([]byte, 0, min(size, smallBodyBytes)+1)
	for {
		if len(body) == cap(body) {
			capacity := min(int64(4*cap(body)), size+1)
			if err := reserveBytes(r.Context(), capacity-int64(cap(body))); err != nil {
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
		case int64(len(body)) > limit, err == io.EOF:
			return body, nil
		case err != nil:
			return body, err
		}
	}
}

// bodyReader streams a request body to a handler, applying the idle timeout to each read.
type bodyReader struct {
	rc          *http.ResponseController
	body        io.Reader
	idleTimeout time.Duration
	sawEOF      bool
}

// Read implements io.Reader.
func (b *bodyReader) Read(p []byte) (int, error) {
	_ = b.rc.SetReadDeadline(time.Now().Add(b.idleTimeout)) // fails only in tests, where no client is slow
	n, err := b.body.Read(p)
	b.sawEOF = b.sawEOF || errors.Is(err, io.EOF)
	return n, err
}

// closeConnIfUnread is called after the handler. If the handler has not read the whole body, a closes the connection.
func (b *bodyReader) closeConnIfUnread(a *encodedResponse) {
	_ = b.rc.SetReadDeadline(time.Time{}) // see readBody
	if !b.sawEOF {
		a.close, a.bodyUnread = true, true
	}
}

// Limits on the total size of in-flight bodies, excluding the first smallBodyBytes of each.
const (
	// maxClientBodyBytes applies to each client address. It allows 200 connections that write values of 512 KiB.
	maxClientBodyBytes = 128 << 20
	// maxDeniedBodyBytes is shared by all callers that have no relevant permission as far as this agent knows. They are
	// not rejected immediately, because the agent that handles the request may know better.
	maxDeniedBodyBytes = 16 << 20
)

// bodyQuota tracks the memory used by one in-flight request body.
type bodyQuota struct {
	caller        string // the key in Mux.bodies
	deniedErr     error  // the permission that the caller lacks, or nil
	reservedBytes int64
}

// reserveRequestBodyBytes accounts for n more bytes of the request's body, or returns the error that rejects the
// request.
func (m *Mux) reserveRequestBodyBytes(ctx context.Context, x *exchange, n int64) error {
	q := &x.quota
	if q.reservedBytes == 0 {
		if err := m.requireRelevantPermission(ctx, x.route, x.req); failure.Is(err, failure.PermissionDenied) {
			q.deniedErr = err
		} else if q.caller, _, err = net.SplitHostPort(x.req.RemoteAddr); err != nil {
			q.caller = "unix"
		}
	}
	limit := max(maxClientBodyBytes, 2*x.route.maxRequestBodyBytes())
	if q.deniedErr != nil {
		limit = maxDeniedBodyBytes
	}
	switch {
	case m.bodies.Acquire(q.caller, n, limit):
		q.reservedBytes += n
		return nil
	case q.deniedErr != nil:
		return q.deniedErr
	default:
		return failure.Newf(failure.RateLimited, "too many concurrent large requests from your address (limit %d MiB); the "+
			"request was not processed", limit>>20)
	}
}

// setDatacenterFromBody sets the request's datacenter if its body names one. It returns an error if the query string
// names a different one.
func (x *exchange) setDatacenterFromBody() error {
	if x.route.DatacenterOf == nil {
		return nil
	}
	inQuery, inBody := &x.req.Options.Datacenter, x.route.DatacenterOf(x.req)
	if len(inBody) > maxDatacenterBytes {
		return failure.Newf(failure.BadRequest,
			"the datacenter name in the request body is too long: %d bytes, the limit is %d", len(inBody), maxDatacenterBytes)
	}
	if *inQuery != "" && inBody != "" && !strings.EqualFold(*inQuery, inBody) {
		return failure.Newf(failure.BadRequest,
			"conflicting datacenters: %q in the query string and %q in the request body; specify only one", *inQuery, inBody)
	}
	*inQuery = cmp.Or(inBody, *inQuery)
	return nil
}
