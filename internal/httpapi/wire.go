package httpapi

import (
	"net/http"
	"strings"
)

//go:generate go tool -modfile=../../scripts/tools/go.mod msgp -file wire.go -o wire_gen.go -io=false -tests=false

// WireRequest is an HTTP request that one agent forwards to another.
type WireRequest struct {
	Method string `msg:"m"`
	// Path is percent-encoded, as in the client's request.
	Path     string `msg:"p"`
	RawQuery string `msg:"q,omitempty"`
	// Header contains the headers of the request that are in forwardedHeaders, one per line.
	Header     string `msg:"h,omitempty"`
	Body       []byte `msg:"b,omitempty"`
	RemoteAddr string `msg:"r,omitempty"`
	// Token is the secret that applies; the receiver does not add a default.
	Token string `msg:"t,omitempty"`
	// Hops is the number of agents that have forwarded the request.
	Hops uint8 `msg:"n"`
	// Agent is the node name of the agent that received the request from the client.
	Agent string `msg:"g,omitempty"`
	// Pretty requests indented JSON, because of ?pretty or the receiving agent's configuration.
	Pretty bool `msg:"i,omitempty"`
	// FromAgent marks requests that an agent makes on its own behalf. Client rate limits do not apply to them.
	FromAgent bool `msg:"w,omitempty"`
	// MaxResponseBytes is the largest response body, in bytes, that the requesting agent has memory for; 0 is
	// unlimited. If the body is larger, the response carries its size instead.
	MaxResponseBytes int64 `msg:"o,omitempty"`
	// Audit requests WireResponse.Object.
	Audit bool `msg:"au,omitempty"`
	// Remote means that Agent is in another datacenter. The first server that the request reaches there sets it.
	Remote bool `msg:"x,omitempty"`

	// From is set by the receiver and never transmitted. All other fields are claims by the sender, which may be a
	// compromised client host: only Token may be used for authorization.
	From Origin `msg:"-"`
	// UseCache lets the [Cache] serve a request of the local agent like a client's. It is never transmitted.
	UseCache bool `msg:"-"`
}

// IsWrite reports whether running the request twice may have a different effect than running it once.
func (r *WireRequest) IsWrite() bool { return r.Method != http.MethodGet }

// WireResponse is the complete response to a forwarded request.
type WireResponse struct {
	Status int `msg:"s"`
	// Header contains the response's headers, one per line, which the receiving agent copies.
	// Headers that an agent adds to every response are not included.
	Header string `msg:"h,omitempty"`
	Body   []byte `msg:"b,omitempty"`
	// Kind is the failure.Kind of an error response, zero otherwise.
	Kind uint8 `msg:"k,omitempty"`
	// Size, if not 0, is the approximate size of a body that was not sent because it exceeds
	// the request's MaxResponseBytes. The message is then not a response.
	Size int64 `msg:"z,omitempty"`
	// Object contains the object names from the decoded request body, for the audit log; see Config.Describe.
	Object string `msg:"ob,omitempty"`

	sending *inFlightBody // counts Body until it is sent; nil if it is not counted
}

// ParseHeader returns the headers of the response. The caller owns the result.
func (r *WireResponse) ParseHeader() http.Header { return parseHeaderLines(r.Header) }

// forwardedHeaders are the request headers that a handler on a server can use.
var forwardedHeaders = [...]string{"Accept", "Cache-Control", "Content-Type", "X-Forwarded-For"}

func encodeForwardedHeaders(h http.Header) string {
	var b []byte
	for _, key := range forwardedHeaders {
		if v := firstHeaderValue(h, key); v != "" {
			b = appendHeaderLine(b, key, v)
		}
	}
	return string(b)
}

// appendHeaderLine appends a header. A value with a line break is omitted, because it could not be
// distinguished from two headers.
func appendHeaderLine(b []byte, key, value string) []byte {
	if strings.ContainsAny(value, "\r\n") {
		return b
	}
	b = append(b, key...)
	b = append(b, ':', ' ')
	b = append(b, value...)
	return append(b, '\n')
}

// setHeaderLines copies header lines to h, replacing existing headers with the same names. Lines with the
// same name must be adjacent. The values share the string that was received.
func setHeaderLines(h http.Header, lines string) {
	if lines == "" {
		return
	}
	values := make([]string, 0, 8)
	previous := ""
	for line := range strings.SplitSeq(lines, "\n") {
		key, value, ok := strings.Cut(line, ": ")
		if !ok {
			continue
		}
		if key == previous {
			h[key] = append(h[key], value)
			continue
		}
		previous = key
		values = append(values, value)
		n := len(values)
		h[key] = values[n-1 : n : n]
	}
}

func parseHeaderLines(lines string) http.Header {
	h := make(http.Header)
	setHeaderLines(h, lines)
	return h
}
