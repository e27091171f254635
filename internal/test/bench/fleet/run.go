package fleet

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/google/uuid"
	"golang.org/x/sync/errgroup"

	"github.com/ctl-sh/ctl/internal/agent/local"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// Config describes a measurement. All fields except Processes are required.
type Config struct {
	Binary string // path to the ctl binary
	Dir    string // for the servers' data
	// Agents are the numbers of client agents to measure, in ascending order: the cluster grows. Watches is the number
	// of services that each of them watches, besides its own and one that all watch.
	Agents  []int
	Watches int
	// Processes starts the agents as real ctl processes, without watches. Run then measures only their startup and the
	// idle phase. A host can run fewer of them, and their results show whether the in-process agents cost the servers
	// as much.
	Processes bool
	// Duration is the length of the idle phase.
	Duration time.Duration
	Out      io.Writer
}

const (
	servers = 3
	// instances is the number of instances of each service.
	instances = 10
	// maxConcurrentJoins is the number of agents that join at the same time. With more, this process gets too little
	// CPU on two cores to respond for thousands of agents in time, and they lose their connections.
	maxConcurrentJoins = 2
	// maxReconnecting is the number of agents that this process can reconnect at once. With 5,000 on two cores, its
	// handshakes take longer than agents wait for them, and it never finishes.
	maxReconnecting = 2000
	// waitTimeout bounds each wait, even on a busy host.
	waitTimeout = 15 * time.Minute

	atRest = "idle"
)

// fleet is a running cluster. It implements routing.Source for all agents, because n lists of n members would be too
// large.
type fleet struct {
	Config
	procs   []*agentproc.Process
	http    *http.Client
	net     *network
	agents  []*agent
	members []*member
	sent    requestCounters
	gossip  []string // the servers' addresses
	alloc   agentproc.Allocator
	addrs   []string     // free addresses for agents
	total   atomic.Int64 // members of the cluster
	changes watchable.Value[uint64]
	changed int // number of changes of the announced service

	mu    sync.RWMutex
	known []gossip.Member // servers first
}

// Members implements routing.Source.
func (f *fleet) Members() []gossip.Member {
	f.mu.RLock()
	defer f.mu.RUnlock()
	return f.known
}

// Changes implements routing.Source.
func (f *fleet) Changes() *watchable.Value[uint64] { return &f.changes }

// Run performs the measurement and prints the results.
func Run(ctx context.Context, c Config) error {
	ctx, cancel := context.WithTimeout(ctx, 2*waitTimeout)
	defer cancel()
	f := &fleet{Config: c, http: &http.Client{}}
	defer f.http.CloseIdleConnections()
	defer func() {
		for _, p := range f.procs {
			p.Kill()
		}
	}()
	if err := f.startServers(ctx); err != nil {
		return err
	}
	if c.Processes {
		return f.runProcesses(ctx)
	}
	var err error
	if f.net, err = openNetwork(); err != nil {
		return err
	}
	var running sync.WaitGroup
	defer func() {
		cancel()
		running.Wait()
		for _, m := range f.members {
			if m.list != nil {
				_ = m.list.Shutdown() // the agent is exiting anyway
			}
		}
		_ = f.net.close()
	}()
	for _, n := range c.Agents {
		fmt.Fprintf(c.Out, "%d servers, %d agents with %d watches each\n", servers, n, c.Watches+2)
		if err := f.measurePhase("agent startup", func() error { return f.startAgents(ctx, n, &running) }); err != nil {
			return err
		}
		if err := f.measurePhase("20 full gossip syncs (push/pull)", func() error { return f.runPushPulls(ctx, 20) }); err != nil {
			return err
		}
		if err := f.measurePhase(atRest, func() error { backoff.Sleep(ctx, c.Duration); return ctx.Err() }); err != nil {
			return err
		}
	}
	if err := f.measurePhase("one change watched by all agents", func() error { return f.changeAndAwaitAgents(ctx) }); err != nil {
		return err
	}
	err = f.measurePhase("leader killed and restarted", func() error {
		leader, err := f.awaitLeader(ctx)
		if err == nil {
			err = f.restartServers(leader)
		}
		return errors.Join(err, f.changeAndAwaitAgents(ctx))
	})
	if err != nil {
		return err
	}
	if len(f.agents) > maxReconnecting {
		fmt.Fprintf(c.Out, "skipping the full outage test with more than %d agents\n", maxReconnecting)
		return nil
	}
	return f.measurePhase("all servers killed and restarted", func() error {
		if err := errors.Join(f.restartServers(f.procs...), f.changeAndAwaitAgents(ctx)); err != nil {
			return err
		}
		// A real agent would have given the servers the complete list of members.
		for _, m := range f.members {
			if err := m.broadcastAlive(f.gossip, 1); err != nil {
				return err
			}
		}
		backoff.Sleep(ctx, c.Duration)
		return ctx.Err()
	})
}

func (f *fleet) startServers(ctx context.Context) error {
	addrs := f.alloc.Loopback(servers)
	for i, addr := range addrs {
		name := fmt.Sprintf("server-%d", i)
		p, err := agentproc.Start(agentproc.Spec{
			Binary: f.Binary, Dir: filepath.Join(f.Dir, name), Name: name, Bind: addr, Server: true, Expect: servers, Join: addrs,
			Extra: map[string]any{"enable_debug": true}, // to take profiles during a run
		})
		if err != nil {
			return err
		}
		f.procs = append(f.procs, p)
	}
	for _, p := range f.procs {
		if err := p.AwaitWritable(ctx, f.http); err != nil {
			return err
		}
	}
	for len(f.known) < servers {
		if err := f.getJSON(ctx, f.procs[0], "/v1/agent/members", &f.known); err != nil {
			return err
		}
		if len(f.known) == servers && !slices.ContainsFunc(f.known, func(m gossip.Member) bool { return m.Tags["cluster"] == "" }) {
			break
		}
		f.known = nil
		if !backoff.Sleep(ctx, 100*time.Millisecond) {
			return ctx.Err()
		}
	}
	for _, s := range f.known {
		f.gossip = append(f.gossip, fmt.Sprintf("%s:%d", s.Addr, s.Port))
	}
	return nil
}

func (f *fleet) getJSON(ctx context.Context, p *agentproc.Process, path string, into any) error {
	body, err := p.Send(ctx, f.http, http.MethodGet, path, "")
	if err != nil {
		return err
	}
	return json.Unmarshal(body, into)
}

// awaitLeader waits for a leader and returns it.
func (f *fleet) awaitLeader(ctx context.Context) (*agentproc.Process, error) {
	for {
		var addr string
		err := f.getJSON(ctx, f.procs[0], "/v1/status/leader", &addr)
		for _, p := range f.procs {
			if strings.HasPrefix(addr, p.Spec.Bind+":") {
				return p, nil
			}
		}
		if !backoff.Sleep(ctx, 50*time.Millisecond) {
			return nil, errors.Join(ctx.Err(), err)
		}
	}
}

// restartServers kills servers and starts them again.
func (f *fleet) restartServers(ps ...*agentproc.Process) error {
	ps = slices.Clone(ps)
	for _, p := range ps {
		p.Kill()
	}
	for _, p := range ps {
		next, err := agentproc.Start(p.Spec)
		if err != nil {
			return err
		}
		f.procs[slices.Index(f.procs, p)] = next
	}
	return nil
}

// startAgents starts agents until there are n, and waits until the catalog has their services.
func (f *fleet) startAgents(ctx context.Context, n int, running *sync.WaitGroup) error {
	template, defaults := f.known[0], config.Default()
	total, first := n+servers, len(f.agents)
	f.total.Store(int64(total))
	services := (n + instances - 1) / instances
	known := slices.Clone(f.known)
	for i := first; i < n; i++ {
		if len(f.addrs) == 0 {
			f.addrs = f.alloc.Loopback(250)
		}
		addr := f.addrs[0]
		f.addrs = f.addrs[1:]
		m := &member{name: fmt.Sprintf("agent-%05d", i), ip: netip.MustParseAddr(addr), tags: map[string]string{"role": "node", "id": uuid.NewString()}}
		for _, tag := range []string{"dc", "segment", "vsn", "vsn_min", "vsn_max", "build", "cluster"} {
			m.tags[tag] = template.Tags[tag]
		}
		if i < servers {
			m.server = known[i].Name // each server is probed by one agent, as often as with full membership
		}
		f.members = append(f.members, m)
		known = append(known, gossip.Member{Name: m.name, Addr: addr, Tags: m.tags, Status: gossip.StatusAlive})
		var watched []string
		for k := range f.Watches + 1 {
			watched = append(watched, fmt.Sprintf("service-%04d", (i+k*7)%services))
		}
		node := f.catalogNode(m, template.Tags["dc"])
		a, err := newAgent(node, template.Tags["cluster"], f, watched, defaults)
		if err != nil {
			return err
		}
		f.agents = append(f.agents, a)
	}
	f.mu.Lock()
	f.known = known
	f.mu.Unlock()
	f.changes.Update(func(n uint64) uint64 { return n + 1 })
	began := time.Now()
	var group errgroup.Group
	group.SetLimit(maxConcurrentJoins)
	for i, m := range f.members[first:] {
		group.Go(func() error {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			if err := m.join(ctx, f.net, template, total, f.gossip); err != nil {
				return err
			}
			running.Go(func() { f.agents[first+i].run(ctx) })
			if (first+i+1)%500 == 0 {
				fmt.Fprintf(f.Out, "  %d agents joined after %.0f s\n", first+i+1, time.Since(began).Seconds())
			}
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return err
	}
	return f.awaitAllAgents(ctx, "services synced to the catalog", func(a *agent) bool { return len(a.state.Pending()) == 0 })
}

// awaitAllAgents waits until done is true for all agents, and prints when it was for half and for 99 % of them.
func (f *fleet) awaitAllAgents(ctx context.Context, what string, done func(*agent) bool) error {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	began := time.Now()
	left := slices.Clone(f.agents)
	steps := []struct {
		left int
		name string
	}{{len(left) / 2, "half"}, {len(left) / 100, "99 %"}, {0, "all"}}
	var times []string
	for {
		left = slices.DeleteFunc(left, done)
		for len(steps) > 0 && len(left) <= steps[0].left {
			times, steps = append(times, fmt.Sprintf("%.2f s (%s)", time.Since(began).Seconds(), steps[0].name)), steps[1:]
		}
		if len(left) == 0 {
			fmt.Fprintf(f.Out, "  %s after %s\n", what, strings.Join(times, ", "))
			return nil
		}
		if !backoff.Sleep(ctx, 10*time.Millisecond) {
			return fmt.Errorf("%s: still waiting for %d agents: %w", what, len(left), ctx.Err())
		}
	}
}

// changeAndAwaitAgents changes the service that all agents watch, and waits until all know the change.
func (f *fleet) changeAndAwaitAgents(ctx context.Context) error {
	began := time.Now()
	index, err := f.changeAnnouncedService(ctx)
	for err != nil { // there may be no leader
		if !backoff.Sleep(ctx, 50*time.Millisecond) {
			return err
		}
		index, err = f.changeAnnouncedService(ctx)
	}
	fmt.Fprintf(f.Out, "  write succeeded after %.2f s\n", time.Since(began).Seconds())
	return f.awaitAllAgents(ctx, "agents received the change", func(a *agent) bool { return a.announcedIndex.Load() >= index })
}

// changeAnnouncedService changes the service that all agents watch, and returns the index of the change.
func (f *fleet) changeAnnouncedService(ctx context.Context) (uint64, error) {
	f.changed++
	body := fmt.Sprintf(`{"Node":"external","Address":"10.0.0.1","Service":{"Service":%q,"Port":%d}}`, announcedService, 1024+f.changed%60000)
	if _, err := f.procs[1].Send(ctx, f.http, http.MethodPut, "/v1/catalog/register", body); err != nil {
		return 0, err
	}
	var rows []struct{ Service struct{ ModifyIndex uint64 } }
	if err := f.getJSON(ctx, f.procs[1], "/v1/health/service/"+announcedService, &rows); err != nil {
		return 0, err
	}
	if len(rows) != 1 {
		return 0, fmt.Errorf("service %s has %d instances", announcedService, len(rows))
	}
	return rows[0].Service.ModifyIndex, nil
}

func (f *fleet) catalogNode(m *member, datacenter string) local.Node {
	return local.Node{ID: m.tags["id"], Name: m.name, Address: m.ip.String(), Datacenter: datacenter,
		TaggedAddresses: map[string]string{"lan": m.ip.String(), "wan": m.ip.String()}}
}

// measurePhase runs a phase and prints what it cost.
func (f *fleet) measurePhase(name string, do func() error) error {
	fmt.Fprintf(f.Out, "%s\n", name)
	began := time.Now()
	before := f.cumulativeLoad()
	procs := slices.Clone(f.procs)
	cpu := make([]time.Duration, len(procs))
	for i, p := range procs {
		u, _ := p.Usage() // known on Linux only
		cpu[i] = u.CPU
	}
	if err := do(); err != nil {
		return fmt.Errorf("%s: %w", name, err)
	}
	took := time.Since(began).Seconds()
	for i, p := range f.procs {
		u, _ := p.Usage()
		if p != procs[i] {
			cpu[i] = 0
		}
		used := (u.CPU - cpu[i]).Seconds()
		fmt.Fprintf(f.Out, "  %s: %.1f s CPU (%.1f%% of a core), %d MiB, %d file descriptors\n", p.Spec.Name, used, 100*used/took, u.RSS>>20, p.OpenFiles())
	}
	if f.Processes {
		return nil
	}
	f.printLoad("measured", f.cumulativeLoad().sub(before).dividedBy(servers*took))
	if name == atRest {
		f.printLoad("calculated", expectedLoad(len(f.agents), f.Watches+2))
	}
	return nil
}

// printLoad prints the load of a server.
func (f *fleet) printLoad(how string, l serverLoad) {
	fmt.Fprintf(f.Out, "  %s per server per second: gossip %.1f packets (%.1f KiB), push/pull %.1f KiB, %.2f new connections; "+
		"requests: anti-entropy %.1f, coordinates %.1f, watches %.1f (%.1f KiB total)\n", how, l.packets, l.packetBytes/1024, l.pushPullBytes/1024,
		l.connections, l.sync, l.coordinates, l.watches, l.requestBytes/1024)
}

// cumulativeLoad returns what all servers have sent to the agents and received from them so far.
func (f *fleet) cumulativeLoad() serverLoad {
	if f.net == nil {
		return serverLoad{}
	}
	of := func(n *atomic.Int64) float64 { return float64(n.Load()) }
	return serverLoad{
		packets: of(&f.net.packets.messages), packetBytes: of(&f.net.packets.bytes), pushPullBytes: of(&f.net.streams.bytes),
		connections: of(&f.sent.dials), sync: of(&f.sent.sync), coordinates: of(&f.sent.coordinates), watches: of(&f.sent.watches),
		requestBytes: of(&f.sent.bytes),
	}
}

// sub returns the difference between l and o.
func (l serverLoad) sub(o serverLoad) serverLoad {
	return serverLoad{
		l.packets - o.packets, l.packetBytes - o.packetBytes, l.pushPullBytes - o.pushPullBytes, l.connections - o.connections,
		l.sync - o.sync, l.coordinates - o.coordinates, l.watches - o.watches, l.requestBytes - o.requestBytes,
	}
}

func (l serverLoad) dividedBy(n float64) serverLoad {
	return serverLoad{
		l.packets / n, l.packetBytes / n, l.pushPullBytes / n, l.connections / n,
		l.sync / n, l.coordinates / n, l.watches / n, l.requestBytes / n,
	}
}

// runPushPulls does n push/pull syncs with the first server.
func (f *fleet) runPushPulls(ctx context.Context, n int) error {
	for i := range n {
		if err := f.members[i%len(f.members)].pushPull(ctx, f.gossip[0]); err != nil {
			return err
		}
	}
	return nil
}
