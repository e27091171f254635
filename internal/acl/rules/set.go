package rules

import (
	"cmp"
	"iter"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/ctl-sh/ctl/internal/authz"
)

// Policy is a list of rules with the name of their policy, which explanations show.
type Policy struct {
	Name  string
	Rules []Rule
}

// Set contains the rules of a token, prepared for decisions. It implements authz.Authorizer.
//
// A decision takes one lookup for the exact name, and one for each different length of a prefix for which
// there are rules. It allocates nothing, except for a write to a service with capital letters.
type Set struct {
	revision uint64
	unnamed  map[authz.Resource]grant
	named    map[authz.Resource]*names
	// fallback is the level of requests without a rule: Write or Deny.
	fallback Level
	// readSome and writeAll decide who may read and write the intentions for all services.
	readSome, writeAll decision
	// services has the grants for services, in the order of the rules.
	services []folded
}

// decision is a level and the grant that gave it, which is zero if there is no rule.
type decision struct {
	level Level
	grant grant
}

// folded is a grant with the name of its rule in lower case.
type folded struct {
	name string
	grant
}

// grant is the result of all rules with the same name.
type grant struct {
	level Level
	// intentions is 0 if no rule has this member.
	intentions Level
	// from and rule are the policy and the rule that gave the level.
	from string
	rule Rule
}

// names contains the rules for one resource with names.
type names struct {
	exact, prefix map[string]grant
	// lengths contains the different lengths of the prefixes in bytes, the longest first.
	lengths []int
}

// created is the number of sets that exist or existed.
var created atomic.Uint64

// NewSet prepares the rules of all policies of a token. allow is the result for resources without a rule.
func NewSet(policies []Policy, allow bool) *Set {
	s := &Set{revision: created.Add(1), unnamed: map[authz.Resource]grant{}, named: map[authz.Resource]*names{}, fallback: Deny}
	if allow {
		s.fallback = Write
	}
	for _, p := range policies {
		for _, r := range p.Rules {
			if !named[r.Resource] {
				s.unnamed[r.Resource] = s.unnamed[r.Resource].add(p.Name, r)
				continue
			}
			n := s.named[r.Resource]
			if n == nil {
				n = &names{exact: map[string]grant{}, prefix: map[string]grant{}}
				s.named[r.Resource] = n
			}
			rules := n.exact
			if r.Prefix {
				rules = n.prefix
			}
			rules[r.Name] = rules[r.Name].add(p.Name, r)
		}
	}
	for _, n := range s.named {
		for prefix := range n.prefix {
			n.lengths = append(n.lengths, len(prefix))
		}
		slices.SortFunc(n.lengths, func(a, b int) int { return cmp.Compare(b, a) })
		n.lengths = slices.Compact(n.lengths)
	}
	for _, p := range policies {
		for _, r := range p.Rules {
			if r.Resource == authz.Service {
				s.services = append(s.services, folded{strings.ToLower(r.Name), s.named[authz.Service].of(r)})
			}
		}
	}
	s.readSome, s.writeAll = s.allServices(policies, authz.Read), s.allServices(policies, authz.Write)
	return s
}

// allServices decides about an access to the intentions for all services. They apply to each service, so a write needs
// the right for every name: the first rule that refuses it decides. For a read, the right for one name is enough: the
// first rule that permits it decides. Without such a rule, that for the prefix "" decides, or the default policy.
func (s *Set) allServices(policies []Policy, a authz.Access) decision {
	n := s.named[authz.Service]
	if n == nil {
		return decision{level: s.fallback}
	}
	for _, p := range policies {
		for _, r := range p.Rules {
			if r.Resource != authz.Service {
				continue
			}
			g := n.of(r)
			if level := s.intentions(g, true); level.permits(a) == (a == authz.Read) {
				return decision{level, g}
			}
		}
	}
	g, ok := n.prefix[""]
	return decision{s.intentions(g, ok), g}
}

func (g grant) add(from string, r Rule) grant {
	if r.Level > g.level {
		g.level, g.from, g.rule = r.Level, from, r
	}
	g.intentions = max(g.intentions, r.Intentions)
	return g
}

// of returns the grant to which a rule belongs.
func (n *names) of(r Rule) grant {
	if r.Prefix {
		return n.prefix[r.Name]
	}
	return n.exact[r.Name]
}

// find returns the grant for a name: that of the exact rule, else that of the longest prefix.
func (n *names) find(name string) (grant, bool) {
	if n == nil {
		return grant{}, false
	}
	if g, ok := n.exact[name]; ok {
		return g, true
	}
	return n.longest(name)
}

func (n *names) longest(name string) (grant, bool) {
	for _, length := range n.lengths {
		if length <= len(name) {
			if g, ok := n.prefix[name[:length]]; ok {
				return g, true
			}
		}
	}
	return grant{}, false
}

// decide returns the level that has effect for an access to a resource, and the grant with its rule. The grant is zero
// if there is no rule.
func (s *Set) decide(r authz.Resource, name string, a authz.Access) (Level, grant) {
	level, g := s.asWritten(r, name, a)
	if a != authz.Write || level != Write || r != authz.Service && r != authz.Intention {
		return level, g
	}
	// The catalog, intentions and configuration entries ignore the letter case of a service. So a rule that protects "db" from a
	// general right to write must protect "DB", too.
	if g.level != 0 && !g.rule.Prefix {
		return level, g
	}
	lower := strings.ToLower(name)
	for _, other := range s.services {
		specific := other.name == lower
		if other.rule.Prefix {
			specific = strings.HasPrefix(lower, other.name) && len(other.rule.Name) > len(g.rule.Name)
		}
		if !specific {
			continue
		}
		refused := other.level
		if r == authz.Intention {
			refused = s.intentions(other.grant, true)
		}
		if refused != Write {
			return refused, other.grant
		}
	}
	return level, g
}

// asWritten is decide with the rules that match the name in its letter case.
func (s *Set) asWritten(r authz.Resource, name string, a authz.Access) (Level, grant) {
	switch r {
	case authz.Intention:
		if name == authz.AllServices {
			d := s.writeAll
			if a == authz.Read {
				d = s.readSome
			}
			return d.level, d.grant
		}
		g, ok := s.named[authz.Service].find(name)
		return s.intentions(g, ok), g
	case authz.ACL:
		if g, ok := s.unnamed[r]; ok {
			return g.level, g
		}
		return Deny, grant{} // never by default
	case authz.Mesh, authz.Peering:
		if g, ok := s.unnamed[r]; ok {
			return g.level, g
		}
		r = authz.Operator
	default:
	}
	g, ok := s.unnamed[r]
	if named[r] {
		g, ok = s.named[r].find(name)
	}
	if !ok {
		return s.fallback, g
	}
	return g.level, g
}

// intentions returns the level for the intentions of a service to which the grant applies.
func (s *Set) intentions(g grant, ok bool) Level {
	switch {
	case !ok:
		return s.fallback
	case g.intentions != 0:
		return g.intentions
	case g.level == Deny:
		return Deny
	default:
		return Read
	}
}

// permits reports whether the level includes an access.
func (l Level) permits(a authz.Access) bool {
	switch a {
	case authz.Read:
		return l != Deny
	case authz.List:
		return l == List || l == Write
	case authz.Write:
		return l == Write
	default:
		return false
	}
}

// Allow implements authz.Authorizer.
func (s *Set) Allow(r authz.Resource, name string, a authz.Access) bool {
	level, _ := s.decide(r, name, a)
	return level.permits(a)
}

// AllowPrefix implements authz.Authorizer. Every rule for a name that begins with prefix must permit the
// access, too.
func (s *Set) AllowPrefix(r authz.Resource, prefix string, a authz.Access) bool {
	for level := range s.levels(r, prefix) {
		if !level.permits(a) {
			return false
		}
	}
	return true
}

// AllowBelow implements authz.Below.
func (s *Set) AllowBelow(r authz.Resource, prefix string, a authz.Access) bool {
	for level := range s.levels(r, prefix) {
		if level.permits(a) {
			return true
		}
	}
	return false
}

// levels yields the levels of all names that begin with prefix: that of names without a rule of their own, and those of
// the rules for such names.
func (s *Set) levels(r authz.Resource, prefix string) iter.Seq[Level] {
	return func(yield func(Level) bool) {
		n := s.named[r]
		if n == nil {
			yield(s.fallback)
			return
		}
		level := s.fallback
		if g, ok := n.longest(prefix); ok {
			level = g.level
		}
		if !yield(level) {
			return
		}
		for _, rules := range []map[string]grant{n.exact, n.prefix} {
			for name, g := range rules {
				if strings.HasPrefix(name, prefix) && !yield(g.level) {
					return
				}
			}
		}
	}
}

// Decision explains the result for one question.
type Decision struct {
	Allow bool
	// Policy is the name of the policy with the rule that decided; "" if the default policy did.
	Policy string
	Rule   Rule
}

// Rules returns the set itself, for an authz.Authorizer that embeds it.
func (s *Set) Rules() *Set { return s }

// Revision identifies the set within this process: another one, with other rules, has another revision.
func (s *Set) Revision() uint64 { return s.revision }

// Explainer is implemented by an authz.Authorizer that names the rule that decides.
type Explainer interface {
	Explain(r authz.Resource, name string, a authz.Access) Decision
}

// Explain is like Allow, and names the rule that decided.
func (s *Set) Explain(r authz.Resource, name string, a authz.Access) Decision {
	level, g := s.decide(r, name, a)
	return Decision{Allow: level.permits(a), Policy: g.from, Rule: g.rule}
}
