package datadir

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/cluster/consensus"
	"github.com/ctl-sh/ctl/internal/cluster/identity"
	"github.com/ctl-sh/ctl/internal/util/durable"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// filePeers is the file in the Raft directory with which an operator replaces the servers of a cluster without quorum.
const filePeers = "peers.json"

// Limits for filePeers. The IDs of all servers must fit into a connection's handshake.
const (
	maxPeersBytes = 64 << 10
	maxPeers      = 32
)

const peersFormat = `[{"id": "NODE-ID", "address": "10.0.0.1:8300", "non_voter": false}]`

// RecoverPeers applies peers.json in c.Dir, the Raft directory of a server that is not running, and deletes the file.
// Without the file it does nothing. It must be called before [OpenServerIdentity], with the data directory locked.
//
// An error names the file, which is kept. If the file is invalid or the server has no complete log, the server's log
// and identity are unchanged. After any other error or a crash, the next call completes the recovery.
func RecoverPeers(c consensus.Config) error {
	path := filepath.Join(c.Dir, filePeers)
	if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err := recoverFromPeersFile(c, path); err != nil {
		return fmt.Errorf("recover from %s: %w; fix the problem, or delete the file if no recovery is needed", path, err)
	}
	return nil
}

func recoverFromPeersFile(c consensus.Config, path string) error {
	servers, err := readPeersFile(path)
	if err != nil {
		return err
	}
	// Opening the identity and the log would create them.
	if exists, err := identity.Exists(c.Dir); err != nil {
		return err
	} else if !exists {
		return consensus.ErrNoLog
	}
	nodeID, err := os.ReadFile(filepath.Join(filepath.Dir(c.Dir), fileNodeID))
	if err != nil {
		return err
	}
	self, err := identity.Open(c.Dir, strings.ToLower(strings.TrimSpace(string(nodeID))), false)
	if err != nil {
		return err
	}
	err = consensus.OverrideServers(c, func(known []consensus.Server, generation uint64) ([]consensus.Server, error) {
		unknown, err := rewriteToRaftIDs(servers, known, self.Get().Server)
		if err != nil {
			return nil, err
		}
		if len(unknown) > 0 {
			c.Logger.Warn("peers.json lists servers that are not in this server's Raft configuration; if no "+
				"leader is elected, check the IDs in the file",
				"ids", unknown)
		}
		// The identity is written first: a recovered log must never be open to the servers that were removed.
		return servers, self.SetRecovery(newRecovery(servers, generation), false)
	})
	if err != nil {
		return err
	}
	if err := self.SetRecovery(self.Get().Recovery, true); err != nil {
		return err
	}
	if err := os.Remove(path); err != nil {
		return err
	}
	c.Logger.Warn("replaced the Raft configuration with peers.json and deleted the file; writes stored only on the other servers are lost",
		logging.KeyPath, c.Dir, "servers", servers)
	return durable.SyncDir(c.Dir)
}

// readPeersFile parses and validates the file. IDs are in lower case and addresses in canonical form.
func readPeersFile(path string) ([]consensus.Server, error) {
	info, err := os.Stat(path)
	switch {
	case err != nil:
		return nil, err
	case !info.Mode().IsRegular():
		return nil, errors.New("not a regular file")
	case info.Size() > maxPeersBytes:
		return nil, fmt.Errorf("file is larger than %d KiB", maxPeersBytes>>10)
	}
	text, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var addresses []string
	if json.Unmarshal(text, &addresses) == nil && len(addresses) > 0 {
		return nil, errors.New("a plain list of addresses (Raft protocol 2) is not supported; the expected format is " + peersFormat)
	}
	var entries []struct {
		ID       string `json:"id"`
		Address  string `json:"address"`
		NonVoter bool   `json:"non_voter"`
	}
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	switch err := decoder.Decode(&entries); {
	case errors.Is(err, io.EOF), err == nil && len(entries) == 0:
		return nil, errors.New("no servers are listed; the expected format is " + peersFormat)
	case err != nil:
		return nil, fmt.Errorf("%w; the expected format is %s", err, peersFormat)
	case !json.Valid(text):
		return nil, errors.New("unexpected text after the list")
	case len(entries) > maxPeers:
		return nil, fmt.Errorf("more than %d servers are listed", maxPeers)
	}
	raftID := regexp.MustCompile(`^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}(:[0-9a-f]{8})?$`)
	var servers []consensus.Server
	for i, e := range entries {
		id := strings.ToLower(strings.TrimSpace(e.ID))
		if !raftID.MatchString(id) {
			return nil, fmt.Errorf("entry %d: invalid id %.64q; use the contents of the server's node-id file or an ID from "+
				"`ctl operator raft list-peers -stale`", i+1, e.ID)
		}
		address, err := netip.ParseAddrPort(e.Address)
		if err != nil || address.Port() == 0 || address.Addr().IsUnspecified() {
			return nil, fmt.Errorf("entry %d: invalid address %.64q; use the server's IP address and RPC port, such as 10.0.0.1:8300", i+1, e.Address)
		}
		for _, prev := range servers {
			if identity.NodeIDFromRaftID(prev.ID) == identity.NodeIDFromRaftID(id) || prev.Address == address.String() {
				return nil, fmt.Errorf("entry %d has the same id or address as %s at %s", i+1, prev.ID, prev.Address)
			}
		}
		servers = append(servers, consensus.Server{ID: id, Address: address.String(), Voter: !e.NonVoter})
	}
	if !slices.ContainsFunc(servers, func(s consensus.Server) bool { return s.Voter }) {
		return nil, errors.New("no leader can be elected because all servers have non_voter set")
	}
	return servers, nil
}

// rewriteToRaftIDs replaces the node IDs in servers with the Raft IDs of self and of the known servers, and sorts
// servers by ID. It returns the IDs that match none: this server's log may be older than their addition.
func rewriteToRaftIDs(servers, known []consensus.Server, selfRaftID string) (unknownIDs []string, err error) {
	for i, s := range servers {
		var matches []string
		for _, k := range known {
			if s.ID == k.ID || s.ID == identity.NodeIDFromRaftID(k.ID) {
				matches = append(matches, k.ID)
			}
		}
		switch {
		case s.ID == selfRaftID || s.ID == identity.NodeIDFromRaftID(selfRaftID):
			servers[i].ID = selfRaftID
		case len(matches) == 0:
			unknownIDs = append(unknownIDs, s.ID)
		case len(matches) == 1:
			servers[i].ID = matches[0]
		case !slices.Contains(matches, s.ID):
			return nil, fmt.Errorf("entry %d: the node has multiple Raft IDs (%s); use the one that matches its current data", i+1, strings.Join(matches, " and "))
		}
	}
	if !slices.ContainsFunc(servers, func(s consensus.Server) bool { return s.ID == selfRaftID }) {
		return nil, fmt.Errorf("this server (id %s) is not listed", selfRaftID)
	}
	slices.SortFunc(servers, func(a, b consensus.Server) int { return strings.Compare(a.ID, b.ID) })
	return unknownIDs, nil
}

// newRecovery returns the recovery with servers, which are sorted by ID.
func newRecovery(servers []consensus.Server, generation uint64) identity.Recovery {
	ids := map[bool][]string{} // by whether they vote
	for _, s := range servers {
		ids[s.Voter] = append(ids[s.Voter], s.ID)
	}
	return identity.Recovery{
		Generation: generation,
		Voters:     strings.Join(ids[true], " "),
		NonVoters:  strings.Join(ids[false], " "),
	}
}
