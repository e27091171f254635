package fleet

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"net/rpc"
	"os"
	"os/exec"
	"runtime/debug"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"golang.org/x/sync/errgroup"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// workerEnv is the environment variable that marks a worker process.
const workerEnv = "CTL_FLEET_WORKER"

// ExitIfWorker serves as a worker and then exits, if a measurement started this process as one. Workers run the same
// binary as the measurement, so its main function must call ExitIfWorker first.
func ExitIfWorker() {
	if os.Getenv(workerEnv) == "" {
		return
	}
	debug.SetGCPercent(200) // each GC cycle scans the stacks of all agents
	n, err := openNetwork()
	server := rpc.NewServer()
	if err == nil {
		err = server.RegisterName("worker", &worker{net: n, defaults: config.Default()})
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "fleet worker:", err)
		os.Exit(1)
	}
	server.ServeConn(pipes{exitOnEOF{os.Stdin}, os.Stdout})
	os.Exit(0)
}

// exitOnEOF ends a worker with its parent, even during a call.
type exitOnEOF struct{ io.Reader }

func (r exitOnEOF) Read(b []byte) (int, error) {
	n, err := r.Reader.Read(b)
	if errors.Is(err, io.EOF) {
		os.Exit(0)
	}
	return n, err
}

// pipes is the connection between a measurement and a worker.
type pipes struct {
	io.Reader
	io.WriteCloser
}

// workerProcess is the measurement's handle of a worker.
type workerProcess struct {
	cmd    *exec.Cmd
	client *rpc.Client
}

func startWorker() (*workerProcess, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	// Real agents have their own hosts, so these get only the CPU time that the servers leave.
	cmd := exec.Command("nice", "-n", "10", self)
	cmd.Env, cmd.Stderr = append(os.Environ(), workerEnv+"=1"), os.Stderr
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr); err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start worker: %w", err)
	}
	return &workerProcess{cmd, rpc.NewClient(pipes{out, in})}, nil
}

// call calls a method of worker. reply may be nil, and must not be used after an error.
func (p *workerProcess) call(ctx context.Context, method string, args, reply any) error {
	select {
	case c := <-p.client.Go("worker."+method, args, reply, nil).Done:
		return c.Error
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (p *workerProcess) kill() {
	_ = p.cmd.Process.Kill() // fails only if it has exited
	_ = p.cmd.Wait()         // reports the kill
}

// worker runs agents until its process exits. Its exported methods are called with net/rpc, one at a time. It
// implements roster.Gossip for all its agents, with the servers as the only members.
type worker struct {
	net      *network
	defaults *config.Config
	sent     requestCounters
	total    atomic.Int64 // members of the cluster
	changes  watchable.Value[uint64]
	locks    lockCounters
	replica  replica

	servers []gossip.Member // set by the first Start
	agents  []*agent
}

// Members implements roster.Gossip.
func (w *worker) Members() []gossip.Member { return w.servers }

// Servers implements roster.Gossip.
func (w *worker) Servers() (list []gossip.Server) {
	for _, m := range w.servers {
		s, _ := gossip.ServerFromMember(m)
		list = append(list, s)
	}
	return list
}

// LocalMember implements roster.Gossip, which only needs to know that it is not a server.
func (*worker) LocalMember() gossip.Member { return gossip.Member{} }

// Size implements roster.Gossip.
func (w *worker) Size() int { return int(w.total.Load()) }

// Changes implements roster.Gossip.
func (w *worker) Changes() *watchable.Value[uint64] { return &w.changes }

func (w *worker) gossipAddrs() (addrs []string) {
	for _, s := range w.Servers() {
		addrs = append(addrs, s.GossipAddr)
	}
	return addrs
}

// AgentSpec describes an agent to a worker.
type AgentSpec struct {
	Number  int
	Addr    string
	Service string   // the service that it registers
	Watched []string // the services in its cache
}

// StartArgs tells a worker to start agents.
type StartArgs struct {
	Servers []gossip.Member
	Total   int // members of the cluster
	Agents  []AgentSpec
	// PushPull joins like a real agent. Otherwise an agent only sends the servers its alive message.
	PushPull bool
}

// Start starts agents, and returns when they have loaded their caches.
func (w *worker) Start(args StartArgs, _ *bool) error {
	if w.servers == nil {
		w.servers = args.Servers
	}
	w.total.Store(int64(args.Total))
	group, ctx := errgroup.WithContext(context.Background())
	group.SetLimit(maxConcurrentStarts)
	if args.PushPull {
		group.SetLimit(maxConcurrentJoins)
	}
	for _, spec := range args.Agents {
		a, err := newAgent(w, w.newMember(spec), spec)
		if err != nil {
			return errors.Join(err, group.Wait())
		}
		w.agents = append(w.agents, a)
		group.Go(func() error {
			if err := a.member.join(ctx, w.net, w.servers[0], args.Total, w.gossipAddrs(), args.PushPull); err != nil {
				return err
			}
			return a.start(ctx)
		})
	}
	return group.Wait()
}

const (
	// maxConcurrentJoins is the number of agents that do their first push/pull at the same time. With more, the workers
	// get too little CPU on two cores to respond for thousands of agents in time.
	maxConcurrentJoins = 2
	// maxConcurrentStarts replaces it for agents without that push/pull.
	maxConcurrentStarts = 32
)

func (w *worker) newMember(spec AgentSpec) *member {
	m := &member{
		name:     agentName(spec.Number),
		ip:       netip.MustParseAddr(spec.Addr),
		tags:     map[string]string{"role": "node", "id": uuid.NewString()},
		knowsAll: spec.Number == 0,
	}
	for _, tag := range []string{"dc", "segment", "vsn", "vsn_min", "vsn_max", "build", "cluster"} {
		m.tags[tag] = w.servers[0].Tags[tag]
	}
	if n := spec.Number - 1; n >= 0 && n < len(w.servers) {
		m.server = w.servers[n].Name // each server is probed by one agent, as often as with full membership
	}
	return m
}

// Announce sends new alive messages for the named agents. The last ones may have been dropped, or a server may suspect
// the agents, which they would hear from other members.
func (w *worker) Announce(names map[string]bool, _ *bool) error {
	for _, a := range w.agents {
		if names[a.member.name] {
			a.member.incarnation++
			a.member.message = a.member.encodeAliveMessage(w.servers[0], w.net.port)
			if err := a.member.broadcastAlive(w.gossipAddrs(), 1); err != nil {
				return err
			}
		}
	}
	return nil
}

// PushPull makes the worker's first agent do a push/pull with each of the gossip addresses.
func (w *worker) PushPull(addrs []string, _ *bool) error {
	for _, addr := range addrs {
		if err := w.agents[0].member.pushPull(context.Background(), addr); err != nil {
			return err
		}
	}
	return nil
}

// Status describes the agents of a worker, or of all workers.
type Status struct {
	// Unsynced agents have registrations that the catalog lacks. Outdated agents have a cache entry without the marker.
	Unsynced, Outdated int
	// Locks were acquired, and LostLocks were lost. RenewalGap is the longest time between two renewals of a session.
	Locks, LostLocks int64
	RenewalGap       time.Duration
	// The other fields count what the agents have exchanged with the servers so far.
	Packets, PacketBytes, PushPullBytes, Dials, Sync, Coordinates, Watches, RequestBytes int64
}

func (s *Status) add(o Status) {
	s.Unsynced += o.Unsynced
	s.Outdated += o.Outdated
	s.Locks += o.Locks
	s.LostLocks += o.LostLocks
	s.RenewalGap = max(s.RenewalGap, o.RenewalGap)
	s.Packets += o.Packets
	s.PacketBytes += o.PacketBytes
	s.PushPullBytes += o.PushPullBytes
	s.Dials += o.Dials
	s.Sync += o.Sync
	s.Coordinates += o.Coordinates
	s.Watches += o.Watches
	s.RequestBytes += o.RequestBytes
}

// Status describes the agents. markerPort is the port that the marker instance of each watched service has by now.
func (w *worker) Status(markerPort int, s *Status) error {
	*s = Status{
		Locks:         w.locks.held.Load(),
		LostLocks:     w.locks.lost.Load(),
		RenewalGap:    w.locks.longestGap.Get(),
		Packets:       w.net.packets.messages.Load(),
		PacketBytes:   w.net.packets.bytes.Load(),
		PushPullBytes: w.net.streams.bytes.Load(),
		Dials:         w.sent.dials.Load(),
		Sync:          w.sent.sync.Load(),
		Coordinates:   w.sent.coordinates.Load(),
		Watches:       w.sent.watches.Load(),
		RequestBytes:  w.sent.bytes.Load(),
	}
	for _, a := range w.agents {
		if !a.isSynced() {
			s.Unsynced++
		}
		if !a.hasMarker(markerPort) {
			s.Outdated++
		}
	}
	return nil
}
