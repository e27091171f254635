// Package proxy compares the built-in proxy with HAProxy: two proxies with mTLS between a client and a server on this
// host. It prints the throughput, the rate of new connections, the CPU time of both proxies, and their memory for idle
// connections, and fails if the built-in proxy misses a goal. `make long proxy` runs it.
//
// The kinds take turns, because other processes use the host too. CPU times depend less on them than rates.
package proxy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"runtime/pprof"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/util/netutil"
)

// Config describes a measurement.
type Config struct {
	Rounds   int // measurements of each kind
	Streams  int // connections that transfer data at the same time
	Workers  int // clients that open connections one after the other
	Idle     int // idle connections
	Duration time.Duration
	Kinds    string // "ctl" and "haproxy", separated by commas
	Host     string // loopback address for all ports
	Dir      string // for certificates and logs
	Profiles string // directory for CPU profiles; empty for none
	// Role is "client" or "server" in the processes that Run starts.
	Role string
}

// RunRole runs one built-in proxy until ctx is done, and writes its CPU profile if profiles are wanted.
func (o *Config) RunRole(ctx context.Context) error {
	if o.Profiles == "" {
		return runProxy(ctx, o.Host, o.Role, o.Dir)
	}
	f, err := os.Create(filepath.Join(o.Profiles, o.Role+".cpu"))
	if err != nil {
		return err
	}
	defer f.Close()
	if err := pprof.StartCPUProfile(f); err != nil {
		return err
	}
	defer pprof.StopCPUProfile()
	return runProxy(ctx, o.Host, o.Role, o.Dir)
}

// Ports. The client connects to clientPort, the proxies to each other at meshPort, and the second one to serverPort.
const (
	clientPort = 24001
	meshPort   = 24002
	serverPort = 24003
)

// Run performs the measurement and prints the results. It starts this binary again for each built-in proxy.
func (o *Config) Run(ctx context.Context) error {
	if err := createCertificates(o.Dir); err != nil {
		return err
	}
	l, err := net.Listen("tcp", o.addrForPort(serverPort))
	if err != nil {
		return err
	}
	defer l.Close()
	go serveBackend(l)
	if allowed, err := maxIdleConns(); err != nil {
		return err
	} else if o.Idle > allowed {
		fmt.Printf("the open file limit (ulimit -n) allows only %d of the %d idle connections\n", allowed, o.Idle)
		o.Idle = allowed
	}
	fmt.Println("kind     MiB/s  CPU ms/GiB  connections/s  CPU µs/connection  KiB/idle connection (client, server)")
	all := map[string][]result{}
	for range o.Rounds {
		for kind := range strings.SplitSeq(o.Kinds, ",") {
			if ctx.Err() != nil {
				return ctx.Err()
			}
			r, err := o.measureProxyKind(kind)
			if err != nil {
				return fmt.Errorf("%s: %w", kind, err)
			}
			all[kind] = append(all[kind], r)
		}
	}
	return checkGoals(all["ctl"], all["haproxy"])
}

// result is a measurement of one kind: MiB and connections per second, and KiB per idle connection in the larger proxy.
type result struct{ streams, connections, memory float64 }

// maxMemory is the goal for an idle connection, in KiB. The measured connections have carried only one byte; one that
// has received a large TLS record needs 18 to 36 KiB more.
const maxMemory = 32

// checkGoals compares the medians of the built-in proxy with its goals. It must be at least as fast as HAProxy, if that
// was measured.
func checkGoals(builtIn, haproxy []result) error {
	median := func(all []result, of func(result) float64) float64 {
		if len(all) == 0 {
			return 0
		}
		return of(slices.SortedFunc(slices.Values(all), func(a, b result) int { return cmp.Compare(of(a), of(b)) })[len(all)/2])
	}
	var missed []error
	compare := func(unit string, of func(result) float64) {
		if got, want := median(builtIn, of), median(haproxy, of); len(builtIn) > 0 && got < want {
			missed = append(missed, fmt.Errorf("the built-in proxy reached %.0f %s, but HAProxy reached %.0f", got, unit, want))
		}
	}
	compare("MiB/s", func(r result) float64 { return r.streams })
	compare("connections/s", func(r result) float64 { return r.connections })
	if got := median(builtIn, func(r result) float64 { return r.memory }); got > maxMemory {
		missed = append(missed, fmt.Errorf("the built-in proxy uses %.1f KiB per idle connection; the goal is %d", got, maxMemory))
	}
	return errors.Join(missed...)
}

// spareConns is the number of connections that HAProxy allows besides the idle ones.
const spareConns = 500

// maxIdleConns returns how many idle connections the limit of open files allows: each process needs two files for a
// connection, and some others. Go has raised the limit to the highest that is permitted.
func maxIdleConns() (int, error) {
	var files syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &files); err != nil {
		return 0, fmt.Errorf("read the open file limit: %w", err)
	}
	const others = 200
	return int(min(files.Cur, 1<<30)-others)/2 - spareConns, nil
}

func (o *Config) addrForPort(port int) string { return net.JoinHostPort(o.Host, strconv.Itoa(port)) }

// serveBackend is the server: the first byte of a connection selects what it does.
func serveBackend(l net.Listener) {
	block := make([]byte, 256<<10)
	for {
		c, err := l.Accept()
		if err != nil {
			return
		}
		go func() {
			defer c.Close()
			var first [1]byte
			if _, err := io.ReadFull(c, first[:]); err != nil {
				return
			}
			if first[0] == 'e' { // echo
				_, _ = c.Write(first[:])
				_, _ = io.Copy(io.Discard, c)
				return
			}
			for err == nil {
				_, err = c.Write(block)
			}
		}()
	}
}

// measureProxyKind starts two proxies and prints their results.
func (o *Config) measureProxyKind(kind string) (result, error) {
	for _, port := range []int{clientPort, meshPort} {
		l, err := net.Listen("tcp", o.addrForPort(port))
		if err != nil {
			return result{}, fmt.Errorf("proxy port is unavailable: %w%s", err, netutil.DescribePortOwner("tcp", o.addrForPort(port)))
		}
		_ = l.Close()
	}
	var proxies proxyPair
	defer func() { proxies.stop() }()
	for _, role := range []string{"server", "client"} {
		p, err := o.startProxy(kind, role)
		if err != nil {
			return result{}, err
		}
		proxies = append(proxies, p)
	}
	if err := o.awaitProxies(proxies); err != nil {
		return result{}, err
	}
	r, err := o.runMeasurements(kind, proxies)
	if err != nil {
		return result{}, errors.Join(err, proxies.checkRunning()) // a proxy that has exited refuses connections
	}
	return r, nil
}

// awaitProxies waits until a connection passes through both proxies. On a busy host their startup can take minutes, so
// there is no timeout as long as both run.
func (o *Config) awaitProxies(proxies proxyPair) error {
	for {
		c, err := o.dialThroughProxies('e')
		if err == nil {
			return c.Close()
		}
		if err := proxies.checkRunning(); err != nil {
			return err
		}
		time.Sleep(50 * time.Millisecond)
	}
}

// runMeasurements runs all measurements and prints one line of results.
func (o *Config) runMeasurements(kind string, proxies proxyPair) (result, error) {
	bytes, streamCPU, err := o.measureThroughput(proxies)
	if err != nil {
		return result{}, err
	}
	connections, connectionCPU, err := o.measureConnectionRate(proxies)
	if err != nil {
		return result{}, err
	}
	client, server, err := o.measureIdleMemory(proxies)
	if err != nil {
		return result{}, err
	}
	r := result{float64(bytes) / (1 << 20) / o.Duration.Seconds(), float64(connections) / o.Duration.Seconds(), max(client, server)}
	fmt.Printf("%-8s %5.0f  %10.0f  %13.0f  %17.0f  %.1f, %.1f\n", kind,
		r.streams, float64(streamCPU.Milliseconds())/(float64(bytes)/(1<<30)),
		r.connections, float64(connectionCPU.Microseconds())/float64(connections), client, server)
	return r, nil
}

func (o *Config) startProxy(kind, role string) (*agentproc.Process, error) {
	spec := agentproc.Spec{Name: role, Dir: filepath.Join(o.Dir, kind+"-"+role)}
	if kind == "ctl" {
		var err error
		if spec.Binary, err = os.Executable(); err != nil {
			return nil, err
		}
		spec.Args = []string{"proxy", "-role", role, "-certificates", o.Dir, "-host", o.Host, "-profiles", o.Profiles}
		return agentproc.Start(spec)
	}
	text := "global\n maxconn " + strconv.Itoa(o.Idle+spareConns) + "\ndefaults\n mode tcp\n timeout connect 10s\n timeout client 1h\n timeout server 1h\nlisten mesh\n"
	tls := fmt.Sprintf("ssl crt %[1]s/%[2]s.pem ca-file %[1]s/roots.pem verify required", o.Dir, role)
	if role == "client" {
		text += fmt.Sprintf(" bind %s\n server db %s %s\n", o.addrForPort(clientPort), o.addrForPort(meshPort), tls)
	} else {
		text += fmt.Sprintf(" bind %s %s\n server db %s\n", o.addrForPort(meshPort), tls, o.addrForPort(serverPort))
	}
	path := filepath.Join(o.Dir, role+".cfg")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		return nil, err
	}
	spec.Binary, spec.Args = "haproxy", []string{"-db", "-f", path}
	return agentproc.Start(spec)
}

// dialThroughProxies opens a connection through the proxies. If its first byte is e, it waits for the echo.
func (o *Config) dialThroughProxies(first byte) (net.Conn, error) {
	c, err := net.Dial("tcp", o.addrForPort(clientPort))
	if err != nil {
		return nil, err
	}
	b := []byte{first}
	if _, err = c.Write(b); err == nil && first == 'e' {
		_, err = io.ReadFull(c, b)
	}
	if err != nil {
		_ = c.Close()
		return nil, err
	}
	return c, nil
}

// measureThroughput returns the number of bytes that the streams received, and the proxies' CPU time.
func (o *Config) measureThroughput(proxies proxyPair) (n int64, cpu time.Duration, err error) {
	var all []net.Conn
	for range o.Streams {
		c, err := o.dialThroughProxies('s')
		if err != nil {
			return 0, 0, err
		}
		defer c.Close()
		all = append(all, c)
	}
	var total atomic.Int64
	var running sync.WaitGroup
	before := proxies.totalCPUTime()
	for _, c := range all {
		_ = c.SetDeadline(time.Now().Add(o.Duration))
		running.Go(func() {
			b := make([]byte, 1<<20)
			for {
				n, err := c.Read(b)
				total.Add(int64(n))
				if err != nil {
					return
				}
			}
		})
	}
	running.Wait()
	return total.Load(), proxies.totalCPUTime() - before, nil
}

// measureConnectionRate returns the number of connections that clients opened sequentially, and the proxies' CPU time.
func (o *Config) measureConnectionRate(proxies proxyPair) (n int64, cpu time.Duration, err error) {
	var total atomic.Int64
	var running sync.WaitGroup
	failed := make(chan error, o.Workers)
	before, end := proxies.totalCPUTime(), time.Now().Add(o.Duration)
	for range o.Workers {
		running.Go(func() {
			for time.Now().Before(end) {
				c, err := o.dialThroughProxies('e')
				if err != nil {
					failed <- err
					return
				}
				_ = c.(*net.TCPConn).SetLinger(0) // otherwise the ports run out
				_ = c.Close()
				total.Add(1)
			}
		})
	}
	running.Wait()
	select {
	case err = <-failed:
	default:
	}
	return total.Load(), proxies.totalCPUTime() - before, err
}

// settleTime is the time after which the memory of idle connections is measured. The garbage collector has run then.
const settleTime = 10 * time.Second

// measureIdleMemory returns the memory of both proxies for an idle connection, in KiB.
func (o *Config) measureIdleMemory(proxies proxyPair) (client, server float64, err error) {
	time.Sleep(settleTime / 2)
	before := proxies.residentKiB()
	for range o.Idle {
		c, err := o.dialThroughProxies('e')
		if err != nil {
			return 0, 0, err
		}
		defer c.Close()
	}
	time.Sleep(settleTime)
	after := proxies.residentKiB()
	return (after[1] - before[1]) / float64(o.Idle), (after[0] - before[0]) / float64(o.Idle), nil
}

// proxyPair is the server's proxy followed by the client's.
type proxyPair []*agentproc.Process

func (p proxyPair) stop() {
	for _, c := range p {
		_ = c.Stop(time.Minute) // it is killed after that
	}
}

// checkRunning returns an error if a proxy has exited unexpectedly.
func (p proxyPair) checkRunning() error {
	for _, c := range p {
		if !c.Running() {
			return fmt.Errorf("the %s proxy exited: %w\n%s", c.Spec.Name, c.Err(), c.LogTail(2000))
		}
	}
	return nil
}

func (p proxyPair) totalCPUTime() (total time.Duration) {
	for _, c := range p {
		u, _ := c.Usage() // fails only if the proxy has exited, which its clients notice
		total += u.CPU
	}
	return total
}

// residentKiB returns the resident memory of each proxy in KiB.
func (p proxyPair) residentKiB() (all []float64) {
	for _, c := range p {
		u, _ := c.Usage()
		all = append(all, float64(u.RSS)/1024)
	}
	return all
}
