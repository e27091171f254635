package httpapi

import (
	"context"
	"io"
	"maps"
	"net/http"
	"strconv"
	"sync"
	"time"
)

const (
	// minGzipBytes is the minimum size of a body that is compressed.
	minGzipBytes = 1400
	// pieceBytes is the part of a large body that is written with one deadline.
	pieceBytes = 64 << 10
	// flushPause is the maximum time that data of a stream stays in a buffer.
	flushPause = 200 * time.Millisecond
)

func (m *Mux) setStatic(h http.Header) {
	for i := range m.static {
		h[m.static[i].key] = m.static[i].values
	}
}

// fields sets headers with canonical names, with a single allocation for all slices.
type fields struct {
	h      http.Header
	values []string
}

func (f *fields) set(key, value string) {
	f.values = append(f.values, value)
	n := len(f.values)
	f.h[key] = f.values[n-1 : n : n]
}

// each calls set for every header of the response itself.
func (a *answer) each(set func(key, value string)) {
	if a.contentType != "" {
		set("Content-Type", a.contentType)
	}
	if a.meta != nil {
		set("X-Consul-Index", strconv.FormatUint(max(a.meta.Index, 1), 10))
		set("X-Consul-Knownleader", strconv.FormatBool(a.meta.KnownLeader))
		set("X-Consul-Lastcontact", strconv.FormatInt(a.meta.LastContact.Milliseconds(), 10))
		set("X-Consul-Query-Backend", "blocking-query")
		if a.meta.Restored > 0 {
			set("X-Ctl-Restore-Index", strconv.FormatUint(a.meta.Restored, 10))
		}
		if a.consistency {
			set("X-Consul-Effective-Consistency", a.meta.Mode.String())
		}
	}
	if a.hidden {
		set("X-Consul-Results-Filtered-By-Acls", "true")
	}
	if a.incomplete {
		set("X-Ctl-Incomplete", "true")
	}
	if a.cache != "" {
		set("X-Cache", a.cache)
	}
	if a.location != "" {
		set("Location", a.location)
	}
	if a.allow != "" {
		set("Allow", a.allow)
	}
	if a.contentType == textType { // texts may contain input of the client
		set("X-Content-Type-Options", "nosniff")
	}
}

// lines encodes the response's headers for forwarding.
func (a *answer) lines() string {
	b := make([]byte, 0, 256)
	a.each(func(key, value string) { b = appendLine(b, key, value) })
	for key, values := range a.header {
		for _, v := range values {
			b = appendLine(b, key, v)
		}
	}
	return string(b) + a.wire
}

// write sends the response and releases its buffer. It ignores errors, because the client may have
// disconnected.
func (m *Mux) write(w http.ResponseWriter, r *http.Request, a *answer) {
	defer a.release()
	h := w.Header()
	m.setStatic(h)
	f := fields{h: h, values: make([]string, 0, 8)}
	a.each(f.set)
	if _, browser := r.Header["Accept-Language"]; browser {
		f.set("Cache-Control", "no-store") // values and tokens must not remain on the browser's disk
	}
	maps.Copy(h, a.header)
	if a.wire != "" {
		setLines(h, a.wire)
	}
	if a.close {
		f.set("Connection", "close")
	}
	if a.unread {
		// Without it net/http does not allow reading after the response has begun.
		_ = http.NewResponseController(w).EnableFullDuplex()
	}
	if a.stream != nil {
		m.writeStream(w, r, a)
		return
	}
	body := a.body
	if len(body) >= LargeBytes && a.large == nil {
		a.large = m.unread.add(body)
	}
	if len(body) >= minGzipBytes && acceptsGzip(r.Header) && h["Content-Encoding"] == nil {
		if a.shared != nil {
			body = a.shared.compressed(m.gzips)
			if a.large != nil && a.large.shared == a.shared && len(body) != len(a.body) {
				a.large.resize(int64(cap(a.body) + len(body)))
			}
		} else if gz := m.gzips.compress(body); gz != nil {
			defer m.gzips.release(gz)
			body = gz.out.Bytes()
		}
		if len(body) != len(a.body) {
			f.set("Content-Encoding", "gzip")
		}
	}
	if len(body) > 1024 || a.unread { // net/http sets the length of short bodies itself, unless they are flushed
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
	if len(body) < LargeBytes {
		_, _ = w.Write(body)
		return
	}
	m.unread.send(w, body, m.cfg.BodyIdleTimeout)
}

// writeStream sends the output of a.stream until it ends, the client disconnects or the agent
// stops.
func (m *Mux) writeStream(w http.ResponseWriter, r *http.Request, a *answer) {
	ctx, cancel := untilStop(r.Context())
	defer cancel()
	ctx, end := context.WithCancel(ctx)
	out := &streamWriter{w: w, rc: http.NewResponseController(w), idle: m.cfg.BodyIdleTimeout, failed: end}
	if acceptsGzip(r.Header) && a.contentType != GzipType && !m.anonymous(r) { // a compressor takes almost a megabyte
		w.Header().Set("Content-Encoding", "gzip")
		out.gz = newStreamGzip(w)
	}
	w.WriteHeader(a.status)
	out.flush()
	var flusher sync.WaitGroup
	flusher.Go(func() { out.flushEvery(ctx, flushPause) })
	err := a.stream(ctx, out)
	end()
	flusher.Wait()
	out.finish()
	if err != nil && r.Context().Err() == nil {
		m.log.Warn("stream ended", "path", r.URL.Path, "error", err)
		// The status was sent. Only a broken connection shows the client that data is missing.
		panic(http.ErrAbortHandler)
	}
}

// GzipType is the Content-Type of data that is compressed already.
const GzipType = "application/x-gzip"

// streamWriter serialises a stream's writes and the flushes of its timer.
type streamWriter struct {
	rc     *http.ResponseController
	idle   time.Duration
	failed func() // called when the client has disconnected or does not read

	mu    sync.Mutex
	w     io.Writer
	gz    *streamGzip // nil without compression
	dirty bool
}

// Write implements io.Writer.
func (s *streamWriter) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	_ = s.rc.SetWriteDeadline(time.Now().Add(s.idle))
	s.dirty = true
	var n int
	var err error
	if s.gz != nil {
		n, err = s.gz.Write(b)
	} else {
		n, err = s.w.Write(b)
	}
	if err != nil {
		s.failed()
	}
	return n, err
}

// Flush implements Flusher.
func (s *streamWriter) Flush() { s.flush() }

func (s *streamWriter) flush() {
	s.mu.Lock()
	defer s.mu.Unlock()
	_ = s.rc.SetWriteDeadline(time.Now().Add(s.idle))
	s.dirty = false
	if s.gz != nil {
		if s.gz.Flush() != nil {
			s.failed()
			return
		}
	}
	if s.rc.Flush() != nil {
		s.failed()
	}
}

func (s *streamWriter) flushEvery(ctx context.Context, pause time.Duration) {
	t := time.NewTicker(pause)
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

func (s *streamWriter) finish() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.gz != nil {
		_ = s.gz.Close()
	}
	_ = s.rc.SetWriteDeadline(time.Time{})
}
