package simulation

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing/synctest"
	"time"

	"github.com/ctl-sh/ctl/internal/agent"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/test/schedule"
	"github.com/ctl-sh/ctl/internal/test/workload"
	"github.com/ctl-sh/ctl/internal/util/hclfile"
	"github.com/ctl-sh/ctl/internal/util/logging"
	"github.com/ctl-sh/ctl/internal/util/netutil"
)

// Cluster runs whole agents in one synctest bubble. It implements schedule.Cluster.
type Cluster struct {
	net      *Network
	dir      string
	logLevel string

	mu      sync.Mutex
	slots   [schedule.Slots]slot
	clients [schedule.Slots]client
	agents  sync.WaitGroup // agent goroutines that have not exited yet
}

// client sends the requests to the server of one slot, from its own address.
type client struct {
	*http.Client
	addr netip.Addr
}

// slot holds the newest server in a slot and the state of its agent.
type slot struct {
	server *schedule.Server // nil before the first one
	addr   netip.Addr       // address of the last run
	starts int              // number of agents started in this slot
	disk   string           // data_dir of the current run
	// host is nil when no agent runs.
	host   *Host
	stop   context.CancelFunc
	exited chan struct{} // closed when the agent's Run has returned
	err    error         // returned by Run; set before exited is closed
}

// NewCluster returns a cluster without servers that keeps its files below dir.
func NewCluster(dir, logLevel string, seed uint64) *Cluster {
	return newCluster(dir, logLevel, NewNetwork(seed), clientAddr)
}

func newCluster(dir, logLevel string, n *Network, addr func(slot int) netip.Addr) *Cluster {
	c := &Cluster{net: n, dir: dir, logLevel: logLevel}
	for i := range c.clients {
		c.clients[i] = client{addr: addr(i), Client: &http.Client{Transport: &http.Transport{
			DialContext:         c.net.clientDialer(addr(i)),
			MaxIdleConnsPerHost: 16,
			DisableCompression:  true,
		}}}
	}
	return c
}

func clientAddr(n int) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 1, byte(n + 1)}) }

// otherClientAddr is the address of a client of the other cluster.
func otherClientAddr(n int) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 3, byte(n + 1)}) }

// resolveConfig resolves the configuration of a server, as the agent's command does.
func resolveConfig(s *schedule.Server, disk string) (*config.Runtime, error) {
	conf := schedule.SharedSettings()
	join := make([]string, len(s.Join))
	for i, a := range s.Join {
		join[i] = a.String()
	}
	maps.Copy(conf, map[string]any{
		"node_name": s.Name, "bind_addr": s.Addr.String(), "client_addr": s.Addr.String(),
		"data_dir": disk, "retry_join": join, "read_replica": s.ReadReplica,
	})
	maps.Copy(conf, s.Settings)
	if s.Expect > 0 {
		conf["bootstrap_expect"] = s.Expect
	}
	data, err := json.Marshal(conf)
	if err != nil {
		return nil, err
	}
	read, _, err := config.Load(config.Input{Sources: []hclfile.File{{Name: s.Name, Format: "json", Data: data}}})
	if err != nil {
		return nil, err
	}
	rt, _, err := read.Resolve(config.Host{
		Addresses: hostInterfaces{s.Addr},
		Hostname:  func() (string, error) { return s.Name, nil },
		DataHome:  func() (string, error) { return "", errors.ErrUnsupported },
	})
	return rt, err
}

// hostInterfaces fakes a server's network interfaces.
type hostInterfaces struct{ addr netip.Addr }

// Expand implements netutil.Host.
func (hostInterfaces) Expand(string) (string, error) { return "", errors.ErrUnsupported }

// PrivateIPv4 implements netutil.Host.
func (m hostInterfaces) PrivateIPv4() ([]netip.Addr, error) { return []netip.Addr{m.addr}, nil }

// PublicIPv6 implements netutil.Host.
func (hostInterfaces) PublicIPv6() ([]netip.Addr, error) { return nil, nil }

var _ netutil.Host = hostInterfaces{}

// slotOf returns the slot of a server, or an empty slot if another server is in it.
func (c *Cluster) slotOf(s *schedule.Server) slot {
	c.mu.Lock()
	defer c.mu.Unlock()
	if m := c.slots[s.Slot]; m.server == s {
		return m
	}
	return slot{}
}

// dataDirForRun returns the data directory of one run of a server.
func (c *Cluster) dataDirForRun(s *schedule.Server, run int) string {
	return filepath.Join(c.dir, fmt.Sprintf("%d-%s-%d", s.Slot, s.Name, run))
}

// ensureSlot returns the data directory of a server, and puts a new server into its slot.
func (c *Cluster) ensureSlot(s *schedule.Server) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if m := &c.slots[s.Slot]; m.server != s {
		*m = slot{server: s, starts: m.starts, disk: c.dataDirForRun(s, m.starts+1)}
	}
	return c.slots[s.Slot].disk
}

// Start implements schedule.Cluster.
func (c *Cluster) Start(s *schedule.Server) error {
	disk := c.ensureSlot(s)
	rt, err := resolveConfig(s, disk)
	if err != nil {
		return err
	}
	log, err := os.OpenFile(filepath.Join(c.dir, fmt.Sprintf("%d-%s.log", s.Slot, s.Name)), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	logs, err := logging.Open(logging.Config{Level: c.logLevel, Console: log})
	if err != nil {
		return errors.Join(err, log.Close())
	}
	host := c.net.NewHost(s.Addr)
	conf := agent.Config{Runtime: rt, Logs: logs, Network: host}
	a, err := agent.New(conf)
	if err != nil {
		host.Kill()
		return errors.Join(err, logs.Close(), log.Close())
	}
	ctx, cancel := context.WithCancel(context.Background())
	exited := make(chan struct{})
	c.mu.Lock()
	m := &c.slots[s.Slot]
	m.starts++
	m.addr, m.host, m.stop, m.exited, m.err = s.Addr, host, cancel, exited, nil
	c.mu.Unlock()
	c.agents.Go(func() {
		err := runAgent(ctx, a, conf)
		host.Kill()
		c.mu.Lock()
		if m.exited == exited {
			m.err = err
		}
		killed := m.disk != disk
		c.mu.Unlock()
		logs.Logger().Info("the agent has ended", "error", err)
		_, _ = logs.Close(), log.Close()
		if killed {
			_ = os.RemoveAll(disk) // the next run has a copy
		}
		close(exited)
	})
	return nil
}

// runAgent runs an agent, and restarts it when it requests that, as the command does.
func runAgent(ctx context.Context, a *agent.Agent, conf agent.Config) error {
	for {
		err := a.Run(ctx)
		restart, ok := errors.AsType[*agent.RestartError](err)
		if !ok {
			return err
		}
		conf.Join = restart.Join
		if a, err = agent.New(conf); err != nil {
			return err
		}
	}
}

// Kill implements schedule.Cluster. The goroutines of killed agents still run, but no
// longer reach the network or the disk of the next run.
//
// Kill first waits until every goroutine is blocked on the network or the clock, so that
// no file is half written.
func (c *Cluster) Kill(servers ...*schedule.Server) error {
	synctest.Wait()
	var errs []error
	servers = slices.DeleteFunc(slices.Clone(servers), func(s *schedule.Server) bool { return !c.IsRunning(s) })
	for _, s := range servers {
		m := c.slotOf(s)
		next := c.dataDirForRun(s, m.starts+1)
		errs = append(errs, copyDisk(m.disk, next))
		c.mu.Lock()
		c.slots[s.Slot].disk = next
		c.mu.Unlock()
	}
	for _, s := range servers {
		m := c.slotOf(s)
		m.host.Kill()
		m.stop()
		c.markStopped(s)
	}
	return errors.Join(errs...)
}

// markStopped records that no agent runs on the server.
func (c *Cluster) markStopped(s *schedule.Server) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.slots[s.Slot].host = nil
}

// Stop implements schedule.Cluster.
func (c *Cluster) Stop(servers ...*schedule.Server) error {
	servers = slices.DeleteFunc(slices.Clone(servers), func(s *schedule.Server) bool { return !c.IsRunning(s) })
	for _, s := range servers {
		c.slotOf(s).stop()
	}
	for _, s := range servers {
		<-c.slotOf(s).exited
		c.markStopped(s)
	}
	return nil
}

// CopyDataDir implements schedule.Cluster.
func (c *Cluster) CopyDataDir(s *schedule.Server, to string) error {
	synctest.Wait()
	return copyDisk(c.DataDir(s), to)
}

// DataDir implements schedule.Cluster.
func (c *Cluster) DataDir(s *schedule.Server) string { return c.ensureSlot(s) }

// IsRunning implements schedule.Cluster.
func (c *Cluster) IsRunning(s *schedule.Server) bool { return c.slotOf(s).host != nil }

// errCleanExit is the exit error of an agent whose Run returned nil.
var errCleanExit = errors.New("no error")

// ExitError implements schedule.Cluster.
func (c *Cluster) ExitError(s *schedule.Server) error {
	if !isClosed(c.slotOf(s).exited) {
		return nil
	}
	return cmp.Or(c.slotOf(s).err, errCleanExit)
}

// Pause implements schedule.Cluster. It delays all packets to and from the server.
func (c *Cluster) Pause(s *schedule.Server) error {
	return c.net.DegradeLinks(c.serverLinks(s), func(c *schedule.Condition) { c.Held = true })
}

// Resume implements schedule.Cluster.
func (c *Cluster) Resume(s *schedule.Server) error { return c.net.RestoreLinks(c.serverLinks(s)) }

// serverLinks returns the links between a server and all other servers and clients.
func (c *Cluster) serverLinks(s *schedule.Server) []schedule.Link {
	c.mu.Lock()
	defer c.mu.Unlock()
	var links []schedule.Link
	for i := range schedule.Slots {
		for _, other := range []netip.Addr{c.slots[i].addr, c.clients[i].addr} {
			if other.IsValid() && other != s.Addr {
				links = append(links, schedule.Link{From: s.Addr, To: other}, schedule.Link{From: other, To: s.Addr})
			}
		}
	}
	return links
}

// copyDisk copies a data directory. Log files are preallocated and mostly empty; their
// copies are sparse.
func copyDisk(from, to string) error {
	return filepath.WalkDir(from, func(path string, d os.DirEntry, err error) error {
		if err != nil {
			return err
		}
		rel, err := filepath.Rel(from, path)
		if err != nil {
			return err
		}
		target := filepath.Join(to, rel)
		if d.IsDir() {
			return os.MkdirAll(target, 0o700)
		}
		return copyFile(path, target)
	})
}

func copyFile(from, to string) error {
	data, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	f, err := os.OpenFile(to, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	used := len(strings.TrimRight(string(data), "\x00"))
	_, err = f.Write(data[:used])
	return errors.Join(err, f.Truncate(int64(len(data))), f.Close())
}

// Close kills all agents and waits until their goroutines have exited.
func (c *Cluster) Close() error {
	err := c.net.Heal()
	var running []*schedule.Server
	for i := range schedule.Slots {
		if m := c.slotAt(i); m.host != nil {
			running = append(running, m.server)
		}
		c.clients[i].CloseIdleConnections()
	}
	err = errors.Join(err, c.Kill(running...))
	c.agents.Wait()
	time.Sleep(time.Minute) // library goroutines exit on their own
	return err
}

func (c *Cluster) slotAt(i int) slot {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.slots[i]
}

// Len implements workload.Cluster.
func (c *Cluster) Len() int { return schedule.Slots }

// StartCount implements workload.Cluster.
func (c *Cluster) StartCount(i int) int { return c.slotAt(i).starts }

// Request implements workload.Cluster.
func (c *Cluster) Request(ctx context.Context, i int, method, path, body string) (workload.Response, error) {
	m := c.slotAt(i)
	if m.host == nil { // another server may have its address
		return workload.Response{}, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.EHOSTUNREACH}
	}
	a, err := workload.SendRequest(ctx, c.clients[i].Client, netip.AddrPortFrom(m.addr, 8500).String(), method, path, body)
	if err == nil && c.slotAt(i).host != m.host {
		// The HTTP client retries a read after a broken connection, and another server may have the address by then.
		return workload.Response{}, &net.OpError{Op: "read", Net: "tcp", Err: syscall.ECONNRESET}
	}
	return a, err
}
