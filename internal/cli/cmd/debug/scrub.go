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

// redaction records the location and kind of a removed secret, never the secret itself.
type redaction struct {
	File  string
	Place string // a path in JSON, or "line N"
	What  string
}

// scrubber removes secrets from text and records where they were. When in doubt, it removes. It is safe for concurrent
// use.
type scrubber struct {
	mu           sync.Mutex
	knownSecrets []string // secrets that are removed wherever they occur
	redactions   []redaction
}

// redactionPlaceholder returns the text that replaces a secret.
func redactionPlaceholder(kind string) string { return "[removed: " + kind + "]" }

// A scrubRule finds a secret by its context. The second capture group is removed.
type scrubRule struct {
	kind    string
	pattern func() *regexp.Regexp
}

// secretValuePattern matches the value after a secret's name: either quoted, with quotes escaped if it is nested in
// another string, or up to the first delimiter.
const secretValuePattern = `("(?:[^"\\]|\\.)*"|\\+"(?:[^"\\]|\\\\)*\\+"|'[^']*'|\\*["']?[^\s"',;&|)\]}\\]+)`

var scrubRules = []scrubRule{
	{"cookie", lazyregexp.New(`(?i)\b((?:set-)?cookie["'\\]*\s*[:=]\s*)(.+)`)},
	{"authorization", lazyregexp.New(`(?i)(authorization["'\\]*\s*[:=]\s*["'\\\[]*)((?:(?:basic|bearer|digest|negotiate)\s+)?[^\s"'\\\]]+)`)},
	{"bearer token", lazyregexp.New(`(?i)\b(bearer\s+)([A-Za-z0-9._~+/=-]{8,})`)},
	{"password in a URL", lazyregexp.New(`(://[^\s/:@"']*:)([^\s/@"']+)@`)},
	{"flag with a secret", lazyregexp.New(`(?i)(--?(?:token|encrypt|password|secret|http-auth)\s+)` + secretValuePattern)},
	{"named secret", lazyregexp.New(`(?i)((?:tokens?|secrets?|secret[_-]?id|passw(?:or)?d|passphrase|encrypt|(?:private|api|access|secret|encrypt|encryption|gossip)[_-]?key|key[_-]?material|credentials?)["'\\]*\s*[:=]\s*)` + secretValuePattern)},
}

var (
	privateKey   = lazyregexp.New(`(?s)-----BEGIN [A-Z0-9 ]*PRIVATE KEY(?: BLOCK)?-----.*?(?:-----END [A-Z0-9 ]*PRIVATE KEY(?: BLOCK)?-----|$)`)
	keyEnd       = lazyregexp.New(`-----END [A-Z0-9 ]*PRIVATE KEY(?: BLOCK)?-----`)
	keyLine      = lazyregexp.New(`^[\s|]*[A-Za-z0-9+/=]*\s*$|^\s*(?:Proc-Type|DEK-Info):`)
	keyLineInLog = lazyregexp.New(`[A-Za-z0-9+/]{16,}={0,2}\s*$`)
	base64Run    = lazyregexp.New(`[A-Za-z0-9+/]+={0,2}`)
)

func (s *scrubber) recordAndGetPlaceholder(file, location, kind string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := (redaction{file, location, kind}); !slices.Contains(s.redactions[max(0, len(s.redactions)-8):], r) {
		s.redactions = append(s.redactions, r)
	}
	return redactionPlaceholder(kind)
}

// addKnownSecret makes the scrubber remove secret wherever it occurs from now on. Short values are ignored,
// because they also occur in ordinary text.
func (s *scrubber) addKnownSecret(secret string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(secret) >= 12 && !slices.Contains(s.knownSecrets, secret) {
		s.knownSecrets = append(s.knownSecrets, secret)
	}
}

func (s *scrubber) scrubText(file, location, text string) string {
	text = privateKey().ReplaceAllStringFunc(text, func(string) string { return s.recordAndGetPlaceholder(file, location, "private key") })
	s.mu.Lock()
	known := s.knownSecrets
	s.mu.Unlock()
	for _, secret := range known {
		if strings.Contains(text, secret) {
			text = strings.ReplaceAll(text, secret, s.recordAndGetPlaceholder(file, location, "known secret"))
		}
	}
	for _, r := range scrubRules {
		text = s.applyRule(r, file, location, text)
	}
	return base64Run().ReplaceAllStringFunc(text, func(run string) string {
		if !looksLikeGossipKey(run) {
			return run
		}
		return s.recordAndGetPlaceholder(file, location, "key in base64")
	})
}

func (s *scrubber) applyRule(r scrubRule, file, location, text string) string {
	var out strings.Builder
	at := 0
	for _, m := range r.pattern().FindAllStringSubmatchIndex(text, -1) {
		secret := text[m[4]:m[5]]
		if bare := strings.Trim(secret, `"'\`); bare == "" || bare == agentRedactedValue || strings.HasPrefix(bare, "[removed:") {
			continue
		}
		out.WriteString(text[at:m[4]])
		out.WriteString(s.recordAndGetPlaceholder(file, location, r.kind))
		at = m[5]
	}
	return out.String() + text[at:]
}

// agentRedactedValue is the agent's own placeholder for secrets.
const agentRedactedValue = "hidden"

// looksLikeGossipKey reports whether text looks like 16, 24 or 32 bytes in base64. 24 bytes are 32
// characters without padding, so these must also contain mixed characters.
func looksLikeGossipKey(text string) bool {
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

// scrubJSON returns a JSON document without secrets, indented. Invalid JSON is treated as text.
func (s *scrubber) scrubJSON(file string, data []byte) []byte {
	decoder := json.NewDecoder(bytes.NewReader(data))
	decoder.UseNumber()
	var document any
	if err := decoder.Decode(&document); err != nil || decoder.More() {
		return []byte(s.scrubText(file, "line 1", string(data)))
	}
	out, err := json.MarshalIndent(s.scrubValue(file, "", document, false), "", "  ")
	if err != nil { // cannot fail: it was decoded from JSON
		return []byte(s.scrubText(file, "line 1", string(data)))
	}
	return append(out, '\n')
}

// scrubValue returns v without secrets. isSecret is true if v's field name denotes a secret.
func (s *scrubber) scrubValue(file, location string, v any, isSecret bool) any {
	switch v := v.(type) {
	case map[string]any:
		for _, name := range slices.Sorted(maps.Keys(v)) {
			at := strings.TrimPrefix(location+"."+name, ".")
			childIsSecret := isSecret || isSecretFieldName(name)
			if _, object := v[name].(map[string]any); object && !isSecret && strings.HasSuffix(normalizeFieldName(name), "encrypt") {
				childIsSecret = false // auto_encrypt contains settings, not a key
			}
			v[name] = s.scrubValue(file, at, v[name], childIsSecret)
		}
	case []any:
		for i := range v {
			v[i] = s.scrubValue(file, fmt.Sprintf("%s[%d]", location, i), v[i], isSecret)
		}
	case json.Number:
		if isSecret {
			return s.recordAndGetPlaceholder(file, location, "named secret")
		}
	case string:
		switch {
		case v == "" || v == agentRedactedValue:
		case isSecret:
			if strings.ContainsAny(v, "0123456789") {
				s.addKnownSecret(v)
			}
			return s.recordAndGetPlaceholder(file, location, "named secret")
		default:
			return s.scrubText(file, location, v)
		}
	}
	return v
}

// normalizeFieldName lowercases name and strips its separators.
func normalizeFieldName(name string) string {
	return strings.NewReplacer("_", "", "-", "", ".", "", " ", "").Replace(strings.ToLower(name))
}

// isSecretFieldName reports whether the JSON value with this name is a secret. All headers count as
// secrets.
func isSecretFieldName(name string) bool {
	name = normalizeFieldName(name)
	for _, suffix := range []string{
		"token", "tokens", "secret", "secrets", "secretid", "password", "passwd", "passphrase", "encrypt", "encryptkey",
		"encryptionkey", "gossipkey", "privatekey", "apikey", "accesskey", "secretkey", "keymaterial", "credential", "credentials",
		"authorization", "cookie", "header", "headers",
	} {
		if strings.HasSuffix(name, suffix) {
			return true
		}
	}
	return false
}

// lineScrubber removes secrets line by line, including private keys that span several lines.
type lineScrubber struct {
	s     *scrubber
	file  string
	n     int
	inKey bool
}

func (l *lineScrubber) scrubLine(line string) string {
	l.n++
	location := fmt.Sprintf("line %d", l.n)
	if l.inKey {
		end := keyEnd().FindStringIndex(line)
		switch {
		case end != nil:
			l.inKey = false
			return l.s.recordAndGetPlaceholder(l.file, location, "private key") + l.s.scrubText(l.file, location, line[end[1]:])
		case keyLine().MatchString(line):
			return l.s.recordAndGetPlaceholder(l.file, location, "private key")
		case keyLineInLog().MatchString(line):
			line = keyLineInLog().ReplaceAllLiteralString(line, l.s.recordAndGetPlaceholder(l.file, location, "private key"))
			return l.s.scrubText(l.file, location, line)
		}
		l.inKey = false
	}
	for _, m := range privateKey().FindAllString(line, -1) {
		l.inKey = !keyEnd().MatchString(m)
	}
	return l.s.scrubText(l.file, location, line)
}
