// Command config generates the files derived from the fields of config.Config: first the table of their comments
// (comments_gen.go), then, from the tables, the JSON Schema and the reference page. It is run by go generate in
// internal/config.
package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/ctl-sh/ctl/internal/config"
)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, "gen:", err)
		os.Exit(1)
	}
}

// run works in two steps, each in its own process, because the second must be compiled with the
// comments written by the first.
func run(args []string) error {
	if len(args) == 0 {
		src, err := generateCommentsSource(os.DirFS("."))
		if err != nil {
			return err
		}
		if err := os.WriteFile("comments_gen.go", src, 0o644); err != nil {
			return err
		}
		again := exec.Command("go", "run", "../../scripts/gen/config", "documents")
		again.Stdout, again.Stderr = os.Stdout, os.Stderr
		return again.Run()
	}
	schema, err := config.Schema().JSONSchema()
	if err != nil {
		return err
	}
	for path, data := range map[string][]byte{
		"../../configs/schema.json":             schema,
		"../../docs/reference/configuration.md": config.Schema().MarkdownReference(),
	} {
		if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(path, data, 0o644); err != nil {
			return err
		}
	}
	return nil
}
