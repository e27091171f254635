package schema

import (
	"strings"

	"github.com/ctl-sh/ctl/internal/util/suggest"
)

// nearest returns the key that is most similar to an unknown one: the same letters with different
// case, a typing error in the same object, or the same name in another object. It returns "" if
// there is none.
func (s *Schema) nearest(parent *Key, path, name string) string {
	prefix := strings.TrimSuffix(path, name)
	best, distance := "", max(2, len(name)/3)+1
	for _, k := range parent.under() {
		if squash(k.name()) == squash(name) {
			return prefix + k.name()
		}
		if k.Status == Deprecated {
			continue
		}
		if d := suggest.Distance(name, k.name()); d < distance {
			best, distance = prefix+k.name(), d
		}
	}
	if best != "" && distance <= 2 {
		return best
	}
	for _, k := range s.all {
		if k.Status != Deprecated && k.name() == name || squash(k.Path) == squash(path) {
			return k.Path
		}
	}
	return best
}

// squash removes the differences between spellings.
func squash(s string) string {
	return strings.NewReplacer("_", "", "-", "", ".", "").Replace(strings.ToLower(s))
}
