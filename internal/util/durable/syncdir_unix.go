//go:build !windows

package durable

import (
	"errors"
	"fmt"
	"os"
)

// SyncDir fsyncs the directory dir. Only then does the creation, renaming or removal of a file survive a power loss.
func SyncDir(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	if err := errors.Join(f.Sync(), f.Close()); err != nil {
		return fmt.Errorf("fsync directory %s: %w", dir, err)
	}
	return nil
}
