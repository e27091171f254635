package httpapi

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Request is a handler's input. The handler owns it, but must not modify its maps.
type Request struct {
	// Method and Path (percent-decoded) are those of the client's request.
	Method, Path string
	// Query contains the query parameters; nil if there are none. Flags like "recurse" have an
	// empty value: use Has.
	Query url.Values
	// Header contains all headers on the agent that received the request. A forwarded request
	// contains only those in forwardedHeaders.
	Header http.Header
	// Body is the whole body, at most Route.MaxBody bytes; nil if there is none.
	Body []byte
	// Reader contains the body if Route.StreamBody is set.
	Reader io.Reader
	// Options are the parsed datacenter, token and read options. The token is the one that applies:
	// that of the request, or the default of the receiving agent.
	Options query.Options
	// RemoteAddr is the client's address: host:port, or "@" or a path for a unix socket. It is kept
	// when the request is forwarded.
	RemoteAddr string
	// Agent is the node name of the agent that received the request. It is kept when the request is
	// forwarded, and empty if an older agent forwarded it.
	Agent string

	pretty           bool  // indent JSON
	maxResponseBytes int64 // largest response body that the requesting agent accepts; 0 is unlimited
	newline          bool  // add a newline to JSON
	wildcard         string
	value            string
	hidden           bool // see Visible
	audited          bool // the receiving agent audits the request
	decoded          any  // see SetDecoded

	usageKey, usageService string // see CountFor
}

// Visible returns allowed, which is whether the token may read a row of the response, and records whether any row was
// hidden. Handlers call it for every row that may be hidden, before applying the client's filter; otherwise the client
// could use filters to infer the contents of hidden rows. If the request has a token and rows were hidden, a response
// header says so.
func (r *Request) Visible(allowed bool) bool {
	r.hidden = r.hidden || !allowed
	return allowed
}

// PathValue returns the value of the pattern's wildcard with that name, or "" for another name.
func (r *Request) PathValue(name string) string {
	if name != r.wildcard {
		return ""
	}
	return r.value
}

// Has reports whether the query parameter is present, with or without a value.
func (r *Request) Has(param string) bool { return r.Query.Has(param) }

// isBlocking reports whether the request waits for a change.
func (r *Request) isBlocking() bool { return r.Options.MinIndex > 0 || r.Query.Get("hash") != "" }

// TranslateOutsideParam is the query parameter that agents with translate_wan_addrs add to requests. Its value is their
// datacenter.
const TranslateOutsideParam = "translate-outside"

// NeedsWANAddresses reports whether objects in datacenter must be returned with their WAN addresses.
func (r *Request) NeedsWANAddresses(datacenter string) bool {
	from := r.Query.Get(TranslateOutsideParam)
	return from != "" && !strings.EqualFold(from, datacenter)
}

// DecodeBody decodes the JSON body into v, with the rules of encoding/json: field names are
// case-insensitive. It fails as BadRequest, with the text that clients expect, if the body is
// empty, invalid or, unless lenient, contains unknown fields.
func (r *Request) DecodeBody(v any, lenient bool) error {
	return r.decodeBody("Request decode failed", v, lenient)
}

// DecodeStrict is like DecodeBody without lenient, for routes whose errors start with another prefix.
func (r *Request) DecodeStrict(prefix string, v any) error { return r.decodeBody(prefix, v, false) }

func (r *Request) decodeBody(prefix string, v any, lenient bool) error {
	d := json.NewDecoder(bytes.NewReader(r.Body))
	if !lenient {
		d.DisallowUnknownFields()
	}
	if err := d.Decode(v); err != nil {
		return failure.Newf(failure.BadRequest, "%s: %w", prefix, err)
	}
	r.SetDecoded(v)
	return nil
}

// SetDecoded records the decoded request body for the audit log. DecodeBody calls it.
func (r *Request) SetDecoded(v any) { r.decoded = v }
