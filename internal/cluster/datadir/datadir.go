// Package datadir contains the rules for the data directory of an agent: which agent may use it, which node it belongs to,
// and for how long a server may have been stopped.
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

// Raft is the name of the directory with the Raft log of a server.
const Raft = "raft"

// Files in the data directory.
const (
	fileNodeID   = "node-id"
	fileMetadata = "server_metadata.json"
)

// Open creates the data directory if necessary and locks it for this agent.
func Open(dir string) (*dirlock.Lock, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("data_dir %s cannot be created: %w; create it, or set data_dir to a directory that this user can write", dir, err)
	}
	lock, err := dirlock.Acquire(dir)
	switch {
	case failure.Is(err, failure.Conflict):
		return nil, fmt.Errorf("data_dir: %w", err)
	case err != nil:
		return nil, fmt.Errorf("data_dir %s cannot be used: %w; set it to a directory that this user can write", dir, err)
	}
	return lock, nil
}

// NodeID returns the configured id, the one stored in dir, or a new random one, and stores it in
// dir. If dir is empty, nothing is stored.
func NodeID(dir, configured string) (string, error) {
	if dir == "" {
		if configured != "" {
			return strings.ToLower(configured), nil
		}
		return uuid.NewString(), nil
	}
	path := filepath.Join(dir, fileNodeID)
	kept, err := os.ReadFile(path)
	switch {
	case err == nil && configured != "" && strings.EqualFold(strings.TrimSpace(string(kept)), configured):
		return strings.ToLower(configured), nil // an error does not matter: the disk may be full
	case err == nil && configured == "":
		id := strings.ToLower(strings.TrimSpace(string(kept)))
		if _, err := uuid.Parse(id); err != nil {
			return "", fmt.Errorf("%s does not contain a node id (a UUID): %w; restore it, or remove the file to become a new node", path, err)
		}
		return id, nil
	case err != nil && !errors.Is(err, fs.ErrNotExist):
		return "", fmt.Errorf("read node id: %w", err)
	}
	id := strings.ToLower(configured)
	if id == "" {
		id = uuid.NewString()
	}
	return id, writeFile(path, []byte(id))
}

// ServerIdentity returns a server's node id and its Raft identity, which is stored beside its log
// in dir. If dir is empty, neither is stored.
//
// A server whose log is missing although it ran here before is a new server and gets a new node id.
// If the id was set in the configuration, or by a file in a new dir, it is kept, and only the Raft
// id is new.
func ServerIdentity(dir, configured string, policy consensus.DamagePolicy, log *slog.Logger) (string, *identity.Store, error) {
	if dir == "" {
		id, err := NodeID(dir, configured)
		if err != nil {
			return "", nil, err
		}
		ids, err := identity.Open("", id, configured != "")
		return id, ids, err
	}
	logDir := filepath.Join(dir, Raft)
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
			log.Warn("the log of this server is missing: it joins as a new server with a new node id", logging.KeyPath, logDir)
			if err := os.Remove(filepath.Join(dir, fileNodeID)); err != nil {
				return "", nil, err
			}
		case kept == nil:
			chosen = true
		}
	}
	id, err := NodeID(dir, configured)
	if err != nil {
		return "", nil, err
	}
	ids, err := identity.Open(logDir, id, chosen)
	if err == nil && ids.Get().Recovering {
		return "", nil, fmt.Errorf("a recovery from %s was interrupted: write the file again to complete it", filepath.Join(logDir, filePeers))
	}
	if !durable.IsDamage(err) || policy == consensus.Refuse {
		return id, ids, err
	}
	aside, failed := consensus.SetAside(logDir, "damaged")
	if failed != nil {
		return "", nil, errors.Join(err, failed)
	}
	log.Error("the identity of this server is damaged; it joins as a new server", logging.KeyError, err, "set_aside_as", aside)
	return ServerIdentity(dir, configured, policy, log)
}

// writeFile replaces a file atomically; only the owner can read it.
func writeFile(path string, data []byte) error {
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

// metadata records when a server was last running.
type metadata struct {
	LastSeenUnix int64 `json:"last_seen_unix"`
}

// CheckAge refuses to start a server that was stopped for so long that the cluster has removed it:
// the cluster may have continued without its log.
func CheckAge(dir string, limit time.Duration, now time.Time) error {
	path := filepath.Join(dir, fileMetadata)
	b, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read server metadata: %w", err)
	}
	var m metadata
	if err := json.Unmarshal(b, &m); err != nil {
		return fmt.Errorf("%s is damaged: %w; remove the file if this server was stopped less than %v ago", path, err, limit)
	}
	if away := now.Sub(time.Unix(m.LastSeenUnix, 0)); away > limit {
		return fmt.Errorf("this server was last seen %v ago, longer than server_rejoin_age_max (%v): the cluster may have replaced it; "+
			"move data_dir away to join as a new server, or remove %s if it is still the same cluster", away.Round(time.Minute), limit, path)
	}
	return nil
}

// MarkSeen records that this server is running. If the disk is full, the previous time is kept.
func MarkSeen(dir string, now time.Time) error {
	b, err := json.Marshal(metadata{LastSeenUnix: now.Unix()})
	if err != nil {
		return err
	}
	if err := writeFile(filepath.Join(dir, fileMetadata), b); !disk.Full(err) {
		return err
	}
	return nil
}
