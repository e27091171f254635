// Package outfile writes output files at user-chosen paths. Such a path may be a pipe, a device or a symbolic link,
// which must not be replaced.
package outfile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// Write calls write with a file that is open for writing, and closes it. Errors of write are returned as they are.
//
// If name, after following symbolic links, is a regular file or does not exist, it is replaced atomically with a file
// that only its owner can read, and stays unchanged if write fails. Anything else is written in place: pipes, devices,
// and open descriptors such as /dev/stdout. Opening a named pipe blocks until it has a reader.
func Write(name string, write func(*os.File) error) error {
	path, err := resolveRegularFilePath(name)
	if err != nil {
		return err
	}
	if path == "" {
		file, err := os.OpenFile(name, os.O_WRONLY|os.O_APPEND, 0)
		if err != nil {
			return err
		}
		return errors.Join(write(file), file.Close())
	}
	file, err := os.CreateTemp(filepath.Dir(path), ".ctl-*.tmp")
	if err != nil {
		return err
	}
	if err = write(file); err == nil {
		err = file.Sync()
	}
	if err = errors.Join(err, file.Close()); err == nil {
		err = os.Rename(file.Name(), path)
	}
	if err != nil {
		return errors.Join(err, os.Remove(file.Name()))
	}
	return nil
}

// WriteBytes is [Write] for content in memory.
func WriteBytes(name string, content []byte) error {
	return Write(name, func(file *os.File) error {
		_, err := file.Write(content)
		return err
	})
}

// maxLinks is the length of the longest chain of symbolic links, as on Linux.
const maxLinks = 40

// resolveRegularFilePath resolves symbolic links and returns the path of the regular file that name is or would create,
// or "" if name is something else.
func resolveRegularFilePath(name string) (string, error) {
	// The kernel follows the links first, because it rejects those that another user has planted in a shared directory.
	if info, err := os.Stat(name); err == nil && !info.Mode().IsRegular() {
		return "", nil
	} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	path := name
	for range maxLinks {
		dir, base := filepath.Split(path)
		dir, err := filepath.EvalSymlinks(dir + ".")
		if err != nil {
			return "", err
		}
		if dir == "/dev/fd" || strings.HasPrefix(dir, "/proc/") {
			return "", nil
		}
		path = filepath.Join(dir, base)
		target, err := os.Readlink(path)
		if err != nil {
			return path, nil // it is not a link, or does not exist
		}
		if path = target; !filepath.IsAbs(target) {
			path = dir + string(filepath.Separator) + target // Join would resolve ".." without regard to links
		}
	}
	return "", fmt.Errorf("%s: too many symbolic links", name)
}
