package httpserver

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"
)

// Response is an http.ResponseWriter without net/http, for the connection of a parked request. The header must contain the
// length of large bodies. End must be called at the end.
type Response struct {
	to     io.Writer
	old    bool // the client uses HTTP/1.0
	close  bool
	header http.Header
	status int
	body   []byte // until the length is known
	sent   bool   // the header was sent
	failed bool
}

// NewResponse returns a response to r, which is written to a Link or a buffer.
func NewResponse(to io.Writer, r *http.Request) *Response {
	return &Response{to: to, old: !r.ProtoAtLeast(1, 1), close: r.Close, header: http.Header{}}
}

// Header implements http.ResponseWriter.
func (w *Response) Header() http.Header { return w.header }

// WriteHeader implements http.ResponseWriter.
func (w *Response) WriteHeader(status int) { w.status = status }

// SetWriteDeadline is used by http.ResponseController.
func (w *Response) SetWriteDeadline(t time.Time) error {
	if c, ok := w.to.(*Link); ok {
		return c.SetWriteDeadline(t)
	}
	return nil
}

// Write implements http.ResponseWriter.
func (w *Response) Write(b []byte) (int, error) {
	switch {
	case w.sent:
		return w.send(b)
	case w.header["Content-Length"] != nil:
		w.sent = true
		head := w.head()
		n, err := w.send(append(head, b...))
		return max(n-len(head), 0), err
	default:
		w.body = append(w.body, b...)
		return len(b), nil
	}
}

func (w *Response) send(b []byte) (int, error) {
	n, err := w.to.Write(b)
	w.failed = w.failed || err != nil
	return n, err
}

// head returns the first line and the header.
func (w *Response) head() []byte {
	status := w.status
	if status == 0 {
		status = http.StatusOK
	}
	w.header.Set("Date", time.Now().UTC().Format(http.TimeFormat))
	version := "HTTP/1.1"
	switch {
	case w.close:
		w.header.Set("Connection", "close")
	case w.old:
		w.header.Set("Connection", "keep-alive") // otherwise the client waits for the end of the connection
	}
	if w.old {
		version = "HTTP/1.0"
	}
	b := bytes.NewBuffer(make([]byte, 0, 1024))
	fmt.Fprintf(b, "%s %03d %s\r\n", version, status, http.StatusText(status))
	_ = w.header.Write(b) // a Buffer does not fail
	b.WriteString("\r\n")
	return b.Bytes()
}

// End sends what was not sent yet. It returns false if the response could not be sent completely.
func (w *Response) End() bool {
	if !w.sent {
		w.header.Set("Content-Length", strconv.Itoa(len(w.body)))
		_, _ = w.Write(w.body) // failed contains the result
	}
	return !w.failed
}
