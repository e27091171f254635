package schedule

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/test/workload"
)

// Slots is the maximum number of servers in a cluster: five voters, two read replicas, and a replacement.
const Slots = 8

// Server is a host on which an agent can run.
type Server struct {
	Slot int // its place in the cluster
	Name string
	Addr netip.Addr
	// Join are the addresses in retry_join, Expect is bootstrap_expect.
	Join   []netip.Addr
	Expect int
	// ReadReplica is read_replica.
	ReadReplica bool
	// Settings override [SharedSettings] for this server, in the simulation only.
	Settings map[string]any
}

// raftAddr returns the address by which Raft knows the server.
func (s *Server) raftAddr() string { return netip.AddrPortFrom(s.Addr, 8300).String() }

func serverAddr(n int) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 0, byte(n + 1)}) }

// SharedSettings returns the configuration that all servers share. Small files and short logs
// make a cluster take snapshots and delete log files within minutes instead of days.
func SharedSettings() map[string]any {
	return map[string]any{
		"server":                  true,
		"ports":                   map[string]any{"dns": -1, "serf_wan": -1},
		"raft_snapshot_threshold": 200,
		"raft_snapshot_interval":  "5s",
		"raft_trailing_logs":      100,
		"raft_logstore":           map[string]any{"wal": map[string]any{"segment_size_mb": 1}},
		"disable_update_check":    true,
		"session_ttl_min":         minLockTTL.String(),
	}
}

// Cluster runs the agents of up to Slots servers. Clients use the slot as the number of
// a server. Calls that change a server do not overlap; other calls may run at any time.
type Cluster interface {
	workload.Cluster
	// Start starts a server's agent with the current contents of its disk. A new server's disk is empty.
	Start(s *Server) error
	// Kill kills agents simultaneously, like SIGKILL. It ignores servers whose agent is not running.
	Kill(servers ...*Server) error
	// Stop stops agents, like SIGTERM, and waits for them to exit.
	Stop(servers ...*Server) error
	// IsRunning reports whether an agent was started on the server and neither killed
	// nor stopped since.
	IsRunning(s *Server) bool
	// ExitError returns why the agent exited unexpectedly, or nil while it runs.
	ExitError(s *Server) error
	// Pause suspends an agent until Resume, as SIGSTOP does.
	Pause(s *Server) error
	Resume(s *Server) error
	// DataDir returns the data directory. It may change with each Kill.
	DataDir(s *Server) string
	// CopyDataDir copies the data directory while the agent runs.
	CopyDataDir(s *Server, to string) error
	// Close kills all agents.
	Close() error
}

// DiskFiller is a Cluster that can fill the disks of its servers.
type DiskFiller interface {
	// FillDisk leaves the given number of bytes free on the server's disk, until FreeDisk.
	FillDisk(s *Server, left int64) error
	FreeDisk(s *Server) error
}

// Condition describes how a link treats packets.
type Condition struct {
	// Cut drops all packets. Streams deliver their data after the cut, as TCP does.
	Cut bool
	// Held also delays datagrams instead of dropping them: a process stopped by a signal finds them in its socket
	// buffers.
	Held bool
	// Refused refuses every connection.
	Refused bool
	// Delay is the shortest time that a packet takes, and Jitter the longest random
	// addition to it.
	Delay, Jitter time.Duration
	// Loss is the fraction of packets that are lost. It only delays streams.
	Loss float64
}

// Link is the network path from one host to another, in one direction.
type Link struct{ From, To netip.Addr }

// Network connects the servers of all clusters.
type Network interface {
	// DegradeLinks changes the conditions of links, until RestoreLinks or Heal.
	DegradeLinks(links []Link, change func(*Condition)) error
	RestoreLinks(links []Link) error
	// Heal restores all links.
	Heal() error
	// Dial connects to an address from a host that belongs to no cluster.
	Dial(ctx context.Context, addr string) (net.Conn, error)
}

// serverGroup is a cluster with the servers in its slots. Safe for concurrent use.
type serverGroup struct {
	Cluster
	clock func() time.Duration // since the schedule began
	mu    sync.Mutex
	slots [Slots]*Server
	// outage holds the periods during which no agent ran. The last one is open while down is set.
	outage []interval
	down   bool
	// mayVote has the Raft address of every start so far, and whether a server there had ever run without read_replica.
	mayVote map[string]bool
	// ranAsVoter has the servers that have run without read_replica.
	ranAsVoter map[*Server]bool
}

type interval struct{ from, until time.Duration }

// Start implements Cluster.
func (g *serverGroup) Start(s *Server) error {
	g.mu.Lock()
	if g.down {
		g.outage[len(g.outage)-1].until = g.clock()
		g.down = false
	}
	if g.mayVote == nil {
		g.mayVote, g.ranAsVoter = map[string]bool{}, map[*Server]bool{}
	}
	g.ranAsVoter[s] = g.ranAsVoter[s] || !s.ReadReplica
	g.mayVote[s.raftAddr()] = g.mayVote[s.raftAddr()] || g.ranAsVoter[s]
	g.mu.Unlock()
	return g.Cluster.Start(s)
}

// Kill implements Cluster.
func (g *serverGroup) Kill(servers ...*Server) error {
	defer g.recordOutageIfAllDown()
	return g.Cluster.Kill(servers...)
}

// Stop implements Cluster.
func (g *serverGroup) Stop(servers ...*Server) error {
	defer g.recordOutageIfAllDown()
	return g.Cluster.Stop(servers...)
}

// recordOutageIfAllDown records that an outage begins, if no agent runs.
func (g *serverGroup) recordOutageIfAllDown() {
	running := len(g.runningServers())
	g.mu.Lock()
	defer g.mu.Unlock()
	if running == 0 && !g.down {
		g.outage, g.down = append(g.outage, interval{from: g.clock()}), true
	}
}

// pastOutages returns the periods during which no agent ran. At least one must be running now.
func (g *serverGroup) pastOutages() []interval {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Clone(g.outage)
}

// addToSlot puts a server with an empty disk into a slot.
func (g *serverGroup) addToSlot(slot int, s Server) *Server {
	s.Slot = slot
	g.mu.Lock()
	defer g.mu.Unlock()
	g.slots[slot] = &s
	return &s
}

// addToFreeSlot puts a server with an empty disk into the first free slot.
func (g *serverGroup) addToFreeSlot(s Server) *Server {
	for i := range Slots {
		if g.serverInSlot(i) == nil {
			return g.addToSlot(i, s)
		}
	}
	panic("schedule: no free slot") // operations never exceed five voters and maxReplicas
}

// remove permanently takes the server out of its slot. Its agent must not be running.
func (g *serverGroup) remove(s *Server) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.slots[s.Slot] == s {
		g.slots[s.Slot] = nil
	}
}

// serverInSlot returns the server in a slot, or nil.
func (g *serverGroup) serverInSlot(slot int) *Server {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.slots[slot]
}

// allServers returns the servers that belong to the cluster.
func (g *serverGroup) allServers() []*Server {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(g.slots[:]), func(s *Server) bool { return s == nil })
}

// voters returns the servers that are not configured as read replicas, and replicas the others.
func (g *serverGroup) voters() []*Server   { return g.serversInRole(false) }
func (g *serverGroup) replicas() []*Server { return g.serversInRole(true) }

func (g *serverGroup) serversInRole(readReplica bool) []*Server {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(g.slots[:]), func(s *Server) bool { return s == nil || s.ReadReplica != readReplica })
}

// toggleRole makes a voter a read replica, or the reverse, from its next start.
func (g *serverGroup) toggleRole(s *Server) {
	g.mu.Lock()
	defer g.mu.Unlock()
	s.ReadReplica = !s.ReadReplica
}

// ranOnlyAsReplica reports whether all servers that were started at a Raft address have always been read replicas.
func (g *serverGroup) ranOnlyAsReplica(addr string) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	mayVote, started := g.mayVote[addr]
	return started && !mayVote
}

func (g *serverGroup) runningServers() []*Server {
	return slices.DeleteFunc(g.allServers(), func(s *Server) bool { return !g.IsRunning(s) })
}

// hasExited reports whether the agent has exited unexpectedly.
func (g *serverGroup) hasExited(s *Server) bool { return g.IsRunning(s) && g.ExitError(s) != nil }

// pickServer returns server n, modulo the number of servers.
func (g *serverGroup) pickServer(n int) *Server {
	list := g.allServers()
	return list[n%len(list)]
}

// joinAddrs returns the addresses that a new server joins: those of all servers other than except.
func (g *serverGroup) joinAddrs(except *Server) []netip.Addr {
	return serverAddrs(slices.DeleteFunc(g.allServers(), func(s *Server) bool { return s == except }))
}

func serverAddrs(list []*Server) []netip.Addr {
	out := make([]netip.Addr, len(list))
	for i, s := range list {
		out[i] = s.Addr
	}
	return out
}

func serverNames(list []*Server) []string {
	out := make([]string, len(list))
	for i, s := range list {
		out[i] = s.Name
	}
	return out
}
