package hclfile

import (
	"io/fs"
	"path/filepath"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/google/go-cmp/cmp"
)

// memFiles is a file system in memory; paths have no leading slash.
type memFiles struct{ fstest.MapFS }

func (m memFiles) Stat(p string) (fs.FileInfo, error) { return fs.Stat(m.MapFS, filepath.ToSlash(p)) }
func (m memFiles) ReadDir(p string) ([]fs.DirEntry, error) {
	return fs.ReadDir(m.MapFS, filepath.ToSlash(p))
}
func (m memFiles) ReadFile(p string) ([]byte, error) {
	return fs.ReadFile(m.MapFS, filepath.ToSlash(p))
}

func newMemFiles(pairs ...string) memFiles {
	m := memFiles{fstest.MapFS{}}
	for i := 0; i < len(pairs); i += 2 {
		m.MapFS[pairs[i]] = &fstest.MapFile{Data: []byte(pairs[i+1])}
	}
	return m
}

func TestReadSources(t *testing.T) {
	f := newMemFiles("d/b.json", "{}", "d/a.hcl", "x = 1", "d/B.json", "{}", "d/notes.txt", "?", "d/empty.json", " \n", "d/sub/z.json", "{}", "one.json", "{}", "one.conf", "{}")
	for _, c := range []struct {
		name          string
		paths         []string
		format        string
		want, warned  []string
		wantErr       string
		wantErrNumber int
	}{
		{name: "directory in byte order", paths: []string{"d"}, want: []string{"d/B.json", "d/a.hcl", "d/b.json"}, warned: []string{"d/notes.txt"}},
		{name: "command-line order", paths: []string{"one.json", "d"}, want: []string{"one.json", "d/B.json", "d/a.hcl", "d/b.json"}, warned: []string{"d/notes.txt"}},
		{name: "format takes every file", paths: []string{"one.conf", "d"}, format: "json", want: []string{"one.conf", "d/B.json", "d/a.hcl", "d/b.json", "d/notes.txt"}},
		{name: "unknown extension", paths: []string{"one.conf"}, wantErr: "file one.conf has unknown extension; must be .hcl or .json, or config format must be set"},
		{name: "missing", paths: []string{"nope", "one.json", "no.json"}, want: []string{"one.json"}, wantErr: "nope: cannot read: file does not exist; check that the path"},
	} {
		t.Run(c.name, func(t *testing.T) {
			sources, warnings, err := ReadPaths(f, c.paths, c.format)
			if c.wantErr == "" && err != nil {
				t.Fatal(err)
			}
			if c.wantErr != "" && (err == nil || !strings.Contains(err.Error(), c.wantErr)) {
				t.Errorf("got error %v, want %q", err, c.wantErr)
			}
			var got, warned []string
			for _, s := range sources {
				got = append(got, filepath.ToSlash(s.Name))
			}
			for _, w := range warnings {
				warned = append(warned, filepath.ToSlash(w.Where.Source))
			}
			if d := cmp.Diff([][]string{got, warned}, [][]string{c.want, c.warned}); d != "" {
				t.Errorf("got - want +:\n%s", d)
			}
		})
	}
}
