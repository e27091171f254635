package agentproc

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

// TestReleasesAreBuiltByTheSameCommand compares the build flags in goreleaser.yaml with those in
// the Makefile.
func TestReleasesAreBuiltByTheSameCommand(t *testing.T) {
	t.Parallel()
	root, err := moduleRoot(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(filepath.Join(root, "goreleaser.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	var conf struct {
		Builds []struct {
			Main                    string
			Env, Flags, Ldflags     []string
			Tags, Gcflags, Asmflags []string // must be empty
		}
	}
	if err := yaml.Unmarshal(text, &conf); err != nil {
		t.Fatal(err)
	}
	if len(conf.Builds) != 1 {
		t.Fatalf("goreleaser.yaml has %d builds, want 1", len(conf.Builds))
	}
	b := conf.Builds[0]
	if more := slices.Concat(b.Tags, b.Gcflags, b.Asmflags); len(more) > 0 {
		t.Errorf("goreleaser.yaml builds with %q, which the Makefile does not", more)
	}
	released := fmt.Sprintf("%s go build %s -ldflags '%s' -o bin/ %s",
		strings.Join(b.Env, " "), strings.Join(b.Flags, " "), strings.Join(b.Ldflags, " "), b.Main)

	cmd := exec.CommandContext(t.Context(), "make", "--dry-run", "--no-print-directory", "build", "GO=go", "BIN=bin", "RACE=",
		"VERSION={{ .Version }}", "COMMIT={{ .FullCommit }}", "DATE={{ .CommitDate }}")
	cmd.Dir = root
	cmd.Env = append(os.Environ(), "MAKEFLAGS=")
	made, err := cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	if got, want := collapseSpaces(released), collapseSpaces(string(made)); got != want {
		t.Errorf("goreleaser.yaml builds by\n%s\nand the Makefile by\n%s", got, want)
	}
}

func collapseSpaces(s string) string { return strings.Join(strings.Fields(s), " ") }
