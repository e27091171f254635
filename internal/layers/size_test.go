package layers

import (
	"strings"
	"testing"
)

// maxDepth is the maximum number of packages in a chain of imports.
const maxDepth = 13

func TestImportsAreShallow(t *testing.T) {
	t.Parallel()
	all := packages(t, "linux")
	chains := map[string][]string{} // the longest chain of imports from a package
	var chain func(pkg string) []string
	chain = func(pkg string) []string {
		if known, ok := chains[pkg]; ok {
			return known
		}
		var longest []string
		for _, imported := range all[pkg].Imports {
			if !strings.HasPrefix(imported, modulePath) {
				continue
			}
			if c := chain(name(imported)); len(c) > len(longest) {
				longest = c
			}
		}
		chains[pkg] = append([]string{pkg}, longest...)
		return chains[pkg]
	}
	for pkg := range all {
		if c := chain(pkg); len(c) > maxDepth && strings.HasPrefix(pkg, "cmd/") {
			t.Errorf("a chain of imports has %d packages (limit %d): %s", len(c), maxDepth, strings.Join(c, " > "))
		}
	}
}
