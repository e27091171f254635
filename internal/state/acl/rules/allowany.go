package rules

import "github.com/ctl-sh/ctl/internal/state/acl/authz"

// AllowAny reports whether the set grants access to at least one object of a resource. The empty resource means any
// resource. It is linear in the number of rules.
func (s *Set) AllowAny(r authz.Resource, a authz.Access) bool {
	switch {
	case r == "":
		for _, r := range authz.Resources {
			if s.AllowAny(r, a) {
				return true
			}
		}
		return false
	case r == authz.Intention:
		if n := s.named[authz.Service]; n != nil {
			for _, grants := range []map[string]grant{n.exact, n.prefix} {
				for _, g := range grants {
					if s.intentionsLevel(g, true).allowsAccess(a) {
						return true
					}
				}
			}
		}
		return s.fallback.allowsAccess(a)
	case namedResources[r]:
		return s.AllowBelow(r, "", a)
	default:
		return s.Allow(r, "", a)
	}
}
