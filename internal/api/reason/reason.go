// Package reason derives a short reason from the output of a health check, for tables and logs:
// "500 connection pool exhausted" from an HTTP response, "connection refused" from a failed connection.
//
// It knows the outputs of the checks that agents run, and of common check programs. It removes what
// the reader knows already, such as the address, and does not limit the length of the rest.
package reason

import (
	"cmp"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/util/lazyregexp"
)

// OfCheck returns the short reason of a check's state. The checks that stand for maintenance have no
// output: their notes contain the reason that the operator gave.
func OfCheck(id, output, notes string) string {
	if id == "_node_maintenance" || strings.HasPrefix(id, "_service_maintenance:") {
		return Short(cmp.Or(output, notes))
	}
	return Short(output)
}

// Short returns the reason in an output, in one line. It returns "" only for an output without text.
func Short(output string) string {
	output = strings.TrimSpace(output)
	if inner, ok := cutAround(output, `Aliased check "`, `" failing: `); ok && inner != "" {
		return Short(inner)
	}
	if end, ok := cutAround(output, "Captured ", " bytes\n...\n"); ok {
		_, output, _ = strings.Cut(end, "\n") // its first line is incomplete
	}
	if m := httpOutput().FindStringSubmatch(output); m != nil {
		return ofResponse(m[1], m[2])
	}
	if m := scriptTimeout().FindStringSubmatch(output); m != nil {
		return "timed out after " + duration(m[1])
	}
	if strings.HasPrefix(output, "TTL expired") {
		return "TTL expired"
	}
	if strings.HasPrefix(output, "Maintenance mode is enabled for this") {
		return "no reason given"
	}
	if text := ofFailure(output); text != "" {
		return text
	}
	return ofText(output)
}

var (
	httpOutput    = lazyregexp.New(`(?s)^HTTP [A-Z]+ \S+: (\d{3}[^\n]*?) Output: ?(.*)$`)
	scriptTimeout = lazyregexp.New(`^Timed out \((\S+)\) running check`)
	within        = lazyregexp.New(`no answer within (\S+)\)`)
	// connecting matches the part of an output that names the check's kind and address.
	connecting = lazyregexp.New(`^(?:TCP connect|UDP connect|gRPC check|HTTP2 ping) \S+: `)
	// target matches the part of an output that names the request and its address.
	target = lazyregexp.New(`^(HTTP [A-Z]+ \S+|TCP connect \S+|UDP connect \S+|gRPC check \S+|HTTP2 ping \S+|[A-Z][a-z]+ "[^"]+"): `)
	// request matches the part of an error that names the operation and its address.
	request = lazyregexp.New(`^(?:[A-Z][a-z]+ "[^"]*"|(?:dial|read|write) (?:tcp|udp|unix)\S*(?: \S+)?|connect): `)
)

// Target returns the request and the address in an output, such as "HTTP GET http://10.0.0.7/health" or
// "TCP connect 10.0.0.7:80", or "" if the output does not name them.
func Target(output string) string {
	m := target().FindStringSubmatch(output)
	if m == nil {
		return ""
	}
	if method, url, ok := strings.Cut(m[1], ` "`); ok {
		return "HTTP " + strings.ToUpper(method) + " " + strings.TrimSuffix(url, `"`)
	}
	return m[1]
}

// cutAround returns the text after the second of two marks. text must begin with the first one.
func cutAround(text, first, second string) (after string, ok bool) {
	if rest, found := strings.CutPrefix(text, first); found {
		_, after, ok = strings.Cut(rest, second)
	}
	return after, ok
}

// duration formats "1s" as "1 s". Other texts, such as "1m30s", stay as they are.
func duration(text string) string {
	number := strings.TrimRight(text, "abcdefghijklmnopqrstuvwxyzµ")
	if _, err := strconv.ParseFloat(number, 64); err != nil || number == text {
		return text
	}
	return number + " " + text[len(number):]
}

// ofResponse returns the reason in an HTTP response: its code, and the body if that contains more than
// the code.
func ofResponse(status, body string) string {
	code, text, _ := strings.Cut(status, " ")
	message := ofText(body)
	number, _ := strconv.Atoi(code) // three digits
	for _, known := range []string{code, text, http.StatusText(number), "page"} {
		if rest, ok := cutPrefixFold(message, known); ok {
			message = strings.TrimLeft(rest, " :-")
		}
	}
	if number == http.StatusNotFound && strings.EqualFold(message, "not found") {
		message = "" // "404 page not found"
	}
	return strings.TrimSpace(code + " " + message)
}

func cutPrefixFold(text, prefix string) (rest string, ok bool) {
	if len(text) < len(prefix) || !strings.EqualFold(text[:len(prefix)], prefix) {
		return text, false
	}
	rest = text[len(prefix):]
	return rest, rest == "" || strings.ContainsRune(" :-", rune(rest[0]))
}

// failures are texts in errors of connections, and the reasons they stand for.
var failures = []struct{ text, reason string }{
	{"connection refused", "connection refused"},
	{"actively refused", "connection refused"},
	{"connection reset by peer", "connection reset"},
	{"no such host", "unknown host"},
	{"server misbehaving", "DNS does not answer"},
	{"no route to host", "no route to host"},
	{"network is unreachable", "network unreachable"},
	{"context deadline exceeded", "no answer"},
	{"i/o timeout", "no answer"},
	{"Client.Timeout exceeded", "no answer"},
	{"TLS handshake timeout", "no answer"},
	{"NOT_SERVING", "not serving"},
}

// ofFailure returns the reason in an error of a connection, or "" if output is not one.
func ofFailure(output string) string {
	rest := connecting().ReplaceAllString(output, "")
	known := rest != output
	if description, ok := cutAround(rest, "rpc error: code = ", " desc = "); ok {
		rest, known = description, true
	}
	for {
		next := request().ReplaceAllString(rest, "")
		if next == rest {
			break
		}
		rest, known = next, true
	}
	if !known && !strings.HasPrefix(rest, "context deadline exceeded") {
		return "" // a program's output may contain these words, too
	}
	for _, f := range failures {
		if !strings.Contains(rest, f.text) {
			continue
		}
		if m := within().FindStringSubmatch(output); m != nil && f.reason == "no answer" {
			return f.reason + " in " + duration(m[1])
		}
		return f.reason
	}
	switch {
	case rest == "EOF" || rest == "unexpected EOF":
		return "connection closed"
	case strings.Contains(rest, "x509: "):
		return rest[strings.Index(rest, "x509: ")+len("x509: "):]
	}
	return ofText(rest)
}

// ofText returns the line of a text that contains the reason.
func ofText(text string) string {
	text = strings.TrimSpace(text)
	if message := ofJSON(text); message != "" {
		text = message
	}
	if m := title().FindStringSubmatch(text); m != nil {
		text = m[1]
	}
	lines := strings.FieldsFunc(text, func(c rune) bool { return c == '\n' || c == '\r' })
	lines = slices.DeleteFunc(lines, func(line string) bool { return strings.TrimSpace(line) == "" })
	if len(lines) == 0 {
		return ""
	}
	line := lines[0]
	if strings.HasPrefix(line, "Traceback (most recent call last)") {
		line = lines[len(lines)-1] // the exception
	}
	line = strings.Join(strings.Fields(line), " ")
	return cmp.Or(severity().ReplaceAllString(line, ""), line)
}

var (
	title = lazyregexp.New(`(?is)^<(?:!doctype|html|head).*?<title>\s*(.*?)\s*</title>`)
	// severity matches the status with which check programs begin their output.
	severity = lazyregexp.New(`^(?:CRITICAL|WARNING|ERROR|FATAL)(?: - |: )\s*`)
)

// messageKeys are the members of JSON objects that usually contain the reason, the best one first.
var messageKeys = []string{"error", "message", "reason", "detail", "details", "description", "errors", "title"}

// ofJSON returns the message in a JSON object, or "" if text is not one. An object without a usual
// member for messages may report the state of several parts: the longest text is most likely the
// reason.
func ofJSON(text string) string {
	if !strings.HasPrefix(text, "{") && !strings.HasPrefix(text, "[") {
		return ""
	}
	var v any
	if json.Unmarshal([]byte(text), &v) != nil {
		return ""
	}
	return messageIn(v)
}

func messageIn(v any) (message string) {
	switch v := v.(type) {
	case string:
		return v
	case []any:
		for _, member := range v {
			message = longer(message, messageIn(member))
		}
	case map[string]any:
		for _, key := range messageKeys {
			if message = messageIn(v[key]); message != "" {
				return message
			}
		}
		for _, key := range slices.Sorted(maps.Keys(v)) {
			message = longer(message, messageIn(v[key]))
		}
	}
	return message
}

// longer returns the longer text, or a if both have the same length.
func longer(a, b string) string {
	if len(b) > len(a) {
		return b
	}
	return a
}
