package arch

import (
	"go/ast"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

var (
	// treePath matches a path from the module root, and packagePath one from internal/.
	treePath    = regexp.MustCompile(`^(\./)?(cmd|configs|docs|internal|scripts|\.ci)/[\w./-]+$`)
	packagePath = regexp.MustCompile(`^([a-z]+)/[a-z/]+$`)
	goName      = regexp.MustCompile(`^(\w+\.\w+|Test[A-Z]\w+)$`)
	fileName    = regexp.MustCompile(`\.(go|md|mod|sh|txt|json|yaml)$`)
)

// TestPagesForContributorsNameExistingCode checks the paths, tests, pkg.Name and Type.Member in backquotes. A path
// that contains NAME is a placeholder.
func TestPagesForContributorsNameExistingCode(t *testing.T) {
	t.Parallel()
	declared := declaredNames(t)
	exists := func(path string) bool {
		_, err := os.Stat(filepath.Join(root, path))
		return err == nil
	}
	for _, p := range readPages(t) {
		if !strings.HasPrefix(p.path, "docs/development/") && p.path != "CONTRIBUTING.md" {
			continue
		}
		// This page names the packages and functions of other modules.
		onlyPaths := p.path == "docs/development/dependencies.md"
		for _, code := range inlineCode.FindAllString(fence.ReplaceAllString(p.text, ""), -1) {
			for word := range strings.FieldsSeq(strings.Trim(code, "`")) {
				dir, _, _ := strings.Cut(word, "/")
				found := true
				switch {
				case treePath.MatchString(word):
					found = exists(word) || strings.Contains(word, "NAME")
				case onlyPaths:
				case packagePath.MatchString(word) && exists("internal/"+dir):
					found = exists("internal/" + word)
				case goName.MatchString(word) && !fileName.MatchString(word):
					found = declared[word]
				}
				if !found {
					t.Errorf("%s names %s, which does not exist", p.path, word)
				}
			}
		}
	}
}

// declaredNames returns the module's tests, its top-level names as pkg.Name, and its methods and fields as Type.Member.
func declaredNames(t *testing.T) map[string]bool {
	t.Helper()
	names := map[string]bool{}
	_, sources := parseSources(t)
	for _, s := range sources {
		pkg := s.file.Name.Name
		ast.Inspect(s.file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				switch {
				case s.isTest():
					names[n.Name.Name] = true
				case n.Recv != nil:
					names[receiverName(n)+"."+n.Name.Name] = true
				default:
					names[pkg+"."+n.Name.Name] = true
				}
				return false
			case *ast.GenDecl:
				return !s.isTest()
			case *ast.ValueSpec:
				for _, name := range n.Names {
					names[pkg+"."+name.Name] = true
				}
				return false
			case *ast.TypeSpec:
				names[pkg+"."+n.Name.Name] = true
				ast.Inspect(n.Type, func(member ast.Node) bool {
					field, ok := member.(*ast.Field)
					if ok {
						for _, name := range field.Names {
							names[n.Name.Name+"."+name.Name] = true
						}
					}
					return !ok
				})
			}
			return true
		})
	}
	return names
}

// receiverName returns the name of a method's receiver type, without pointer and type parameters.
func receiverName(method *ast.FuncDecl) string {
	for n := range ast.Preorder(method.Recv.List[0].Type) {
		if name, ok := n.(*ast.Ident); ok {
			return name.Name
		}
	}
	return ""
}
