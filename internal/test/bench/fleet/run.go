package fleet

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// Config describes a measurement.
type Config struct {
	Binary string // path to the ctl binary
	Dir    string // for the servers' data
	// Agents are the numbers of client agents to measure, in ascending order: the cluster grows. Only Run uses more than
	// the last. AgentsPerWorker of them share a process.
	Agents          []int
	AgentsPerWorker int
	// Watches is the number of services that each agent watches, besides its own and one that all watch.
	Watches int
	// Processes makes Run start the agents as real ctl processes, without watches. It then measures only their startup
	// and the idle phase. A host can run fewer of them, and their results show whether the simulated agents cost the
	// servers as much.
	Processes bool
	// Duration is the length of the idle phases, or of the changes in RunWatch.
	Duration time.Duration
	// Downtime is how long all servers stay down.
	Downtime time.Duration
	Out      io.Writer
}

const (
	servers = 3
	// instances is the number of agents that register each service.
	instances = 10
	// agentsPerLock is the number of agents for each one that holds a lock.
	agentsPerLock = 100
	// startBatch is the number of agents that one call starts.
	startBatch = 500
	// waitTimeout bounds each wait, even on a busy host.
	waitTimeout = 15 * time.Minute
	// sharedService is the service that all agents watch.
	sharedService = "shared"

	atRest = "idle"
)

// fleet is a running cluster.
type fleet struct {
	Config
	procs   []*agentproc.Process
	workers []*workerProcess
	http    *http.Client
	known   []gossip.Member // the servers
	gossip  []string        // the servers' addresses
	alloc   agentproc.Allocator
	addrs   []string // free addresses for agents
	agents  int      // started so far
	// markerPort is the port of the marker, an external instance of each watched service. It grows with each change.
	markerPort int
}

// withServers runs a measurement in a cluster that has no agents yet, and then kills all processes.
func withServers(ctx context.Context, c Config, measure func(context.Context, *fleet) error) error {
	ctx, cancel := context.WithTimeout(ctx, 2*waitTimeout)
	defer cancel()
	f := &fleet{Config: c, http: &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 64}}, markerPort: 10000}
	defer f.http.CloseIdleConnections()
	defer func() {
		for _, w := range f.workers {
			w.kill()
		}
		for _, p := range f.procs {
			p.Kill()
		}
	}()
	if err := f.startServers(ctx); err != nil {
		return err
	}
	return measure(ctx, f)
}

// Run measures all phases of a cluster's life, from the agents' first push/pull to an outage, and prints the results.
func Run(ctx context.Context, c Config) error {
	return withServers(ctx, c, func(ctx context.Context, f *fleet) error {
		if c.Processes {
			return f.runProcesses(ctx)
		}
		for _, n := range c.Agents {
			if err := f.measureStartup(ctx, n, true); err != nil {
				return err
			}
			err := f.measurePhase(ctx, "20 full gossip syncs (push/pull)", func() error {
				return f.workers[0].call(ctx, "PushPull", slices.Repeat(f.gossip[:1], 20), nil)
			})
			if err != nil {
				return err
			}
			if err := f.measurePhase(ctx, atRest, func() error { backoff.Sleep(ctx, c.Duration); return ctx.Err() }); err != nil {
				return err
			}
		}
		return f.measureFailures(ctx)
	})
}

// RunOutage is Run without the idle phase and the agents' first push/pull, which takes most of its time.
func RunOutage(ctx context.Context, c Config) error {
	return withServers(ctx, c, func(ctx context.Context, f *fleet) error {
		if err := f.measureStartup(ctx, c.Agents[len(c.Agents)-1], false); err != nil {
			return err
		}
		return f.measureFailures(ctx)
	})
}

// measureStartup grows the cluster to n agents, each with its watches.
func (f *fleet) measureStartup(ctx context.Context, n int, pushPull bool) error {
	fmt.Fprintf(f.Out, "%d servers, %d agents with %d watches each\n", servers, n, f.Watches+2)
	return f.measurePhase(ctx, "agent startup", func() error {
		if err := f.changeMarkers(ctx, n); err != nil {
			return err
		}
		return f.startAgents(ctx, n, pushPull, func(i int) []string {
			watched := []string{sharedService}
			for k := range f.Watches + 1 {
				watched = append(watched, serviceName(i+k*7, n))
			}
			return watched
		})
	})
}

// serviceName returns the service that agent i of n registers.
func serviceName(i, n int) string { return fmt.Sprintf("service-%04d", i%((n+instances-1)/instances)) }

// measureFailures measures how soon a change reaches all agents: normally, after the leader was killed, and after all
// servers were. It fails if a lock was lost.
func (f *fleet) measureFailures(ctx context.Context) error {
	for _, w := range f.workers {
		if err := w.call(ctx, "HoldLocks", agentsPerLock, nil); err != nil {
			return err
		}
	}
	err := f.measurePhase(ctx, "all services changed", func() error { return f.changeAndAwaitAgents(ctx, time.Now()) })
	if err != nil {
		return err
	}
	err = f.measurePhase(ctx, "leader killed and restarted", func() error {
		leader, err := f.awaitLeader(ctx)
		if err != nil {
			return err
		}
		return f.measureRestart(ctx, 0, leader)
	})
	if err != nil {
		return err
	}
	return f.measurePhase(ctx, "all servers killed and restarted", func() error {
		return f.measureRestart(ctx, f.Downtime, slices.Clone(f.procs)...)
	})
}

// measureRestart kills servers, starts them again after downtime, and changes all services. It keeps watching the
// cluster for Config.Duration after all agents have the changes, because an election or a lost lock may come late.
func (f *fleet) measureRestart(ctx context.Context, downtime time.Duration, ps ...*agentproc.Process) error {
	before, err := f.countElections()
	if err != nil {
		return err
	}
	for _, p := range ps {
		p.Kill()
	}
	backoff.Sleep(ctx, downtime)
	began := time.Now()
	var addrs []string
	for _, p := range ps {
		next, err := agentproc.Start(p.Spec)
		if err != nil {
			return err
		}
		f.procs[slices.Index(f.procs, p)] = next
		addrs = append(addrs, f.gossip[slices.IndexFunc(f.known, func(m gossip.Member) bool { return m.Name == p.Spec.Name })])
	}
	group, groupCtx := errgroup.WithContext(ctx)
	// A server would get the member list from the first agent that it contacts.
	group.Go(func() error { return f.workers[0].call(groupCtx, "PushPull", addrs, nil) })
	group.Go(func() error { return f.changeAndAwaitAgents(groupCtx, began) })
	if err := group.Wait(); err != nil {
		return err
	}
	backoff.Sleep(ctx, f.Duration)
	after, electionsErr := f.countElections()
	s, statusErr := f.status(ctx)
	missing, missingErr := f.unhealthyAgents(ctx)
	if err := errors.Join(electionsErr, statusErr, missingErr); err != nil {
		return err
	}
	fmt.Fprintf(f.Out, "  %v later: %d leaders elected (goal: 1), %d nodes failed (goal: 0), %d of %d locks lost (goal: 0); "+
		"at most %.1f s between renewals\n", f.Duration, after-before, len(missing), s.LostLocks, s.Locks, s.RenewalGap.Seconds())
	if s.LostLocks > 0 {
		return fmt.Errorf("%d locks were lost", s.LostLocks)
	}
	return nil
}

// countElections returns how often a server has become the leader.
func (f *fleet) countElections() (n int, err error) {
	for _, p := range f.procs {
		log, err := os.ReadFile(p.LogPath())
		if err != nil {
			return 0, err
		}
		n += bytes.Count(log, []byte("acquired leadership"))
	}
	return n, nil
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

// startAgents starts agents until there are n, and waits until the catalog has their nodes and services. watched
// returns the services that an agent caches.
func (f *fleet) startAgents(ctx context.Context, n int, pushPull bool, watched func(i int) []string) error {
	began := time.Now()
	args := StartArgs{Servers: f.known, Total: n + servers, PushPull: pushPull}
	for _, w := range f.workers { // tells them the new size
		if err := w.call(ctx, "Start", args, nil); err != nil {
			return err
		}
	}
	for f.agents < n {
		if f.agents == len(f.workers)*f.AgentsPerWorker {
			w, err := startWorker()
			if err != nil {
				return err
			}
			f.workers = append(f.workers, w)
		}
		args.Agents = nil
		for end := min(n, f.agents+startBatch, len(f.workers)*f.AgentsPerWorker); f.agents < end; f.agents++ {
			if len(f.addrs) == 0 {
				f.addrs = f.alloc.Loopback(250)
			}
			args.Agents = append(args.Agents, AgentSpec{f.agents, f.addrs[0], serviceName(f.agents, n), watched(f.agents)})
			f.addrs = f.addrs[1:]
		}
		if err := f.workers[len(f.workers)-1].call(ctx, "Start", args, nil); err != nil {
			return err
		}
		fmt.Fprintf(f.Out, "  %d agents started after %.0f s\n", f.agents, time.Since(began).Seconds())
	}
	if err := f.awaitMembers(ctx); err != nil {
		return err
	}
	return f.awaitAllAgents(ctx, began, "services synced to the catalog", "", func(s Status) int { return s.Unsynced })
}

// awaitMembers waits until the leader has seen all agents in gossip, and then passes that list to the other servers.
func (f *fleet) awaitMembers(ctx context.Context) error {
	for previous := 0; ; {
		missing, err := f.unhealthyAgents(ctx)
		if err != nil {
			return err
		}
		if len(missing) == 0 {
			return f.workers[0].call(ctx, "PushPull", slices.Repeat(f.gossip, 2), nil)
		}
		for _, w := range f.workers {
			if len(missing) != previous {
				break // the leader is still registering them
			}
			if err := w.call(ctx, "Announce", missing, nil); err != nil {
				return err
			}
		}
		if previous = len(missing); !backoff.Sleep(ctx, time.Second) {
			return ctx.Err()
		}
	}
}

// unhealthyAgents returns the names of the agents without a passing serfHealth check.
func (f *fleet) unhealthyAgents(ctx context.Context) (map[string]bool, error) {
	var passing []struct{ Node, CheckID string }
	if err := f.getJSON(ctx, f.procs[0], "/v1/health/state/passing", &passing); err != nil {
		return nil, err
	}
	names := map[string]bool{}
	for i := range f.agents {
		names[agentName(i)] = true
	}
	for _, c := range passing {
		if c.CheckID == api.SerfHealthCheckID {
			delete(names, c.Node)
		}
	}
	return names, nil
}

func agentName(i int) string { return fmt.Sprintf("agent-%05d", i) }

// status returns the sum of all workers.
func (f *fleet) status(ctx context.Context) (Status, error) {
	each := make([]Status, len(f.workers))
	var group errgroup.Group
	for i, w := range f.workers {
		group.Go(func() error { return w.call(ctx, "Status", f.markerPort, &each[i]) })
	}
	var sum Status
	if err := group.Wait(); err != nil {
		return sum, err
	}
	for _, s := range each {
		sum.add(s)
	}
	return sum, nil
}

// awaitAllAgents waits until no agent is left, and prints when half, 99 % and all of them were done.
func (f *fleet) awaitAllAgents(ctx context.Context, began time.Time, what, goal string, left func(Status) int) error {
	ctx, cancel := context.WithTimeout(ctx, waitTimeout)
	defer cancel()
	steps := []struct {
		left int
		name string
	}{{f.agents / 2, "half"}, {f.agents / 100, "99 %"}, {0, "all"}}
	var times []string
	for {
		s, err := f.status(ctx)
		if err != nil {
			return err
		}
		for len(steps) > 0 && left(s) <= steps[0].left {
			times, steps = append(times, fmt.Sprintf("%.1f s (%s)", time.Since(began).Seconds(), steps[0].name)), steps[1:]
		}
		if len(steps) == 0 {
			fmt.Fprintf(f.Out, "  %s after %s%s\n", what, strings.Join(times, ", "), goal)
			return nil
		}
		if !backoff.Sleep(ctx, 100*time.Millisecond) {
			return fmt.Errorf("%s: still waiting for %d agents: %w", what, left(s), ctx.Err())
		}
	}
}

// changeAndAwaitAgents changes all watched services, and waits until every cache entry of every agent shows that.
func (f *fleet) changeAndAwaitAgents(ctx context.Context, began time.Time) error {
	if err := f.procs[1].AwaitWritable(ctx, f.http); err != nil {
		return err
	}
	first := time.Since(began)
	if err := f.changeMarkers(ctx, f.agents); err != nil {
		return err
	}
	fmt.Fprintf(f.Out, "  first write after %.1f s, all services changed after %.1f s\n", first.Seconds(), time.Since(began).Seconds())
	return f.awaitAllAgents(ctx, began, "agents have current data", " (goal: 60 s)", func(s Status) int { return s.Outdated })
}

// changeMarkers changes the marker of each service in a cluster of n agents. Each has a node of its own, so that a write
// changes only one service.
func (f *fleet) changeMarkers(ctx context.Context, n int) error {
	f.markerPort++
	names := []string{sharedService}
	for i := range (n + instances - 1) / instances {
		names = append(names, serviceName(i, n))
	}
	return f.registerAll(ctx, len(names), func(i int) string {
		const format = `{"Node":"marker-%s","Address":"10.0.0.1","Service":{"Service":%q,"Port":%d}}`
		return fmt.Sprintf(format, names[i], names[i], f.markerPort)
	})
}

// registerAll sends n registrations to the catalog, and repeats those that fail.
func (f *fleet) registerAll(ctx context.Context, n int, body func(i int) string) error {
	var group errgroup.Group
	group.SetLimit(32)
	for i := range n {
		group.Go(func() error {
			for {
				_, err := f.procs[1].Send(ctx, f.http, http.MethodPut, "/v1/catalog/register", body(i))
				if err == nil || !backoff.Sleep(ctx, 50*time.Millisecond) {
					return err
				}
			}
		})
	}
	return group.Wait()
}

// workerUsage returns the CPU time and memory of all workers. They are known on Linux only.
func (f *fleet) workerUsage() (sum agentproc.Usage) {
	for _, w := range f.workers {
		u, _ := agentproc.ReadThreadUsage(w.cmd.Process.Pid)
		sum.CPU, sum.RSS = sum.CPU+u.CPU, sum.RSS+u.RSS
	}
	return sum
}

// measurePhase runs a phase and prints what it cost.
func (f *fleet) measurePhase(ctx context.Context, name string, do func() error) error {
	fmt.Fprintf(f.Out, "%s\n", name)
	before, err := f.cumulativeLoad(ctx)
	if err != nil {
		return err
	}
	began, workersBefore := time.Now(), f.workerUsage()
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
	u := f.workerUsage()
	used := (u.CPU - workersBefore.CPU).Seconds()
	fmt.Fprintf(f.Out, "  agents in %d processes: %.1f s CPU (%.1f%% of a core), %d MiB\n", len(f.workers), used, 100*used/took, u.RSS>>20)
	after, err := f.cumulativeLoad(ctx)
	if err != nil {
		return err
	}
	f.printLoad("measured", after.sub(before).dividedBy(servers*took))
	if name == atRest {
		f.printLoad("calculated", expectedLoad(f.agents, f.Watches+2))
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
func (f *fleet) cumulativeLoad(ctx context.Context) (serverLoad, error) {
	s, err := f.status(ctx)
	return serverLoad{
		packets:       float64(s.Packets),
		packetBytes:   float64(s.PacketBytes),
		pushPullBytes: float64(s.PushPullBytes),
		connections:   float64(s.Dials),
		sync:          float64(s.Sync),
		coordinates:   float64(s.Coordinates),
		watches:       float64(s.Watches),
		requestBytes:  float64(s.RequestBytes),
	}, err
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
