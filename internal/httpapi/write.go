package httpapi

import (
	"context"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

const (
	// minGzipBytes is the minimum size of a body that is compressed.
	minGzipBytes = 1400
	// writeChunkBytes is how much of a large body is written under one deadline.
	writeChunkBytes = 64 << 10
	// flushInterval is the maximum time that stream data stays buffered.
	flushInterval = 200 * time.Millisecond
)

// respondToClient audits, logs and sends the response to a client's request, and records its metrics.
func (m *Mux) respondToClient(x *exchange, a *encodedResponse) {
	r := x.r
	if x.streamedBody != nil {
		x.streamedBody.closeConnIfUnread(a)
	}
	a.adjustErrorForClient(r.Method)
	x.audit.finishWithResponse(a)
	m.logRequest(r.Context(), "request finished", r.Method, r.URL.Path, r.RemoteAddr, a, x.start)
	m.countResponse(x, a)
	m.writeResponse(x.w, r, a)
	if x.route != nil {
		x.route.observe.Observe(a.status, time.Since(x.start))
	}
	if a.bodyUnread {
		flushAndDiscardBody(x.w, r)
	}
}

// respondToAgent logs the response to an agent's request, records its metrics and returns its wire form. The body's
// buffer is not returned to the pool, because it has yet to be sent.
func (m *Mux) respondToAgent(ctx context.Context, x *exchange, a *encodedResponse) *WireResponse {
	if x.route != nil {
		x.route.observe.Observe(a.status, time.Since(x.start))
	}
	m.countResponse(x, a)
	msg := "internal request finished"
	if x.hops > 0 {
		msg = "forwarded request finished"
	}
	m.logRequest(ctx, msg, x.wire.Method, x.wire.Path, x.wire.RemoteAddr, a, x.start)
	if a.stream != nil {
		a = textResponse(http.StatusNotImplemented, "streaming requests cannot be forwarded; connect to the agent directly")
	}
	if a.oversizeBytes > 0 {
		return &WireResponse{Size: a.oversizeBytes}
	}
	resp := &WireResponse{
		Status: a.status,
		Header: a.encodeHeaderLines(),
		Body:   a.body,
		Object: a.object,
	}
	if a.failed {
		resp.Kind = uint8(a.kind)
	}
	return resp
}

func (m *Mux) setStaticHeaders(h http.Header) {
	for i := range m.staticHeaders {
		h[m.staticHeaders[i].key] = m.staticHeaders[i].values
	}
}

// headerSetter sets headers with canonical names, using one allocation for all value slices.
type headerSetter struct {
	h      http.Header
	values []string
}

func (f *headerSetter) set(key, value string) {
	f.values = append(f.values, value)
	n := len(f.values)
	f.h[key] = f.values[n-1 : n : n]
}

// forEachDerivedHeader calls set for every header derived from the response's fields.
func (a *encodedResponse) forEachDerivedHeader(set func(key, value string)) {
	if a.contentType != "" {
		set("Content-Type", a.contentType)
	}
	if a.meta != nil {
		set(api.IndexHeader, strconv.FormatUint(max(a.meta.Index, 1), 10))
		set(api.KnownLeaderHeader, strconv.FormatBool(a.meta.KnownLeader))
		set(api.LastContactHeader, strconv.FormatInt(a.meta.LastContact.Milliseconds(), 10))
		set("X-Consul-Query-Backend", "blocking-query")
		if a.meta.Restored > 0 {
			set(api.RestoreIndexHeader, strconv.FormatUint(a.meta.Restored, 10))
		}
		if a.consistency {
			set("X-Consul-Effective-Consistency", a.meta.Mode.String())
		}
	}
	if a.hidden {
		set(api.FilteredHeader, "true")
	}
	if a.incomplete {
		set(api.IncompleteHeader, "true")
	}
	if a.cacheMiss {
		set(api.CacheHeader, cacheMiss)
	}
	if a.location != "" {
		set("Location", a.location)
	}
	if a.allow != "" {
		set("Allow", a.allow)
	}
	if a.contentType == textType { // the text may echo client input
		set("X-Content-Type-Options", "nosniff")
	}
}

// encodeHeaderLines encodes the response's headers for forwarding.
func (a *encodedResponse) encodeHeaderLines() string {
	b := make([]byte, 0, 256)
	a.forEachDerivedHeader(func(key, value string) { b = appendHeaderLine(b, key, value) })
	for key, values := range a.header {
		for _, v := range values {
			b = appendHeaderLine(b, key, v)
		}
	}
	return string(b) + a.wireHeader
}

// writeResponse sends the response and releases its buffer. It ignores errors, because the client may have
// disconnected.
func (m *Mux) writeResponse(w http.ResponseWriter, r *http.Request, a *encodedResponse) {
	defer a.release()
	h := w.Header()
	m.setStaticHeaders(h)
	f := headerSetter{h: h, values: make([]string, 0, 8)}
	a.forEachDerivedHeader(f.set)
	if _, browser := r.Header["Accept-Language"]; browser {
		f.set("Cache-Control", "no-store") // values and tokens must not remain on the browser's disk
	}
	maps.Copy(h, a.header)
	setHeaderLines(h, a.wireHeader)
	if a.close {
		f.set("Connection", "close")
	}
	if a.bodyUnread {
		// Without it net/http does not allow reading after the response has begun.
		_ = http.NewResponseController(w).EnableFullDuplex()
	}
	if a.stream != nil {
		m.writeStream(w, r, a)
		return
	}
	body := a.body
	if len(body) >= LargeBodyBytes && a.large == nil {
		a.large = m.budget.trackEncodedBody(body)
	}
	if len(body) >= minGzipBytes && acceptsGzip(r.Header) && h["Content-Encoding"] == nil {
		if a.shared != nil {
			body = a.shared.gzipOnceOrRaw(m.gzips)
			if a.large != nil && a.large.shared == a.shared && len(body) != len(a.body) {
				a.large.setAccountedSize(int64(cap(a.body) + len(body)))
			}
		} else if gz := m.gzips.tryCompress(body); gz != nil {
			defer m.gzips.release(gz)
			body = gz.out.Bytes()
		}
		if len(body) != len(a.body) {
			f.set("Content-Encoding", "gzip")
		}
	}
	if len(body) > 1024 || a.bodyUnread { // net/http sets the length of short bodies itself, unless they are flushed
		f.set("Content-Length", strconv.Itoa(len(body)))
	}
	if a.status != http.StatusOK || len(body) == 0 {
		w.WriteHeader(a.status)
	}
	m.writeBody(w, body)
}

// writeBody sends a large body with deadlines, so that a client that stops reading does not keep it
// in memory.
func (m *Mux) writeBody(w http.ResponseWriter, body []byte) {
	if len(body) < LargeBodyBytes {
		_, _ = w.Write(body)
		return
	}
	m.budget.writeInChunks(w, body, m.cfg.BodyIdleTimeout)
}

// writeStream sends the output of a.stream until it returns, the client disconnects or the agent shuts down.
func (m *Mux) writeStream(w http.ResponseWriter, r *http.Request, a *encodedResponse) {
	ctx, cancel := withCancelOnShutdown(r.Context())
	defer cancel()
	ctx, cancelStream := context.WithCancel(ctx)
	out := &streamWriter{w: w, rc: http.NewResponseController(w), idleTimeout: m.cfg.BodyIdleTimeout, onError: cancelStream}
	out.count = a.countStream
	if acceptsGzip(r.Header) && a.contentType != GzipType && !m.lacksTokenWithACLs(r) { // a compressor takes almost a megabyte
		w.Header().Set("Content-Encoding", "gzip")
		out.gz = newStreamGzip(w)
	}
	w.WriteHeader(a.status)
	out.flush()
	var flusher sync.WaitGroup
	flusher.Go(func() { out.flushEvery(ctx, flushInterval) })
	err := a.stream(ctx, out)
	cancelStream()
	flusher.Wait()
	out.close()
	if err != nil && r.Context().Err() == nil {
		m.log.Warn("streaming response aborted", "path", r.URL.Path, "error", err)
		// The status was already sent. Only aborting the connection tells the client that data is missing.
		panic(http.ErrAbortHandler)
	}
}

// GzipType is the Content-Type of data that is compressed already.
const GzipType = "application/x-gzip"

// streamWriter serializes a stream's writes and its periodic flushes.
type streamWriter struct {
	rc          *http.ResponseController
	idleTimeout time.Duration
	onError     func()          // called when the client has disconnected or does not read
	count       func(bytes int) // may be nil

	mu    sync.Mutex
	w     io.Writer
	gz    *streamGzip // nil without compression
	dirty bool
}

// Write implements io.Writer.
func (s *streamWriter) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	_ = s.rc.SetWriteDeadline(time.Now().Add(s.idleTimeout))
	s.dirty = true
	if s.count != nil {
		s.count(len(b))
	}
	var n int
	var err error
	if s.gz != nil {
		n, err = s.gz.Write(b)
	} else {
		n, err = s.w.Write(b)
	}
	if err != nil {
		s.onError()
	}
	return n, err
}

// Flush implements Flusher.
func (s *streamWriter) Flush() { s.flush() }

func (s *streamWriter) flush() {
	s.mu.Lock()
	defer s.mu.Unlock()
	_ = s.rc.SetWriteDeadline(time.Now().Add(s.idleTimeout))
	s.dirty = false
	if s.gz != nil {
		if s.gz.Flush() != nil {
			s.onError()
			return
		}
	}
	if s.rc.Flush() != nil {
		s.onError()
	}
}

func (s *streamWriter) flushEvery(ctx context.Context, interval time.Duration) {
	t := time.NewTicker(interval)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
		s.mu.Lock()
		dirty := s.dirty
		s.mu.Unlock()
		if dirty {
			s.flush()
		}
	}
}

func (s *streamWriter) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.gz != nil {
		_ = s.gz.Close()
	}
	_ = s.rc.SetWriteDeadline(time.Time{})
}

// logRequest logs a response before it is sent; internal errors are logged at level Error. The
// query is never logged, because it may contain a token.
func (m *Mux) logRequest(ctx context.Context, msg, method, path, remoteAddr string, a *encodedResponse, start time.Time) {
	level := slog.LevelDebug
	if a.failed && a.kind == failure.Internal {
		level = slog.LevelError
	}
	if !m.log.Enabled(ctx, level) {
		return
	}
	attrs := []slog.Attr{
		slog.String("method", method), slog.String("path", redactACLPath(path)), slog.String("from", remoteAddr),
		slog.Int("status", a.status), slog.Duration("latency", time.Since(start)),
	}
	if a.failed {
		attrs = append(attrs, slog.String("error", string(a.body)))
	}
	m.log.LogAttrs(ctx, level, msg, attrs...)
}

// redactACLPath returns path in a form that is safe to log. IDs are removed from token paths: old clients send secrets
// there, and users mistake secrets for accessors.
func redactACLPath(path string) string {
	const acl = "/v1/acl/"
	if kind, id, _ := strings.Cut(strings.TrimPrefix(path, acl), "/"); id != "" && strings.HasPrefix(path, acl) {
		return acl + kind + "/…"
	}
	return path
}
