// Package rules parses the ACL rule language, in HCL and JSON, and evaluates a token's rules.
//
// Source: the public documentation of the rule language, and the decisions of a running Consul. Unknown resources and
// fields are ignored as they are there, unless they contain "deny": a misspelled deny rule would allow access.
package rules

import (
	"fmt"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/hclfile"
	"github.com/ctl-sh/ctl/internal/util/suggest"
)

// Level is what a rule grants for a resource. If several of a token's rules have the same name, the highest level wins.
type Level uint8

// The levels, in increasing precedence. The zero value grants nothing and denies nothing.
const (
	Read Level = iota + 1
	List
	Write
	Deny
)

var levels = map[string]Level{"read": Read, "list": List, "write": Write, "deny": Deny}

// String returns the name of the level in the rule language.
func (l Level) String() string {
	for name, x := range levels {
		if x == l {
			return name
		}
	}
	return ""
}

// Rule is a rule of a policy.
type Rule struct {
	Resource authz.Resource
	// Name is the name to which the rule applies, or the name prefix if Prefix is true. It is "" for resources without
	// names.
	Name   string
	Prefix bool
	Level  Level
	// Intentions is the level for a service's intentions; 0 if the rule does not set it.
	Intentions Level
	// Line is the rule's 1-based line number in its policy.
	Line int

	// capitalized and intentionsCapitalized are set if Level and Intentions were written with capital letters.
	capitalized, intentionsCapitalized bool
}

// String returns the rule in HCL, on one line.
func (r Rule) String() string {
	if !namedResources[r.Resource] {
		return fmt.Sprintf("%s = %q", r.Resource, r.Level)
	}
	kind := r.keyword()
	if r.Intentions != 0 {
		return fmt.Sprintf("%s %q { policy = %q, intentions = %q }", kind, r.Name, r.Level, r.Intentions)
	}
	return fmt.Sprintf("%s %q { policy = %q }", kind, r.Name, r.Level)
}

// keyword returns the word that starts the rule, such as key_prefix.
func (r Rule) keyword() string {
	if r.Prefix {
		return string(r.Resource) + "_prefix"
	}
	return string(r.Resource)
}

// namedResources contains the resources in the rule language, and whether rules for them have names.
var namedResources = map[authz.Resource]bool{
	authz.ACL: false, authz.Keyring: false, authz.Mesh: false, authz.Operator: false, authz.Peering: false,
	authz.Agent: true, authz.Event: true, authz.Key: true, authz.Node: true, authz.Query: true,
	authz.Service: true, authz.Session: true,
}

// IsKnownResource reports whether there are rules for a resource.
func IsKnownResource(r authz.Resource) bool {
	_, known := namedResources[r]
	return known || r == authz.Intention
}

// enterpriseResources contains resources of other editions of Consul. Rules for them are accepted and have no effect.
var enterpriseResources = []string{"identity", "identity_prefix", "namespace", "namespace_prefix", "partition", "partition_prefix"}

// topLevelKeywords returns all names at the top level of the language, for suggestions.
func topLevelKeywords() (all []string) {
	for r, n := range namedResources {
		all = append(all, string(r))
		if n {
			all = append(all, string(r)+"_prefix")
		}
	}
	slices.Sort(all)
	return all
}

// maxDepth is the maximum number of nested brackets. Rules need 3; the time to parse them doubles with each.
const maxDepth = 8

// Parse parses a policy's rules, in HCL or JSON, and returns them in source order. It fails with failure.Invalid,
// reporting the line and column of the first error.
func Parse(text string) ([]Rule, error) {
	if n := hclfile.BracketDepth(text); n > maxDepth {
		return nil, failure.Newf(failure.Invalid, "Failed to parse ACL rules: %d nested brackets exceed the limit of %d", n, maxDepth)
	}
	var report hclfile.Report
	v, ok := hclfile.File{Name: "rules", Format: "hcl", Data: []byte(text)}.Parse(&report)
	if !ok && len(report.Problems) == 0 {
		return nil, nil // an empty text
	}
	var p parser
	if !ok {
		// Consul tolerates some syntax errors, and may then drop part of the text.
		v, ok = hclfile.ParseLenient(text)
		if !ok || countDenies(v) < strings.Count(strings.ToLower(text), `"deny"`) {
			return nil, p.syntaxError(report.Problems[0].Where, "%s", report.Problems[0].What)
		}
	}
	root, ok := v.Data.(hclfile.Object)
	if !ok {
		return nil, p.syntaxError(v.At, "rules must be an object, not %s", v.Describe())
	}
	for _, m := range lastOfEach(root, func(word string) bool { return isUnnamedResource(authz.Resource(word)) }) {
		if err := p.parseResource(m); err != nil {
			return nil, err
		}
	}
	return p.rules, nil
}

// countDenies returns the number of strings in v that are the level deny.
func countDenies(v hclfile.Value) (n int) {
	switch data := v.Data.(type) {
	case string:
		if strings.EqualFold(data, "deny") {
			n++
		}
	case []hclfile.Value:
		for _, x := range data {
			n += countDenies(x)
		}
	case hclfile.Object:
		for _, m := range data {
			n += countDenies(m.Value)
		}
	}
	return n
}

type parser struct{ rules []Rule }

func (*parser) syntaxError(at hclfile.Origin, format string, args ...any) error {
	return failure.Newf(failure.Invalid, "Failed to parse ACL rules: At %d:%d: %s", at.Line, at.Col, fmt.Sprintf(format, args...))
}

// invalidPolicyError returns the error for an invalid value in a rule. Its prefix matches Consul's.
func (*parser) invalidPolicyError(kind string, at hclfile.Origin, format string, args ...any) error {
	return failure.Newf(failure.Invalid, "Invalid %s policy: at %d:%d: %s", kind, at.Line, at.Col, fmt.Sprintf(format, args...))
}

// lastOfEach returns the members of o that have an effect. If a key for which isSingle is true is repeated, in any
// case, the last value wins.
func lastOfEach(o hclfile.Object, isSingle func(word string) bool) (kept hclfile.Object) {
	seen := map[string]bool{}
	for _, m := range slices.Backward(o) {
		if word := strings.ToLower(m.Key); !seen[word] {
			seen[word] = isSingle(word)
			kept = append(kept, m)
		}
	}
	slices.Reverse(kept)
	return kept
}

func isUnnamedResource(r authz.Resource) bool {
	hasNames, known := namedResources[r]
	return known && !hasNames
}

// parseResource parses one top-level field: a resource with its level, or with named rules.
func (p *parser) parseResource(m hclfile.Member) error {
	word := strings.ToLower(m.Key)
	name, prefix := strings.CutSuffix(word, "_prefix")
	r := Rule{Resource: authz.Resource(name), Prefix: prefix, Line: m.Value.At.Line}
	switch {
	case namedResources[r.Resource]:
		return p.parseNamedRules(r, m.Value)
	case !prefix && isUnnamedResource(r.Resource):
		level, capitalized, err := p.parseLevel(word, m.Value, r)
		if r.Level = level; level == Deny || level != 0 && !capitalized { // Consul ignores capitalized levels here
			p.rules = append(p.rules, r)
		}
		return err
	case countDenies(m.Value) > 0 && !slices.Contains(enterpriseResources, word):
		return p.syntaxError(m.KeyAt, "unknown resource %q%s", m.Key, suggest.Hint(word, topLevelKeywords()))
	default:
		return nil
	}
}

// parseNamedRules parses the rules for a resource with names. They are in objects or lists of objects, whose keys are
// the names.
func (p *parser) parseNamedRules(r Rule, v hclfile.Value) error {
	if list, ok := v.Data.([]hclfile.Value); ok {
		for _, x := range list {
			if err := p.parseNamedRules(r, x); err != nil {
				return err
			}
		}
		return nil
	}
	o, ok := v.Data.(hclfile.Object)
	if !ok {
		return p.syntaxError(v.At, `%s requires a name, as in %s "NAME" { policy = "read" }`, r.Resource, r.Resource)
	}
	for _, m := range o {
		r.Name, r.Line = m.Key, m.KeyAt.Line
		body := m.Value
		if _, literal := body.Data.(string); literal {
			if !strings.EqualFold(m.Key, "policy") || countDenies(body) > 0 {
				return p.syntaxError(m.KeyAt, `%s requires a name, as in %s "NAME" { %s = … }`, r.Resource, r.Resource, m.Key)
			}
			body.Data = hclfile.Object{m} // in Consul, key { policy = "read" } is a rule for the key "policy"
		}
		if err := p.parseRuleBody(r, body, m.KeyAt); err != nil {
			return err
		}
	}
	return nil
}

// parseRuleBody parses the fields of a named rule. at is the position of the name.
func (p *parser) parseRuleBody(named Rule, v hclfile.Value, at hclfile.Origin) error {
	bodies, ok := v.Data.([]hclfile.Value)
	if !ok {
		bodies = []hclfile.Value{v}
	}
	kind := named.keyword()
	for _, body := range bodies {
		r := named
		o, ok := body.Data.(hclfile.Object)
		if !ok {
			return p.invalidPolicyError(kind, body.At, "the rule for %q must be an object, not %s", r.Name, body.Describe())
		}
		fields := []string{"policy", "intentions"}
		for _, m := range lastOfEach(o, func(word string) bool { return slices.Contains(fields, word) }) {
			var err error
			switch word := strings.ToLower(m.Key); {
			case word == "policy":
				r.Level, r.capitalized, err = p.parseLevel(kind, m.Value, r)
			case word == "intentions" && r.Resource == authz.Service:
				r.Intentions, r.intentionsCapitalized, err = p.parseLevel("service intentions", m.Value, Rule{})
			case word == "intentions", word == "sentinel": // only services have intentions; sentinel is another edition's
			case countDenies(m.Value) > 0:
				err = p.invalidPolicyError(kind, m.KeyAt, "the rule for %q has an unknown field %q%s", r.Name, m.Key, suggest.Hint(word, fields))
			}
			if err != nil {
				return err
			}
		}
		if r.Level == 0 {
			return p.invalidPolicyError(kind, at, "the rule for %q is missing the policy field", r.Name)
		}
		p.rules = append(p.rules, r)
	}
	return nil
}

// parseLevel parses a level that is valid for rules like r; it is 0 for "" and null. kind names the rule in errors.
func (p *parser) parseLevel(kind string, v hclfile.Value, r Rule) (l Level, capitalized bool, err error) {
	if v.Data == nil || v.Data == "" {
		return 0, false, nil
	}
	text, _ := v.Data.(string)
	lower := strings.ToLower(text)
	if l = levels[lower]; l == 0 || l == List && r.Resource != authz.Key {
		valid := "read, write and deny"
		if r.Resource == authz.Key {
			valid = "read, list, write and deny"
		}
		return 0, false, p.invalidPolicyError(kind, v.At, "%s is not a valid access level; valid levels are %s", v.Describe(), valid)
	}
	return l, text != lower, nil
}
