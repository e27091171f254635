// Package identity stores a server's cluster ID and Raft ID, and decides whether two agents are allowed to communicate.
//
// A server's Raft ID belongs to its log directory. A server that lost its log is a new server, because it does not know
// the old one's votes and acknowledged entries. A server joins a cluster once; only an empty log directory can join
// another.
//
// The package does not open connections (rpc does). [Identity.CheckPeer] protects against mistakes, not against
// attackers: IDs are public, and only TLS authenticates the peer.
package identity

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/google/uuid"

	"github.com/ctl-sh/ctl/internal/util/durable"
	"github.com/ctl-sh/ctl/internal/util/failpoint"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// Identity is a server's identity, as stored in its log directory.
type Identity struct {
	// Server is the id in the Raft configuration. It is the node id, with a suffix if an earlier
	// log may have used that id (see [NodeIDFromRaftID]).
	Server string `json:"server"`
	// Cluster is the cluster's id, a UUID. It is empty before the server has joined a cluster, and
	// in a cluster with servers that do not support cluster ids yet.
	Cluster string `json:"cluster,omitempty"`
	// Strict is whether every server in the cluster identifies itself on each connection, so that a connection without
	// an identity is refused.
	Strict bool `json:"strict,omitempty"`
	// Peers is whether the cluster has other servers, from which a lost log can be restored.
	Peers bool `json:"peers,omitempty"`
	// Founding is whether the server has begun to create the cluster. If the log is empty then, the
	// cluster was not created.
	Founding bool `json:"founding,omitempty"`
	// ByLog is whether the log contains entries of a cluster without an id. The server then takes
	// the id from the log, not from a connection.
	ByLog bool `json:"by_log,omitempty"`
	// Recovery is the cluster's last recovery. A server gets it from raft/peers.json, or when it joins with an empty
	// log.
	Recovery Recovery `json:"recovery,omitzero"`
	// Recovering is whether the log may not have the configuration of Recovery yet. The server must not run then.
	Recovering bool `json:"recovering,omitempty"`
}

// fileName is the name of the identity file in the log directory.
const fileName = "identity"

// Store holds this server's identity in memory and on disk. It is safe for concurrent use.
type Store struct {
	dir     string // log directory; if empty, the identity is kept in memory
	current watchable.Value[Identity]

	superseded chan struct{}
	supersede  func() // closes superseded once

	mu            sync.Mutex // serializes changes
	reservedFor   string     // the cluster that this server is reserved for
	reservedUntil time.Time  // when the reservation expires
}

// Exists reports whether dir, the directory of a server's log, already belongs to a server: it has
// an identity, or a log of a version without identities.
func Exists(dir string) (bool, error) {
	for _, name := range []string{fileName, "wal", "probation"} {
		_, err := os.Stat(filepath.Join(dir, name))
		if err == nil {
			return true, nil
		}
		if !errors.Is(err, fs.ErrNotExist) {
			return false, err
		}
	}
	return false, nil
}

// Open reads the identity in dir, the server's log directory, or creates one. If dir is empty, the identity is kept
// only in memory.
//
// node is the node ID, and configured reports whether it comes from the configuration. In that case a lost log may have
// used it, so a new server gets an ID with a suffix. A log written by a version without identities keeps the node ID.
// Open fails with a durable.CorruptionError if the file is corrupt.
func Open(dir, node string, configured bool) (*Store, error) {
	superseded := make(chan struct{})
	s := &Store{dir: dir, superseded: superseded, supersede: sync.OnceFunc(func() { close(superseded) })}
	id := Identity{Server: node}
	if dir != "" {
		b, err := durable.Read(s.path())
		if err == nil {
			if err := json.Unmarshal(b, &id); err != nil || id.Server == "" {
				return nil, &durable.CorruptionError{Path: s.path(), Reason: "cannot decode file", Err: err}
			}
			s.current.Set(id)
			return s, nil
		}
		if !errors.Is(err, fs.ErrNotExist) {
			return nil, err
		}
	}
	if dir != "" {
		var err error
		if id.ByLog, err = Exists(dir); err != nil {
			return nil, err
		}
	}
	if configured && !id.ByLog {
		id.Server = node + separator + uuid.NewString()[:8]
	}
	return s, s.save(id)
}

func (s *Store) path() string { return filepath.Join(s.dir, fileName) }

// save stores id on disk, then in memory.
func (s *Store) save(id Identity) error {
	if s.dir != "" {
		if err := writeIdentityFile(s.dir, id); err != nil {
			return err
		}
	}
	s.current.Set(id)
	return nil
}

func writeIdentityFile(dir string, id Identity) error {
	b, err := json.Marshal(id)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return durable.Write(filepath.Join(dir, fileName), b)
}

// Value returns the identity as a watchable value.
func (s *Store) Value() *watchable.Value[Identity] { return &s.current }

// Get returns the identity.
func (s *Store) Get() Identity { return s.current.Get() }

// Join records this server's cluster. strict is [Identity.Strict], which never becomes false again. Join returns when
// the identity is on disk. If the server belongs to another cluster, it fails with Conflict and changes nothing.
func (s *Store) Join(cluster string, strict bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.persistClusterLocked(cluster, strict, s.current.Get().Recovery)
}

func (s *Store) persistClusterLocked(cluster string, strict bool, recovery Recovery) error {
	id := s.current.Get()
	if id.Cluster != "" && id.Cluster != cluster {
		return failure.Newf(failure.Conflict, "this server belongs to cluster %s and cannot join cluster %s; %s",
			ShortClusterID(id.Cluster), ShortClusterID(cluster), moveClusterHint)
	}
	next := Identity{Server: id.Server, Cluster: cluster, Strict: id.Strict || strict, Peers: id.Peers, Recovery: recovery}
	if next == id {
		return nil
	}
	return s.save(next)
}

// BeginCluster records that this server has begun to create a cluster; [Store.ConfirmCluster] must follow. An empty ID
// stands for a cluster with servers that do not support IDs. BeginCluster fails with Conflict if the server belongs to
// a cluster.
func (s *Store) BeginCluster(cluster string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	id := s.current.Get()
	if id.Cluster != "" && !id.Founding {
		return failure.Newf(failure.Conflict, "this server belongs to cluster %s and cannot bootstrap a new one; %s", ShortClusterID(id.Cluster), moveClusterHint)
	}
	return s.save(Identity{Server: id.Server, Cluster: cluster, Strict: cluster != "", ByLog: cluster == "", Founding: true})
}

// ConfirmCluster records that the cluster of [Store.BeginCluster] has been created.
func (s *Store) ConfirmCluster() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	id := s.current.Get()
	if !id.Founding {
		return nil
	}
	id.Founding = false
	return s.save(id)
}

// CancelCluster deletes the record of [Store.BeginCluster]. The caller has checked that the log is
// empty.
func (s *Store) CancelCluster() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	id := s.current.Get()
	if !id.Founding {
		return nil
	}
	return s.save(Identity{Server: id.Server})
}

// SetHasPeers records whether the cluster has other servers.
func (s *Store) SetHasPeers(has bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	id := s.current.Get()
	if id.Peers == has {
		return nil
	}
	id.Peers = has
	return s.save(id)
}

// ReserveForCluster reserves this server, which has no cluster yet, for cluster for the duration d. It fails with
// Conflict if the server belongs to another cluster or is reserved for one.
func (s *Store) ReserveForCluster(cluster string, d time.Duration) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if id := s.current.Get(); id.Cluster != "" && id.Cluster != cluster {
		return failure.Newf(failure.Conflict, "already a member of cluster %s", ShortClusterID(id.Cluster))
	}
	if err := s.checkNotReservedElsewhereLocked(cluster); err != nil {
		return err
	}
	s.reservedFor, s.reservedUntil = cluster, time.Now().Add(d)
	return nil
}

func (s *Store) checkNotReservedElsewhereLocked(cluster string) error {
	if s.reservedFor != "" && s.reservedFor != cluster && time.Now().Before(s.reservedUntil) {
		return failure.Newf(failure.Conflict, "already agreed to join the new cluster %s", ShortClusterID(s.reservedFor))
	}
	return nil
}

const moveClusterHint = "to move a server to another cluster, stop it, move its data_dir aside, and restart it"

// separator separates a node id from the suffix that distinguishes its logs.
const separator = ":"

// NodeIDFromRaftID returns the node id in a server's Raft id.
func NodeIDFromRaftID(server string) string {
	node, _, _ := strings.Cut(server, separator)
	return node
}

// ShortClusterID returns the first part of a cluster ID, for use in messages.
func ShortClusterID(cluster string) string {
	first, _, _ := strings.Cut(cluster, "-")
	return first
}

// NewClusterID returns a random cluster ID.
func NewClusterID() string { return uuid.NewString() }

// Peer is the identity that one side of a connection sends.
type Peer struct {
	// Cluster is empty if the agent has no cluster, or one without an id.
	Cluster string `json:"cluster,omitempty"`
	// Server is the Raft id; empty for a client agent.
	Server string `json:"server,omitempty"`
	// Want is the Raft id of the server that it wants to reach; empty is any.
	Want string `json:"want,omitempty"`
	// Strict is [Identity.Strict].
	Strict bool `json:"strict,omitempty"`
	// Recovery is [Identity.Recovery].
	Recovery Recovery `json:"recovery,omitzero"`
	// Datacenter is the datacenter that the caller wants to reach, if that is not its local one. Such a caller belongs
	// to another cluster; see [Peer.CheckDatacenter].
	Datacenter string `json:"datacenter,omitempty"`
}

// CheckDatacenter validates a connection from another datacenter to a server in localDC. isRaft means that the
// connection carries Raft messages rather than RPCs. It fails with Conflict and the reason.
func (p Peer) CheckDatacenter(localDC string, isRaft bool) error {
	switch {
	case !strings.EqualFold(p.Datacenter, localDC):
		return failure.Newf(failure.Conflict, "this server is in datacenter %q, not %q", localDC, p.Datacenter)
	case isRaft:
		return failure.New(failure.Conflict, "Raft messages from another datacenter are not allowed")
	}
	return nil
}

// CheckPeer decides whether to accept a connection from p. isRaft means that it carries Raft messages rather than RPCs.
// CheckPeer fails with Conflict and the reason. It does not record a cluster; [Store.AdmitPeer] does.
func (id Identity) CheckPeer(p Peer, isRaft bool) error {
	switch {
	case p.Want != "" && p.Want != id.Server:
		return failure.Newf(failure.Conflict, "this is server %s, not %s", id.Server, p.Want)
	case p.Cluster != "" && id.Cluster != "" && p.Cluster != id.Cluster:
		return failure.Newf(failure.Conflict, "this server belongs to cluster %s, but the peer belongs to cluster %s; %s",
			ShortClusterID(id.Cluster), ShortClusterID(p.Cluster), moveClusterHint)
	case isRaft && p.Server == "":
		return failure.New(failure.Conflict, "Raft peer did not send its server ID")
	case isRaft && id.Strict && p.Cluster == "":
		return failure.Newf(failure.Conflict, "server %s sent Raft messages but is not a member of any cluster yet", p.Server)
	}
	return nil
}

// AdmitPeer checks a connection from p like [Identity.CheckPeer]. A server without a cluster joins the cluster of the
// first server that sends it Raft messages. Other servers also reject Raft messages from a server with a different
// [Recovery].
func (s *Store) AdmitPeer(p Peer, isRaft bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	id := s.current.Get()
	if failpoint.On(failpoint.AnyCluster) {
		return nil
	}
	if err := id.CheckPeer(p, isRaft); err != nil {
		return err
	}
	switch {
	case !isRaft:
		return nil
	case id.Cluster != "" || id.ByLog:
		return s.checkRecoveryOrSupersedeLocked(p)
	case p.Cluster == "" && id.Recovery != Recovery{}:
		return s.checkRecoveryOrSupersedeLocked(p)
	case p.Cluster == "" && p.Recovery == Recovery{}:
		return nil
	case p.Cluster == "": // a cluster without an ID
		id.Recovery = p.Recovery
		return s.save(id)
	}
	if err := s.checkNotReservedElsewhereLocked(p.Cluster); err != nil {
		return err
	}
	return s.persistClusterLocked(p.Cluster, p.Strict, p.Recovery)
}

// AdmitLegacyPeer checks a connection whose peer sends no identity, as versions without identities do. It fails with
// Conflict once every server in the cluster sends one.
func (s *Store) AdmitLegacyPeer(isRaft bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	id := s.current.Get()
	switch {
	case id.Strict:
		return failure.Newf(failure.Conflict, "cluster %s requires peers to identify themselves, but this peer did not; upgrade the peer", ShortClusterID(id.Cluster))
	case isRaft && id.Recovery != Recovery{}:
		return failure.New(failure.Conflict, "the peer's version does not support clusters that were recovered from "+
			"raft/peers.json; upgrade the peer")
	case isRaft && id.Cluster == "" && !id.ByLog:
		id.ByLog = true
		return s.save(id)
	}
	return nil
}

// LocalPeer returns the identity that this server sends on a connection.
func (s *Store) LocalPeer() Peer {
	id := s.current.Get()
	return Peer{Cluster: id.Cluster, Server: id.Server, Strict: id.Strict, Recovery: id.Recovery}
}

// CopyToDir stores a copy of the identity in dir, which will replace the log directory.
func (s *Store) CopyToDir(dir string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return writeIdentityFile(dir, s.current.Get())
}

// String returns the identity for logs.
func (id Identity) String() string {
	if id.Cluster == "" {
		return fmt.Sprintf("server %s (no cluster)", id.Server)
	}
	return fmt.Sprintf("server %s in cluster %s", id.Server, id.Cluster)
}
