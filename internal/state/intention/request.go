package intention

import (
	"regexp"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/entry"
)

// Request is an HTTP request without a JSON Web Token.
type Request struct {
	Method string
	// Path is the path as the client sends it, perhaps with a query string.
	Path string
	// Header contains the values by name. Names are case-insensitive.
	Header map[string][]string
}

// AuthorizeRequest evaluates an HTTP request from a service. The intention's first matching permission decides; if none
// matches, the default does, not the next intention.
func (r *Rules) AuthorizeRequest(source string, q Request) Decision {
	i := r.matchIntention(source, "")
	if i == nil {
		return Decision{Allow: r.Allow}
	}
	d := Decision{Allow: r.Allow, Intention: i}
	n := entry.RequestNormalization{}
	if r.Normalization != nil {
		n = *r.Normalization
	}
	req, problem := normalizeRequest(q, n)
	if problem == "" && RequiresJWT(i.JWT) {
		problem = missingJWTReason(i.JWT)
	}
	if problem != "" {
		return Decision{Intention: i, Problem: problem}
	}
	if len(i.Permissions) == 0 {
		d.Allow = i.Action == api.IntentionAllow
		return d
	}
	for n, p := range i.Permissions {
		matches, err := req.matchesPermission(p)
		if err != nil { // proxies reject such a rule, too
			return Decision{Intention: i, Permission: n + 1, Problem: err.Error()}
		}
		switch {
		case matches && RequiresJWT(p.JWT): // the next permission must not allow what this one protects
			return Decision{Intention: i, Permission: n + 1, Problem: missingJWTReason(p.JWT)}
		case matches:
			return Decision{Allow: p.Action == api.IntentionAllow, Intention: i, Permission: n + 1}
		}
	}
	return d
}

// missingJWTReason returns the reason why a request without a JWT is denied.
func missingJWTReason(j *entry.IntentionJWT) string {
	var names []string
	for _, p := range j.Providers {
		names = append(names, p.Name)
	}
	return "requests require a JWT from " + strings.Join(names, " or ")
}

// normalizedRequest is a request in the form that permissions are compared with.
type normalizedRequest struct {
	method, path string
	header       map[string]string // by name in lower case
}

// normalizeRequest returns the normalized request, or the reason why proxies reject it. This is the only place where a
// path is decoded: permissions never see the one that the client sent.
func normalizeRequest(q Request, n entry.RequestNormalization) (normalizedRequest, string) {
	path, problem := NormalizePath(q.Path, n)
	if problem != "" {
		return normalizedRequest{}, problem
	}
	s := normalizedRequest{method: q.Method, path: path, header: map[string]string{}}
	for name, values := range q.Header {
		if strings.Contains(name, "_") {
			switch n.HeadersWithUnderscoresAction {
			case "REJECT_REQUEST":
				return normalizedRequest{}, "header name " + name + " contains an underscore"
			case "DROP_HEADER":
				continue
			}
		}
		name = toLowerASCII(name)
		if old, ok := s.header[name]; ok {
			values = append([]string{old}, values...)
		}
		s.header[name] = strings.Join(values, ",")
	}
	return s, ""
}

// matchesPermission reports whether the request meets all conditions of a permission, except for JWTs. It fails for an
// invalid regular expression.
func (s *normalizedRequest) matchesPermission(p *entry.Permission) (bool, error) {
	h := p.HTTP
	if h == nil {
		return true, nil
	}
	if len(h.Methods) > 0 && !slices.Contains(h.Methods, s.method) ||
		h.PathExact != "" && s.path != h.PathExact ||
		!strings.HasPrefix(s.path, h.PathPrefix) {
		return false, nil
	}
	if h.PathRegex != "" {
		if ok, err := regexpMatchesFully(h.PathRegex, s.path); !ok || err != nil {
			return false, err
		}
	}
	for i := range h.Header {
		if ok, err := s.matchesHeader(&h.Header[i]); !ok || err != nil {
			return false, err
		}
	}
	return true, nil
}

// matchesHeader reports whether a request meets a condition about a header. A missing header meets no condition about
// its value, not even an inverted one, as in Envoy.
func (s *normalizedRequest) matchesHeader(m *entry.HeaderMatch) (bool, error) {
	value, present := s.header[toLowerASCII(m.Name)]
	if m.Present {
		return present != m.Invert, nil
	}
	if !present {
		return false, nil
	}
	if m.Regex != "" {
		ok, err := regexpMatchesFully(m.Regex, value)
		return ok != m.Invert, err
	}
	fold := func(text string) string { return text }
	if m.IgnoreCase {
		fold = toLowerASCII
	}
	value = fold(value)
	ok := m.Exact != "" && value == fold(m.Exact) ||
		m.Prefix != "" && strings.HasPrefix(value, fold(m.Prefix)) ||
		m.Suffix != "" && strings.HasSuffix(value, fold(m.Suffix)) ||
		m.Contains != "" && strings.Contains(value, fold(m.Contains))
	return ok != m.Invert, nil
}

func regexpMatchesFully(expression, text string) (bool, error) {
	e, err := regexp.Compile(expression)
	if err != nil {
		return false, err
	}
	e.Longest()
	at := e.FindStringIndex(text)
	return at != nil && at[0] == 0 && at[1] == len(text), nil
}

func toLowerASCII(text string) string {
	b := []byte(text)
	for i, c := range b {
		if 'A' <= c && c <= 'Z' {
			b[i] = c + 'a' - 'A'
		}
	}
	return string(b)
}
