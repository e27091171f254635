package config

import (
	"bytes"
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// TestGenerated fails when the schema or the reference page is stale.
func TestGenerated(t *testing.T) {
	schema, err := Schema().JSONSchema()
	if err != nil {
		t.Fatal(err)
	}
	for path, want := range map[string][]byte{"configs/schema.json": schema, "docs/reference/configuration.md": Schema().MarkdownReference()} {
		got, err := os.ReadFile(filepath.Join("..", "..", filepath.FromSlash(path)))
		if err != nil || !bytes.Equal(bytes.ReplaceAll(got, []byte("\r\n"), []byte("\n")), want) {
			t.Errorf("%s is stale (%v): run go generate ./internal/config", path, err)
		}
	}
}

// TestNoAmbiguousKeys finds keys in the same object that differ only in spelling: only one of them
// could be set.
func TestNoAmbiguousKeys(t *testing.T) {
	data, err := Schema().JSONSchema()
	if err != nil {
		t.Fatal(err)
	}
	var root map[string]any
	if err := json.Unmarshal(data, &root); err != nil {
		t.Fatal(err)
	}
	objects := 0
	var check func(path string, node map[string]any)
	check = func(path string, node map[string]any) {
		if properties, ok := node["properties"].(map[string]any); ok {
			objects++
			names := map[string]string{}
			for name := range properties {
				folded := strings.ToLower(strings.ReplaceAll(name, "_", ""))
				if other := names[folded]; other != "" {
					t.Errorf("%s has the keys %s and %s", path, other, name)
				}
				names[folded] = name
			}
		}
		for name, child := range node {
			if child, ok := child.(map[string]any); ok {
				check(path+"/"+name, child)
			}
		}
	}
	check("", root)
	if objects < 30 {
		t.Errorf("only %d objects with keys", objects)
	}
}
