package chaos

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/test/schedule"
	"github.com/ctl-sh/ctl/internal/test/workload"
)

// Supports reports whether PlaySchedule supports a kind of operation or fault. It is the filter for generating
// schedules.
func Supports(k schedule.Kind) bool {
	switch k {
	case schedule.SlowLinks, schedule.LossyLinks, schedule.RefuseDials:
		return false // not every kernel can delay or lose packets
	default:
		return true
	}
}

// The fabric of PlaySchedule has the servers of the cluster, those of another cluster, and
// a host that belongs to no cluster.
const (
	otherServers = 3
	outsider     = schedule.Slots + otherServers
	// Hosts is the number of servers that the fabric must have.
	Hosts = outsider + 1
)

// ScheduleConfig configures PlaySchedule.
type ScheduleConfig struct {
	Binary string
	Dir    string // for data, logs and the evidence of violations
	Env    []string
	Extra  map[string]any // additional settings for every server
	Limits schedule.Limits

	smallDisks bool // give each server a small disk, which can be filled
}

// DefaultLimits returns generous limits, because other processes may slow the host down.
func DefaultLimits() schedule.Limits {
	return schedule.Limits{Settle: 12 * time.Second, Detect: 15 * time.Second, Response: 5 * time.Second, Wake: 10 * time.Second}
}

// PlaySchedule plays a schedule with real servers on a fabric of [Hosts] servers, which must support isolation. All
// processes have exited when it returns.
func PlaySchedule(ctx context.Context, s schedule.Schedule, c ScheduleConfig, f Fabric) (schedule.Report, error) {
	if !f.CanIsolate() {
		return schedule.Report{}, ErrNoIsolation
	}
	if err := f.AssignAddr(outsider, netip.AddrFrom4([4]byte{10, 0, 9, 9})); err != nil {
		return schedule.Report{}, err
	}
	fills := func(st schedule.Step) bool { return st.Kind == schedule.FillDisk }
	c.smallDisks = slices.ContainsFunc(s.Faults, fills) || fills(s.Last) // small disks are in memory
	w := &network{fabric: f, servers: Hosts, cut: map[schedule.Link]bool{}, filtered: map[int]bool{}}
	began := time.Now()
	report := schedule.Play(ctx, s, schedule.Site{
		Cluster: newProcessCluster(c, c.Dir, w, 0),
		Network: w,
		Other: func() (schedule.Cluster, error) {
			return newProcessCluster(c, filepath.Join(c.Dir, "other"), w, schedule.Slots), nil
		},
		Dir:    c.Dir,
		Limits: c.Limits,
	})()
	report.Real = time.Since(began)
	return report, ctx.Err()
}

// network implements schedule.Network: it translates links between addresses to links
// between the servers of the fabric that have them.
type network struct {
	fabric  Fabric
	servers int // in the fabric

	mu       sync.Mutex
	cut      map[schedule.Link]bool
	filtered map[int]bool // servers with filters for their packets
}

// DegradeLinks implements schedule.Network. It can only cut links.
func (w *network) DegradeLinks(links []schedule.Link, change func(*schedule.Condition)) error {
	var c schedule.Condition
	if change(&c); c != (schedule.Condition{Cut: true}) {
		return fmt.Errorf("links between processes can only be cut, not set to %+v", c)
	}
	return w.setCut(links, true)
}

// RestoreLinks implements schedule.Network.
func (w *network) RestoreLinks(links []schedule.Link) error { return w.setCut(links, false) }

func (w *network) setCut(links []schedule.Link, cut bool) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, l := range links {
		if cut {
			w.cut[l] = true
		} else {
			delete(w.cut, l)
		}
	}
	return w.applyCuts()
}

// Heal implements schedule.Network.
func (w *network) Heal() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	clear(w.cut)
	return w.applyCuts()
}

// assignAddr moves an address to a server. Its links stay cut.
func (w *network) assignAddr(i int, addr netip.Addr) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return errors.Join(w.fabric.AssignAddr(i, addr), w.applyCuts())
}

// applyCuts cuts the links in the fabric, between the servers that now have the addresses.
// w.mu must be held.
func (w *network) applyCuts() error {
	server := map[string]int{}
	for i := range w.servers {
		server[w.fabric.BindAddr(i)] = i
	}
	for i := range w.filtered {
		if err := w.fabric.RestoreLinks(i); err != nil {
			return err
		}
	}
	clear(w.filtered)
	for l := range w.cut {
		from, sends := server[l.From.String()]
		to, receives := server[l.To.String()]
		if !sends || !receives {
			continue
		}
		if err := w.fabric.CutLink(from, to, 0); err != nil {
			return err
		}
		w.filtered[from] = true
	}
	return nil
}

// Dial implements schedule.Network.
func (w *network) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return w.fabric.Dialer(outsider)(ctx, "tcp", addr)
}

// processCluster runs the servers of a schedule as processes. It implements
// schedule.Cluster.
type processCluster struct {
	ScheduleConfig
	dir     string
	network *network
	first   int // the fabric's number of slot 0
	clients [schedule.Slots]*http.Client

	mu     sync.Mutex
	slots  [schedule.Slots]slot
	hosts  int      // number of hosts so far
	mounts []string // disks to be unmounted
}

// slot holds the newest server in a slot and its process.
type slot struct {
	server  *schedule.Server
	dir     string // the host's directory
	starts  int    // number of agents started in this slot
	proc    *agentproc.Process
	running bool // neither killed nor stopped since it was started
}

func newProcessCluster(c ScheduleConfig, dir string, w *network, first int) *processCluster {
	a := &processCluster{ScheduleConfig: c, dir: dir, network: w, first: first}
	for i := range a.clients {
		a.clients[i] = newHTTPClient(w.fabric.Dialer(first + i))
	}
	return a
}

func (a *processCluster) slotAt(i int) slot {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.slots[i]
}

// slotOf returns the slot of a server, or an empty slot if another server is in it.
func (a *processCluster) slotOf(s *schedule.Server) slot {
	if m := a.slotAt(s.Slot); m.server == s {
		return m
	}
	return slot{}
}

// ensureSlot returns the slot of a server, and puts a new server with an empty disk into its
// slot.
func (a *processCluster) ensureSlot(s *schedule.Server) (slot, error) {
	if m := a.slotOf(s); m.server != nil {
		return m, nil
	}
	a.mu.Lock()
	a.hosts++
	p := &a.slots[s.Slot]
	*p = slot{server: s, starts: p.starts, dir: filepath.Join(a.dir, fmt.Sprintf("%d-%s", a.hosts, s.Name))}
	m := *p
	a.mu.Unlock()
	if err := os.MkdirAll(m.diskDir(), 0o700); err != nil || !a.smallDisks {
		return m, err
	}
	if err := runCommand("mount", "-t", "tmpfs", "-o", diskSize, "none", m.diskDir()); err != nil {
		return m, err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.mounts = append(a.mounts, m.diskDir())
	return m, nil
}

// diskSize is enough for the data of a server and a copy of it.
const diskSize = "size=64m"

// diskDir returns the directory that serves as the host's disk.
func (m slot) diskDir() string { return filepath.Join(m.dir, "disk") }

func (m slot) fillerPath() string { return filepath.Join(m.diskDir(), "filler") }

// Start implements schedule.Cluster.
func (a *processCluster) Start(s *schedule.Server) error {
	m, err := a.ensureSlot(s)
	if err != nil {
		return err
	}
	host := a.first + s.Slot
	if err := a.network.assignAddr(host, s.Addr); err != nil {
		return err
	}
	conf := schedule.SharedSettings()
	conf["data_dir"], conf["read_replica"] = a.DataDir(s), s.ReadReplica
	maps.Copy(conf, a.Extra)
	join := make([]string, len(s.Join))
	for i, addr := range s.Join {
		join[i] = addr.String()
	}
	proc, err := agentproc.Start(agentproc.Spec{
		Binary: a.Binary, Dir: m.dir, Name: s.Name, Env: a.Env, Extra: conf,
		Bind: s.Addr.String(), Client: a.network.fabric.ClientAddr(host), Server: true, Expect: s.Expect, Join: join,
		Spawn: func(cmd *exec.Cmd) error { return a.network.fabric.Spawn(host, cmd) },
	})
	if err != nil {
		return err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	p := &a.slots[s.Slot]
	p.starts++
	p.proc, p.running = proc, true
	return nil
}

// stopAgents calls stop for all running agents concurrently.
func (a *processCluster) stopAgents(servers []*schedule.Server, stop func(*agentproc.Process) error) error {
	var wg sync.WaitGroup
	errs := make([]error, len(servers))
	for i, s := range servers {
		m := a.slotOf(s)
		if !m.running {
			continue
		}
		wg.Go(func() {
			errs[i] = stop(m.proc)
			a.mu.Lock()
			defer a.mu.Unlock()
			a.slots[s.Slot].running = false
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

// Kill implements schedule.Cluster.
func (a *processCluster) Kill(servers ...*schedule.Server) error {
	return a.stopAgents(servers, func(p *agentproc.Process) error { p.Kill(); return nil })
}

// Stop implements schedule.Cluster.
func (a *processCluster) Stop(servers ...*schedule.Server) error {
	return a.stopAgents(servers, func(p *agentproc.Process) error { return p.Stop(time.Minute) })
}

// IsRunning implements schedule.Cluster.
func (a *processCluster) IsRunning(s *schedule.Server) bool { return a.slotOf(s).running }

// ExitError implements schedule.Cluster.
func (a *processCluster) ExitError(s *schedule.Server) error {
	m := a.slotOf(s)
	if m.proc == nil || m.proc.Running() {
		return nil
	}
	return errors.New(fmt.Sprint("exit: ", m.proc.Err(), "\n", m.proc.LogTail(2000)))
}

// Pause implements schedule.Cluster.
func (a *processCluster) Pause(s *schedule.Server) error {
	if m := a.slotOf(s); m.running {
		return m.proc.Pause()
	}
	return nil
}

// Resume implements schedule.Cluster.
func (a *processCluster) Resume(s *schedule.Server) error {
	if m := a.slotOf(s); m.running {
		return m.proc.Resume()
	}
	return nil
}

// DataDir implements schedule.Cluster.
func (a *processCluster) DataDir(s *schedule.Server) string {
	return filepath.Join(a.slotOf(s).diskDir(), "data")
}

// FillDisk implements schedule.DiskFiller.
func (a *processCluster) FillDisk(s *schedule.Server, free int64) error {
	f, err := os.Create(a.slotOf(s).fillerPath())
	if err != nil {
		return err
	}
	defer f.Close()
	size, err := io.Copy(f, zeros{})
	if !errors.Is(err, syscall.ENOSPC) {
		return fmt.Errorf("the disk of %s is not full after %d bytes: %w", s.Name, size, err)
	}
	return f.Truncate(max(0, size-free))
}

// zeros is an endless reader of any bytes.
type zeros struct{}

func (zeros) Read(p []byte) (int, error) { return len(p), nil }

// FreeDisk implements schedule.DiskFiller.
func (a *processCluster) FreeDisk(s *schedule.Server) error {
	if err := os.Remove(a.slotOf(s).fillerPath()); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil // the server was replaced, and the new one has another disk
}

// CopyDataDir implements schedule.Cluster. It pauses the process, so that the copy is consistent,
// as a snapshot of the file system is.
func (a *processCluster) CopyDataDir(s *schedule.Server, to string) error {
	return errors.Join(a.Pause(s), os.CopyFS(to, os.DirFS(a.DataDir(s))), a.Resume(s))
}

// Close implements schedule.Cluster.
func (a *processCluster) Close() error {
	var running []*schedule.Server
	for i := range a.clients {
		if m := a.slotAt(i); m.running {
			running = append(running, m.server)
		}
		a.clients[i].CloseIdleConnections()
	}
	errs := []error{a.Kill(running...)}
	for _, disk := range a.mounts {
		// The data may be evidence of a violation.
		errs = append(errs, os.CopyFS(disk+"-kept", os.DirFS(disk)), runCommand("umount", disk))
	}
	return errors.Join(errs...)
}

// Len implements workload.Cluster.
func (a *processCluster) Len() int { return schedule.Slots }

// StartCount implements workload.Cluster.
func (a *processCluster) StartCount(i int) int { return a.slotAt(i).starts }

// Request implements workload.Cluster.
func (a *processCluster) Request(ctx context.Context, i int, method, path, body string) (workload.Response, error) {
	addr := net.JoinHostPort(a.network.fabric.ClientAddr(a.first+i), "8500")
	return workload.SendRequest(ctx, a.clients[i], addr, method, path, body)
}
