package rules

import "github.com/ctl-sh/ctl/internal/state/acl/authz"

// AllowAny reports whether the set grants an access to at least one object of a resource. The empty resource stands for
// all of them. It takes time in proportion to the number of rules.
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
					if s.intentions(g, true).permits(a) {
						return true
					}
				}
			}
		}
		return s.fallback.permits(a)
	case named[r]:
		return s.AllowBelow(r, "", a)
	default:
		return s.Allow(r, "", a)
	}
}
