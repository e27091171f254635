// Package rules contains the rule language of policies, in HCL and JSON, and decides what the rules of a
// token allow.
//
// Source: the public documentation of the rule language. Texts that name an unknown resource, level or
// member are refused, because a misspelt denial would otherwise permit access.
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

// Level is what a rule grants for a resource. If several rules of a token have the same name, the highest
// level has effect.
type Level uint8

// The levels, in the order in which they replace each other. The zero value grants nothing and denies
// nothing.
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
	// Name is the name to which the rule applies, or the beginning of the names if Prefix is true. It
	// is "" for resources without names.
	Name   string
	Prefix bool
	Level  Level
	// Intentions is the level for the intentions of services; 0 if the rule has no such member.
	Intentions Level
	// Line is the line of the rule in its policy, from 1.
	Line int
}

// String returns the rule in HCL, on one line.
func (r Rule) String() string {
	if !named[r.Resource] {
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

// named contains the resources in the rule language, and whether rules for them have names.
var named = map[authz.Resource]bool{
	authz.ACL: false, authz.Keyring: false, authz.Mesh: false, authz.Operator: false, authz.Peering: false,
	authz.Agent: true, authz.Event: true, authz.Key: true, authz.Node: true, authz.Query: true,
	authz.Service: true, authz.Session: true,
}

// Known reports whether there are rules for a resource.
func Known(r authz.Resource) bool {
	_, known := named[r]
	return known || r == authz.Intention
}

// foreign contains resources of other editions of Consul. Rules for them are accepted and have no effect.
var foreign = []string{"identity", "identity_prefix", "namespace", "namespace_prefix", "partition", "partition_prefix"}

// words returns all names at the top level of the language, for suggestions.
func words() (all []string) {
	for r, n := range named {
		all = append(all, string(r))
		if n {
			all = append(all, string(r)+"_prefix")
		}
	}
	slices.Sort(all)
	return all
}

const (
	// maxText is the maximum length of the rules of a policy, in bytes. The time to parse them grows with its square.
	maxText = 128 << 10
	// maxDepth is the maximum number of nested brackets. Rules need 3; the time to parse them doubles with each.
	maxDepth = 8
)

// depth returns the number of nested brackets of a text, outside of strings.
func depth(text string) (deepest int) {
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
			deepest = max(deepest, open)
		case c == ']' || c == '}':
			open--
		}
	}
	return deepest
}

// Parse returns the rules of a policy, in HCL or JSON. It fails as failure.Invalid with line and column of
// the first mistake. The order of the rules is that of the text.
func Parse(text string) ([]Rule, error) {
	switch n := depth(text); {
	case len(text) > maxText:
		return nil, failure.Newf(failure.Invalid, "Failed to parse ACL rules: %d bytes exceed the limit of %d; divide them into several policies", len(text), maxText)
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
		return nil, p.fail(v.At, "the rules are %s, not an object", v.Describe())
	}
	for _, m := range root {
		if err := p.resource(m); err != nil {
			return nil, err
		}
	}
	return p.rules, nil
}

type parser struct{ rules []Rule }

func (*parser) fail(at hclfile.Origin, format string, args ...any) error {
	return failure.Newf(failure.Invalid, "Failed to parse ACL rules: At %d:%d: %s", at.Line, at.Col, fmt.Sprintf(format, args...))
}

// invalid returns the error for a value that a rule cannot have. Its first words are those of Consul.
func (*parser) invalid(what string, at hclfile.Origin, format string, args ...any) error {
	return failure.Newf(failure.Invalid, "Invalid %s policy: at %d:%d: %s", what, at.Line, at.Col, fmt.Sprintf(format, args...))
}

// resource reads one member of the top level: a resource with its level, or with rules for names.
func (p *parser) resource(m hclfile.Member) error {
	word := strings.ToLower(m.Key)
	if slices.Contains(foreign, word) {
		return nil
	}
	name, prefix := strings.CutSuffix(word, "_prefix")
	r := Rule{Resource: authz.Resource(name), Prefix: prefix}
	hasNames, known := named[r.Resource]
	if !known || prefix && !hasNames {
		return p.fail(m.KeyAt, "there is no resource %q%s", m.Key, suggest.Suggest(word, words()))
	}
	if hasNames {
		return p.names(r, m.Value)
	}
	level, at, err := p.level(word, m.Value, r)
	if err != nil {
		return err
	}
	r.Level, r.Line = level, at.Line
	// Of several values in one policy the last one has effect.
	p.rules = append(slices.DeleteFunc(p.rules, func(x Rule) bool { return x.Resource == r.Resource }), r)
	return nil
}

// names reads the rules for a resource with names. They are in objects or lists of objects, whose members
// are the names.
func (p *parser) names(r Rule, v hclfile.Value) error {
	if list, ok := v.Data.([]hclfile.Value); ok {
		for _, x := range list {
			if err := p.names(r, x); err != nil {
				return err
			}
		}
		return nil
	}
	o, ok := v.Data.(hclfile.Object)
	if !ok {
		return p.fail(v.At, `%s needs a name: write %s "NAME" { policy = "read" }`, r.Resource, r.Resource)
	}
	for _, m := range o {
		r.Name, r.Line = m.Key, m.KeyAt.Line
		if _, literal := m.Value.Data.(string); literal {
			return p.fail(m.KeyAt, `%s needs a name: write %s "NAME" { %s = … }`, r.Resource, r.Resource, m.Key)
		}
		if err := p.rule(r, m.Value, m.KeyAt); err != nil {
			return err
		}
	}
	return nil
}

// rule reads the members of a rule for a name. at is the position of the name.
func (p *parser) rule(r Rule, v hclfile.Value, at hclfile.Origin) error {
	bodies, ok := v.Data.([]hclfile.Value)
	if !ok {
		bodies = []hclfile.Value{v}
	}
	for _, body := range bodies {
		r.Level, r.Intentions = 0, 0
		o, ok := body.Data.(hclfile.Object)
		if !ok {
			return p.invalid(string(r.Resource), body.At, "the rule for %q is %s, not an object", r.Name, body.Describe())
		}
		for _, m := range o {
			var err error
			switch word := strings.ToLower(m.Key); {
			case word == "policy":
				r.Level, _, err = p.level(string(r.Resource), m.Value, r)
			case word == "intentions" && r.Resource == authz.Service:
				r.Intentions, _, err = p.level("service intentions", m.Value, Rule{})
			case word == "sentinel": // of another edition
			default:
				if _, nested := m.Value.Data.(hclfile.Object); nested || isBlocks(m.Value) {
					return p.invalid(string(r.Resource), m.KeyAt, "the rule has a second name, %q", m.Key)
				}
				return p.invalid(string(r.Resource), m.KeyAt, "the rule for %q has the unknown member %q%s", r.Name, m.Key, suggest.Suggest(word, []string{"policy", "intentions"}))
			}
			if err != nil {
				return err
			}
		}
		if r.Level == 0 {
			return p.invalid(string(r.Resource), at, "the rule for %q has no policy", r.Name)
		}
		p.rules = append(p.rules, r)
	}
	return nil
}

func isBlocks(v hclfile.Value) bool {
	_, list := v.Data.([]hclfile.Value)
	return list
}

// level reads the name of a level that rules like r can have. what names the rule in errors.
func (p *parser) level(what string, v hclfile.Value, r Rule) (Level, hclfile.Origin, error) {
	text, ok := v.Data.(string)
	l := levels[text]
	if !ok || l == 0 || l == List && r.Resource != authz.Key {
		valid := "read, write and deny"
		if r.Resource == authz.Key {
			valid = "read, list, write and deny"
		}
		return 0, v.At, p.invalid(what, v.At, "%s is no level; there are %s", v.Describe(), valid)
	}
	return l, v.At, nil
}
