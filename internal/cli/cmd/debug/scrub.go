package debug

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"

	"github.com/ctl-sh/ctl/internal/util/lazyregexp"
)

// removal records the place and kind of a removed secret, never the secret itself.
type removal struct {
	File  string
	Place string // a path in JSON, or "line N"
	What  string
}

// scrubber removes secrets from texts and records where they were. In case of doubt it removes
// text. It may be used concurrently.
type scrubber struct {
	mu    sync.Mutex
	known []string // secrets that are removed wherever they occur
	found []removal
}

// placeholder returns the text that replaces a secret.
func placeholder(what string) string { return "[removed: " + what + "]" }

// A rule finds a secret by the text around it: the match of its second group is removed.
type rule struct {
	what    string
	pattern func() *regexp.Regexp
}

// value matches a secret after its name: in quotes, which may be escaped if the text is inside
// another string, or up to the first character that cannot be part of it.
const value = `("(?:[^"\\]|\\.)*"|\\+"(?:[^"\\]|\\\\)*\\+"|'[^']*'|\\*["']?[^\s"',;&|)\]}\\]+)`

var rules = []rule{
	{"cookie", lazyregexp.New(`(?i)\b((?:set-)?cookie["'\\]*\s*[:=]\s*)(.+)`)},
	{"authorization", lazyregexp.New(`(?i)(authorization["'\\]*\s*[:=]\s*["'\\\[]*)((?:(?:basic|bearer|digest|negotiate)\s+)?[^\s"'\\\]]+)`)},
	{"bearer token", lazyregexp.New(`(?i)\b(bearer\s+)([A-Za-z0-9._~+/=-]{8,})`)},
	{"password in a URL", lazyregexp.New(`(://[^\s/:@"']*:)([^\s/@"']+)@`)},
	{"flag with a secret", lazyregexp.New(`(?i)(--?(?:token|encrypt|password|secret|http-auth)\s+)` + value)},
	{"named secret", lazyregexp.New(`(?i)((?:tokens?|secrets?|secret[_-]?id|passw(?:or)?d|passphrase|encrypt|(?:private|api|access|secret|encrypt|encryption|gossip)[_-]?key|key[_-]?material|credentials?)["'\\]*\s*[:=]\s*)` + value)},
}

var (
	privateKey   = lazyregexp.New(`(?s)-----BEGIN [A-Z0-9 ]*PRIVATE KEY(?: BLOCK)?-----.*?(?:-----END [A-Z0-9 ]*PRIVATE KEY(?: BLOCK)?-----|$)`)
	keyEnd       = lazyregexp.New(`-----END [A-Z0-9 ]*PRIVATE KEY(?: BLOCK)?-----`)
	keyLine      = lazyregexp.New(`^[\s|]*[A-Za-z0-9+/=]*\s*$|^\s*(?:Proc-Type|DEK-Info):`)
	keyLineInLog = lazyregexp.New(`[A-Za-z0-9+/]{16,}={0,2}\s*$`)
	base64Run    = lazyregexp.New(`[A-Za-z0-9+/]+={0,2}`)
)

func (s *scrubber) note(file, place, what string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := (removal{file, place, what}); !slices.Contains(s.found[max(0, len(s.found)-8):], r) {
		s.found = append(s.found, r)
	}
	return placeholder(what)
}

// know makes the scrubber remove secret wherever it occurs from now on. Short values are ignored,
// because they also occur in ordinary text.
func (s *scrubber) know(secret string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(secret) >= 12 && !slices.Contains(s.known, secret) {
		s.known = append(s.known, secret)
	}
}

// text returns text without secrets.
func (s *scrubber) text(file, place, text string) string {
	text = privateKey().ReplaceAllStringFunc(text, func(string) string { return s.note(file, place, "private key") })
	s.mu.Lock()
	known := s.known
	s.mu.Unlock()
	for _, secret := range known {
		if strings.Contains(text, secret) {
			text = strings.ReplaceAll(text, secret, s.note(file, place, "known secret"))
		}
	}
	for _, r := range rules {
		text = s.apply(r, file, place, text)
	}
	return base64Run().ReplaceAllStringFunc(text, func(run string) string {
		if !gossipKey(run) {
			return run
		}
		return s.note(file, place, "key in base64")
	})
}

func (s *scrubber) apply(r rule, file, place, text string) string {
	var out strings.Builder
	at := 0
	for _, m := range r.pattern().FindAllStringSubmatchIndex(text, -1) {
		secret := text[m[4]:m[5]]
		if bare := strings.Trim(secret, `"'\`); bare == "" || bare == hidden || strings.HasPrefix(bare, "[removed:") {
			continue
		}
		out.WriteString(text[at:m[4]])
		out.WriteString(s.note(file, place, r.what))
		at = m[5]
	}
	return out.String() + text[at:]
}

// hidden is the text by which the agent itself replaces secrets.
const hidden = "hidden"

// gossipKey reports whether text looks like 16, 24 or 32 bytes in base64. 24 bytes are 32
// characters without padding, so these must also contain mixed characters.
func gossipKey(text string) bool {
	padding := len(text) - len(strings.TrimRight(text, "="))
	switch len(text) {
	case 24:
		return padding == 2
	case 44:
		return padding == 1
	case 32:
		return padding == 0 && strings.ContainsAny(text, "0123456789+/") &&
			strings.ToLower(text) != text && strings.ToUpper(text) != text
	}
	return false
}

// json returns a JSON document without secrets, indented. Invalid JSON is treated as text.
func (s *scrubber) json(file string, data []byte) []byte {
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber()
	var document any
	if err := decoder.Decode(&document); err != nil || decoder.More() {
		return []byte(s.text(file, "line 1", string(data)))
	}
	out, err := json.MarshalIndent(s.walk(file, "", document, false), "", "  ")
	if err != nil { // cannot fail: it was decoded from JSON
		return []byte(s.text(file, "line 1", string(data)))
	}
	return append(out, '\n')
}

// walk returns v without secrets; secret is true if the name of v is that of a secret.
func (s *scrubber) walk(file, place string, v any, secret bool) any {
	switch v := v.(type) {
	case map[string]any:
		for _, name := range slices.Sorted(maps.Keys(v)) {
			at := strings.TrimPrefix(place+"."+name, ".")
			below := secret || secretName(name)
			if _, object := v[name].(map[string]any); object && !secret && strings.HasSuffix(plain(name), "encrypt") {
				below = false // auto_encrypt contains settings, not a key
			}
			v[name] = s.walk(file, at, v[name], below)
		}
	case []any:
		for i := range v {
			v[i] = s.walk(file, fmt.Sprintf("%s[%d]", place, i), v[i], secret)
		}
	case json.Number:
		if secret {
			return s.note(file, place, "named secret")
		}
	case string:
		switch {
		case v == "" || v == hidden:
		case secret:
			if strings.ContainsAny(v, "0123456789") {
				s.know(v)
			}
			return s.note(file, place, "named secret")
		default:
			return s.text(file, place, v)
		}
	}
	return v
}

// plain normalises a name, so that all its spellings are equal.
func plain(name string) string {
	return strings.NewReplacer("_", "", "-", "", ".", "", " ", "").Replace(strings.ToLower(name))
}

// secretName reports whether the JSON value with this name is a secret. All headers count as
// secrets.
func secretName(name string) bool {
	name = plain(name)
	for _, end := range []string{
		"token", "tokens", "secret", "secrets", "secretid", "password", "passwd", "passphrase", "encrypt", "encryptkey",
		"encryptionkey", "gossipkey", "privatekey", "apikey", "accesskey", "secretkey", "keymaterial", "credential", "credentials",
		"authorization", "cookie", "header", "headers",
	} {
		if strings.HasSuffix(name, end) {
			return true
		}
	}
	return false
}

// lines removes secrets line by line, including private keys that span several lines.
type lines struct {
	s     *scrubber
	file  string
	n     int
	inKey bool
}

func (l *lines) scrub(line string) string {
	l.n++
	place := fmt.Sprintf("line %d", l.n)
	if l.inKey {
		end := keyEnd().FindStringIndex(line)
		switch {
		case end != nil:
			l.inKey = false
			return l.s.note(l.file, place, "private key") + l.s.text(l.file, place, line[end[1]:])
		case keyLine().MatchString(line):
			return l.s.note(l.file, place, "private key")
		case keyLineInLog().MatchString(line):
			line = keyLineInLog().ReplaceAllLiteralString(line, l.s.note(l.file, place, "private key"))
			return l.s.text(l.file, place, line)
		}
		l.inKey = false
	}
	for _, m := range privateKey().FindAllString(line, -1) {
		l.inKey = !keyEnd().MatchString(m)
	}
	return l.s.text(l.file, place, line)
}
