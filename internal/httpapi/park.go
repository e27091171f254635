package httpapi

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"net"
	"net/http"
	"runtime/debug"
	"slices"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/httpapi/httpserver"
	"github.com/ctl-sh/ctl/internal/httpapi/parking"
	"github.com/ctl-sh/ctl/internal/state/query"
)

// parkableConn returns r's connection, or nil if r cannot be parked. The checkpoint is set if r has been parked before
// and was returned to net/http.
func parkableConn(r *http.Request) (*httpserver.ParkableConn, *checkpoint) {
	if r.Method != http.MethodGet || r.Body != http.NoBody {
		return nil, nil
	}
	conn := httpserver.ParkableConnOf(r)
	if conn == nil {
		return nil, nil
	}
	resumed, _ := conn.TakeResumeState().(*checkpoint)
	return conn, resumed
}

// tryParkConnection parks the request's connection. It returns false if the request must wait on its goroutine or the
// agent is shutting down; the caller must then rerun the request.
func (m *Mux) tryParkConnection(conn *httpserver.ParkableConn, w http.ResponseWriter, r *http.Request, out outcome) bool {
	if !conn.BeginPark(out.parked.Changes) {
		out.parked.End()
		return false
	}
	_, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil { // the connection is closed
		conn.CancelPark()
		out.parked.End()
		return true
	}
	text := serializeRequest(r)
	whole := len(text)
	if n := buffered.Reader.Buffered(); n > 0 {
		next, _ := buffered.Reader.Peek(n) // these bytes are in memory
		text = append(text, next...)
	}
	parkedRequest{
		mux:       m,
		conn:      conn,
		raw:       text[:whole],
		pipelined: text[whole:],
	}.parkUntilChange(out.parked, out.resume)
	return true
}

// parkedRequest is a waiting request in serialized form.
type parkedRequest struct {
	mux       *Mux
	conn      *httpserver.ParkableConn
	raw       []byte
	pipelined []byte // further bytes from the same client
}

// serializeRequest returns the wire form of a request that has no body.
func serializeRequest(r *http.Request) []byte {
	var b bytes.Buffer
	fmt.Fprintf(&b, "%s %s %s\r\nHost: %s\r\n", r.Method, r.RequestURI, r.Proto, r.Host)
	_ = r.Header.Write(&b) // a Buffer does not fail
	b.WriteString("\r\n")
	return bytes.Clone(b.Bytes())
}

// parkUntilChange parks the request's connection. BeginPark must have succeeded.
func (q parkedRequest) parkUntilChange(p *query.Parked, next *checkpoint) {
	q.mux.blocking.Add(1)
	end := p.End // p itself would keep its channels in memory
	q.conn.Park(parking.Wait{
		Changes:  p.Changes,
		Until:    p.Until,
		Continue: func(c *parking.Change) { q.resumeAndRespond(next, c) },
		End: func() {
			end()
			q.mux.decrementBlockingCount()
		},
	})
}

// resumeAndRespond reruns a parked request, and sends the response unless it has to wait again.
func (q parkedRequest) resumeAndRespond(prev *checkpoint, change *parking.Change) {
	m := q.mux
	defer func() {
		if p := recover(); p != nil { // as net/http does
			m.log.Error("panic while sending response", "panic", fmt.Sprint(p), "stack", string(debug.Stack()))
			_ = q.conn.Close() // the client has not received a whole response
		}
	}()
	defer context.AfterFunc(q.conn.Context, func() { _ = q.conn.Close() })() // even if the client does not read
	if s := q.runOnceForIdenticalRequests(prev, change); s != nil {
		m.logRequest(q.conn.Context, "request finished", http.MethodGet, s.path, q.conn.RemoteAddr().String(), s.resp, prev.start)
		if m.cfg.Count != nil {
			m.cfg.Count(s.usageKey, s.usage)
		}
		q.setWriteDeadline()
		_, err := q.conn.Write(s.bytes)
		s.route.observe.Observe(s.resp.status, time.Since(prev.start))
		q.reuseOrCloseConn(err == nil && !s.close)
		return
	}
	r, cancel, err := q.parseHTTPRequest()
	if err != nil {
		q.returnToNetHTTP(prev) // net/http reports the error
		return
	}
	defer cancel()
	w := httpserver.NewResponseWriter(q.conn, r)
	x := newDetachedExchange(w, r, prev)
	x.audit = m.beginAuditRecord(r, prev.start)
	switch out := m.runStages(r.Context(), &x); {
	case out.parked != nil && q.conn.BeginPark(out.parked.Changes):
		q.parkUntilChange(out.parked, out.resume)
	case out.parked != nil:
		out.parked.End()
		q.returnToNetHTTP(out.resume)
	case out.restart:
		q.returnToNetHTTP(nil)
	case out.resp.stream != nil:
		q.returnToNetHTTP(prev)
	default:
		q.setWriteDeadline()
		m.respondToClient(&x, out.resp)
		q.reuseOrCloseConn(w.Finish() && !r.Close && !out.resp.close)
	}
}

// newDetachedExchange returns the state of a request that is resumed on its parked connection.
func newDetachedExchange(w http.ResponseWriter, r *http.Request, resumed *checkpoint) exchange {
	x := newExchange(resumed)
	x.w, x.r, x.canPark, x.detached = w, r, true, true
	return x
}

// returnToNetHTTP hands the request back to net/http, which passes it to ServeHTTP on a goroutine that may block. The
// request starts over if resumed is nil.
func (q parkedRequest) returnToNetHTTP(resumed *checkpoint) {
	q.conn.ReturnToServer(slices.Concat(q.raw, q.pipelined), resumed)
}

// setWriteDeadline limits the time the client has to read a response. Large responses set their own deadlines.
func (q parkedRequest) setWriteDeadline() {
	_ = q.conn.SetWriteDeadline(time.Now().Add(q.mux.cfg.BodyIdleTimeout)) // fails only if the connection is closed
}

// parseHTTPRequest parses the saved request so that it can be rerun.
func (q parkedRequest) parseHTTPRequest() (*http.Request, context.CancelFunc, error) {
	r, err := http.ReadRequest(bufio.NewReaderSize(bytes.NewReader(q.raw), len(q.raw)))
	if err != nil {
		return nil, nil, err
	}
	r.RemoteAddr = q.conn.RemoteAddr().String()
	ctx, cancel := context.WithCancel(q.conn.Context)
	return substituteDotSegment(r.WithContext(ctx)), cancel, nil
}

// reuseOrCloseConn is called after a response. It closes the connection unless it is reusable for another request.
func (q parkedRequest) reuseOrCloseConn(reusable bool) {
	if !reusable {
		_ = q.conn.Close() // everything was sent, or nothing can be
		return
	}
	_ = q.conn.SetWriteDeadline(time.Time{}) // net/http clears it only after the next response
	if len(q.pipelined) > 0 {
		q.conn.ReturnToServer(q.pipelined, nil)
	} else {
		q.conn.AwaitRequest()
	}
}

// sharedResponse is one response to several identical requests.
type sharedResponse struct {
	path  string
	route *boundRoute
	resp  *encodedResponse // without a body, unless the request has failed
	bytes []byte
	close bool

	usageKey api.UsageKey // the requests have the same token and client host
	usage    api.Usage
}

// runOnceForIdenticalRequests returns the response to all requests that are identical to q and waited for the same
// change. It returns nil if each must run separately, because the request is still waiting or its response is large.
func (q parkedRequest) runOnceForIdenticalRequests(prev *checkpoint, change *parking.Change) *sharedResponse {
	m := q.mux
	if change == nil || m.cfg.Audit != nil && m.cfg.Audit.Reads {
		return nil
	}
	// Some responses depend on the client's address.
	s, _ := change.Once(clientHost(q.conn.RemoteAddr())+" "+string(q.raw), func() any {
		r, cancel, err := q.parseHTTPRequest()
		if err != nil {
			return nil
		}
		defer cancel()
		var b bytes.Buffer
		w := httpserver.NewResponseWriter(&b, r)
		x := newDetachedExchange(w, r, prev)
		out := m.runStages(r.Context(), &x)
		if out.parked != nil {
			out.parked.End()
		}
		a := out.resp
		if a == nil {
			return nil
		}
		if a.stream != nil || len(a.body) >= LargeBodyBytes {
			a.release()
			return nil
		}
		a.adjustErrorForClient(r.Method)
		usage := responseUsage(&x, a)
		m.writeResponse(w, r, a)
		w.Finish()
		return &sharedResponse{
			path:  r.URL.Path,
			route: x.route,
			resp:  a,
			bytes: b.Bytes(),
			close: r.Close || a.close,

			usageKey: m.usageKey(&x),
			usage:    usage,
		}
	}).(*sharedResponse)
	return s
}

// clientHost returns the host of a client's address.
func clientHost(addr net.Addr) string {
	host, _, err := net.SplitHostPort(addr.String())
	if err != nil {
		return addr.String()
	}
	return host
}
