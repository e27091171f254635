package httpapi

import (
	"bytes"
	"compress/gzip"
	"io"
	"net/http"
	"runtime"
	"strconv"
	"strings"
	"sync"

	"github.com/ctl-sh/ctl/internal/util/cpulimit"
)

// gzipPool compresses whole bodies. A compressor needs almost a megabyte, so compressors are reused and their number is
// bounded by the CPU count. If all are in use, the body is sent uncompressed.
type gzipPool struct {
	slots chan struct{}
	idle  *sync.Pool
}

type gzipEncoder struct {
	w   *gzip.Writer
	out bytes.Buffer
}

func newGzipPool() gzipPool {
	return gzipPool{
		slots: make(chan struct{}, 2*runtime.GOMAXPROCS(0)),
		idle: &sync.Pool{New: func() any {
			w, err := gzip.NewWriterLevel(nil, gzip.BestSpeed)
			if err != nil {
				panic(err) // cannot happen: the level is a constant
			}
			return &gzipEncoder{w: w}
		}},
	}
}

// tryCompress returns the compressed body, which must be released after use, or nil if the body should
// be sent uncompressed.
func (p gzipPool) tryCompress(body []byte) *gzipEncoder {
	select {
	case p.slots <- struct{}{}:
	default:
		return nil
	}
	defer func() { <-p.slots }()
	if len(body) >= cpuIntensiveBytes {
		turn, ok := cpulimit.TryAcquire()
		if !ok {
			return nil
		}
		defer turn.Release()
	}
	gz := p.idle.Get().(*gzipEncoder)
	gz.out.Reset()
	gz.w.Reset(&gz.out)
	_, err := gz.w.Write(body)
	if cerr := gz.w.Close(); err != nil || cerr != nil {
		return nil // cannot happen: the buffer accepts all data
	}
	return gz
}

func (p gzipPool) release(gz *gzipEncoder) {
	if gz.out.Cap() <= maxPooledBody {
		p.idle.Put(gz)
	}
}

// streamGzip compresses a stream; every stream has its own.
type streamGzip struct{ *gzip.Writer }

func newStreamGzip(w io.Writer) *streamGzip { return &streamGzip{gzip.NewWriter(w)} }

// acceptsGzip reports whether the client accepts gzip, by name or by "*", with a q-value above zero.
func acceptsGzip(h http.Header) bool {
	anything := false
	for _, v := range h["Accept-Encoding"] {
		if v == "gzip" {
			return true
		}
		for coding := range strings.SplitSeq(v, ",") {
			name, params, _ := strings.Cut(coding, ";")
			switch name = strings.TrimSpace(name); {
			case strings.EqualFold(name, "gzip"):
				return parseQValue(params) > 0
			case name == "*":
				anything = parseQValue(params) > 0
			}
		}
	}
	return anything
}

func parseQValue(params string) float64 {
	q, ok := strings.CutPrefix(strings.ToLower(strings.ReplaceAll(params, " ", "")), "q=")
	if !ok {
		return 1
	}
	w, err := strconv.ParseFloat(q, 64)
	if err != nil {
		return 1
	}
	return w
}
