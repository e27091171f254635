package arch

import (
	"encoding/json"
	"go/ast"
	"go/build"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// mainPackages are the binaries whose calls count: ctl and the configuration reference generator.
var mainPackages = []string{"./cmd/ctl", "./scripts/gen/config"}

// TestEveryFunctionIsCalled finds functions that only tests call: for example, a safety check that the binary never
// runs is useless. uncalled.txt lists the exceptions as "file function... -- reason", and test-only packages as
// "directory * -- reason".
//
// The linker omits unreachable functions. The deadcode command of x/tools was considered, but it treats every exported
// method as called if its type is converted to an interface, and takes half a minute of CPU time.
func TestEveryFunctionIsCalled(t *testing.T) {
	t.Parallel()
	linked, packages := linkedFunctions(t)
	allowed := readAllowlist(t, "uncalled.txt")
	fset, all := parseSources(t)
	for _, s := range all {
		dir := filepath.ToSlash(filepath.Dir(s.path))
		if s.isTest() || s.isGenerated() || s.file.Name.Name == "main" || topDir(dir) == "test" || !builtForLinux(t, s.path) {
			continue
		}
		if !packages[dir] && allowed.allows(dir, &ast.FuncDecl{Name: ast.NewIdent("*")}) {
			continue
		}
		for _, d := range s.file.Decls {
			fn, ok := d.(*ast.FuncDecl)
			if !ok || len(fn.Body.List) == 0 || fn.Recv != nil && strings.Contains(fn.Doc.Text(), "implements ") {
				continue // an interface may require methods that are never called
			}
			if !linked[dir+"."+linkerSymbol(fn)] && !allowed.allows(filepath.ToSlash(s.path), fn) {
				t.Errorf("%v: the program does not call %s: call it, or delete it with its tests", fset.Position(fn.Pos()), linkerSymbol(fn))
			}
		}
	}
	allowed.reportUnused(t, "is uncalled")
}

var (
	functionName = regexp.MustCompile(regexp.QuoteMeta(modulePath) + `[^\x00]+`)
	typeArgument = regexp.MustCompile(`\[.*\]`)
)

// linkedFunctions returns this module's functions that are linked into mainPackages, as "internal/state/kv.Get", and
// their packages. The names are those used in stack traces. Without inlining, every called function has one.
func linkedFunctions(t *testing.T) (functions, packages map[string]bool) {
	t.Helper()
	dir := t.TempDir()
	args := []string{
		"build", "-trimpath", "-ldflags", "-s -w", "-gcflags", modulePath + "...=-l",
		"-overlay", templatesWithoutMethods(t, dir), "-o", dir + string(filepath.Separator),
	}
	cmd := exec.Command("go", append(args, mainPackages...)...)
	cmd.Dir = root
	cmd.Env = append(os.Environ(), "GOOS=linux", "GOARCH=amd64", "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("go %s: %v\n%s", strings.Join(cmd.Args[1:], " "), err, out)
	}
	functions, packages = map[string]bool{}, map[string]bool{}
	for _, p := range mainPackages {
		b, err := os.ReadFile(filepath.Join(dir, path.Base(p)))
		if err != nil {
			t.Fatal(err)
		}
		for _, found := range functionName.FindAll(b, -1) {
			fn := typeArgument.ReplaceAllString(strings.TrimPrefix(string(found), modulePath), "")
			functions[fn] = true
			slash := strings.LastIndexByte(fn, '/') + 1
			pkg, _, _ := strings.Cut(fn[slash:], ".")
			packages[fn[:slash]+pkg] = true
		}
	}
	return functions, packages
}

// templatesWithoutMethods returns an overlay for the build in which text/template does not call
// methods. It finds them by names that are only known at run time, so the linker would otherwise
// keep every exported method.
func templatesWithoutMethods(t *testing.T, dir string) (overlay string) {
	t.Helper()
	goroot, err := exec.Command("go", "env", "GOROOT").Output()
	if err != nil {
		t.Fatal(err)
	}
	original := filepath.Join(strings.TrimSpace(string(goroot)), "src", "text", "template", "exec.go")
	source, err := os.ReadFile(original)
	if err != nil {
		t.Fatal(err)
	}
	const lookup = "ptr.MethodByName(fieldName)"
	if strings.Count(string(source), lookup) != 1 {
		t.Fatalf("%s has no %s: this version of Go finds the methods that templates call in another way; replace that here", original, lookup)
	}
	changed := filepath.Join(dir, "exec.go")
	replace, err := json.Marshal(map[string]map[string]string{"Replace": {original: changed}})
	if err != nil {
		t.Fatal(err)
	}
	overlay = filepath.Join(dir, "overlay.json")
	for file, text := range map[string]string{
		changed: strings.Replace(string(source), lookup, `ptr.MethodByName("")`, 1),
		overlay: string(replace),
	} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return overlay
}

// linkerSymbol returns the linker's name for fn, without the package and type arguments.
func linkerSymbol(fn *ast.FuncDecl) string {
	if fn.Recv == nil {
		return fn.Name.Name
	}
	receiver, format := fn.Recv.List[0].Type, [2]string{"", "."}
	if star, ok := receiver.(*ast.StarExpr); ok {
		receiver, format = star.X, [2]string{"(*", ")."}
	}
	switch generic := receiver.(type) {
	case *ast.IndexExpr:
		receiver = generic.X
	case *ast.IndexListExpr:
		receiver = generic.X
	}
	return format[0] + receiver.(*ast.Ident).Name + format[1] + fn.Name.Name
}

// builtForLinux reports whether a file is included in the Linux build.
func builtForLinux(t *testing.T, file string) bool {
	t.Helper()
	c := build.Default
	c.GOOS, c.GOARCH, c.CgoEnabled = "linux", "amd64", false
	ok, err := c.MatchFile(filepath.Join(root, filepath.Dir(file)), filepath.Base(file))
	if err != nil {
		t.Fatal(err)
	}
	return ok
}
