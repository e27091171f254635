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

// Slots is the maximum number of servers in a cluster: five, and their replacements.
const Slots = 8

// Server is a machine on which an agent can run.
type Server struct {
	Slot int // its place in the cluster
	Name string
	Addr netip.Addr
	// Join are the addresses in retry_join, Expect is bootstrap_expect.
	Join   []netip.Addr
	Expect int
	// Settings replace those of [Settings] for this server, in the simulation only.
	Settings map[string]any
}

// raftAddr returns the address by which Raft knows the server.
func (s *Server) raftAddr() string { return netip.AddrPortFrom(s.Addr, 8300).String() }

func serverAddr(n int) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 0, byte(n + 1)}) }

// Settings returns the configuration that all servers share. Small files and short logs
// make a cluster take snapshots and delete log files within minutes instead of days.
func Settings() map[string]any {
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
	// Start starts the agent of a server with the present content of its disk. The disk
	// of a new server is empty.
	Start(s *Server) error
	// Kill ends agents at the same moment, as SIGKILL does. It ignores servers whose
	// agent does not run.
	Kill(servers ...*Server) error
	// Stop ends agents as SIGTERM does, and waits for their end.
	Stop(servers ...*Server) error
	// Runs reports whether an agent was started on the server and neither killed
	// nor stopped since.
	Runs(s *Server) bool
	// Ended returns why the agent has ended by itself, or nil while it runs.
	Ended(s *Server) error
	// Pause suspends an agent until Resume, as SIGSTOP does.
	Pause(s *Server) error
	Resume(s *Server) error
	// Disk returns the data directory. It may change with each Kill.
	Disk(s *Server) string
	// Copy copies the data directory while the agent runs.
	Copy(s *Server, to string) error
	// Close kills all agents.
	Close() error
}

// Filler is a Cluster that can fill the disks of its servers.
type Filler interface {
	// Fill leaves the given number of bytes free on the server's disk, until Free.
	Fill(s *Server, left int64) error
	Free(s *Server) error
}

// Condition is the condition of a link.
type Condition struct {
	// Cut drops all packets. Streams deliver their data after the cut, as TCP does.
	Cut bool
	// Held delivers packets later, too: a process that was stopped by a signal finds
	// them in the buffers of its sockets.
	Held bool
	// Refused refuses every connection.
	Refused bool
	// Delay is the shortest time that a packet takes, and Jitter the longest random
	// addition to it.
	Delay, Jitter time.Duration
	// Loss is the share of packets that are lost. It only delays streams.
	Loss float64
}

// Link is the network path from one host to another, in one direction.
type Link struct{ From, To netip.Addr }

// Network connects the servers of all clusters.
type Network interface {
	// Disturb changes the conditions of links, until Restore or Heal.
	Disturb(links []Link, change func(*Condition)) error
	Restore(links []Link) error
	// Heal restores all links.
	Heal() error
	// Dial connects to an address from a host that belongs to no cluster.
	Dial(ctx context.Context, addr string) (net.Conn, error)
}

// group is a cluster with the servers in its slots. Safe for concurrent use.
type group struct {
	Cluster
	clock func() time.Duration // since the schedule began
	mu    sync.Mutex
	slots [Slots]*Server
	// outage has the times during which no agent ran. The last one lasts while down is set.
	outage []span
	down   bool
}

type span struct{ from, until time.Duration }

// Start implements Cluster.
func (g *group) Start(s *Server) error {
	g.mu.Lock()
	if g.down {
		g.outage[len(g.outage)-1].until = g.clock()
		g.down = false
	}
	g.mu.Unlock()
	return g.Cluster.Start(s)
}

// Kill implements Cluster.
func (g *group) Kill(servers ...*Server) error {
	defer g.noteOutage()
	return g.Cluster.Kill(servers...)
}

// Stop implements Cluster.
func (g *group) Stop(servers ...*Server) error {
	defer g.noteOutage()
	return g.Cluster.Stop(servers...)
}

// noteOutage records that an outage begins, if no agent runs.
func (g *group) noteOutage() {
	running := len(g.running())
	g.mu.Lock()
	defer g.mu.Unlock()
	if running == 0 && !g.down {
		g.outage, g.down = append(g.outage, span{from: g.clock()}), true
	}
}

// outages returns the times during which no agent ran. Now at least one must run.
func (g *group) outages() []span {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.Clone(g.outage)
}

// add puts a server with an empty disk into a slot.
func (g *group) add(slot int, s Server) *Server {
	s.Slot = slot
	g.mu.Lock()
	defer g.mu.Unlock()
	g.slots[slot] = &s
	return &s
}

// addFree puts a server with an empty disk into the first free slot.
func (g *group) addFree(s Server) *Server {
	for i := range Slots {
		if g.server(i) == nil {
			return g.add(i, s)
		}
	}
	panic("schedule: no free slot") // operations keep to five servers
}

// remove takes the server out of its slot for good. Its agent must not run.
func (g *group) remove(s *Server) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.slots[s.Slot] == s {
		g.slots[s.Slot] = nil
	}
}

// server returns the server in a slot, or nil.
func (g *group) server(slot int) *Server {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.slots[slot]
}

// servers returns the servers that belong to the cluster.
func (g *group) servers() []*Server {
	g.mu.Lock()
	defer g.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(g.slots[:]), func(s *Server) bool { return s == nil })
}

// running returns the servers whose agent runs.
func (g *group) running() []*Server {
	return slices.DeleteFunc(g.servers(), func(s *Server) bool { return !g.Runs(s) })
}

// hasEnded reports whether the agent has ended by itself.
func (g *group) hasEnded(s *Server) bool { return g.Runs(s) && g.Ended(s) != nil }

// pick returns one of the servers, counted from n.
func (g *group) pick(n int) *Server {
	list := g.servers()
	return list[n%len(list)]
}

// joinable returns the addresses that a new server joins: those of all servers but one.
func (g *group) joinable(but *Server) []netip.Addr {
	return addrs(slices.DeleteFunc(g.servers(), func(s *Server) bool { return s == but }))
}

func addrs(list []*Server) []netip.Addr {
	out := make([]netip.Addr, len(list))
	for i, s := range list {
		out[i] = s.Addr
	}
	return out
}

func names(list []*Server) []string {
	out := make([]string, len(list))
	for i, s := range list {
		out[i] = s.Name
	}
	return out
}
