package backup

import (
	"context"
	"errors"
	"os"
	"path/filepath"

	"github.com/ctl-sh/ctl/internal/util/durable"
)

// Directory is a Storage on the local host: the path of a directory.
type Directory string

// String implements Storage.
func (d Directory) String() string { return string(d) }

// List implements Storage.
func (d Directory) List(context.Context) ([]File, error) {
	if err := os.MkdirAll(string(d), 0o700); err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(string(d))
	if err != nil {
		return nil, err
	}
	var files []File
	for _, e := range entries {
		info, err := e.Info()
		if errors.Is(err, os.ErrNotExist) {
			continue // another server that shares the directory removed it
		}
		if err != nil {
			return nil, err
		}
		if info.Mode().IsRegular() {
			files = append(files, File{e.Name(), info.Size()})
		}
	}
	return files, nil
}

// Put implements Storage. The file must be in the directory already: Put renames it and fsyncs the directory, so that
// the name survives a power failure.
func (d Directory) Put(_ context.Context, path, name string) error {
	if err := os.Rename(path, filepath.Join(string(d), name)); err != nil {
		return err
	}
	return durable.SyncDir(string(d))
}

// Remove implements Storage.
func (d Directory) Remove(_ context.Context, name string) error {
	err := os.Remove(filepath.Join(string(d), name))
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}
