// Command webui builds the web UI from internal/webui/app into internal/webui/dist. It needs neither node nor npm.
//
//	go run -C scripts/tools ./webui
//	go run -C scripts/tools ./webui -serve 127.0.0.1:8600 -agent http://127.0.0.1:8500
//
//	go run -C scripts/tools ./webui -tests | node --input-type=module -
//
// With -serve it builds for each load of the page, and sends requests of the page to an agent. With -tests it prints
// all tests as a script that runs them.
package main

import (
	"bytes"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
)

const (
	sourceDir = "../../internal/webui/app"
	outputDir = "../../internal/webui/dist"
)

func main() {
	address := flag.String("serve", "", "serve the UI at this `address`, rebuilding it on every page load")
	agent := flag.String("agent", "http://127.0.0.1:8500", "`URL` of the agent for -serve")
	dc := flag.String("dc", "dc1", "`name` of the agent's datacenter for -serve")
	tests := flag.Bool("tests", false, "print the tests as a script")
	flag.Parse()
	run := func() error { return writeBundle(sourceDir, outputDir) }
	if *address != "" {
		run = func() error { return serveUI(*address, *agent, *dc) }
	}
	if *tests {
		run = func() error { return printTests(os.Stdout, sourceDir) }
	}
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "webui:", err)
		os.Exit(1)
	}
}

// writeBundle builds the UI and stores it in dir, unless the content there is the same: compressed bytes may differ
// between Go versions.
func writeBundle(app, dir string) error {
	files, err := buildUI(app)
	if err != nil {
		return err
	}
	if stored, err := readStored(dir); err == nil && maps.EqualFunc(stored, files, bytes.Equal) {
		return nil
	}
	packed, err := compressAssets(files)
	if err != nil {
		return err
	}
	if err := os.RemoveAll(dir); err != nil {
		return err
	}
	for name, content := range packed {
		name = filepath.Join(dir, filepath.FromSlash(name))
		if err := os.MkdirAll(filepath.Dir(name), 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(name, content, 0o644); err != nil {
			return err
		}
	}
	return nil
}
