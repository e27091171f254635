package e2e

import (
	"encoding/json"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// resourceSource is the source of a resource with a table, two log commands, two routes and a CLI command. It contains
// none of the binary's own packages.
const resourceSource = "testdata/resource"

// TestAddResource builds the binary with a new resource and uses it. Apart from its own directories, the resource costs
// one entry, with its import, in each of the lists of modules, endpoints and CLI commands; docs/development/add.md
// describes the same steps. The source tree stays as it is: the compiler reads new and changed files from an overlay.
func TestAddResource(t *testing.T) {
	t.Parallel()
	root, err := filepath.Abs("../../..")
	if err != nil {
		t.Fatal(err)
	}
	replace := map[string]string{}
	err = filepath.WalkDir(filepath.Join(resourceSource, "internal"), func(path string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		rel, err := filepath.Rel(resourceSource, path)
		if err != nil {
			return err
		}
		if replace[filepath.Join(root, rel)], err = filepath.Abs(path); err != nil {
			return err
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	// register adds an entry after a similar one, and its import.
	register := func(file, after, entry, imported string) {
		text, err := os.ReadFile(filepath.Join(root, file))
		if err != nil {
			t.Fatal(err)
		}
		line := regexp.MustCompile(`(?m)^.*` + regexp.QuoteMeta(after) + `.*\n`).FindString(string(text))
		changed := strings.Replace(string(text), line, line+entry+"\n", 1)
		changed = strings.Replace(changed, "import (\n", "import (\n\t\"github.com/ctl-sh/ctl/internal/"+imported+"\"\n", 1)
		if line == "" || len(changed) == len(text) {
			t.Fatalf("%s has no line with %q", file, after)
		}
		to := filepath.Join(dir, filepath.Base(file))
		if err := os.WriteFile(to, []byte(changed), 0o644); err != nil {
			t.Fatal(err)
		}
		replace[filepath.Join(root, file)] = to
	}
	register("internal/state/modules.go", "acl.Module(),", "greeting.Module(),", "state/greeting")
	register("internal/agent/endpoints.go", "operatorapi.New(", "greetingapi.New(d),", "server/endpoint/greetingapi")
	register("internal/cli/cmd/tree.go", "keygen.NewCommand}", `{[]string{"greet"}, greet.NewCommand},`, "cli/cmd/greet")
	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		t.Fatal(err)
	}
	file := filepath.Join(dir, "overlay.json")
	if err := os.WriteFile(file, overlay, 0o644); err != nil {
		t.Fatal(err)
	}
	run := func(args ...string) {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "go", args...)
		cmd.Dir = root
		cmd.Env = append(os.Environ(), "GOFLAGS="+os.Getenv("GOFLAGS")+" -overlay="+file) // other flags would compile everything again
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("go %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	}
	run("build", "-o", filepath.Join(dir, "ctl"), "./cmd/ctl")
	run("test", "./internal/test/arch", "-count=1", "-run", "TestImportRule")
	runScripts(t, filepath.Join(resourceSource, "script"), dir)
}
