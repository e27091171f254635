package differential

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const pagePath = "../../../../docs/reference/differences-from-consul.md"

// rule accepts the differences that meet all its conditions. The package comment describes the syntax.
type rule struct {
	line       int    // on the page
	row        string // the first cell
	conditions []condition
	then       string
	matches    int
}

type condition struct {
	key     string
	negated bool
	pattern *regexp.Regexp
}

var (
	rulePattern      = regexp.MustCompile(`<!-- diff: (.*?) -->`)
	ruleRowPattern   = regexp.MustCompile(`^\| (.+?) \| .+ \| [^<\s].*?( ?<!-- diff: .*? -->)+ \|$`)
	conditionPattern = regexp.MustCompile(`^(\w+)(!?)=(?:'([^']+)'|([^'\s]\S*))(?: +|$)`)
)

// parseRules returns the rules in the text of the page. Every HTML comment on the page must be a rule.
func parseRules(page string) ([]*rule, error) {
	var rules []*rule
	for i, line := range strings.Split(page, "\n") {
		if !strings.Contains(line, "<!--") {
			continue
		}
		row, comments := ruleRowPattern.FindStringSubmatch(line), rulePattern.FindAllStringSubmatch(line, -1)
		if row == nil || len(comments) != strings.Count(line, "<!--") {
			return nil, fmt.Errorf("line %d: a comment must have the form <!-- diff: RULE --> and end a row's last cell", i+1)
		}
		for _, comment := range comments {
			r := &rule{line: i + 1, row: row[1]}
			if err := r.parse(comment[1]); err != nil {
				return nil, fmt.Errorf("line %d: %w", i+1, err)
			}
			rules = append(rules, r)
		}
	}
	return rules, nil
}

func (r *rule) parse(text string) error {
	if strings.Count(text, "|") != strings.Count(text, `\|`) {
		return errors.New(`write | as \| in a table`)
	}
	for text = strings.ReplaceAll(text, `\|`, "|"); text != ""; {
		m := conditionPattern.FindStringSubmatch(text)
		if m == nil {
			return fmt.Errorf("want KEY=REGEXP at %q", text)
		}
		text = text[len(m[0]):]
		key, expr := m[1], m[3]+m[4]
		switch key {
		case "then":
			if r.then = expr; expr != "stop" && expr != "skip" {
				return fmt.Errorf("then=%s: want stop or skip", expr)
			}
			continue
		case "token", "agent", "status", "field":
			expr = "^(?:" + expr + ")$"
		case "route", "body", "header", "after", "consul", "ctl":
		default:
			return fmt.Errorf("unknown key %q", key)
		}
		pattern, err := regexp.Compile("(?s)" + expr)
		if err != nil {
			return err
		}
		r.conditions = append(r.conditions, condition{key, m[2] == "!", pattern})
	}
	switch {
	case !r.has("route") || !r.has("status") && !r.has("field"):
		return errors.New("a rule requires route, and status or field")
	case r.then == "skip" && (r.has("field") || r.has("consul") || !r.has("ctl")):
		return errors.New("then=skip requires ctl, and cannot have field or consul")
	}
	return nil
}

func (r *rule) has(key string) bool {
	return slices.ContainsFunc(r.conditions, func(c condition) bool { return c.key == key })
}

// accepts reports whether the rule covers a difference in the responses to the last of the requests.
func (r *rule) accepts(requests []*request, d difference) bool {
	if r.has("field") == (d.field == fieldStatus) {
		return false
	}
	last := requests[len(requests)-1]
	for _, c := range r.conditions {
		var subject string
		switch c.key {
		case "route":
			subject = last.line()
		case "body":
			subject = last.body
		case "header":
			subject = last.header
		case "token":
			subject = last.token
		case "agent":
			subject = map[string]string{serverName: "server", clientName: "client"}[last.agent]
		case "status":
			subject = d.status
		case "field":
			subject = d.field
		case "consul":
			subject = d.consul
		case "ctl":
			subject = d.ctl
		}
		matched := c.pattern.MatchString(subject)
		if c.key == "after" {
			matched = slices.ContainsFunc(requests[:len(requests)-1], func(earlier *request) bool {
				return c.pattern.MatchString(earlier.line() + " " + earlier.body)
			})
		}
		if matched == c.negated {
			return false
		}
	}
	return true
}

func readPage(t *testing.T) string {
	t.Helper()
	page, err := os.ReadFile(pagePath)
	if err != nil {
		t.Fatal(err)
	}
	return string(page)
}

func readRules(t *testing.T) []*rule {
	t.Helper()
	rules, err := parseRules(readPage(t))
	if err != nil {
		t.Fatalf("%s: %v", pagePath, err)
	}
	return rules
}

func TestRulesOnPageAreValid(t *testing.T) {
	if len(readRules(t)) == 0 {
		t.Errorf("%s has no rules", pagePath)
	}
}

func TestCasesOnPageAreUnique(t *testing.T) {
	seen := map[string]bool{}
	for line := range strings.Lines(readPage(t)) {
		name, _, isRow := strings.Cut(line, " | ")
		if isRow && seen[name] && name != "| Case" && name != "| ---" {
			t.Errorf("%s has two rows that start with %q", pagePath, name)
		}
		seen[name] = true
	}
}

func TestMalformedRulesAreRejected(t *testing.T) {
	for _, line := range []string{
		`<!-- diff: route=a field=b -->`,
		`| a | b | <!-- diff: route=a field=b --> |`,
		`| a | b | c <!-- dif: route=a field=b --> |`,
		`| a | b | c <!-- diff: route=a field=b |`,
		`| a | b | c <!-- diff: route=a --> |`,
		`| a | b | c <!-- diff: field=b --> |`,
		`| a | b | c <!-- diff: route=a|b field=b --> |`,
		`| a | b | c <!-- diff: route=( field=b --> |`,
		`| a | b | c <!-- diff: route='a field=b --> |`,
		`| a | b | c <!-- diff: route=a field=b feild=c --> |`,
		`| a | b | c <!-- diff: route=a field=b then=go --> |`,
		`| a | b | c <!-- diff: route=a status=200/400 then=skip --> |`,
	} {
		if _, err := parseRules(line); err == nil {
			t.Errorf("parseRules(%q) succeeded, want an error", line)
		}
	}
}

func TestRuleAcceptsOnlyWhatItDescribes(t *testing.T) {
	requests := []*request{{method: "PUT", path: "/v1/kv/a", body: "x"}, {method: "GET", path: "/v1/kv/a", token: "app"}}
	inField, inStatus := difference{"200/200", "[].Flags", "1", absent}, difference{"200/400", fieldStatus, "", "too long"}
	for _, tt := range []struct {
		rule string
		d    difference
		want bool
	}{
		{`route='^GET /v1/kv/' field=\[\].(Key\|Flags) ctl=absent`, inField, true},
		{`route='^PUT /v1/kv/' field=\[\].Flags`, inField, false},
		{`route=kv field=Flags`, inField, false},
		{`route=kv field=.* token!=app`, inField, false},
		{`route=kv field=.* after='^PUT .* x$'`, inField, true},
		{`route=kv field=.* after=^GET`, inField, false},
		{`route=kv status=200/.*`, inField, false},
		{`route=kv field=.*`, inStatus, false},
		{`route=kv status=200/400 ctl='too long'`, inStatus, true},
		{`route=kv status=200/40`, inStatus, false},
	} {
		rules, err := parseRules("| a | b | c <!-- diff: " + tt.rule + " --> |")
		if err != nil {
			t.Fatal(err)
		}
		if got := rules[0].accepts(requests, tt.d); got != tt.want {
			t.Errorf("rule %s accepts %+v: got %t, want %t", tt.rule, tt.d, got, tt.want)
		}
	}
}
