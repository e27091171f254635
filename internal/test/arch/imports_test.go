package arch

import (
	"encoding/json"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

const (
	modulePath = "github.com/ctl-sh/ctl/"
	root       = "../../.."
)

// importRule orders the directories. Each may import itself and those to the right of a ">".
const importRule = "scripts > test > cmd > cli > tui agent > server mesh webui > httpapi > " +
	"cluster state config > api pki > util"

func TestImportRule(t *testing.T) {
	t.Parallel()
	rank := map[string]int{}
	for i, dirs := range strings.Split(importRule, ">") {
		for dir := range strings.FieldsSeq(dirs) {
			rank[dir] = i + 1
		}
	}
	libraries := readList(t, "libraries.txt")
	for _, goos := range []string{"linux", "darwin", "windows", "freebsd"} {
		for _, p := range listPackages(t, goos) {
			from := topDir(p.ImportPath)
			if rank[from] == 0 {
				t.Errorf("%s is outside the directories of the import rule: %s", p.ImportPath, importRule)
			}
			if p.Doc == "" {
				t.Errorf("%s has no package comment", p.ImportPath)
			}
			if from == "state" && slices.Contains(p.Deps, "net") {
				t.Errorf("on %s, %s depends on net, directly or indirectly", goos, p.ImportPath)
			}
			for _, path := range p.Imports {
				host, _, _ := strings.Cut(path, "/")
				switch to := topDir(path); {
				case strings.HasPrefix(path, modulePath):
					if to != from && (rank[to] <= rank[from] || from == "tui" && to != "api" && to != "util") {
						t.Errorf("%s must not import %s", p.ImportPath, path)
					}
				case strings.Contains(host, "."):
					if from != "test" && from != "scripts" && !mayImportLibrary(libraries, from, path) {
						t.Errorf("%s imports %s, which libraries.txt does not allow in %s", p.ImportPath, path, from)
					}
				case path == "math/rand/v2" && strings.HasSuffix(p.ImportPath, "/state/query"): // jitter; it applies nothing
				case from == "state" && slices.Contains([]string{"os", "math/rand", "math/rand/v2", "crypto/rand"}, path):
					t.Errorf("%s imports %s: decide on the leader, and store the result in the command", p.ImportPath, path)
				}
			}
		}
		if t.Failed() {
			return // the other systems would repeat most errors
		}
	}
}

// topDir returns the directory of the import rule that contains a package of this module.
func topDir(importPath string) string {
	dir, _, _ := strings.Cut(strings.TrimPrefix(strings.TrimPrefix(importPath, modulePath), "internal/"), "/")
	return dir
}

func mayImportLibrary(libraries map[string][]string, dir, importPath string) bool {
	for prefix, dirs := range libraries {
		if strings.HasPrefix(importPath+"/", prefix+"/") && (slices.Contains(dirs, dir) || slices.Contains(dirs, "*")) {
			return true
		}
	}
	return false
}

type listedPackage struct {
	ImportPath, Doc string
	Imports, Deps   []string
}

func listPackages(t *testing.T, goos string) (all []listedPackage) {
	t.Helper()
	parseSources(t) // makes the test cache depend on the files that go list reads
	cmd := exec.Command("go", "list", "-e", "-json=ImportPath,Doc,Imports,Deps", "./...")
	cmd.Dir = root
	cmd.Env = append(os.Environ(), "GOOS="+goos, "GOARCH=amd64", "CGO_ENABLED=0")
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list for %s: %v", goos, err)
	}
	for d := json.NewDecoder(strings.NewReader(string(out))); d.More(); {
		var p listedPackage
		if err := d.Decode(&p); err != nil {
			t.Fatal(err)
		}
		all = append(all, p)
	}
	return all
}

// readList parses a file whose lines are comments or have the form "key value... -- reason".
func readList(t *testing.T, file string) map[string][]string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	list := map[string][]string{}
	for line := range strings.Lines(string(text)) {
		entry, _, hasReason := strings.Cut(line, " -- ")
		switch fields := strings.Fields(entry); {
		case len(fields) == 0 || strings.HasPrefix(line, "#"):
		case len(fields) < 2 || !hasReason:
			t.Fatalf("%s: got %q, want: key value... -- reason", file, line)
		default:
			list[fields[0]] = append(list[fields[0]], fields[1:]...)
		}
	}
	return list
}
