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
	named    map[authz.Resource]*ruleIndex
	// fallback is the level of requests without a rule: Write or Deny.
	fallback Level
	// readAny and writeAll are the precomputed decisions for reading and writing the wildcard intention.
	readAny, writeAll decision
	// exactCase contains the service rules again, with case-sensitive names; see effectiveLevel.
	exactCase *ruleIndex
}

// decision is a level and the grant that gave it, which is zero if there is no rule.
type decision struct {
	level Level
	grant grant
}

// grant is the result of all rules with the same name.
type grant struct {
	level Level
	// intentions is 0 if no rule sets it.
	intentions Level
	// intentionsRank is the precedence of intentions.
	intentionsRank uint8
	// policyName and rule identify the rule that set the level.
	policyName string
	rule       Rule
}

// ruleIndex contains the rules for one resource with names.
type ruleIndex struct {
	exact, prefix map[string]grant
	// lengths contains the different lengths of the prefixes in bytes, the longest first.
	lengths []int
	// fold is true if names are case-insensitive. The keys of exact and prefix are then in lower case.
	fold bool
}

// hasCaseInsensitiveNames reports whether the names of a resource are case-insensitive. It must be true wherever the
// store folds case. Otherwise another spelling reaches the same object without matching the rule that protects it.
// Agent and session rules name nodes.
func hasCaseInsensitiveNames(r authz.Resource) bool { return r != authz.Key && r != authz.Event }

func newRuleIndex(foldCase bool) *ruleIndex {
	return &ruleIndex{
		exact:  map[string]grant{},
		prefix: map[string]grant{},
		fold:   foldCase,
	}
}

// normalizeName returns the form in which a name is compared. It folds case exactly as the store's indexes do.
func (n *ruleIndex) normalizeName(name string) string {
	if n.fold {
		return strings.ToLower(name)
	}
	return name
}

// addRule merges a rule with those that have the same name.
func (n *ruleIndex) addRule(policyName string, r Rule) {
	key := n.normalizeName(r.Name)
	if !r.Prefix {
		n.exact[key] = n.exact[key].mergeRule(policyName, r)
		return
	}
	n.prefix[key] = n.prefix[key].mergeRule(policyName, r)
	at, found := slices.BinarySearchFunc(n.lengths, len(key), func(a, b int) int { return cmp.Compare(b, a) })
	if !found {
		n.lengths = slices.Insert(n.lengths, at, len(key))
	}
}

// lastRevision is the revision of the most recently created Set.
var lastRevision atomic.Uint64

// NewSet compiles the rules of all of a token's policies. defaultAllow is the result for resources without a rule.
func NewSet(policies []Policy, defaultAllow bool) *Set {
	s := &Set{revision: lastRevision.Add(1), unnamed: map[authz.Resource]grant{}, named: map[authz.Resource]*ruleIndex{}, fallback: Deny}
	if defaultAllow {
		s.fallback = Write
	}
	for _, p := range policies {
		for _, r := range p.Rules {
			if !namedResources[r.Resource] {
				s.unnamed[r.Resource] = s.unnamed[r.Resource].mergeRule(p.Name, r)
				continue
			}
			if s.named[r.Resource] == nil {
				s.named[r.Resource] = newRuleIndex(hasCaseInsensitiveNames(r.Resource))
			}
			s.named[r.Resource].addRule(p.Name, r)
			if r.Resource == authz.Service {
				if s.exactCase == nil {
					s.exactCase = newRuleIndex(false)
				}
				s.exactCase.addRule(p.Name, r)
			}
		}
	}
	s.readAny = s.decideWildcardIntention(s.named[authz.Service], policies, authz.Read)
	s.writeAll = s.decideWildcardIntention(s.exactCase, policies, authz.Write)
	return s
}

// decideWildcardIntention decides access to the wildcard intention. It applies to every service, so a write needs
// permission on every name: the first rule that denies it decides. For a read, permission on one name is enough: the
// first rule that allows it decides. Without such a rule, the rule for the prefix "" decides, or else the default
// policy.
func (s *Set) decideWildcardIntention(n *ruleIndex, policies []Policy, a authz.Access) decision {
	if n == nil {
		return decision{level: s.fallback}
	}
	for _, p := range policies {
		for _, r := range p.Rules {
			if r.Resource != authz.Service {
				continue
			}
			g := n.grantForRule(r)
			if level := s.intentionsLevel(g, true); level.allowsAccess(a) == (a == authz.Read) {
				return decision{level, g}
			}
		}
	}
	g, ok := n.prefix[""]
	return decision{s.intentionsLevel(g, ok), g}
}

func (g grant) mergeRule(policyName string, r Rule) grant {
	if r.Level.rank(r.capitalized) > g.level.rank(g.rule.capitalized) {
		g.level, g.policyName, g.rule = r.Level, policyName, r
	}
	if rank := r.Intentions.rank(r.intentionsCapitalized); rank > g.intentionsRank {
		g.intentions, g.intentionsRank = r.Intentions, rank
	}
	return g
}

// rank returns the precedence of a level among rules with the same name. In Consul, a level with capital letters loses
// against any level in lower case, and the order decides among several. To never grant more, the lowest of them wins
// here, and Deny always does.
func (l Level) rank(capitalized bool) uint8 {
	switch {
	case l == 0:
		return 0
	case capitalized && l != Deny:
		return uint8(Deny - l)
	default:
		return uint8(Deny + l)
	}
}

// grantForRule returns the grant to which a rule belongs.
func (n *ruleIndex) grantForRule(r Rule) grant {
	if r.Prefix {
		return n.prefix[n.normalizeName(r.Name)]
	}
	return n.exact[n.normalizeName(r.Name)]
}

// lookupGrant returns the grant for a name: the exact match, or else the longest prefix match.
func (n *ruleIndex) lookupGrant(name string) (grant, bool) {
	if n == nil {
		return grant{}, false
	}
	name = n.normalizeName(name)
	if g, ok := n.exact[name]; ok {
		return g, true
	}
	return n.longestPrefixGrant(name)
}

// longestPrefixGrant returns the grant for the longest matching prefix of name, which must be normalized.
func (n *ruleIndex) longestPrefixGrant(name string) (grant, bool) {
	for _, length := range n.lengths {
		if length <= len(name) {
			if g, ok := n.prefix[name[:length]]; ok {
				return g, true
			}
		}
	}
	return grant{}, false
}

// effectiveLevel returns the level that has effect for an access to a resource, and the grant with its rule. The grant
// is zero if there is no rule.
//
// A write to a service or its intentions must also be allowed by the rules that match the name in its exact case.
// Certificates and the sources of intentions are case-sensitive, so a token for "web" must not be able to act as "WEB",
// which an intention that denies "web" would not match.
func (s *Set) effectiveLevel(r authz.Resource, name string, a authz.Access) (Level, grant) {
	level, g := s.matchRuleIgnoringExactCase(r, name, a)
	switch {
	case a != authz.Write || level != Write:
	case r == authz.Service:
		if exact, ok := s.exactCase.lookupGrant(name); ok {
			return exact.level, exact
		}
		return s.fallback, grant{}
	case r == authz.Intention && name != authz.AllServices:
		exact, ok := s.exactCase.lookupGrant(name)
		return s.intentionsLevel(exact, ok), exact
	}
	return level, g
}

// matchRuleIgnoringExactCase is effectiveLevel without the exact-case check for service writes.
func (s *Set) matchRuleIgnoringExactCase(r authz.Resource, name string, a authz.Access) (Level, grant) {
	switch r {
	case authz.Intention:
		if name == authz.AllServices {
			d := s.writeAll
			if a == authz.Read {
				d = s.readAny
			}
			return d.level, d.grant
		}
		g, ok := s.named[authz.Service].lookupGrant(name)
		return s.intentionsLevel(g, ok), g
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
	if namedResources[r] {
		g, ok = s.named[r].lookupGrant(name)
	}
	if !ok {
		return s.fallback, g
	}
	return g.level, g
}

// intentionsLevel returns the level for the intentions of a service to which the grant applies.
func (s *Set) intentionsLevel(g grant, hasRule bool) Level {
	switch {
	case !hasRule:
		return s.fallback
	case g.intentions != 0:
		return g.intentions
	case g.level == Deny, g.rule.capitalized: // as in Consul, "Read" and "Write" do not imply intentions
		return Deny
	default:
		return Read
	}
}

// allowsAccess reports whether the level includes an access.
func (l Level) allowsAccess(a authz.Access) bool {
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
	level, _ := s.effectiveLevel(r, name, a)
	return level.allowsAccess(a)
}

// AllowPrefix implements authz.Authorizer. Every rule for a name that begins with prefix must permit the
// access, too.
func (s *Set) AllowPrefix(r authz.Resource, prefix string, a authz.Access) bool {
	if r == authz.Service && a == authz.Write && !s.allowsAllUnderPrefix(s.exactCase, prefix, a) {
		return false
	}
	return s.allowsAllUnderPrefix(s.named[r], prefix, a)
}

func (s *Set) allowsAllUnderPrefix(n *ruleIndex, prefix string, a authz.Access) bool {
	for level := range s.levelsUnderPrefix(n, prefix) {
		if !level.allowsAccess(a) {
			return false
		}
	}
	return true
}

// AllowBelow implements authz.PrefixSearcher.
func (s *Set) AllowBelow(r authz.Resource, prefix string, a authz.Access) bool {
	for level := range s.levelsUnderPrefix(s.named[r], prefix) {
		if level.allowsAccess(a) {
			return true
		}
	}
	return false
}

// levelsUnderPrefix yields every level that applies to a name beginning with prefix: first the level for names without
// a more specific rule, then the level of each rule under the prefix.
func (s *Set) levelsUnderPrefix(n *ruleIndex, prefix string) iter.Seq[Level] {
	return func(yield func(Level) bool) {
		if n == nil {
			yield(s.fallback)
			return
		}
		prefix := n.normalizeName(prefix)
		level := s.fallback
		if g, ok := n.longestPrefixGrant(prefix); ok {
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

// Decision explains the result of one authorization check.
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
	level, g := s.effectiveLevel(r, name, a)
	return Decision{Allow: level.allowsAccess(a), Policy: g.policyName, Rule: g.rule}
}
