package httpserver

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"
)

// ResponseWriter is an http.ResponseWriter for a parked request's connection, independent of net/http's server. The
// header must contain the length of a large body. Finish must be called last.
type ResponseWriter struct {
	dst        io.Writer
	http10     bool // the client uses HTTP/1.0
	close      bool
	header     http.Header
	status     int
	body       []byte // buffered until the length is known
	headerSent bool
	failed     bool
}

// NewResponseWriter returns a writer for the response to r. dst is a ParkableConn or a buffer.
func NewResponseWriter(dst io.Writer, r *http.Request) *ResponseWriter {
	return &ResponseWriter{dst: dst, http10: !r.ProtoAtLeast(1, 1), close: r.Close, header: http.Header{}}
}

// Header implements http.ResponseWriter.
func (w *ResponseWriter) Header() http.Header { return w.header }

// WriteHeader implements http.ResponseWriter.
func (w *ResponseWriter) WriteHeader(status int) { w.status = status }

// SetWriteDeadline is used by http.ResponseController.
func (w *ResponseWriter) SetWriteDeadline(t time.Time) error {
	if c, ok := w.dst.(*ParkableConn); ok {
		return c.SetWriteDeadline(t)
	}
	return nil
}

// Write implements http.ResponseWriter.
func (w *ResponseWriter) Write(b []byte) (int, error) {
	switch {
	case w.headerSent:
		return w.writeRaw(b)
	case w.header["Content-Length"] != nil:
		w.headerSent = true
		head := w.encodeHeader()
		n, err := w.writeRaw(append(head, b...))
		return max(n-len(head), 0), err
	default:
		w.body = append(w.body, b...)
		return len(b), nil
	}
}

func (w *ResponseWriter) writeRaw(b []byte) (int, error) {
	n, err := w.dst.Write(b)
	w.failed = w.failed || err != nil
	return n, err
}

// encodeHeader returns the status line and the header.
func (w *ResponseWriter) encodeHeader() []byte {
	status := w.status
	if status == 0 {
		status = http.StatusOK
	}
	w.header.Set("Date", time.Now().UTC().Format(http.TimeFormat))
	version := "HTTP/1.1"
	switch {
	case w.close:
		w.header.Set("Connection", "close")
	case w.http10:
		w.header.Set("Connection", "keep-alive") // otherwise the client waits for the connection to close
	}
	if w.http10 {
		version = "HTTP/1.0"
	}
	b := bytes.NewBuffer(make([]byte, 0, 1024))
	fmt.Fprintf(b, "%s %03d %s\r\n", version, status, http.StatusText(status))
	_ = w.header.Write(b) // a Buffer does not fail
	b.WriteString("\r\n")
	return b.Bytes()
}

// Finish sends any buffered data. It returns false if the response could not be sent completely.
func (w *ResponseWriter) Finish() bool {
	if !w.headerSent {
		w.header.Set("Content-Length", strconv.Itoa(len(w.body)))
		_, _ = w.Write(w.body) // the result is recorded in failed
	}
	return !w.failed
}
