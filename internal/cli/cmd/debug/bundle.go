package debug

import (
	"archive/tar"
	"bufio"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/cli"
)

// errBundleFull stops a capture that has reached its size limit.
var errBundleFull = errors.New("the bundle has reached its maximum size")

// bundle is the directory that a capture is written to. Several goroutines may write to it, each to
// its own file.
type bundle struct {
	dir      string
	scrubber *scrubber
	bar      *cli.Bar // shows bytes written, then bytes packed

	mu        sync.Mutex
	remaining int64 // bytes until the limit
	files     []bundleFile
	index     bundleIndex
}

// bundleFile is a file's entry in the index.
type bundleFile struct {
	Name  string
	Bytes int64
}

// captureProblem describes an item that could not be captured.
type captureProblem struct {
	What   string
	Error  string
	Advice string `json:",omitempty"`
}

// bundleIndex is the content of index.json: the capture's times, settings and files, and the items that are missing.
type bundleIndex struct {
	AgentVersion string
	ToolVersion  string
	Node         string
	Datacenter   string
	Interval     string
	Duration     string
	Targets      []string
	Started      time.Time
	Ended        time.Time
	Intervals    int
	Interrupted  bool
	Full         bool // stopped by -max-size
	Scrubbed     int  // entries in scrubbed.json
	Files        []bundleFile
	Problems     []captureProblem
}

// recordProblem records an item that could not be captured.
func (b *bundle) recordProblem(what string, err error, advice string) {
	text := b.scrubber.scrubText("index.json", what, err.Error())
	b.mu.Lock()
	defer b.mu.Unlock()
	b.index.Problems = append(b.index.Problems, captureProblem{what, text, advice})
}

// fileWriter writes one file of a bundle.
type fileWriter struct {
	b    *bundle
	name string
	f    *os.File
	n    int64
}

// createFile creates a file; name uses slashes.
func (b *bundle) createFile(name string) (*fileWriter, error) {
	target := filepath.Join(b.dir, filepath.FromSlash(name))
	if err := os.MkdirAll(filepath.Dir(target), 0o700); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(target, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	return &fileWriter{b: b, name: name, f: f}, nil
}

// Write writes all of p, or none of it and returns errBundleFull.
func (w *fileWriter) Write(p []byte) (int, error) {
	w.b.mu.Lock()
	if int64(len(p)) > w.b.remaining {
		w.b.index.Full = true
		w.b.mu.Unlock()
		return 0, errBundleFull
	}
	w.b.remaining -= int64(len(p))
	w.b.mu.Unlock()
	n, err := w.f.Write(p)
	w.n += int64(n)
	w.b.bar.Add(0, int64(n))
	return n, err
}

// Close closes the file and adds it to the index.
func (w *fileWriter) Close() error {
	w.b.mu.Lock()
	w.b.files = append(w.b.files, bundleFile{w.name, w.n})
	w.b.mu.Unlock()
	return w.f.Close()
}

func (b *bundle) writeFile(name string, data []byte) error {
	w, err := b.createFile(name)
	if err != nil {
		return err
	}
	_, err = w.Write(data)
	return errors.Join(err, w.Close())
}

// writeIndexAndScrubReport writes index.json and scrubbed.json. They are small and exempt from the size limit, because
// the bundle cannot be interpreted without them.
func (b *bundle) writeIndexAndScrubReport() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	found := b.scrubber.redactions
	if found == nil {
		found = []redaction{}
	}
	b.index.Scrubbed = len(found)
	b.index.Files = append(b.files, bundleFile{Name: "index.json"}, bundleFile{Name: "scrubbed.json"})
	for name, v := range map[string]any{"scrubbed.json": found, "index.json": b.index} {
		data, err := json.MarshalIndent(v, "", "  ")
		if err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(b.dir, name), append(data, '\n'), 0o600); err != nil {
			return err
		}
	}
	return nil
}

// archiveAndRemoveDir packs the directory into target, which must not exist, and removes the directory. The
// archive appears atomically.
func (b *bundle) archiveAndRemoveDir(target string) (err error) {
	tmpPath := target + ".part"
	f, err := os.OpenFile(tmpPath, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			_ = f.Close() // report the first error
			_ = os.Remove(tmpPath)
		}
	}()
	buffered := bufio.NewWriter(f)
	zipped := gzip.NewWriter(buffered)
	packed := tar.NewWriter(zipped)
	root := path.Base(filepath.ToSlash(b.dir))
	for _, entry := range b.index.Files {
		if err := addFileToTar(packed, filepath.Join(b.dir, filepath.FromSlash(entry.Name)), path.Join(root, entry.Name), b.index.Ended); err != nil {
			return fmt.Errorf("%s: %w", entry.Name, err)
		}
		b.bar.Add(0, entry.Bytes)
	}
	if err := errors.Join(packed.Close(), zipped.Close(), buffered.Flush()); err != nil {
		return err
	}
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return err
	}
	// Unlike a rename, a link does not replace a file created in the meantime.
	if err := os.Link(tmpPath, target); err != nil {
		if errors.Is(err, os.ErrExist) {
			return err
		}
		if err := os.Rename(tmpPath, target); err != nil { // the file system has no hard links
			return err
		}
	} else if err := os.Remove(tmpPath); err != nil {
		return err
	}
	return os.RemoveAll(b.dir)
}

func addFileToTar(tw *tar.Writer, source, name string, modTime time.Time) error {
	f, err := os.Open(source)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if err := tw.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: info.Size(), ModTime: modTime}); err != nil {
		return err
	}
	_, err = io.Copy(tw, f)
	return err
}

// writeScrubbedLog copies r to the named file until EOF, removing secrets line by line.
func (b *bundle) writeScrubbedLog(name string, r io.Reader) (err error) {
	w, err := b.createFile(name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, w.Close()) }()
	scrub := &lineScrubber{s: b.scrubber, file: name}
	scan := bufio.NewScanner(r)
	scan.Buffer(nil, 1<<20)
	for scan.Scan() {
		if _, err := io.WriteString(w, scrub.scrubLine(scan.Text())+"\n"); err != nil {
			return err
		}
	}
	return scan.Err()
}

func compactJSONLine(document []byte) []byte {
	var out bytes.Buffer
	if json.Compact(&out, document) != nil {
		return document // not JSON: written unchanged
	}
	return append(out.Bytes(), '\n')
}

func (b *bundle) remainingBytes() int64 {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.remaining
}

// markFull marks the bundle as full and returns errBundleFull.
func (b *bundle) markFull() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.index.Full = true
	return errBundleFull
}
