package intention

import (
	"regexp"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/api/entry"
)

// Request is an HTTP request without a JSON Web Token.
type Request struct {
	Method string
	// Path is the path as the client sends it, perhaps with a query string.
	Path string
	// Header contains the values by name. Names are compared without letter case.
	Header map[string][]string
}

// Request decides about an HTTP request from a service. The first matching permission of the intention decides; if none
// matches, the default does, not the next intention.
func (r *Rules) Request(source string, q Request) Decision {
	i := r.find(source, "")
	if i == nil {
		return Decision{Allow: r.Allow}
	}
	d := Decision{Allow: r.Allow, Intention: i}
	n := entry.RequestNormalization{}
	if r.Normalization != nil {
		n = *r.Normalization
	}
	seen, problem := normalize(q, n)
	if problem == "" && NeedsToken(i.JWT) {
		problem = problemToken(i.JWT)
	}
	if problem != "" {
		return Decision{Intention: i, Problem: problem}
	}
	if len(i.Permissions) == 0 {
		d.Allow = i.Action == Allow
		return d
	}
	for n, p := range i.Permissions {
		matches, err := seen.meets(p)
		if err != nil { // proxies refuse such a rule, too
			return Decision{Intention: i, Permission: n + 1, Problem: err.Error()}
		}
		switch {
		case matches && NeedsToken(p.JWT): // the next permission must not allow what this one protects
			return Decision{Intention: i, Permission: n + 1, Problem: problemToken(p.JWT)}
		case matches:
			return Decision{Allow: p.Action == Allow, Intention: i, Permission: n + 1}
		}
	}
	return d
}

// problemToken is the reason why a request without a JSON Web Token is refused.
func problemToken(j *entry.IntentionJWT) string {
	var names []string
	for _, p := range j.Providers {
		names = append(names, p.Name)
	}
	return "requests need a JSON Web Token of " + strings.Join(names, " or ")
}

// seen is a request in the form that permissions are compared with.
type seen struct {
	method, path string
	header       map[string]string // by name in lower case
}

// normalize returns the normal form of a request, or the reason why proxies refuse it. This is the only place where a path
// is decoded: permissions never see the one that the client sent.
func normalize(q Request, n entry.RequestNormalization) (seen, string) {
	path, problem := Path(q.Path, n)
	if problem != "" {
		return seen{}, problem
	}
	s := seen{method: q.Method, path: path, header: map[string]string{}}
	for name, values := range q.Header {
		if strings.Contains(name, "_") {
			switch n.HeadersWithUnderscoresAction {
			case "REJECT_REQUEST":
				return seen{}, "the name of the header " + name + " contains an underscore"
			case "DROP_HEADER":
				continue
			}
		}
		name = lower(name)
		if old, ok := s.header[name]; ok {
			values = append([]string{old}, values...)
		}
		s.header[name] = strings.Join(values, ",")
	}
	return s, ""
}

// meets reports whether a request meets all conditions of a permission, except for its tokens. It fails for an invalid regular
// expression.
func (s *seen) meets(p *entry.Permission) (bool, error) {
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
		if ok, err := whole(h.PathRegex, s.path); !ok || err != nil {
			return false, err
		}
	}
	for i := range h.Header {
		if ok, err := s.has(&h.Header[i]); !ok || err != nil {
			return false, err
		}
	}
	return true, nil
}

// has reports whether a request meets a condition about a header. A missing header meets no condition about its value, not
// even an inverted one, as in Envoy.
func (s *seen) has(m *entry.HeaderMatch) (bool, error) {
	value, present := s.header[lower(m.Name)]
	if m.Present {
		return present != m.Invert, nil
	}
	if !present {
		return false, nil
	}
	if m.Regex != "" {
		ok, err := whole(m.Regex, value)
		return ok != m.Invert, err
	}
	same := func(text string) string { return text }
	if m.IgnoreCase {
		same = lower
	}
	value = same(value)
	ok := m.Exact != "" && value == same(m.Exact) ||
		m.Prefix != "" && strings.HasPrefix(value, same(m.Prefix)) ||
		m.Suffix != "" && strings.HasSuffix(value, same(m.Suffix)) ||
		m.Contains != "" && strings.Contains(value, same(m.Contains))
	return ok != m.Invert, nil
}

// whole reports whether a regular expression matches all of a text.
func whole(expression, text string) (bool, error) {
	e, err := regexp.Compile(expression)
	if err != nil {
		return false, err
	}
	e.Longest()
	at := e.FindStringIndex(text)
	return at != nil && at[0] == 0 && at[1] == len(text), nil
}

// lower returns a text with ASCII letters in lower case.
func lower(text string) string {
	b := []byte(text)
	for i, c := range b {
		if 'A' <= c && c <= 'Z' {
			b[i] = c + 'a' - 'A'
		}
	}
	return string(b)
}
