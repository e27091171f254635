// Package rules parses the ACL rule language, in HCL and JSON, and evaluates a token's rules.
//
// Source: the public documentation of the rule language. Rules with an unknown resource, level or field are rejected,
// because a misspelled deny rule would otherwise allow access.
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
}

// String returns the rule in HCL, on one line.
func (r Rule) String() string {
	if !namedResources[r.Resource] {
		return fmt.Sprintf("%s = %q", r.Resource, r.Level)
	}
	kind := string(r.Resource)
	if r.Prefix {
		kind += "_prefix"
	}
	if r.Intentions != 0 {
		return fmt.Sprintf("%s %q { policy = %q, intentions = %q }", kind, r.Name, r.Level, r.Intentions)
	}
	return fmt.Sprintf("%s %q { policy = %q }", kind, r.Name, r.Level)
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

const (
	// maxTextBytes is the maximum size of a policy's rules. Parse time is quadratic in the size.
	maxTextBytes = 128 << 10
	// maxDepth is the maximum number of nested brackets. Rules need 3; the time to parse them doubles with each.
	maxDepth = 8
)

// maxBracketDepth returns the deepest bracket nesting in text, outside of strings.
func maxBracketDepth(text string) (maxSeen int) {
	open, quoted := 0, false
	for i := 0; i < len(text); i++ {
		switch c := text[i]; {
		case c == '\n':
			quoted = false // it was a quote in a comment: strings end on their line
		case quoted && c == '\\':
			i++
		case c == '"':
			quoted = !quoted
		case quoted:
		case c == '[' || c == '{':
			open++
			maxSeen = max(maxSeen, open)
		case c == ']' || c == '}':
			open--
		}
	}
	return maxSeen
}

// Parse parses a policy's rules, in HCL or JSON, and returns them in source order. It fails with failure.Invalid,
// reporting the line and column of the first error.
func Parse(text string) ([]Rule, error) {
	switch n := maxBracketDepth(text); {
	case len(text) > maxTextBytes:
		return nil, failure.Newf(failure.Invalid, "Failed to parse ACL rules: %d bytes exceed the limit of %d; split the "+
			"rules across multiple policies", len(text), maxTextBytes)
	case n > maxDepth:
		return nil, failure.Newf(failure.Invalid, "Failed to parse ACL rules: %d nested brackets exceed the limit of %d", n, maxDepth)
	}
	var report hclfile.Report
	v, ok := hclfile.File{Name: "rules", Format: "hcl", Data: []byte(text)}.Parse(&report)
	if !ok {
		for _, p := range report.Problems {
			return nil, failure.Newf(failure.Invalid, "Failed to parse ACL rules: At %d:%d: %s", p.Where.Line, p.Where.Col, p.What)
		}
		return nil, nil // an empty text
	}
	var p parser
	root, ok := v.Data.(hclfile.Object)
	if !ok {
		return nil, p.syntaxError(v.At, "rules must be an object, not %s", v.Describe())
	}
	for _, m := range root {
		if err := p.parseResource(m); err != nil {
			return nil, err
		}
	}
	return p.rules, nil
}

type parser struct{ rules []Rule }

func (*parser) syntaxError(at hclfile.Origin, format string, args ...any) error {
	return failure.Newf(failure.Invalid, "Failed to parse ACL rules: At %d:%d: %s", at.Line, at.Col, fmt.Sprintf(format, args...))
}

// invalidPolicyError returns the error for an invalid value in a rule. Its prefix matches Consul's.
func (*parser) invalidPolicyError(kind string, at hclfile.Origin, format string, args ...any) error {
	return failure.Newf(failure.Invalid, "Invalid %s policy: at %d:%d: %s", kind, at.Line, at.Col, fmt.Sprintf(format, args...))
}

// parseResource parses one top-level field: a resource with its level, or with named rules.
func (p *parser) parseResource(m hclfile.Member) error {
	word := strings.ToLower(m.Key)
	if slices.Contains(enterpriseResources, word) {
		return nil
	}
	name, prefix := strings.CutSuffix(word, "_prefix")
	r := Rule{Resource: authz.Resource(name), Prefix: prefix}
	hasNames, known := namedResources[r.Resource]
	if !known || prefix && !hasNames {
		return p.syntaxError(m.KeyAt, "unknown resource %q%s", m.Key, suggest.Hint(word, topLevelKeywords()))
	}
	if hasNames {
		return p.parseNamedRules(r, m.Value)
	}
	level, at, err := p.parseLevel(word, m.Value, r)
	if err != nil {
		return err
	}
	r.Level, r.Line = level, at.Line
	// If a policy sets the resource more than once, the last value wins.
	p.rules = append(slices.DeleteFunc(p.rules, func(x Rule) bool { return x.Resource == r.Resource }), r)
	return nil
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
		if _, literal := m.Value.Data.(string); literal {
			return p.syntaxError(m.KeyAt, `%s requires a name, as in %s "NAME" { %s = … }`, r.Resource, r.Resource, m.Key)
		}
		if err := p.parseRuleBody(r, m.Value, m.KeyAt); err != nil {
			return err
		}
	}
	return nil
}

// parseRuleBody parses the fields of a named rule. at is the position of the name.
func (p *parser) parseRuleBody(r Rule, v hclfile.Value, at hclfile.Origin) error {
	bodies, ok := v.Data.([]hclfile.Value)
	if !ok {
		bodies = []hclfile.Value{v}
	}
	for _, body := range bodies {
		r.Level, r.Intentions = 0, 0
		o, ok := body.Data.(hclfile.Object)
		if !ok {
			return p.invalidPolicyError(string(r.Resource), body.At, "the rule for %q must be an object, not %s", r.Name, body.Describe())
		}
		for _, m := range o {
			var err error
			switch word := strings.ToLower(m.Key); {
			case word == "policy":
				r.Level, _, err = p.parseLevel(string(r.Resource), m.Value, r)
			case word == "intentions" && r.Resource == authz.Service:
				r.Intentions, _, err = p.parseLevel("service intentions", m.Value, Rule{})
			case word == "sentinel": // ignored: belongs to another Consul edition
			default:
				if _, nested := m.Value.Data.(hclfile.Object); nested || isList(m.Value) {
					return p.invalidPolicyError(string(r.Resource), m.KeyAt, "unexpected second name %q in rule", m.Key)
				}
				return p.invalidPolicyError(string(r.Resource), m.KeyAt, "the rule for %q has an unknown field %q%s", r.Name, m.Key, suggest.Hint(word, []string{"policy", "intentions"}))
			}
			if err != nil {
				return err
			}
		}
		if r.Level == 0 {
			return p.invalidPolicyError(string(r.Resource), at, "the rule for %q is missing the policy field", r.Name)
		}
		p.rules = append(p.rules, r)
	}
	return nil
}

func isList(v hclfile.Value) bool {
	_, list := v.Data.([]hclfile.Value)
	return list
}

// parseLevel parses a level that is valid for rules like r. kind names the rule in errors.
func (p *parser) parseLevel(kind string, v hclfile.Value, r Rule) (Level, hclfile.Origin, error) {
	text, ok := v.Data.(string)
	l := levels[text]
	if !ok || l == 0 || l == List && r.Resource != authz.Key {
		valid := "read, write and deny"
		if r.Resource == authz.Key {
			valid = "read, list, write and deny"
		}
		return 0, v.At, p.invalidPolicyError(kind, v.At, "%s is not a valid access level; valid levels are %s", v.Describe(), valid)
	}
	return l, v.At, nil
}
