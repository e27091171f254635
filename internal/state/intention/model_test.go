package intention_test

import (
	"encoding/json"
	"flag"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/state/intention"
)

var (
	modelCases = flag.Int("cases", 20_000, "number of random cases of each test that uses a model")
	modelSeed  = flag.Uint64("seed", 1, "seed of the random cases")
)

func pick[T any](r *rand.Rand, from ...T) T { return from[r.IntN(len(from))] }

// randomEntries returns the intentions of some destinations.
func randomEntries(t *testing.T, r *rand.Rand) (all []*entry.ServiceIntentions) {
	t.Helper()
	for _, destination := range []string{"a", "b", "*"} {
		if r.IntN(3) == 0 {
			continue
		}
		e := &entry.ServiceIntentions{Head: entry.Head{Kind: entry.KindServiceIntentions, Name: destination}}
		for _, n := range r.Perm(4)[:1+r.IntN(4)] {
			e.Sources = append(e.Sources, &entry.Source{Name: []string{"a", "b", "c", "*"}[n], Action: pick(r, "allow", "deny")})
			if s := e.Sources[len(e.Sources)-1]; destination != "*" && r.IntN(3) == 0 {
				s.Action, s.Permissions = "", randomPermissions(r)
			}
		}
		if err := entry.NormalizeAndValidate(e); err != nil {
			t.Fatal(err)
		}
		all = append(all, e)
	}
	return all
}

// modelMatchSource returns the source that decides, as the documentation describes: an exact destination beats the
// wildcard, then an exact source does.
func modelMatchSource(entries []*entry.ServiceIntentions, source, destination string) *entry.Source {
	for _, d := range []string{destination, "*"} {
		for _, s := range []string{source, "*"} {
			for _, e := range entries {
				for _, x := range e.Sources {
					if e.Name == d && x.Name == s {
						return x
					}
				}
			}
		}
	}
	return nil
}

func rulesFor(entries []*entry.ServiceIntentions, destination string, allow bool) *intention.Rules {
	r := &intention.Rules{Allow: allow}
	for _, e := range entries {
		if intention.NameMatches(e.Name, destination) {
			r.Intentions = append(r.Intentions, intention.FromEntry(e, 1, 2)...)
		}
	}
	intention.Sort(r.Intentions)
	return r
}

// TestPrecedenceAgreesWithModel compares random intentions with the model. The long form is make long intentions.
func TestPrecedenceAgreesWithModel(t *testing.T) {
	t.Parallel()
	t.Logf("seed %d", *modelSeed)
	r := rand.New(rand.NewPCG(*modelSeed, 0))
	for range *modelCases {
		entries, allow := randomEntries(t, r), r.IntN(2) == 0
		source, destination := pick(r, "a", "b", "c", "d", "*"), pick(r, "a", "b", "c")
		got := rulesFor(entries, destination, allow).AuthorizeConnection(source)
		want := allow
		decides := modelMatchSource(entries, source, destination)
		if decides != nil {
			want = decides.Action == "allow"
		}
		if got.Allow != want || (got.Intention == nil) != (decides == nil) || decides != nil && got.Intention.SourceName != decides.Name {
			t.Fatalf("%s -> %s with %s, default %t: %+v, want %t by %+v", source, destination, toJSON(entries), allow, got, want, decides)
		}
	}
}

func toJSON(v any) string {
	b, _ := json.Marshal(v)
	return string(b)
}

// pathFragments are parts of paths with which clients try to get around rules.
var pathFragments = []string{
	"/", "/", "/", "//", "a", "b", "admin", ".", "..", "/..", "/../", "/./", "%2e", "%2E%2e", "%252e", "%2f", "%2F", "%5c", `\`, `\..\`, "%61", "%41",
	"A", "%7e", "%", "%2", "%zz", "%00", "?", "?x=/admin", "#", ";", ";x=/..", "%3f", "%3F/..", "%23", " ", "\x00", "é", "%c3%a9", "%20", ":", "@", "...",
}

func randomPath(r *rand.Rand) string {
	path := pick(r, "/", "/", "/", "/", "")
	for range r.IntN(8) {
		path += pick(r, pathFragments...)
	}
	return path
}

func randomNormalization(r *rand.Rand) *entry.RequestNormalization {
	if r.IntN(2) == 0 {
		return nil
	}
	return &entry.RequestNormalization{
		InsecureDisablePathNormalization: r.IntN(4) == 0,
		MergeSlashes:                     r.IntN(2) == 0,
		PathWithEscapedSlashesAction:     pick(r, "", "KEEP_UNCHANGED", "REJECT_REQUEST", "UNESCAPE_AND_REDIRECT", "UNESCAPE_AND_FORWARD"),
		HeadersWithUnderscoresAction:     pick(r, "", "ALLOW", "REJECT_REQUEST", "DROP_HEADER"),
	}
}

func randomPermissions(r *rand.Rand) (all []*entry.Permission) {
	for range 1 + r.IntN(3) {
		h := &entry.PermissionHTTP{}
		switch r.IntN(4) {
		case 0:
			h.PathExact = pick(r, "/", "/a", "/admin", "/a/", "/a//b", "/admin/..", "/%2e", "/a%2fb", "/~")
		case 1:
			h.PathPrefix = pick(r, "/", "/a", "/admin", "/admin/", "/b", "/A")
		case 2:
			h.PathRegex = pick(r, "/a.*", "/(a|admin)", "/[^/]*", ".*b", "/a|/b", "/.*(admin)?")
		}
		if r.IntN(3) == 0 || h.PathExact+h.PathPrefix+h.PathRegex == "" {
			h.Methods = pick(r, []string{"GET"}, []string{"POST", "PUT"}, []string{"GET", "DELETE"})
		}
		for range r.IntN(3) {
			h.Header = append(h.Header, randomHeaderMatch(r))
		}
		all = append(all, &entry.Permission{Action: pick(r, "allow", "deny"), HTTP: h})
	}
	return all
}

var values = []string{"", "a", "A", "ab", "aB", "ba", "b"}

func randomHeaderMatch(r *rand.Rand) entry.HeaderMatch {
	m := entry.HeaderMatch{Name: pick(r, "x", "X", "x_y"), Invert: r.IntN(3) == 0}
	value := pick(r, values[1:]...)
	switch r.IntN(6) {
	case 0:
		m.Present = true
	case 1:
		m.Regex = pick(r, "a", "a.*", "a|ab", ".*b")
	case 2:
		m.Exact, m.IgnoreCase = value, r.IntN(2) == 0
	case 3:
		m.Prefix, m.IgnoreCase = value, r.IntN(2) == 0
	case 4:
		m.Suffix, m.IgnoreCase = value, r.IntN(2) == 0
	case 5:
		m.Contains, m.IgnoreCase = value, r.IntN(2) == 0
	}
	return m
}

// modelPath returns the path that proxies compare, or false if they reject the request. Unlike the implementation, it
// does RFC 3986 step by step: it moves segment after segment from the input to the output.
func modelPath(path string, n entry.RequestNormalization) (string, bool) {
	path = regexp.MustCompile(`(?s)\?.*`).ReplaceAllString(path, "")
	if !regexp.MustCompile(`^/([!"$&-~]|%[0-9a-fA-F]{2})*$`).MatchString(path) || strings.Contains(path, "%00") {
		return "", false
	}
	slashes := regexp.MustCompile(`(?i)%2f|%5c`)
	if slashes.MatchString(path) {
		switch {
		case n.PathWithEscapedSlashesAction == "REJECT_REQUEST":
			return "", false
		case strings.HasPrefix(n.PathWithEscapedSlashesAction, "UNESCAPE"):
			path = regexp.MustCompile(`(?i)%5c`).ReplaceAllString(regexp.MustCompile(`(?i)%2f`).ReplaceAllString(path, "/"), `\`)
		}
	}
	if !n.InsecureDisablePathNormalization {
		path = regexp.MustCompile(`%[0-9a-fA-F]{2}`).ReplaceAllStringFunc(path, func(escape string) string {
			var c rune
			_, _ = fmt.Sscanf(escape, "%%%02x", &c)
			if regexp.MustCompile(`^[a-zA-Z0-9._~-]$`).MatchString(string(c)) {
				return string(c)
			}
			return escape
		})
		in, out := strings.ReplaceAll(path, `\`, "/"), ""
		for in != "" {
			switch {
			case strings.HasPrefix(in, "/./"):
				in = in[2:]
			case in == "/.":
				in = "/"
			case strings.HasPrefix(in, "/../"), in == "/..":
				in = "/" + strings.TrimPrefix(in[3:], "/")
				out = out[:max(strings.LastIndex(out, "/"), 0)]
			default:
				end := strings.Index(in[1:], "/") + 1
				if end == 0 {
					end = len(in)
				}
				out, in = out+in[:end], in[end:]
			}
		}
		path = out
	}
	for n.MergeSlashes && strings.Contains(path, "//") {
		path = strings.ReplaceAll(path, "//", "/")
	}
	return path, true
}

// modelHeader reports whether a header with the values meets a condition. It turns all conditions into regular
// expressions.
func modelHeader(m entry.HeaderMatch, values []string) bool {
	if m.Present {
		return (values != nil) != m.Invert
	}
	if values == nil {
		return false
	}
	q := regexp.QuoteMeta
	expression := map[bool]string{true: m.Regex}[m.Regex != ""]
	switch {
	case m.Exact != "":
		expression = q(m.Exact)
	case m.Prefix != "":
		expression = q(m.Prefix) + ".*"
	case m.Suffix != "":
		expression = ".*" + q(m.Suffix)
	case m.Contains != "":
		expression = ".*" + q(m.Contains) + ".*"
	}
	if m.IgnoreCase {
		expression = "(?i:" + expression + ")"
	}
	return cachedRegexp("^(?:"+expression+")$").MatchString(strings.Join(values, ",")) != m.Invert
}

var compiled = map[string]*regexp.Regexp{}

func cachedRegexp(expression string) *regexp.Regexp {
	if compiled[expression] == nil {
		compiled[expression] = regexp.MustCompile(expression)
	}
	return compiled[expression]
}

// modelRequest decides with the first permission that matches.
func modelRequest(s *entry.Source, allow bool, q intention.Request, n entry.RequestNormalization) bool {
	path, ok := modelPath(q.Path, n)
	header := map[string][]string{}
	for name, values := range q.Header {
		if strings.Contains(name, "_") && n.HeadersWithUnderscoresAction == "REJECT_REQUEST" {
			ok = false
		}
		if !strings.Contains(name, "_") || n.HeadersWithUnderscoresAction != "DROP_HEADER" {
			header[strings.ToLower(name)] = values
		}
	}
	if !ok {
		return false
	}
	if s.Action != "" {
		return s.Action == "allow"
	}
	for _, p := range s.Permissions {
		h := p.HTTP
		matches := len(h.Methods) == 0 || slices.Contains(h.Methods, q.Method)
		switch {
		case h.PathExact != "":
			matches = matches && path == h.PathExact
		case h.PathPrefix != "":
			matches = matches && cachedRegexp("^"+regexp.QuoteMeta(h.PathPrefix)).MatchString(path)
		case h.PathRegex != "":
			matches = matches && cachedRegexp("^(?:"+h.PathRegex+")$").MatchString(path)
		}
		for _, m := range h.Header {
			matches = matches && modelHeader(m, header[strings.ToLower(m.Name)])
		}
		if matches {
			return p.Action == "allow"
		}
	}
	return allow
}

// TestRequestsAgreeWithModel compares random permissions and requests with hostile paths with the model.
func TestRequestsAgreeWithModel(t *testing.T) {
	r := rand.New(rand.NewPCG(*modelSeed, 1))
	allowed, rejected := 0, 0
	for range *modelCases {
		s := &entry.Source{Name: "web", Permissions: randomPermissions(r)}
		e := &entry.ServiceIntentions{Head: entry.Head{Kind: entry.KindServiceIntentions, Name: "a"}, Sources: []*entry.Source{s}}
		if err := entry.NormalizeAndValidate(e); err != nil {
			t.Fatalf("%s: %v", toJSON(e), err)
		}
		q := intention.Request{Method: pick(r, "GET", "POST", "PUT", "get"), Path: randomPath(r), Header: map[string][]string{}}
		for _, name := range []string{"x", "x_y"} {
			if r.IntN(2) == 0 {
				q.Header[pick(r, name, strings.ToUpper(name))] = pick(r, []string{pick(r, values...)}, []string{pick(r, values...), "b"})
			}
		}
		rules := rulesFor([]*entry.ServiceIntentions{e}, "a", r.IntN(2) == 0)
		rules.Normalization = randomNormalization(r)
		n := entry.RequestNormalization{}
		if rules.Normalization != nil {
			n = *rules.Normalization
		}
		got, want := rules.AuthorizeRequest("web", q), modelRequest(s, rules.Allow, q, n)
		if got.Allow != want {
			t.Fatalf("%s with %s, default %t, %s: %+v, want %t", toJSON(q), toJSON(s), rules.Allow, toJSON(n), got, want)
		}
		if got.Allow {
			allowed++
		}
		if got.Problem != "" {
			rejected++
		}
	}
	if allowed < *modelCases/10 || rejected > *modelCases*8/10 {
		t.Errorf("of %d requests %d were allowed and %d invalid: the test says little", *modelCases, allowed, rejected)
	}
}

// FuzzPath checks that the normal form of a path has one spelling and leads nowhere else.
func FuzzPath(f *testing.F) {
	for _, p := range append(pathFragments, "/a/%2e%2e/%2E/b", "/%252e%252e/a", `/a\..\b`, "//..//a") {
		f.Add(p, false)
		f.Add("/"+p, true)
	}
	f.Fuzz(func(t *testing.T, path string, merge bool) {
		n := entry.RequestNormalization{MergeSlashes: merge}
		normal, problem := intention.NormalizePath(path, n)
		if problem != "" {
			return
		}
		if again, problem := intention.NormalizePath(normal, n); again != normal || problem != "" {
			t.Errorf("Path(%q) = %q, whose normal form is %q (%s)", path, normal, again, problem)
		}
		if s := normal + "/"; s[0] != '/' || strings.Contains(s, "/../") || strings.Contains(s, "/./") || strings.ContainsAny(s, `?#\`) {
			t.Errorf("Path(%q) = %q", path, normal)
		}
		if want, ok := modelPath(path, n); !ok || want != normal {
			t.Errorf("Path(%q) = %q, want %q", path, normal, want)
		}
	})
}
