package local

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/ctl-sh/ctl/internal/agent/local/journal"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// Directories in which earlier versions had one file per registration, named after the SHA-256 of
// its id.
const (
	servicesDir = "services"
	checksDir   = "checks"
	stateDir    = "checks/state"
)

// migrateLegacyFiles adds the registrations in files of earlier versions to values, and deletes these files. If a
// registration is in both places, the file is newer: an earlier version wrote it after this one, or the migration was
// interrupted. Files that cannot be decoded remain.
func (d *diskStore) migrateLegacyFiles(values map[string][]byte) error {
	var (
		records []journal.Record
		moved   []string
	)
	for _, kind := range []struct {
		dir, key string
		id       func(b []byte) (string, error)
	}{{servicesDir, keyService, decodeSavedServiceID}, {checksDir, keyCheck, decodeSavedCheckID}, {stateDir, keyTTL, decodeSavedTTLCheckID}} {
		err := d.forEachLegacyFile(kind.dir, func(path string, b []byte) {
			id, err := kind.id(b)
			if err != nil || id == "" {
				d.log.Warn("skipping unreadable persisted registration", logging.KeyFile, path, logging.KeyError, err)
				return
			}
			records, moved = append(records, journal.Record{Key: kind.key + id, Value: b}), append(moved, path)
			values[kind.key+id] = b
		})
		if err != nil {
			return err
		}
	}
	mark, err := d.appendRecords(records)
	if err == nil {
		err = d.fsyncUpTo(mark, nil)
	}
	if err != nil {
		return err
	}
	for _, path := range moved {
		if err := os.Remove(path); err != nil {
			return err
		}
	}
	for _, dir := range []string{stateDir, checksDir, servicesDir} {
		// Remove fails if the directory still contains undecodable files, so it remains, too.
		_ = os.Remove(filepath.Join(d.dir, filepath.FromSlash(dir)))
	}
	if len(moved) > 0 {
		d.log.Info("migrated legacy registration files into a single file", logging.KeyFile, d.journalPath(), "registrations", len(moved))
	}
	return nil
}

func decodeSavedServiceID(b []byte) (string, error) {
	var k struct{ Service struct{ ID string } }
	err := json.Unmarshal(b, &k)
	return k.Service.ID, err
}

func decodeSavedCheckID(b []byte) (string, error) {
	var k struct{ Check struct{ CheckID string } }
	err := json.Unmarshal(b, &k)
	return k.Check.CheckID, err
}

func decodeSavedTTLCheckID(b []byte) (string, error) {
	var k savedTTL
	err := json.Unmarshal(b, &k)
	return k.CheckID, err
}

// forEachLegacyFile calls f with the content of every file in a directory. It deletes leftover temporary files.
func (d *diskStore) forEachLegacyFile(sub string, f func(path string, b []byte)) error {
	dir := filepath.Join(d.dir, filepath.FromSlash(sub))
	entries, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		switch {
		case e.IsDir():
		case strings.HasSuffix(e.Name(), ".tmp"):
			if err := os.Remove(path); err != nil {
				return err
			}
		case len(e.Name()) == 2*sha256.Size:
			b, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			f(path, b)
		}
	}
	return nil
}
