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

	"github.com/ctl-sh/ctl/internal/httpapi/httpserver"
	"github.com/ctl-sh/ctl/internal/httpapi/parking"
	"github.com/ctl-sh/ctl/internal/state/query"
)

// Blocking queries from non-TLS clients are parked: they wait without a goroutine and without net/http's buffers. On a
// change the whole request is rerun, so that permissions, limits and encoding need no second implementation.
//
// The local agent's queries wait on their own goroutine, but also release everything that a request needs only while it
// runs.

// parkConnection parks the request's connection. It returns false if the request must wait on its goroutine or the
// agent is shutting down; the caller must then rerun the request.
func (s *blockingState) parkConnection(w http.ResponseWriter, r *http.Request, p *query.Parked, start time.Time) bool {
	if !s.conn.BeginPark(p.Changes) {
		p.End()
		s.cannotPark, s.checkpoint = true, &checkpoint{start: start, permissions: s.permissions, state: p.State}
		return false
	}
	_, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil { // the connection is closed
		s.conn.CancelPark()
		p.End()
		return true
	}
	text := serializeRequest(r)
	whole := len(text)
	if n := buffered.Reader.Buffered(); n > 0 {
		next, _ := buffered.Reader.Peek(n) // these bytes are in memory
		text = append(text, next...)
	}
	parkedRequest{mux: s.mux, conn: s.conn, raw: text[:whole], pipelined: text[whole:]}.parkUntilChange(s.permissions, p, start)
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
func (q parkedRequest) parkUntilChange(permissions any, p *query.Parked, start time.Time) {
	q.mux.blocking.Add(1)
	next := &checkpoint{start: start, permissions: permissions, state: p.State}
	end := p.End // p itself would keep its channels in memory
	q.conn.Park(parking.Wait{
		Changes: p.Changes, Until: p.Until,
		Continue: func(c *parking.Change) { q.resumeAndRespond(next, c) },
		End: func() {
			end()
			q.mux.endBlockingQuery()
		},
	})
}

// resumeAndRespond reruns a parked request, and sends the response unless it has to wait again.
func (q parkedRequest) resumeAndRespond(prev *checkpoint, change *parking.Change) {
	m := q.mux
	defer func() {
		if p := recover(); p != nil { // as net/http does
			m.log.Error("response panicked", "panic", fmt.Sprint(p), "stack", string(debug.Stack()))
			_ = q.conn.Close() // the client has not received a whole response
		}
	}()
	defer context.AfterFunc(q.conn.Context, func() { _ = q.conn.Close() })() // even if the client does not read
	if s := q.coalescedResponse(prev, change); s != nil {
		m.logRequest(q.conn.Context, "request finished", http.MethodGet, s.path, q.conn.RemoteAddr().String(), s.resp, prev.start)
		q.setDeadline()
		_, err := q.conn.Write(s.bytes)
		s.route.observe.Observe(s.resp.status, time.Since(prev.start))
		q.reuseOrCloseConn(err == nil && !s.close)
		return
	}
	r, cancel, err := q.parseHTTPRequest()
	if err != nil {
		q.conn.ReturnToServer(slices.Concat(q.raw, q.pipelined), prev) // net/http reports the error
		return
	}
	defer cancel()
	s := &blockingState{mux: m, conn: q.conn, checkpoint: prev, parked: true}
	record := m.beginAuditRecord(r, prev.start)
	w := httpserver.NewResponseWriter(q.conn, r)
	route, a := m.serveClientRequest(w, r, record, s)
	switch {
	case a.parked != nil && q.conn.BeginPark(a.parked.Changes):
		q.parkUntilChange(s.permissions, a.parked, prev.start)
	case a.parked != nil: // net/http has a goroutine for it
		a.parked.End()
		q.conn.ReturnToServer(slices.Concat(q.raw, q.pipelined), &checkpoint{start: prev.start, permissions: s.permissions, state: a.parked.State})
	case a.restart:
		q.conn.ReturnToServer(slices.Concat(q.raw, q.pipelined), nil)
	case a.stream != nil:
		q.conn.ReturnToServer(slices.Concat(q.raw, q.pipelined), prev)
	default:
		q.setDeadline()
		m.auditAndWriteResponse(w, r, route, a, record, prev.start)
		q.reuseOrCloseConn(w.Finish() && !r.Close && !a.close)
	}
}

// setDeadline limits the time the client has to read a response. Large responses set their own deadlines.
func (q parkedRequest) setDeadline() {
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
}

// coalescedResponse returns the response to all requests that are identical to q and waited for the same change. It
// returns nil if each must run separately, because the request is still waiting or its response is large.
func (q parkedRequest) coalescedResponse(prev *checkpoint, change *parking.Change) *sharedResponse {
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
		route, a := m.serveClientRequest(w, r, nil, &blockingState{mux: m, conn: q.conn, checkpoint: prev, parked: true})
		if a.parked != nil {
			a.parked.End()
			return nil
		}
		if a.restart || a.stream != nil || len(a.body) >= LargeBodyBytes {
			a.release()
			return nil
		}
		a.adjustErrorForClient(r.Method)
		m.writeResponse(w, r, a)
		w.Finish()
		return &sharedResponse{path: r.URL.Path, route: route, resp: a, bytes: b.Bytes(), close: r.Close || a.close}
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
