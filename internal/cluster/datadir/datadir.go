// Package datadir manages an agent's data directory: which agent holds its lock, which node it belongs to, and how long
// a server is allowed to have been down.
package datadir

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/ctl-sh/ctl/internal/cluster/consensus"
	"github.com/ctl-sh/ctl/internal/cluster/identity"
	"github.com/ctl-sh/ctl/internal/util/dirlock"
	"github.com/ctl-sh/ctl/internal/util/disk"
	"github.com/ctl-sh/ctl/internal/util/durable"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// RaftDirName is the name of the directory that holds a server's Raft log.
const RaftDirName = "raft"

// Files in the data directory.
const (
	fileNodeID   = "node-id"
	fileMetadata = "server_metadata.json"
)

// Open creates the data directory if necessary and locks it for this agent.
func Open(dir string) (*dirlock.Lock, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("cannot create data_dir %s: %w; create it yourself, or set data_dir to a directory that this user can write to", dir, err)
	}
	lock, err := dirlock.Acquire(dir)
	switch {
	case failure.Is(err, failure.Conflict):
		return nil, fmt.Errorf("data_dir: %w", err)
	case err != nil:
		return nil, fmt.Errorf("cannot use data_dir %s: %w; set it to a directory that this user can write to", dir, err)
	}
	return lock, nil
}

// LoadOrCreateNodeID returns the configured id, the one stored in dir, or a new random one, and stores it in
// dir. If dir is empty, nothing is stored.
func LoadOrCreateNodeID(dir, configured string) (string, error) {
	if dir == "" {
		if configured != "" {
			return strings.ToLower(configured), nil
		}
		return uuid.NewString(), nil
	}
	path := filepath.Join(dir, fileNodeID)
	stored, err := os.ReadFile(path)
	switch {
	case err == nil && configured != "" && strings.EqualFold(strings.TrimSpace(string(stored)), configured):
		return strings.ToLower(configured), nil // already stored; a write could fail on a full disk
	case err == nil && configured == "":
		id := strings.ToLower(strings.TrimSpace(string(stored)))
		if _, err := uuid.Parse(id); err != nil {
			return "", fmt.Errorf("%s does not contain a valid node ID (UUID): %w; restore the file, or remove it to start as a new node", path, err)
		}
		return id, nil
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return "", fmt.Errorf("read node ID: %w", err)
	}
	id := strings.ToLower(configured)
	if id == "" {
		id = uuid.NewString()
	}
	return id, writeFileAtomic(path, []byte(id))
}

// OpenServerIdentity returns a server's node ID and its Raft identity, which is stored next to its log in dir. If dir
// is empty, neither is stored.
//
// A server whose log is missing although it ran here before is a new server and gets a new node ID. If the ID was set
// in the configuration, or by a file in a new dir, it is kept, and only the Raft ID is new.
func OpenServerIdentity(dir, configured string, policy consensus.CorruptionPolicy, log *slog.Logger) (string, *identity.Store, error) {
	if dir == "" {
		id, err := LoadOrCreateNodeID(dir, configured)
		if err != nil {
			return "", nil, err
		}
		ids, err := identity.Open("", id, configured != "")
		return id, ids, err
	}
	logDir := filepath.Join(dir, RaftDirName)
	known, err := identity.Exists(logDir)
	if err != nil {
		return "", nil, err
	}
	chosen := configured != ""
	if !known && !chosen {
		_, ran := os.Stat(filepath.Join(dir, fileMetadata))
		_, kept := os.Stat(filepath.Join(dir, fileNodeID))
		switch {
		case ran == nil && kept == nil:
			log.Warn("joining as a new server with a new node ID because the Raft log is missing", logging.KeyPath, logDir)
			if err := os.Remove(filepath.Join(dir, fileNodeID)); err != nil {
				return "", nil, err
			}
		case kept == nil:
			chosen = true
		}
	}
	id, err := LoadOrCreateNodeID(dir, configured)
	if err != nil {
		return "", nil, err
	}
	ids, err := identity.Open(logDir, id, chosen)
	if err == nil && ids.Get().Recovering {
		return "", nil, fmt.Errorf("recovery from %s was interrupted; create the file again to finish the recovery", filepath.Join(logDir, filePeers))
	}
	if !durable.IsCorruption(err) || policy == consensus.FailStart {
		return id, ids, err
	}
	archived, failed := consensus.ArchiveDir(logDir, "damaged")
	if failed != nil {
		return "", nil, errors.Join(err, failed)
	}
	log.Error("joining as a new server because the server identity file is corrupt", logging.KeyError, err, "archived_to", archived)
	return OpenServerIdentity(dir, configured, policy, log)
}

// writeFileAtomic replaces a file atomically; only the owner can read it.
func writeFileAtomic(path string, data []byte) error {
	tmp := path + ".tmp"
	f, err := os.OpenFile(tmp, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return errors.Join(err, os.Remove(tmp))
	}
	return os.Rename(tmp, path)
}

// serverMetadata records when a server was last running.
type serverMetadata struct {
	LastSeenUnix int64 `json:"last_seen_unix"`
}

// CheckRejoinAge returns an error if the server was down for so long that the cluster has removed it and may have moved
// on without its log.
func CheckRejoinAge(dir string, maxAge time.Duration, now time.Time) error {
	path := filepath.Join(dir, fileMetadata)
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read server metadata: %w", err)
	}
	var m serverMetadata
	if err := json.Unmarshal(b, &m); err != nil {
		return fmt.Errorf("%s is corrupt: %w; if this server has been down for less than %v, remove the file", path, err, maxAge)
	}
	if downtime := now.Sub(time.Unix(m.LastSeenUnix, 0)); downtime > maxAge {
		return fmt.Errorf("this server may have been replaced: it was last seen %v ago, which exceeds server_rejoin_age_max "+
			"(%v). Move data_dir aside to join as a new server, or remove %s if the cluster is still the same", downtime.Round(time.Minute), maxAge, path)
	}
	return nil
}

// RecordLastSeen records that this server is running. If the disk is full, the previous time is kept.
func RecordLastSeen(dir string, now time.Time) error {
	b, err := json.Marshal(serverMetadata{LastSeenUnix: now.Unix()})
	if err != nil {
		return err
	}
	if err := writeFileAtomic(filepath.Join(dir, fileMetadata), b); !disk.IsFull(err) {
		return err
	}
	return nil
}
