package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Response is the result of a handler. At most one of Body, Raw, Shared, Append and Stream may be
// set; without one the body is empty.
type Response struct {
	// Status is the HTTP status; zero means 200.
	Status int
	// Header contains additional headers, with canonical names.
	Header http.Header
	// Meta, if set, is sent in the X-Consul-* headers.
	Meta *query.Meta
	// ContentType of Raw, Shared, Append and Stream; "" means JSON.
	ContentType string

	// Body is encoded as JSON. A typed nil becomes null.
	Body any
	// Raw is sent unchanged, except that JSON is indented if requested. It is only read, and may be
	// shared.
	Raw []byte
	// Shared is sent like Raw, and compressed only once for all responses.
	Shared *Shared
	// Append appends the body to dst and returns it, for hand-written encodings. It is called once,
	// after the handler has returned.
	Append func(dst []byte) []byte
	// Size is the approximate number of bytes that Append appends; zero means few. It determines
	// whether the response must wait until other clients have read theirs.
	Size int
	// Same identifies the body of Append if it is large: all responses with an equal Same have the
	// same body and share it. nil shares nothing.
	Same any
	// Keep, if set, is called with the encoded body of Append if it is large. The body then remains in memory as long as it is
	// used there.
	Keep func(*Shared)
	// Stream writes data until ctx ends or there is no more. Data is flushed within 200 ms, or when
	// Flush is called on w, which is a Flusher. Only local routes can stream.
	Stream func(ctx context.Context, w io.Writer) error
	// Indented is set if Raw or Shared is indented already, so that ?pretty does not copy it.
	Indented bool
}

// Metadata is part of the body of some responses, with the names of the public API. Its members without a comment are always
// empty there.
type Metadata struct {
	// Index is 1 for responses that clients cannot wait for.
	Index uint64
	// LastContact is the time in nanoseconds since the server has heard from the leader.
	LastContact time.Duration
	// KnownLeader is whether the server knows a leader.
	KnownLeader bool
	// ConsistencyLevel is that of the read, or "".
	ConsistencyLevel string
	NotModified      bool
	Backend          int
	// ResultsFilteredByACLs is whether rows are missing that the token may not read.
	ResultsFilteredByACLs bool
}

// Flusher sends buffered data of a stream immediately.
type Flusher interface{ Flush() }

// StatusError is an error with a status that no failure kind has, such as 401.
type StatusError struct {
	Status int
	Text   string
}

// Error implements error.
func (e *StatusError) Error() string { return e.Text }

const (
	jsonType = "application/json"
	textType = "text/plain; charset=utf-8"
)

// answer is a complete response, to be sent to a client or to another agent.
type answer struct {
	status      int
	kind        failure.Kind // of the error, for retries
	failed      bool         // kind is set
	contentType string
	meta        *query.Meta
	hidden      bool // the token may not read some rows
	incomplete  bool // the same, also for requests without a token
	consistency bool
	header      http.Header
	wire        string // header lines of a forwarded response
	object      string // see Exchange.Object
	location    string
	allow       string
	body        []byte
	shared      *Shared       // owner of the bytes in body, if set
	cache       string        // X-Cache
	pooled      *bytes.Buffer // owner of body, if set
	large       *largeBody    // entry that counts body, if set
	size        int64         // size of a body that was not sent, because the requesting agent has no room for it yet
	stream      func(context.Context, io.Writer) error
	parked      *query.Parked // the request is not answered yet, and all other fields are empty
	again       bool          // the request must begin again on a goroutine of net/http, and all other fields are empty
	held        bool          // the request has already waited the hold time for a leader
	close       bool          // close the connection afterwards
	unread      bool          // the client may still be sending a body that is ignored
}

func text(status int, s string) *answer {
	return &answer{status: status, contentType: textType, body: []byte(s)}
}

// failed returns the response for an error.
func failedAnswer(err error) *answer {
	a := text(http.StatusInternalServerError, err.Error())
	if se, ok := errors.AsType[*StatusError](err); ok {
		a.status = se.Status
		return a
	}
	a.kind, a.failed = failure.KindOf(err), true
	a.status = a.kind.HTTPStatus()
	if a.kind == failure.OutcomeUnknown {
		a.header = outcomeUnknown
	}
	return a
}

// outcomeUnknown is shared by all responses and never modified.
var outcomeUnknown = http.Header{failure.OutcomeHeader: {"unknown"}}

// forClient prepares the response to a failed request for a client: if the status does not determine
// the kind of the failure, a header contains it.
//
// A read that no agent could answer has the status after which clients of Consul retry. They
// recognise no other: a lock that is watched with the official client is given up after a 503.
func (a *answer) forClient(method string) {
	if !a.failed {
		return
	}
	if method == http.MethodGet && (a.kind == failure.Unavailable || a.kind == failure.Timeout) {
		a.status = http.StatusInternalServerError
	}
	if a.kind == failure.OutcomeUnknown || a.kind == failure.KindOfStatus(a.status) {
		return
	}
	h := http.Header{}
	maps.Copy(h, a.header)
	h.Set(failure.KindHeader, a.kind.String())
	a.header = h
}

// buffers are reused for encoding, except those that grew beyond maxPooledBody.
var buffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

const maxPooledBody = 256 << 10

// release returns the response's buffer to the pool. It must be called after its last use.
func (a *answer) release() {
	if a.pooled != nil && a.pooled.Cap() <= maxPooledBody {
		buffers.Put(a.pooled)
	}
	a.pooled = nil
	if a.large != nil {
		a.large.leave()
	}
	a.large = nil
}

// answered converts the results of a handler to a response.
func (m *Mux) answered(ctx context.Context, r *Request, route *boundRoute, resp *Response, err error) *answer {
	var a *answer
	switch {
	case err != nil:
		a = failedAnswer(err)
	case resp == nil:
		return &answer{status: http.StatusOK, contentType: jsonType}
	default:
		a, err = m.encode(ctx, r, resp)
		switch {
		case err != nil:
			a = failedAnswer(fmt.Errorf("encode answer: %w", err))
		case r.room > 0 && int64(len(a.body)) > r.room:
			a.size = int64(len(a.body))
			a.release()
			a.body, a.shared = nil, nil
		}
	}
	if resp != nil {
		a.meta, a.consistency = resp.Meta, route.Consistency
		a.hidden, a.incomplete = r.hidden && r.Options.Token != "", r.hidden
		if a.header == nil {
			a.header = resp.Header
		}
	}
	return a
}

// encode encodes the body of resp.
func (m *Mux) encode(ctx context.Context, r *Request, resp *Response) (*answer, error) {
	a := &answer{status: resp.Status, contentType: resp.ContentType, stream: resp.Stream}
	if a.status == 0 {
		a.status = http.StatusOK
	}
	if a.contentType == "" {
		a.contentType = jsonType
	}
	switch {
	case resp.Stream != nil:
		return a, nil
	case resp.Append != nil && resp.Size >= LargeBytes:
		return a, m.encodeLarge(ctx, a, r, resp)
	case resp.Append != nil:
		a.pooled = buffers.Get().(*bytes.Buffer)
		a.pooled.Reset()
		appendTo(a.pooled, resp)
		a.body = a.pooled.Bytes()
	case resp.Raw != nil:
		a.body = resp.Raw
	case resp.Shared != nil:
		a.body, a.shared = resp.Shared.raw, resp.Shared
	case resp.Body != nil:
		return a, encodeJSON(a, r, resp.Body)
	default:
		return a, nil
	}
	if r.pretty && a.contentType == jsonType && !resp.Indented {
		return a, indent(a, r)
	}
	return a, nil
}

// appendTo runs resp.Append on b. If the array was too small, b keeps the new one.
func appendTo(b *bytes.Buffer, resp *Response) {
	*b = *bytes.NewBuffer(resp.Append(b.AvailableBuffer()))
}

// encodeLarge encodes a body of known size, once for all responses that share it.
func (m *Mux) encodeLarge(ctx context.Context, a *answer, r *Request, resp *Response) (err error) {
	type name struct {
		same            any
		pretty, newline bool
	}
	pretty := r.pretty && a.contentType == jsonType
	key := name{resp.Same, pretty, pretty && r.newline}
	if key.same == nil {
		key.same = resp
	}
	size := resp.Size
	if pretty {
		size += size / 8
	}
	if r.room > 0 && int64(size) > r.room {
		a.size = int64(size)
		return nil
	}
	a.large, err = m.unread.encoded(ctx, key, size, func(b *bytes.Buffer) error {
		if !pretty {
			appendTo(b, resp)
			return nil
		}
		plain := m.unread.buffer(resp.Size)
		defer m.unread.keep(plain)
		appendTo(plain, resp)
		return indentInto(b, plain.Bytes(), r)
	})
	if err != nil {
		return err
	}
	a.shared = a.large.shared
	a.body = a.shared.raw
	if resp.Keep != nil && !pretty {
		a.large.keep()
		resp.Keep(a.shared)
	}
	return nil
}

// encodeJSON encodes v like encoding/json, including HTML escapes, because this is Consul's format.
func encodeJSON(a *answer, r *Request, v any) error {
	if b, ok := v.(bool); ok && !r.newline {
		if a.body = []byte("false"); b {
			a.body = []byte("true")
		}
		return nil
	}
	a.pooled = buffers.Get().(*bytes.Buffer)
	a.pooled.Reset()
	e := json.NewEncoder(a.pooled)
	if r.pretty {
		e.SetIndent("", "    ")
	}
	if err := e.Encode(v); err != nil {
		a.release()
		return err
	}
	a.body = a.pooled.Bytes()
	if !r.newline {
		a.body = a.body[:len(a.body)-1] // Encode adds a newline
	}
	return nil
}

// indent indents a body that is already JSON.
func indent(a *answer, r *Request) error {
	into := buffers.Get().(*bytes.Buffer)
	into.Reset()
	if err := indentInto(into, a.body, r); err != nil {
		return err
	}
	a.release()
	a.pooled, a.body, a.shared = into, into.Bytes(), nil
	return nil
}

func indentInto(into *bytes.Buffer, body []byte, r *Request) error {
	err := json.Indent(into, body, "", "    ")
	if r.newline {
		into.WriteByte('\n')
	}
	return err
}
