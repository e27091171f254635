package arch

import (
	"encoding/json"
	"errors"
	"io"
	"maps"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
)

const (
	modulePath = "github.com/ctl-sh/ctl/"
	root       = "../../.."
)

// systems are the operating systems whose imports are checked, because build tags exclude some
// files.
var systems = []string{"linux", "darwin", "windows", "freebsd"}

type listed struct {
	ImportPath string
	Doc        string
	Imports    []string
}

// listings caches the results of packages by operating system, because go list takes seconds.
var (
	listing  sync.Mutex
	listings = map[string]map[string]listed{}
)

// packages returns the packages of the module for an operating system, by their names in the table.
// The map is shared and must not be modified.
func packages(t *testing.T, goos string) map[string]listed {
	t.Helper()
	listing.Lock()
	defer listing.Unlock()
	if all := listings[goos]; all != nil {
		return all
	}
	all := map[string]listed{}
	defer func() { listings[goos] = all }()
	for _, p := range list(t, goos, "./...") {
		all[name(p.ImportPath)] = p
	}
	return all
}

// list runs go list for an operating system, in the root of the module.
func list(t *testing.T, goos string, args ...string) []listed {
	t.Helper()
	cmd := exec.Command("go", append([]string{"list", "-e", "-json=ImportPath,Doc,Imports"}, args...)...)
	cmd.Dir = root
	cmd.Env = append(os.Environ(), "GOOS="+goos, "GOARCH=amd64", "CGO_ENABLED=0")
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("go list for %s: %v", goos, err)
	}
	var all []listed
	dec := json.NewDecoder(strings.NewReader(string(out)))
	for {
		var p listed
		err := dec.Decode(&p)
		if errors.Is(err, io.EOF) {
			return all
		}
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, p)
	}
}

func name(importPath string) string {
	return strings.TrimPrefix(strings.TrimPrefix(importPath, modulePath), "internal/")
}

func open(t *testing.T, file string) *os.File {
	t.Helper()
	f, err := os.Open(file)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.Close() })
	return f
}

// layersTable returns layers.txt with a row for every package that matches a pattern.
func layersTable(t *testing.T) Table {
	t.Helper()
	table, err := ParseTable(open(t, "layers.txt"))
	if err != nil {
		t.Fatalf("layers.txt: %v", err)
	}
	for _, goos := range systems {
		table.Complete(slices.Collect(maps.Keys(packages(t, goos))))
	}
	return table
}

func TestImportsFollowTheTable(t *testing.T) {
	t.Parallel()
	table := layersTable(t)
	libraries, err := ParseLibraries(open(t, "libraries.txt"))
	if err != nil {
		t.Fatalf("libraries.txt: %v", err)
	}
	seen := map[string]bool{}
	reasons := map[string]bool{}
	used := map[string]bool{}
	for _, goos := range systems {
		for pkg, p := range packages(t, goos) {
			seen[pkg] = true
			if _, ok := table[pkg]; !ok {
				reasons[pkg+" is not in layers.txt: assign it to a layer"] = true
				continue
			}
			for _, imported := range p.Imports {
				reason := ""
				switch {
				case strings.HasPrefix(imported, modulePath):
					used[pkg+" "+name(imported)] = true
					reason = table.Allows(pkg, name(imported))
				case strings.Contains(strings.Split(imported, "/")[0], "."):
					reason = Permitted(libraries, pkg, imported)
				default:
					reason = refuseStandard(table, pkg, imported)
				}
				if reason != "" {
					reasons[reason] = true
				}
			}
		}
	}
	for _, reason := range sorted(reasons) {
		t.Error(reason)
	}
	for pkg, row := range table {
		if isPattern(pkg) || row.pattern {
			continue
		}
		if !seen[pkg] {
			t.Errorf("layers.txt lists %s, which does not exist", pkg)
		}
		for _, imported := range row.Imports {
			if !strings.HasSuffix(imported, "*") && !used[pkg+" "+imported] {
				t.Errorf("layers.txt allows %s to import %s, which it does not: remove the entry", pkg, imported)
			}
		}
	}
}

// nounLayer is the layer of the replicated rules.
const nounLayer = 2

// refuseStandard returns why pkg may not import a package of the standard library, or "". The
// replicated state machine must be deterministic, and commands must not contain server code.
func refuseStandard(table Table, pkg, imported string) string {
	if table[pkg].Layer != nounLayer {
		return ""
	}
	if imported == "os" || imported == "net" || strings.HasPrefix(imported, "net/") ||
		strings.HasPrefix(imported, "math/rand") || imported == "crypto/rand" {
		return pkg + " imports " + imported + ": replicated rules use no network, files or random numbers; decide it on the leader and store it in the command"
	}
	return ""
}

// TestRulesKnowNoNetwork also checks indirect imports of the nouns: no package that their rules use
// may import the network, because the application of a log entry must not depend on it.
func TestRulesKnowNoNetwork(t *testing.T) {
	t.Parallel()
	table := layersTable(t)
	args := []string{"-deps"}
	for pkg, row := range table {
		if row.Layer == nounLayer && !isPattern(pkg) {
			args = append(args, "./internal/"+pkg)
		}
	}
	for _, goos := range systems {
		imports := map[string][]string{}
		for _, p := range list(t, goos, args...) {
			imports[p.ImportPath] = p.Imports
		}
		for _, arg := range args[1:] {
			noun := modulePath + strings.TrimPrefix(arg, "./")
			if imports[noun] == nil {
				t.Errorf("go list for %s has no package %s", goos, noun)
			}
			if way := wayTo(imports, noun, "net"); way != nil {
				t.Errorf("on %s the rules of %s import the network: %s; move what needs it to the noun's edge, or to a package that no noun imports",
					goos, name(noun), strings.Join(way, " > "))
			}
		}
	}
}

// wayTo returns the shortest chain of imports between two packages, including both, or nil.
func wayTo(imports map[string][]string, from, to string) []string {
	ways := [][]string{{from}}
	seen := map[string]bool{from: true}
	for len(ways) > 0 {
		way := ways[0]
		ways = ways[1:]
		last := way[len(way)-1]
		if last == to {
			return way
		}
		for _, next := range imports[last] {
			if !seen[next] {
				seen[next] = true
				ways = append(ways, append(slices.Clone(way), next))
			}
		}
	}
	return nil
}

func TestWayTo(t *testing.T) {
	t.Parallel()
	imports := map[string][]string{"kv": {"store", "failure"}, "store": {"failure", "io"}, "failure": {"http"}, "http": {"net", "kv"}}
	for _, tt := range []struct {
		name, from, to string
		want           []string
	}{
		{"the shortest of several", "kv", "net", []string{"kv", "failure", "http", "net"}},
		{"none", "io", "net", nil},
		{"no chain through a cycle", "kv", "os", nil},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			if got := wayTo(imports, tt.from, tt.to); !slices.Equal(got, tt.want) {
				t.Errorf("wayTo(%s, %s) = %v, want %v", tt.from, tt.to, got, tt.want)
			}
		})
	}
}

func TestEveryPackageHasAComment(t *testing.T) {
	t.Parallel()
	for pkg, p := range packages(t, "linux") {
		if strings.TrimSpace(p.Doc) == "" {
			t.Errorf("%s has no package comment: describe its purpose, its limits and its rules", pkg)
		}
		base := path.Base(pkg)
		if slices.Contains([]string{"util", "utils", "common", "helpers", "shared", "types", "models", "misc", "manager"}, base) {
			t.Errorf("%s: choose a name that describes the content", pkg)
		}
	}
}

func sorted(set map[string]bool) []string {
	var out []string
	for s := range set {
		out = append(out, s)
	}
	slices.Sort(out)
	return out
}
