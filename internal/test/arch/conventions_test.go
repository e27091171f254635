package arch

import (
	"errors"
	"go/ast"
	"go/build/constraint"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

// source is one Go file of the module.
type source struct {
	path string // relative to the module root, with slashes
	file *ast.File
}

func (s source) isTest() bool { return strings.HasSuffix(s.path, "_test.go") }

func (s source) isGenerated() bool {
	return strings.HasSuffix(s.path, "_gen.go") || strings.HasSuffix(s.path, "_gen_test.go")
}

// parseSources returns all Go files, whatever their build tags. They are parsed once and must not be
// modified.
func parseSources(t *testing.T) (*token.FileSet, []source) {
	t.Helper()
	p := parsed()
	if p.err != nil {
		t.Fatal(p.err)
	}
	return p.fset, p.all
}

type tree struct {
	fset *token.FileSet
	all  []source
	err  error
}

var parsed = sync.OnceValue(func() (p tree) {
	p.fset = token.NewFileSet()
	for _, top := range []string{"cmd", "internal", "scripts/gen"} {
		err := filepath.WalkDir(filepath.Join(root, top), func(path string, d fs.DirEntry, err error) error {
			switch {
			case err != nil:
				return err
			case d.IsDir() && d.Name() == "testdata":
				return filepath.SkipDir
			case d.IsDir() || !strings.HasSuffix(path, ".go"):
				return nil
			}
			f, err := parser.ParseFile(p.fset, path, nil, parser.ParseComments)
			if err != nil {
				return err
			}
			rel, err := filepath.Rel(root, path)
			p.all = append(p.all, source{filepath.ToSlash(rel), f})
			return err
		})
		p.err = errors.Join(p.err, err)
	}
	return p
})

// forEachCall calls yield for each call of pkg.fn in node. It finds only packages that are imported under
// their own name.
func forEachCall(node ast.Node, pkg string, yield func(call *ast.CallExpr, fn string)) {
	ast.Inspect(node, func(n ast.Node) bool {
		if call, ok := n.(*ast.CallExpr); ok {
			if sel, ok := call.Fun.(*ast.SelectorExpr); ok {
				if id, ok := sel.X.(*ast.Ident); ok && id.Name == pkg {
					yield(call, sel.Sel.Name)
				}
			}
		}
		return true
	})
}

func TestNoInitFunctions(t *testing.T) {
	t.Parallel()
	_, all := parseSources(t)
	for _, s := range all {
		// These run before and after the initialization of third-party packages; see package initguard.
		if s.path == "internal/tui/initguard/initguard.go" || s.path == "internal/tui/ui/input.go" {
			continue
		}
		for _, d := range s.file.Decls {
			if f, ok := d.(*ast.FuncDecl); ok && f.Recv == nil && f.Name.Name == "init" {
				t.Errorf("%s has an init function: register and configure it explicitly in the assembly", s.path)
			}
		}
	}
}

// TestRegexpsAreLazy finds regular expressions that would be compiled at every startup.
func TestRegexpsAreLazy(t *testing.T) {
	t.Parallel()
	fset, all := parseSources(t)
	for _, s := range all {
		if s.isTest() || s.file.Name.Name == "main" {
			continue
		}
		for _, d := range s.file.Decls {
			if d, ok := d.(*ast.GenDecl); ok {
				forEachCall(d, "regexp", func(call *ast.CallExpr, fn string) {
					t.Errorf("%v: regexp.%s at package level runs at every start: use lazyregexp.New", fset.Position(call.Pos()), fn)
				})
			}
		}
	}
}

// TestSleepsInTests finds tests that wait in real time outside a synctest bubble. sleeps.txt lists
// the exceptions as "file function -- reason".
func TestSleepsInTests(t *testing.T) {
	t.Parallel()
	allowed := readAllowlist(t, "sleeps.txt")
	forEachTestPackage(t, func(files []*ast.File, name func(*ast.File) string, at func(token.Pos) token.Position) {
		for _, sl := range findRealSleeps(files) {
			if !allowed.allows(name(sl.file), sl.fn) {
				t.Errorf("%v: %s sleeps: wait for a signal, or use testing/synctest", at(sl.pos), sl.fn.Name.Name)
			}
		}
	})
	allowed.reportUnused(t, "sleeps")
}

// callSite is the position of a call in a test.
type callSite struct {
	file *ast.File
	fn   *ast.FuncDecl
	pos  token.Pos
}

// bubbles determines which functions of a package's tests run under fake time.
type bubbles struct {
	files   []*ast.File
	openers []string // functions that open a bubble for their caller
	regions []ast.Node
}

// findRealSleeps returns the calls of time.Sleep in a package's test files that run in real time: those
// outside the call that opens a bubble, in functions that are not only used inside bubbles.
func findRealSleeps(files []*ast.File) []callSite {
	b := newBubbles(files)
	var out []callSite
	b.eachFunc(func(f *ast.File, fn *ast.FuncDecl) {
		forEachCall(fn, "time", func(call *ast.CallExpr, name string) {
			if name == "Sleep" && !b.inBubble(call) && !b.onlyUsedInBubbles(fn, nil) {
				out = append(out, callSite{f, fn, call.Pos()})
			}
		})
	})
	return out
}

func newBubbles(files []*ast.File) *bubbles {
	b := &bubbles{files: files}
	b.eachFunc(func(_ *ast.File, fn *ast.FuncDecl) {
		forEachCall(fn, "synctest", func(*ast.CallExpr, string) {
			if !strings.HasPrefix(fn.Name.Name, "Test") {
				b.openers = append(b.openers, fn.Name.Name)
			}
		})
	})
	for _, f := range files {
		ast.Inspect(f, func(n ast.Node) bool {
			if call, ok := n.(*ast.CallExpr); ok && b.opensBubble(call) {
				b.regions = append(b.regions, call)
			}
			return true
		})
	}
	return b
}

func (b *bubbles) eachFunc(yield func(*ast.File, *ast.FuncDecl)) {
	for _, f := range b.files {
		for _, d := range f.Decls {
			if fn, ok := d.(*ast.FuncDecl); ok {
				yield(f, fn)
			}
		}
	}
}

func (b *bubbles) opensBubble(call *ast.CallExpr) bool {
	switch fun := call.Fun.(type) {
	case *ast.Ident:
		return slices.Contains(b.openers, fun.Name)
	case *ast.SelectorExpr:
		id, ok := fun.X.(*ast.Ident)
		return ok && id.Name == "synctest" && fun.Sel.Name == "Test"
	}
	return false
}

func (b *bubbles) inBubble(n ast.Node) bool {
	return slices.ContainsFunc(b.regions, func(r ast.Node) bool { return r.Pos() <= n.Pos() && n.End() <= r.End() })
}

// onlyUsedInBubbles reports whether fn is used, and only inside bubbles or other such functions. seen stops the
// recursion.
func (b *bubbles) onlyUsedInBubbles(fn *ast.FuncDecl, seen []*ast.FuncDecl) bool {
	if slices.Contains(seen, fn) {
		return true
	}
	seen = append(seen, fn)
	uses, outside := 0, false
	b.eachFunc(func(_ *ast.File, user *ast.FuncDecl) {
		ast.Inspect(user, func(n ast.Node) bool {
			id, ok := n.(*ast.Ident)
			if !ok || id.Name != fn.Name.Name || id == user.Name {
				return true
			}
			uses++
			outside = outside || !b.inBubble(id) && !b.onlyUsedInBubbles(user, seen)
			return true
		})
	})
	return uses > 0 && !outside
}

func TestRealSleepsAreFound(t *testing.T) {
	t.Parallel()
	const maker = "func bubble(t *testing.T, f func()) { synctest.Test(t, func(*testing.T) { f() }) }\n"
	tests := []struct {
		name, code string
		want       int
	}{
		{"bare", "func TestX(t *testing.T) { time.Sleep(1) }", 1},
		{"in a bubble", "func TestX(t *testing.T) { synctest.Test(t, func(t *testing.T) { time.Sleep(1) }) }", 0},
		{"beside a bubble", "func TestX(t *testing.T) { synctest.Test(t, nil); time.Sleep(1) }", 1},
		{"in a goroutine", "func TestX(t *testing.T) { go func() { time.Sleep(1) }() }", 1},
		{"in a bubble that another function opens", maker + "func TestX(t *testing.T) { bubble(t, func() { time.Sleep(1) }) }", 0},
		{"in a function used in bubbles", maker + "func wait() { time.Sleep(1) }\nfunc TestX(t *testing.T) { bubble(t, func() { wait() }) }", 0},
		{"in a function used outside, too", maker + "func wait() { time.Sleep(1) }\nfunc TestX(t *testing.T) { bubble(t, func() { wait() }); wait() }", 1},
		{"two functions deep", maker + "func a() { time.Sleep(1) }\nfunc b() { a() }\nfunc TestX(t *testing.T) { bubble(t, b) }", 0},
		{"in a function that is not called", "func wait() { time.Sleep(1) }", 1},
		{"none", "func TestX(t *testing.T) { <-time.After(1) }", 0},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			f, err := parser.ParseFile(token.NewFileSet(), "x_test.go", "package x\n"+tt.code, 0)
			if err != nil {
				t.Fatal(err)
			}
			if got := len(findRealSleeps([]*ast.File{f})); got != tt.want {
				t.Errorf("found %d sleeps, want %d", got, tt.want)
			}
		})
	}
}

// clockFuncs are the functions that read the clock or start a timer, by package.
var clockFuncs = map[string][]string{
	"time":    {"Now", "Since", "Until", "After", "AfterFunc", "Tick", "NewTimer", "NewTicker", "Sleep"},
	"context": {"WithTimeout", "WithTimeoutCause", "WithDeadline", "WithDeadlineCause"},
}

// TestStateReadsNoClock checks that the replicated state machine does not read the clock, which differs between
// servers. TestImportRule checks the same for random numbers.
func TestStateReadsNoClock(t *testing.T) {
	t.Parallel()
	fset, all := parseSources(t)
	for _, s := range all {
		// Package query only reads the state; it needs a clock to time out blocking queries.
		if s.isTest() || topDir(s.path) != "state" || s.file.Name.Name == "query" {
			continue
		}
		for _, use := range findClockUses(s.file) {
			t.Errorf("%v: %s in replicated rules: decide it on the leader and store it in the command", fset.Position(use.Pos()), use.Sel.Name)
		}
	}
}

// findClockUses returns a file's references to clockFuncs, under any import name.
func findClockUses(f *ast.File) []*ast.SelectorExpr {
	names := map[string][]string{}
	for _, spec := range f.Imports {
		path := strings.Trim(spec.Path.Value, `"`)
		if spec.Name != nil {
			names[spec.Name.Name] = clockFuncs[path]
		} else {
			names[path] = clockFuncs[path]
		}
	}
	var uses []*ast.SelectorExpr
	ast.Inspect(f, func(n ast.Node) bool {
		if sel, ok := n.(*ast.SelectorExpr); ok {
			if pkg, ok := sel.X.(*ast.Ident); ok && slices.Contains(names[pkg.Name], sel.Sel.Name) {
				uses = append(uses, sel)
			}
		}
		return true
	})
	return uses
}

func TestClockUsesAreFound(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name, code string
		want       int
	}{
		{"a call", `import "time"; var x = time.Now()`, 1},
		{"a function as a value", `import "time"; var now = time.Now`, 1},
		{"another name", `import clock "time"; var x = clock.NewTimer(1)`, 1},
		{"a timer in a context", `import "context"; func f(ctx context.Context) { context.WithTimeout(ctx, 1) }`, 1},
		{"a duration", `import "time"; var x = time.Hour`, 0},
		{"a given time", `import "time"; var x = time.Unix(1, 0)`, 0},
		{"a method of that name", `type t struct{}; func (t) Now() {}; func f(x t) { x.Now() }`, 0},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			f, err := parser.ParseFile(token.NewFileSet(), "x.go", "package x; "+tt.code, 0)
			if err != nil {
				t.Fatal(err)
			}
			if got := len(findClockUses(f)); got != tt.want {
				t.Errorf("found %d uses in %q, want %d", got, tt.code, tt.want)
			}
		})
	}
}

// TestOnlyOSBuildTags allows build tags only for operating systems and failpoints, because code
// that is not built by default is not tested by default.
func TestOnlyOSBuildTags(t *testing.T) {
	t.Parallel()
	known := []string{"linux", "darwin", "windows", "freebsd", "openbsd", "netbsd", "unix", "failpoint", "race"}
	_, all := parseSources(t)
	for _, s := range all {
		for _, group := range s.file.Comments {
			for _, c := range group.List {
				if !constraint.IsGoBuild(c.Text) {
					continue
				}
				expr, err := constraint.Parse(c.Text)
				if err != nil {
					t.Errorf("%s: %v", s.path, err)
					continue
				}
				expr.Eval(func(tag string) bool {
					if !slices.Contains(known, tag) {
						t.Errorf("%s: build tag %q: tags are for operating systems", s.path, tag)
					}
					return true
				})
			}
		}
	}
}

// TestGeneratedFilesAreMarked checks the names and the headers of generated files.
func TestGeneratedFilesAreMarked(t *testing.T) {
	t.Parallel()
	_, all := parseSources(t)
	for _, s := range all {
		if ast.IsGenerated(s.file) != s.isGenerated() {
			t.Errorf("%s: generated files are named *_gen.go and contain %q; others neither", s.path, "Code generated … DO NOT EDIT.")
		}
	}
}
