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

// Blocking reads of clients without TLS are parked: they wait without a goroutine and without the buffers of net/http. At a
// change the whole request is performed again, so that rights, limits and encoding need no second implementation.
//
// Those of the agent itself wait on their goroutine, but also without everything that a request needs only while it is performed.

const (
	// parkAfter is the time after which a blocking read is parked. Most reads that end earlier belong to clients that follow
	// frequent changes; for them, parking would cost more than it saves. With more than manyBlocking waiting reads, memory is
	// more important, and reads are parked immediately.
	parkAfter    = 200 * time.Millisecond
	manyBlocking = 1000
)

// stay is a request that may be parked or has been. It is nil for other requests.
type stay struct {
	mux     *Mux
	link    *httpserver.Link // nil for a request of the agent itself
	refused bool             // the connection cannot be parked
	parked  bool             // no goroutine of net/http belongs to the request, so that it must not wait
	earlier *note            // of a request that is repeated
	rights  any              // of the token when the request began; see permitted
}

// note is kept while a request is parked.
type note struct {
	begun  time.Time
	rights any
	state  any // of the read
}

// recalled is the state of a read that waits in [Memory].
type recalled struct{ state any }

// newStay returns nil if r cannot be parked.
func newStay(m *Mux, r *http.Request) *stay {
	if r.Method != http.MethodGet || r.Body != http.NoBody {
		return nil
	}
	l := httpserver.LinkOf(r)
	if l == nil {
		return nil
	}
	earlier, _ := l.Resume().(*note)
	return &stay{mux: m, link: l, earlier: earlier}
}

// repeated returns the note of a request that is performed again, or nil.
func (s *stay) repeated() *note {
	if s == nil {
		return nil
	}
	return s.earlier
}

// keepRights returns the rights that the token had when the request began. now is their present value.
func (s *stay) keepRights(now any) any {
	switch {
	case s == nil:
		return now
	case s.earlier != nil:
		s.rights = s.earlier.rights
	default:
		s.rights = now
	}
	return s.rights
}

// forget lets a request begin again whose read has waited in [Memory], which can no longer answer it. It returns false if
// that is not possible here.
func (s *stay) forget() bool {
	if earlier := s.repeated(); earlier != nil {
		if _, ok := earlier.state.(recalled); ok {
			s.earlier = nil
			return !s.parked
		}
	}
	return true
}

// context returns the context of a blocking read.
func (s *stay) context(ctx context.Context) context.Context {
	var p query.Parking
	if s != nil && !s.refused {
		p.Allowed = true
		if s.earlier == nil && s.mux.blocking.Load() < manyBlocking {
			p.After = parkAfter
		}
	}
	if earlier := s.repeated(); earlier != nil {
		p.State = earlier.state
		if s, ok := p.State.(recalled); ok {
			p.State = s.state
		}
	}
	return query.WithParking(ctx, p)
}

// park parks the connection of a request. It returns false if the request must wait on its goroutine, or if the agent is
// stopping: the caller must perform the request again.
func (s *stay) park(w http.ResponseWriter, r *http.Request, p *query.Parked, begun time.Time) bool {
	if !s.link.Enter(p.Changes) {
		p.End()
		s.refused, s.earlier = true, &note{begun: begun, rights: s.rights, state: p.State}
		return false
	}
	_, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil { // the connection is closed
		s.link.Leave()
		p.End()
		return true
	}
	text := requestText(r)
	whole := len(text)
	if n := buffered.Reader.Buffered(); n > 0 {
		next, _ := buffered.Reader.Peek(n) // these bytes are in memory
		text = append(text, next...)
	}
	parkedRequest{mux: s.mux, link: s.link, text: text[:whole], next: text[whole:]}.wait(s.rights, p, begun)
	return true
}

// parkedRequest is a request that waits, as text.
type parkedRequest struct {
	mux  *Mux
	link *httpserver.Link
	text []byte
	next []byte // of the same client
}

// requestText returns a request without a body as it was sent.
func requestText(r *http.Request) []byte {
	var b bytes.Buffer
	fmt.Fprintf(&b, "%s %s %s\r\nHost: %s\r\n", r.Method, r.RequestURI, r.Proto, r.Host)
	_ = r.Header.Write(&b) // a Buffer does not fail
	b.WriteString("\r\n")
	return bytes.Clone(b.Bytes())
}

// wait parks the connection of a request. Enter has been called.
func (q parkedRequest) wait(rights any, p *query.Parked, begun time.Time) {
	q.mux.blocking.Add(1)
	next := &note{begun: begun, rights: rights, state: p.State}
	end := p.End // p itself would keep its channels in memory
	q.link.Park(parking.Wait{
		Changes: p.Changes, Until: p.Until,
		Continue: func(c *parking.Change) { q.repeat(next, c) },
		End: func() {
			end()
			q.mux.endBlocking()
		},
	})
}

// repeat performs a parked request again, and answers it if it no longer waits.
func (q parkedRequest) repeat(earlier *note, change *parking.Change) {
	m := q.mux
	defer func() {
		if p := recover(); p != nil { // as net/http does
			m.log.Error("response panicked", "panic", fmt.Sprint(p), "stack", string(debug.Stack()))
			_ = q.link.Close() // the client has not received a whole response
		}
	}()
	defer context.AfterFunc(q.link.Context, func() { _ = q.link.Close() })() // even if the client does not read
	if s := q.shared(earlier, change); s != nil {
		m.logRequest(q.link.Context, "request finished", http.MethodGet, s.path, q.link.RemoteAddr().String(), s.answer, earlier.begun)
		q.setDeadline()
		_, err := q.link.Write(s.bytes)
		s.route.observe.Observe(s.answer.status, time.Since(earlier.begun))
		q.answered(err == nil && !s.close)
		return
	}
	r, cancel, err := q.request()
	if err != nil {
		q.link.Return(slices.Concat(q.text, q.next), earlier) // net/http explains what is wrong
		return
	}
	defer cancel()
	s := &stay{mux: m, link: q.link, earlier: earlier, parked: true}
	record := m.record(r, earlier.begun)
	w := httpserver.NewResponse(q.link, r)
	route, a := m.edge(w, r, record, s)
	switch {
	case a.parked != nil && q.link.Enter(a.parked.Changes):
		q.wait(s.rights, a.parked, earlier.begun)
	case a.parked != nil: // net/http has a goroutine for it
		a.parked.End()
		q.link.Return(slices.Concat(q.text, q.next), &note{begun: earlier.begun, rights: s.rights, state: a.parked.State})
	case a.again:
		q.link.Return(slices.Concat(q.text, q.next), nil)
	case a.stream != nil:
		q.link.Return(slices.Concat(q.text, q.next), earlier)
	default:
		q.setDeadline()
		m.finish(w, r, route, a, record, earlier.begun)
		q.answered(w.End() && !r.Close && !a.close)
	}
}

// setDeadline limits the time in which the client must read a response. Large ones set their own deadlines.
func (q parkedRequest) setDeadline() {
	_ = q.link.SetWriteDeadline(time.Now().Add(q.mux.cfg.BodyIdleTimeout)) // fails only if the connection is closed
}

// request returns the request for a repetition.
func (q parkedRequest) request() (*http.Request, context.CancelFunc, error) {
	r, err := http.ReadRequest(bufio.NewReaderSize(bytes.NewReader(q.text), len(q.text)))
	if err != nil {
		return nil, nil, err
	}
	r.RemoteAddr = q.link.RemoteAddr().String()
	ctx, cancel := context.WithCancel(q.link.Context)
	return withDots(r.WithContext(ctx)), cancel, nil
}

// answered is called after a response. ok is false if the connection cannot be used for another request.
func (q parkedRequest) answered(ok bool) {
	if !ok {
		_ = q.link.Close() // everything was sent, or nothing can be
		return
	}
	_ = q.link.SetWriteDeadline(time.Time{}) // net/http removes it only after the next response
	if len(q.next) > 0 {
		q.link.Return(q.next, nil)
	} else {
		q.link.AwaitRequest()
	}
}

// sharedResponse is the response to several equal requests.
type sharedResponse struct {
	path   string
	route  *boundRoute
	answer *answer // without a body, unless the request has failed
	bytes  []byte
	close  bool
}

// shared returns the response to all requests that are equal to q and have waited for the same change. It returns nil if each of
// them must be performed: it still waits, or its response is large.
func (q parkedRequest) shared(earlier *note, change *parking.Change) *sharedResponse {
	m := q.mux
	if change == nil || m.cfg.Audit != nil && m.cfg.Audit.Reads {
		return nil
	}
	// Some responses depend on the address of the client.
	s, _ := change.Once(clientHost(q.link.RemoteAddr())+" "+string(q.text), func() any {
		r, cancel, err := q.request()
		if err != nil {
			return nil
		}
		defer cancel()
		var b bytes.Buffer
		w := httpserver.NewResponse(&b, r)
		route, a := m.edge(w, r, nil, &stay{mux: m, link: q.link, earlier: earlier, parked: true})
		if a.parked != nil {
			a.parked.End()
			return nil
		}
		if a.again || a.stream != nil || len(a.body) >= LargeBytes {
			a.release()
			return nil
		}
		a.forClient(r.Method)
		m.write(w, r, a)
		w.End()
		return &sharedResponse{path: r.URL.Path, route: route, answer: a, bytes: b.Bytes(), close: r.Close || a.close}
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
