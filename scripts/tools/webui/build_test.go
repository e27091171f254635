package main

import (
	"bytes"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// The committed bundle must match the sources. `go generate ./internal/webui` regenerates it.
func TestStoredFilesAreCurrent(t *testing.T) {
	files, err := buildUI("../" + sourceDir)
	if err != nil {
		t.Fatal(err)
	}
	stored, err := readStored("../" + outputDir)
	if err != nil {
		t.Fatal(err)
	}
	if !maps.EqualFunc(stored, files, bytes.Equal) {
		t.Fatal("internal/webui/dist does not match internal/webui/app: run go generate ./internal/webui")
	}
}

// Every shortcut in the help has a handler.
func TestShortcutsHaveHandlers(t *testing.T) {
	read := func(name string) string {
		t.Helper()
		content, err := os.ReadFile(filepath.Join("..", sourceDir, "src", name))
		if err != nil {
			t.Fatal(err)
		}
		return string(content)
	}
	unsupported := regexp.MustCompile(`(?s)unsupportedActions = new Set<Action>\(\[(.*?)\]`).FindString(read("ui/shortcuts.ts"))
	if unsupported == "" {
		t.Fatal("ui/shortcuts.ts has no list of actions without a key")
	}
	var screens strings.Builder
	err := filepath.WalkDir(filepath.Join("..", sourceDir, "src"), func(name string, _ os.DirEntry, err error) error {
		if base := filepath.Base(name); err != nil || !strings.HasPrefix(filepath.Ext(base), ".ts") || base == "keymap.ts" || base == "shortcuts.ts" {
			return err
		}
		content, err := os.ReadFile(name)
		screens.Write(content)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, m := range regexp.MustCompile(`(?m)^  \["([a-z-]+)", \["`).FindAllStringSubmatch(read("ui/keymap.ts"), -1) {
		action := "'" + m[1] + "'"
		if !strings.Contains(screens.String(), action) && !strings.Contains(unsupported, action) && !strings.HasPrefix(m[1], "screen-") {
			t.Errorf("nothing handles the action %s: add it to the list unsupportedActions of ui/shortcuts.ts", action)
		}
	}
}

// Limits on the compressed size of what a browser loads.
const (
	maxFirstLoadBytes = 80 << 10
	maxTotalBytes     = 300 << 10
)

func TestSizeIsWithinBudget(t *testing.T) {
	files, err := buildUI("../" + sourceDir)
	if err != nil {
		t.Fatal(err)
	}
	packed, err := compressAssets(files)
	if err != nil {
		t.Fatal(err)
	}
	total := 0
	for _, content := range packed {
		total += len(content)
	}
	first := len(files["page.html"])
	seen := map[string]bool{}
	var load func(name string)
	load = func(name string) {
		if seen[name] {
			return
		}
		seen[name] = true
		content, ok := files["assets/"+name]
		if !ok {
			t.Fatalf("the page loads assets/%s, which does not exist", name)
		}
		first += len(packed["assets/"+name+".gz"])
		for _, m := range staticImport.FindAllSubmatch(content, -1) {
			load(string(m[1]))
		}
	}
	for _, m := range regexp.MustCompile(`assets/([\w.-]+)`).FindAllSubmatch(files["page.html"], -1) {
		load(string(m[1]))
	}
	for name := range files {
		if base := strings.TrimPrefix(name, "assets/"); strings.HasPrefix(base, "worker-") || strings.HasPrefix(base, "services-") {
			load(base)
		}
	}
	t.Logf("first load %.1f KB, all %.1f KB", float64(first)/1024, float64(total)/1024)
	if first > maxFirstLoadBytes || total > maxTotalBytes {
		t.Errorf("compressed sizes: first load %d bytes (limit %d), all files %d bytes (limit %d)", first, maxFirstLoadBytes, total, maxTotalBytes)
	}
}
