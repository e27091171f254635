package hclfile

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// FS is the subset of the file system that this package needs. OS is the real one.
type FS interface {
	// Stat returns information about a path, following links.
	Stat(path string) (fs.FileInfo, error)
	// ReadDir lists a directory.
	ReadDir(path string) ([]fs.DirEntry, error)
	// ReadFile reads a whole file.
	ReadFile(path string) ([]byte, error)
}

// OS is the host's file system. The zero value is ready to use.
type OS struct{}

// Stat implements FS.
func (OS) Stat(path string) (fs.FileInfo, error) { return os.Stat(path) }

// ReadDir implements FS.
func (OS) ReadDir(path string) ([]fs.DirEntry, error) { return os.ReadDir(path) }

// ReadFile implements FS.
func (OS) ReadFile(path string) ([]byte, error) { return os.ReadFile(path) }

// ReadPaths reads the files and directories of -config-file and -config-dir, in order. From a
// directory it reads the .json and .hcl files, sorted by name in byte order, but not its
// sub-directories. Other files are skipped with a warning, and so are files in which an agent
// stores its own data, because the directory may also be data_dir. A format ("json" or "hcl")
// applies to every file, whatever its name. Empty files are skipped.
//
// The error, of type Problems, lists every path that could not be read; the files and warnings
// are those of the other paths.
func ReadPaths(files FS, paths []string, format string) ([]File, []Warning, error) {
	r := directoryReader{files: files, format: format}
	for _, p := range paths {
		r.readPath(p)
	}
	return r.found, r.out.Warnings, r.out.Err()
}

// directoryReader collects the files of several paths.
type directoryReader struct {
	files  FS
	format string
	found  []File
	out    Report
}

func (r *directoryReader) readPath(path string) {
	info, err := r.files.Stat(path)
	switch {
	case err != nil:
		r.reportReadError(path, err)
	case info.IsDir():
		r.readDir(path)
	case r.format == "" && !hasConfigExtension(path):
		r.out.addFormatProblem(Origin{Source: path}, "rename the file", "or pass -config-format json or hcl",
			"file %s has unknown extension; must be .hcl or .json, or config format must be set", path)
	default:
		r.readFile(path, false)
	}
}

func (r *directoryReader) readDir(path string) {
	entries, err := r.files.ReadDir(path)
	if err != nil {
		r.reportReadError(path, err)
		return
	}
	slices.SortFunc(entries, func(a, b fs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
	for _, e := range entries {
		p := filepath.Join(path, e.Name())
		info, err := r.files.Stat(p)
		switch {
		case err != nil:
			r.reportReadError(p, err)
		case info.IsDir():
		case slices.Contains(agentDataFileNames(), strings.TrimSuffix(e.Name(), ".tmp")):
			r.out.Warn(Origin{Source: p}, "", "skipping file %s because it contains agent data; use a separate directory for data_dir", p)
		case !hasConfigExtension(p) && r.format == "":
			r.out.Warn(Origin{Source: p}, "", "skipping file %s, extension must be .hcl or .json, or config format must be set", p)
		default:
			r.readFile(p, true)
		}
	}
}

// agentDataFileNames are the names of files that agents store directly in their data directory.
func agentDataFileNames() []string {
	return []string{"server_metadata.json", "acl-tokens.json", "lock", "node-id", "registrations"}
}

func (r *directoryReader) readFile(path string, foundInDir bool) {
	data, err := r.files.ReadFile(path)
	switch {
	case err != nil:
		r.reportReadError(path, err)
	case len(strings.TrimSpace(string(data))) > 0:
		r.found = append(r.found, File{Name: path, Format: r.format, Data: data, Found: foundInDir})
	}
}

func (r *directoryReader) reportReadError(path string, err error) {
	r.out.AddProblem(Origin{Source: path}, "", "check that the path exists and is readable by the current user", "cannot read: %s", errorTextWithoutPath(err))
}

// errorTextWithoutPath returns the error without the path, which the message already contains.
func errorTextWithoutPath(err error) string {
	if p, ok := err.(*fs.PathError); ok { //nolint:errorlint // only the outermost error contains the path
		return p.Err.Error()
	}
	return err.Error()
}

func hasConfigExtension(path string) bool {
	return strings.HasSuffix(path, ".json") || strings.HasSuffix(path, ".hcl")
}
