package schema

import (
	"strings"

	"github.com/ctl-sh/ctl/internal/util/suggest"
)

// suggestSimilarKey returns the key that is most similar to an unknown one: the same letters in a different case, a
// typo in the same object, or the same name in another object. It returns "" if there is none.
func (s *Schema) suggestSimilarKey(parent *Key, path, name string) string {
	prefix := strings.TrimSuffix(path, name)
	best, distance := "", max(2, len(name)/3)+1
	for _, k := range parent.validChildren() {
		if stripCaseAndSeparators(k.baseName()) == stripCaseAndSeparators(name) {
			return prefix + k.baseName()
		}
		if k.Status == Deprecated {
			continue
		}
		if d := suggest.EditDistance(name, k.baseName()); d < distance {
			best, distance = prefix+k.baseName(), d
		}
	}
	if best != "" && distance <= 2 {
		return best
	}
	for _, k := range s.all {
		if k.Status != Deprecated && k.baseName() == name || stripCaseAndSeparators(k.Path) == stripCaseAndSeparators(path) {
			return k.Path
		}
	}
	return best
}

func stripCaseAndSeparators(s string) string {
	return strings.NewReplacer("_", "", "-", "", ".", "").Replace(strings.ToLower(s))
}
