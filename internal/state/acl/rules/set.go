package rules

import (
	"cmp"
	"iter"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/ctl-sh/ctl/internal/state/acl/authz"
)

// Policy is a list of rules with the name of their policy, which explanations show.
type Policy struct {
	Name  string
	Rules []Rule
}

// Set contains the rules of a token, prepared for decisions. It implements authz.Authorizer.
//
// A decision takes one lookup for the exact name, and one for each different length of a prefix for which
// there are rules. It allocates nothing, except for a case-insensitive name with capital letters.
type Set struct {
	revision uint64
	unnamed  map[authz.Resource]grant
	named    map[authz.Resource]*names
	// fallback is the level of requests without a rule: Write or Deny.
	fallback Level
	// readSome and writeAll decide who may read and write the intentions for all services.
	readSome, writeAll decision
	// exactCase contains the service rules again, with case-sensitive names; see decide.
	exactCase *names
}

// decision is a level and the grant that gave it, which is zero if there is no rule.
type decision struct {
	level Level
	grant grant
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
	// fold is true if names are case-insensitive. The keys of exact and prefix are then in lower case.
	fold bool
}

// foldsCase reports whether the names of a resource are case-insensitive. It must be true wherever the store folds case.
// Otherwise another spelling reaches the same object without matching the rule that protects it. Agent and session rules
// name nodes.
func foldsCase(r authz.Resource) bool { return r != authz.Key && r != authz.Event }

func newNames(fold bool) *names {
	return &names{
		exact:  map[string]grant{},
		prefix: map[string]grant{},
		fold:   fold,
	}
}

// key returns the form in which a name is compared. It folds case exactly as the store's indexes do.
func (n *names) key(name string) string {
	if n.fold {
		return strings.ToLower(name)
	}
	return name
}

// add merges a rule with those that have the same name.
func (n *names) add(policy string, r Rule) {
	key := n.key(r.Name)
	if !r.Prefix {
		n.exact[key] = n.exact[key].add(policy, r)
		return
	}
	n.prefix[key] = n.prefix[key].add(policy, r)
	at, found := slices.BinarySearchFunc(n.lengths, len(key), func(a, b int) int { return cmp.Compare(b, a) })
	if !found {
		n.lengths = slices.Insert(n.lengths, at, len(key))
	}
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
			if s.named[r.Resource] == nil {
				s.named[r.Resource] = newNames(foldsCase(r.Resource))
			}
			s.named[r.Resource].add(p.Name, r)
			if r.Resource == authz.Service {
				if s.exactCase == nil {
					s.exactCase = newNames(false)
				}
				s.exactCase.add(p.Name, r)
			}
		}
	}
	s.readSome = s.allServices(s.named[authz.Service], policies, authz.Read)
	s.writeAll = s.allServices(s.exactCase, policies, authz.Write)
	return s
}

// allServices decides about an access to the intentions for all services. They apply to each service, so a write needs
// the right for every name: the first rule that refuses it decides. For a read, the right for one name is enough: the
// first rule that permits it decides. Without such a rule, that for the prefix "" decides, or the default policy.
func (s *Set) allServices(n *names, policies []Policy, a authz.Access) decision {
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
		return n.prefix[n.key(r.Name)]
	}
	return n.exact[n.key(r.Name)]
}

// find returns the grant for a name: that of the exact rule, else that of the longest prefix.
func (n *names) find(name string) (grant, bool) {
	if n == nil {
		return grant{}, false
	}
	name = n.key(name)
	if g, ok := n.exact[name]; ok {
		return g, true
	}
	return n.longest(name)
}

// longest returns the grant of the longest prefix of name, which is a result of key.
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
//
// A write to a service or its intentions must also be allowed by the rules that match the name in its exact case.
// Certificates and the sources of intentions are case-sensitive, so a token for "web" must not be able to act as "WEB",
// which an intention that denies "web" would not match.
func (s *Set) decide(r authz.Resource, name string, a authz.Access) (Level, grant) {
	level, g := s.match(r, name, a)
	switch {
	case a != authz.Write || level != Write:
	case r == authz.Service:
		if exact, ok := s.exactCase.find(name); ok {
			return exact.level, exact
		}
		return s.fallback, grant{}
	case r == authz.Intention && name != authz.AllServices:
		exact, ok := s.exactCase.find(name)
		return s.intentions(exact, ok), exact
	}
	return level, g
}

// match is decide without the additional condition for writes to services.
func (s *Set) match(r authz.Resource, name string, a authz.Access) (Level, grant) {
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
	if r == authz.Service && a == authz.Write && !s.permitsAll(s.exactCase, prefix, a) {
		return false
	}
	return s.permitsAll(s.named[r], prefix, a)
}

func (s *Set) permitsAll(n *names, prefix string, a authz.Access) bool {
	for level := range s.levels(n, prefix) {
		if !level.permits(a) {
			return false
		}
	}
	return true
}

// AllowBelow implements authz.Below.
func (s *Set) AllowBelow(r authz.Resource, prefix string, a authz.Access) bool {
	for level := range s.levels(s.named[r], prefix) {
		if level.permits(a) {
			return true
		}
	}
	return false
}

// levels yields the levels of all names that begin with prefix: that of names without a rule of their own, and those of
// the rules for such names.
func (s *Set) levels(n *names, prefix string) iter.Seq[Level] {
	return func(yield func(Level) bool) {
		if n == nil {
			yield(s.fallback)
			return
		}
		prefix := n.key(prefix)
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
