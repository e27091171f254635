//go:build !linux

package durable

import "os"

// Allocate implements File.
func (osFile) Allocate(int64, int64) error { return nil }

// Allocated implements File.
func (f osFile) Allocated() (int64, error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return info.Size(), nil
}

// Replace implements FS.
func (OS) Replace(from, to string) error { return os.Rename(from, to) }
