package main

import (
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/evanw/esbuild/pkg/api"
)

// Static, dynamic and type-only imports all count.
func TestSourcesHaveNoImportCycle(t *testing.T) {
	graph := importGraph(t)
	if len(graph["src/main.tsx"]) == 0 {
		t.Fatalf("src/main.tsx has no imports in the graph %v", graph)
	}
	visited := map[string]bool{}
	var visit func(file string, importers []string)
	visit = func(file string, importers []string) {
		if i := slices.Index(importers, file); i >= 0 {
			t.Errorf("import cycle: %s -> %s", strings.Join(importers[i:], " -> "), file)
			return
		}
		if visited[file] {
			return
		}
		visited[file] = true
		for _, imported := range graph[file] {
			visit(imported, append(importers, file))
		}
	}
	for _, file := range slices.Sorted(maps.Keys(graph)) {
		visit(file, nil)
	}
}

// importGraph returns the imports of each file that the page or the worker loads.
func importGraph(t *testing.T) map[string][]string {
	t.Helper()
	app, err := filepath.Abs("../" + sourceDir)
	if err != nil {
		t.Fatal(err)
	}
	result := api.Build(withCommonOptions(app, api.BuildOptions{
		EntryPoints: []string{"src/main.tsx", "src/worker.ts"},
		Format:      api.FormatESModule,
		Metafile:    true,
		Plugins:     []api.Plugin{{Name: "keep-type-imports", Setup: keepTypeImports}},
	}))
	if err := buildError(result); err != nil {
		t.Fatal(err)
	}
	var metafile struct {
		Inputs map[string]struct{ Imports []struct{ Path string } }
	}
	if err := json.Unmarshal([]byte(result.Metafile), &metafile); err != nil {
		t.Fatal(err)
	}
	graph := map[string][]string{}
	for file, input := range metafile.Inputs {
		for _, imported := range input.Imports {
			graph[file] = append(graph[file], imported.Path)
		}
	}
	return graph
}

// keepTypeImports rewrites "import type" as a bare import, because esbuild would leave it out of the metafile.
func keepTypeImports(plugin api.PluginBuild) {
	typeImport := regexp.MustCompile(`(?m)^import type [^;]* from`)
	plugin.OnLoad(api.OnLoadOptions{Filter: `\.tsx?$`}, func(args api.OnLoadArgs) (api.OnLoadResult, error) {
		content, err := os.ReadFile(args.Path)
		rewritten := typeImport.ReplaceAllString(string(content), "import")
		return api.OnLoadResult{Contents: &rewritten, Loader: api.LoaderDefault}, err
	})
}
