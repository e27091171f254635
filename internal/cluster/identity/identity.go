// Package identity stores the cluster of a server and the id of its log, and decides whether two
// agents may communicate.
//
// The id of a server in Raft belongs to the directory of its log. A server that lost its log is a
// new server, because it does not know the votes and acknowledged entries of the old one. A server
// joins a cluster once; only an empty log directory can join another.
//
// The package does not open connections (rpc does). The rules of [Identity.Check] protect against
// mistakes, not against attackers: ids are public, and only TLS proves the identity of the other
// side.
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

// Identity is the identity of a server, as stored in the directory of its log.
type Identity struct {
	// Server is the id in the Raft configuration. It is the node id, with a suffix if an earlier
	// log may have used that id (see [NodeOf]).
	Server string `json:"server"`
	// Cluster is the cluster's id, a UUID. It is empty before the server has joined a cluster, and
	// in a cluster with servers that do not support cluster ids yet.
	Cluster string `json:"cluster,omitempty"`
	// Strict is whether every server of the cluster identifies itself on each connection, so that a
	// connection without an identity is refused.
	Strict bool `json:"strict,omitempty"`
	// Peers is whether the cluster has other servers, from which a lost log can be restored.
	Peers bool `json:"peers,omitempty"`
	// Founding is whether the server has begun to create the cluster. If the log is empty then, the
	// cluster was not created.
	Founding bool `json:"founding,omitempty"`
	// ByLog is whether the log contains entries of a cluster without an id. The server then takes
	// the id from the log, not from a connection.
	ByLog bool `json:"by_log,omitempty"`
	// Recovery is that of the cluster. A server gets it from raft/peers.json, or when it joins with an empty log.
	Recovery Recovery `json:"recovery,omitzero"`
	// Recovering is whether the log may not have the configuration of Recovery yet. The server must not run then.
	Recovering bool `json:"recovering,omitempty"`
}

// fileName is the name of the file in the directory of the log.
const fileName = "identity"

// Store holds the identity of this server in memory and on disk. Any number of goroutines may call
// its methods.
type Store struct {
	dir string // directory of the log; empty keeps the identity in memory
	now watchable.Value[Identity]

	superseded chan struct{}
	supersede  func() // closes superseded once

	mu       sync.Mutex // orders changes
	promised string     // cluster that this server has promised to join
	until    time.Time  // end of the promise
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

// Open reads the identity in dir, the directory of the server's log, or creates one. If dir is
// empty, the identity is only in memory.
//
// node is the node id. fixed is whether the node id comes from the configuration. A lost log may
// have used it then, so a new server gets an id with a suffix. A log written by a version without
// identities keeps the node id. Open fails with a durable.Damage if the file is damaged.
func Open(dir, node string, fixed bool) (*Store, error) {
	superseded := make(chan struct{})
	s := &Store{dir: dir, superseded: superseded, supersede: sync.OnceFunc(func() { close(superseded) })}
	id := Identity{Server: node}
	if dir != "" {
		b, err := durable.Read(s.path())
		if err == nil {
			if err := json.Unmarshal(b, &id); err != nil || id.Server == "" {
				return nil, &durable.Damage{Path: s.path(), What: "does not decode", Err: err}
			}
			s.now.Set(id)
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
	if fixed && !id.ByLog {
		id.Server = node + separator + uuid.NewString()[:8]
	}
	return s, s.set(id)
}

func (s *Store) path() string { return filepath.Join(s.dir, fileName) }

// set stores id on disk, then in memory.
func (s *Store) set(id Identity) error {
	if s.dir != "" {
		if err := write(s.dir, id); err != nil {
			return err
		}
	}
	s.now.Set(id)
	return nil
}

func write(dir string, id Identity) error {
	b, err := json.Marshal(id)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	return durable.Write(filepath.Join(dir, fileName), b)
}

// Value holds the identity and signals its changes.
func (s *Store) Value() *watchable.Value[Identity] { return &s.now }

// Get returns the identity.
func (s *Store) Get() Identity { return s.now.Get() }

// Join records the cluster of this server. strict is [Identity.Strict], which never becomes false
// again. Join returns when the identity is on disk. If the server belongs to another cluster, it
// fails as Conflict and changes nothing.
func (s *Store) Join(cluster string, strict bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.joinLocked(cluster, strict, s.now.Get().Recovery)
}

func (s *Store) joinLocked(cluster string, strict bool, recovery Recovery) error {
	id := s.now.Get()
	if id.Cluster != "" && id.Cluster != cluster {
		return failure.Newf(failure.Conflict, "this server belongs to cluster %s and cannot join cluster %s: %s",
			Short(id.Cluster), Short(cluster), advice)
	}
	next := Identity{Server: id.Server, Cluster: cluster, Strict: id.Strict || strict, Peers: id.Peers, Recovery: recovery}
	if next == id {
		return nil
	}
	return s.set(next)
}

// BeginCluster records that this server has begun to create a cluster; [Store.ConfirmCluster] must
// follow. An empty id stands for a cluster with servers that do not support ids. BeginCluster fails
// as Conflict if the server belongs to a cluster.
func (s *Store) BeginCluster(cluster string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	id := s.now.Get()
	if id.Cluster != "" && !id.Founding {
		return failure.Newf(failure.Conflict, "this server belongs to cluster %s and cannot create another: %s", Short(id.Cluster), advice)
	}
	return s.set(Identity{Server: id.Server, Cluster: cluster, Strict: cluster != "", ByLog: cluster == "", Founding: true})
}

// ConfirmCluster records that the cluster of [Store.BeginCluster] has been created.
func (s *Store) ConfirmCluster() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	id := s.now.Get()
	if !id.Founding {
		return nil
	}
	id.Founding = false
	return s.set(id)
}

// CancelCluster deletes the record of [Store.BeginCluster]. The caller has checked that the log is
// empty.
func (s *Store) CancelCluster() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	id := s.now.Get()
	if !id.Founding {
		return nil
	}
	return s.set(Identity{Server: id.Server})
}

// SetPeers records whether the cluster has other servers.
func (s *Store) SetPeers(has bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	id := s.now.Get()
	if id.Peers == has {
		return nil
	}
	id.Peers = has
	return s.set(id)
}

// Promise reserves this server, which has no cluster yet, for a cluster during d. It fails as
// Conflict if the server belongs to another cluster or is reserved for one.
func (s *Store) Promise(cluster string, d time.Duration) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if id := s.now.Get(); id.Cluster != "" && id.Cluster != cluster {
		return failure.Newf(failure.Conflict, "it belongs to cluster %s", Short(id.Cluster))
	}
	if err := s.freeLocked(cluster); err != nil {
		return err
	}
	s.promised, s.until = cluster, time.Now().Add(d)
	return nil
}

func (s *Store) freeLocked(cluster string) error {
	if s.promised != "" && s.promised != cluster && time.Now().Before(s.until) {
		return failure.Newf(failure.Conflict, "it has promised to join the new cluster %s", Short(s.promised))
	}
	return nil
}

const advice = "to move a server to another cluster, stop it, move its data_dir away and restart it"

// separator separates a node id from the suffix that distinguishes its logs.
const separator = ":"

// NodeOf returns the node id in a server's Raft id.
func NodeOf(server string) string {
	node, _, _ := strings.Cut(server, separator)
	return node
}

// Short returns the first part of a cluster id, for texts.
func Short(cluster string) string {
	first, _, _ := strings.Cut(cluster, "-")
	return first
}

// NewCluster returns the id of a new cluster.
func NewCluster() string { return uuid.NewString() }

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
	// Datacenter is the datacenter that the caller wants to reach if it is not its own. Such a
	// caller belongs to another cluster; see [Peer.CheckDatacenter].
	Datacenter string `json:"datacenter,omitempty"`
}

// CheckDatacenter decides about a connection from another datacenter to a server in datacenter own.
// raft means that the connection carries Raft messages, not calls. It fails as Conflict with the
// reason.
func (p Peer) CheckDatacenter(own string, raft bool) error {
	switch {
	case !strings.EqualFold(p.Datacenter, own):
		return failure.Newf(failure.Conflict, "this server is in datacenter %q, not %q", own, p.Datacenter)
	case raft:
		return failure.New(failure.Conflict, "Raft messages come from another datacenter")
	}
	return nil
}

// Check decides whether to accept a connection from p. raft is whether it carries Raft messages
// instead of calls. Check fails as Conflict, with the reason. It does not record a cluster;
// [Store.Welcome] does.
func (id Identity) Check(p Peer, raft bool) error {
	switch {
	case p.Want != "" && p.Want != id.Server:
		return failure.Newf(failure.Conflict, "this is server %s, not %s", id.Server, p.Want)
	case p.Cluster != "" && id.Cluster != "" && p.Cluster != id.Cluster:
		return failure.Newf(failure.Conflict, "this server belongs to cluster %s, the other side to cluster %s: %s",
			Short(id.Cluster), Short(p.Cluster), advice)
	case raft && p.Server == "":
		return failure.New(failure.Conflict, "the sender of Raft messages did not send its server id")
	case raft && id.Strict && p.Cluster == "":
		return failure.Newf(failure.Conflict, "server %s belongs to no cluster yet and sends Raft messages", p.Server)
	}
	return nil
}

// Welcome decides about a connection from p like [Identity.Check]. A server without a cluster joins
// the cluster of the first server that sends it Raft messages. Others also reject Raft messages from a server with
// another [Recovery].
func (s *Store) Welcome(p Peer, raft bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	id := s.now.Get()
	if failpoint.On(failpoint.AnyCluster) {
		return nil
	}
	if err := id.Check(p, raft); err != nil {
		return err
	}
	switch {
	case !raft:
		return nil
	case id.Cluster != "" || id.ByLog:
		return s.checkRecoveryLocked(p)
	case p.Cluster == "" && id.Recovery != Recovery{}:
		return s.checkRecoveryLocked(p)
	case p.Cluster == "" && p.Recovery == Recovery{}:
		return nil
	case p.Cluster == "": // a cluster without an ID
		id.Recovery = p.Recovery
		return s.set(id)
	}
	if err := s.freeLocked(p.Cluster); err != nil {
		return err
	}
	return s.joinLocked(p.Cluster, p.Strict, p.Recovery)
}

// WelcomeUnnamed decides about a connection whose other side sends no identity, as versions without
// identities do. It fails as Conflict once every server of the cluster sends one.
func (s *Store) WelcomeUnnamed(raft bool) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	id := s.now.Get()
	switch {
	case id.Strict:
		return failure.Newf(failure.Conflict, "it does not identify itself, as all servers of cluster %s do: upgrade it", Short(id.Cluster))
	case raft && id.Recovery != Recovery{}:
		return failure.New(failure.Conflict, "its version does not support raft/peers.json, from which this cluster was recovered: upgrade it")
	case raft && id.Cluster == "" && !id.ByLog:
		id.ByLog = true
		return s.set(id)
	}
	return nil
}

// Hello returns the identity that this server sends on a connection.
func (s *Store) Hello() Peer {
	id := s.now.Get()
	return Peer{Cluster: id.Cluster, Server: id.Server, Strict: id.Strict, Recovery: id.Recovery}
}

// WriteTo stores a copy of the identity in dir, which will replace the directory of the log.
func (s *Store) WriteTo(dir string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return write(dir, s.now.Get())
}

// String returns the identity for logs.
func (id Identity) String() string {
	if id.Cluster == "" {
		return fmt.Sprintf("server %s without a cluster", id.Server)
	}
	return fmt.Sprintf("server %s of cluster %s", id.Server, id.Cluster)
}
