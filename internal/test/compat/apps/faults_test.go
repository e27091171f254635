package apps

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"flag"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
)

var (
	faultRounds      = flag.Int("faults", 1, "number of times that TestIntegrationProxiesUnderFaults repeats its faults")
	faultConnections = flag.Int("connections", 200, "number of long-lived connections in TestIntegrationProxiesUnderFaults")
)

// leafTTL is the default validity of leaf certificates, and shortLeafTTL their apparent validity to an agent whose
// clock is ahead. The agent renews them after about two thirds of that.
const (
	leafTTL      = 72 * time.Hour
	shortLeafTTL = 5 * time.Second
)

// TestIntegrationProxiesUnderFaults continuously queries MariaDB through a pair of proxies, over both long-lived and
// new connections. Meanwhile the upstream's agent is killed and restarted, certificates are renewed before they expire,
// and the root is rotated. No connection may break or be refused.
func TestIntegrationProxiesUnderFaults(t *testing.T) {
	near, far := shared.client(), startClientAgent(t, "faults", nil)
	database := newMySQL(t)
	database.host = far.host()
	database.start(t)
	address := registerPair(t, near, far, 3306)
	startProxyProcess(t, near)
	startProxyProcess(t, far)
	c := startTraffic(t, address, queryMySQL)

	for range *faultRounds {
		first := presentedCert(t, far)
		far.p.Kill()
		c.awaitProgress(t, "the agent of the called service was killed")
		if *faultRounds > 1 { // takes a few seconds
			awaitNodeFailed(t, near, far.name())
			c.awaitProgress(t, "the cluster has noticed that")
		}
		if agentproc.CanShiftClock {
			far.p.Spec.Spawn = func(cmd *exec.Cmd) error { return agentproc.StartWithClock(cmd, leafTTL-shortLeafTTL) }
		}
		far.restart(t)
		c.awaitProgress(t, "the agent has started again")
		second := awaitNewCert(t, far, first.serial)
		c.awaitProgress(t, "the called service has the certificate of the new agent")
		if agentproc.CanShiftClock {
			awaitNewCert(t, far, second.serial)
			c.awaitProgress(t, "a certificate was renewed because of its age")
		}

		roots := map[*agent]string{near: presentedCert(t, near).authorityKeyID, far: presentedCert(t, far).authorityKeyID}
		rotateRoot(t, near)
		for a, old := range roots {
			eventually(t, "the proxy has a certificate of the new root", func() error {
				if presentedCert(t, a).authorityKeyID == old {
					return errors.New("it has one of the old root")
				}
				return nil
			})
		}
		c.awaitProgress(t, "the root was rotated")
	}
	c.stop(t)
}

// registerEchoPair is registerPair with an echo server as the upstream.
func registerEchoPair(t *testing.T, near, far *agent) (address string) {
	t.Helper()
	const port = 7000
	startEchoServer(t, net.JoinHostPort(far.host(), fmt.Sprint(port)))
	return registerPair(t, near, far, port)
}

// registerPair registers a service on each of two agents, with sidecars that are not yet running. It returns the
// address at which the downstream reaches the upstream, which listens on upstreamPort.
func registerPair(t *testing.T, near, far *agent, upstreamPort int) (address string) {
	t.Helper()
	const port = 7000
	downstream, upstream := "caller-"+near.name(), "called-"+far.name() // other tests register such services concurrently
	sidecar := func(a *agent, upstreams ...api.Upstream) *api.AgentServiceConnect {
		return &api.AgentServiceConnect{SidecarService: &api.AgentServiceRegistration{
			Checks: api.AgentServiceChecks{{Name: "listening", TCP: proxyAddress(a), Interval: "1s"}},
			Proxy:  &api.AgentServiceConnectProxyConfig{LocalServiceAddress: a.host(), Upstreams: upstreams},
		}}
	}
	registerService(t, far, &api.AgentServiceRegistration{Name: upstream, Address: far.host(), Port: upstreamPort, Connect: sidecar(far)})
	registerService(t, near, &api.AgentServiceRegistration{Name: downstream, Address: near.host(), Connect: sidecar(near, api.Upstream{
		DestinationName: upstream, LocalBindAddress: near.host(), LocalBindPort: port,
	})})
	return net.JoinHostPort(near.host(), fmt.Sprint(port))
}

// startProxyProcess runs the agent's only registered proxy as a separate process.
func startProxyProcess(t *testing.T, a *agent) {
	t.Helper()
	services, err := a.api.Agent().ServicesWithFilter(`Kind == "connect-proxy"`)
	must(t, err)
	for id := range services {
		cmd := exec.Command(shared.binary, "connect", "proxy", "-http-addr="+a.p.Spec.HTTPAddr(), "-proxy-id", id)
		cmd.Dir = t.TempDir() // receives its log
		p := startCommand(t, cmd)
		t.Cleanup(func() { p.stop(syscall.SIGTERM) })
	}
}

// stopTimeout is how long an agent may take to exit after SIGTERM.
const stopTimeout = 30 * time.Second

// terminate stops an agent with SIGTERM.
func (a *agent) terminate(t *testing.T) {
	t.Helper()
	began := time.Now()
	must(t, a.p.Stop(stopTimeout))
	t.Logf("%s has stopped within %v", a.name(), time.Since(began).Round(time.Millisecond))
}

// TestProxiesWhileAgentsStop gracefully stops agents whose services exchange data through proxies.
func TestProxiesWhileAgentsStop(t *testing.T) {
	for _, leave := range []bool{false, true} {
		stoppable := func(t *testing.T, name string, proxies bool) *agent {
			return startClientAgent(t, fmt.Sprint(name, "-", leave), map[string]any{
				"leave_on_terminate": leave,
				"performance":        map[string]any{"leave_drain_time": "100ms"},
				"connect":            map[string]any{"run_proxies": proxies},
			})
		}
		t.Run(fmt.Sprintf("proxies in own processes, leave_on_terminate = %v", leave), func(t *testing.T) {
			t.Parallel()
			near, far := stoppable(t, "near", false), stoppable(t, "far", false)
			address := registerEchoPair(t, near, far)
			startProxyProcess(t, near)
			startProxyProcess(t, far)
			c := startTraffic(t, address, echoRoundTrip)
			near.terminate(t)
			c.awaitProgress(t, "the agent of the caller has stopped")
			near.restart(t)
			c.awaitProgress(t, "the agent of the caller has started again")
			resume := func() {}
			if leave { // the services of a node that has left get no new connections
				resume = c.pauseNewConnections()
			}
			far.terminate(t)
			c.awaitProgress(t, "the agent of the called service has stopped")
			if leave {
				// The downstream's proxy may still be backing off after its agent's restart. With its stale instance
				// list, a connection succeeds before the restarted agent's check passes, and later ones fail.
				eventually(t, "the caller's proxy has noticed the leave", func() error {
					if c.connectOnce() == nil {
						return errors.New("it still connects to the service")
					}
					return nil
				})
			}
			far.restart(t)
			eventually(t, "new connections reach the service again", c.connectOnce)
			resume()
			c.awaitProgress(t, "the agent of the called service has started again")
			c.stop(t)
		})
		t.Run(fmt.Sprintf("proxies in the agents, leave_on_terminate = %v", leave), func(t *testing.T) {
			t.Parallel()
			near, far := stoppable(t, "inner-near", true), stoppable(t, "inner-far", true)
			c := &trafficGenerator{address: registerEchoPair(t, near, far), exchange: echoRoundTrip}
			eventually(t, "the service is reached through the proxies", c.connectOnce)
			for _, a := range []*agent{far, near} {
				open, err := c.connect()
				must(t, err)
				a.terminate(t)
				_ = open.SetDeadline(time.Now().Add(waitTimeout))
				if _, err := open.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
					t.Errorf("an open connection got %v after the end of its proxy, want its end", err)
				}
				_ = open.Close()
				if err := c.connectOnce(); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
					t.Errorf("a new connection got %v while the proxy does not run, want a refusal", err)
				}
				a.restart(t)
				eventually(t, "the service is reached again", c.connectOnce)
			}
		})
	}
}

// awaitNodeFailed waits until the cluster has noticed that a node does not respond.
func awaitNodeFailed(t *testing.T, a *agent, node string) {
	t.Helper()
	eventually(t, "the node has failed", func() error {
		list, _, err := a.api.Health().Node(node, nil)
		if err == nil && list.AggregatedStatus() != api.HealthCritical {
			err = fmt.Errorf("it is %s", list.AggregatedStatus())
		}
		return err
	})
}

// startClientAgent adds an agent to the cluster. Test cleanup kills it.
func startClientAgent(t *testing.T, name string, settings map[string]any) *agent {
	t.Helper()
	host := shared.alloc.Loopback(1)[0]
	spec, err := shared.agentSpec("client/client.json", host, "127.0.0.5", host, "consul-client01", name, "/tmp/ctl-demo/client", filepath.Join(shared.dir, name))
	must(t, err)
	maps.Copy(spec.Extra, settings)
	a, err := startAgentFromSpec(spec)
	must(t, err)
	t.Cleanup(func() { a.p.Kill() })
	must(t, a.awaitReady(t.Context()))
	return a
}

// proxyAddress returns the listen address of the agent's only sidecar proxy.
func proxyAddress(a *agent) string { return net.JoinHostPort(a.host(), "21000") }

// rotateRoot rotates the CA root by changing the key size. Test cleanup restores the original setting.
func rotateRoot(t *testing.T, a *agent) {
	t.Helper()
	config, _, err := a.api.Connect().CAGetConfig(nil)
	must(t, err)
	old := config.Config["PrivateKeyBits"]
	t.Cleanup(func() {
		config.Config["PrivateKeyBits"] = old
		if old == nil {
			delete(config.Config, "PrivateKeyBits")
		}
		_, err := a.api.Connect().CASetConfig(config, nil)
		must(t, err)
	})
	bits := 384
	if fmt.Sprint(old) == fmt.Sprint(bits) {
		bits = 256
	}
	config.Config["PrivateKeyBits"] = bits
	_, err = a.api.Connect().CASetConfig(config, nil)
	must(t, err)
}

// certIdentity identifies a certificate and the root that signed it.
type certIdentity struct{ serial, authorityKeyID string }

// presentedCert returns the certificate that the agent's proxy presents to clients.
func presentedCert(t *testing.T, a *agent) certIdentity {
	t.Helper()
	var got certIdentity
	c, err := tls.Dial("tcp", proxyAddress(a), &tls.Config{
		InsecureSkipVerify: true,
		VerifyConnection: func(s tls.ConnectionState) error {
			leaf := s.PeerCertificates[0]
			got = certIdentity{leaf.SerialNumber.String(), string(leaf.AuthorityKeyId)}
			return nil
		},
	})
	must(t, err)
	_ = c.Close()
	return got
}

// awaitNewCert waits until the agent's proxy presents a certificate with a different serial number.
func awaitNewCert(t *testing.T, a *agent, serial string) certIdentity {
	t.Helper()
	var got certIdentity
	eventually(t, "the proxy has another certificate", func() error {
		if got = presentedCert(t, a); got.serial == serial {
			return errors.New("it has the old one")
		}
		return nil
	})
	return got
}

func startEchoServer(t *testing.T, address string) {
	t.Helper()
	l, err := net.Listen("tcp", address)
	must(t, err)
	t.Cleanup(func() { _ = l.Close() })
	go func() { // exits when the listener is closed
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				_, _ = io.Copy(c, c) // the client notices errors
			}()
		}
	}()
}

// trafficGenerator exchanges data over long-lived connections and keeps opening new ones, one at a time.
type trafficGenerator struct {
	address string
	// exchange performs the n-th round trip on a connection, counting from 0.
	exchange func(c net.Conn, n uint64) error
	started  time.Time
	cancel   context.CancelFunc
	running  sync.WaitGroup
	// exchanges counts round trips per long-lived connection, and opened counts the new connections.
	exchanges []atomic.Int64
	opened    atomic.Int64
	failures  atomic.Int64
	firstErr  atomic.Pointer[error]
	// opening is held while a new connection is open, and while new connections are paused.
	opening sync.Mutex
	paused  bool
}

// pauseNewConnections stops opening connections until resume is called.
func (c *trafficGenerator) pauseNewConnections() (resume func()) {
	c.opening.Lock()
	c.paused = true
	return func() {
		c.paused = false
		c.opening.Unlock()
	}
}

// Intervals between round trips (across all long-lived connections) and between new connections. Busy hosts are slower.
const (
	exchangeInterval   = time.Millisecond / 2
	connectionInterval = 10 * time.Millisecond
)

// startTraffic opens the long-lived connections and starts the traffic.
func startTraffic(t *testing.T, address string, exchange func(net.Conn, uint64) error) *trafficGenerator {
	t.Helper()
	ctx, end := context.WithCancel(context.Background())
	c := &trafficGenerator{address: address, exchange: exchange, started: time.Now(), cancel: end, exchanges: make([]atomic.Int64, *faultConnections)}
	t.Cleanup(func() { end(); c.running.Wait() })
	eventually(t, "the service is reached through the proxies", c.connectOnce)
	for i := range c.exchanges {
		conn, err := c.connect()
		must(t, err)
		c.running.Go(func() {
			defer conn.Close()
			next := time.NewTicker(exchangeInterval * time.Duration(len(c.exchanges)))
			defer next.Stop()
			for n := uint64(1); ctx.Err() == nil && c.recordResult(fmt.Sprint("the long-lived connection ", i), exchange(conn, n)); n++ {
				c.exchanges[i].Add(1)
				<-next.C
			}
		})
	}
	c.running.Go(func() {
		next := time.NewTicker(connectionInterval)
		defer next.Stop()
		for ctx.Err() == nil {
			c.opening.Lock()
			c.recordResult("a new connection", c.connectOnce())
			c.opening.Unlock()
			c.opened.Add(1)
			<-next.C
		}
	})
	return c
}

// connect opens a connection and exchanges data once.
func (c *trafficGenerator) connect() (net.Conn, error) {
	conn, err := net.DialTimeout("tcp", c.address, waitTimeout)
	if err != nil {
		return nil, err
	}
	if err := c.exchange(conn, 0); err != nil {
		_ = conn.Close()
		return nil, err
	}
	return conn, nil
}

func (c *trafficGenerator) connectOnce() error {
	conn, err := c.connect()
	if err != nil {
		return err
	}
	return conn.Close()
}

// echoRoundTrip sends a number and expects it back.
func echoRoundTrip(c net.Conn, n uint64) error {
	sent, got := binary.BigEndian.AppendUint64(nil, n), make([]byte, 8)
	_ = c.SetDeadline(time.Now().Add(waitTimeout)) // if this fails, so does the write
	if _, err := c.Write(sent); err != nil {
		return err
	}
	if _, err := io.ReadFull(c, got); err != nil {
		return err
	}
	if !bytes.Equal(got, sent) {
		return fmt.Errorf("received %x, want %x", got, sent)
	}
	return nil
}

// recordResult counts err as a failure unless it is nil, and reports whether it is nil.
func (c *trafficGenerator) recordResult(what string, err error) bool {
	if err != nil {
		err = fmt.Errorf("%s: %w", what, err)
		c.firstErr.CompareAndSwap(nil, &err)
		c.failures.Add(1)
	}
	return err == nil
}

// awaitProgress waits until every connection has exchanged more data and more connections have been opened. Any failure
// is fatal to the test.
func (c *trafficGenerator) awaitProgress(t *testing.T, after string) {
	t.Helper()
	const more = 3
	opened := c.opened.Load()
	exchanges := make([]int64, len(c.exchanges))
	for i := range exchanges {
		exchanges[i] = c.exchanges[i].Load()
	}
	eventually(t, "the traffic continues after "+after, func() error {
		c.checkNoFailures(t, after)
		if n := c.opened.Load() - opened; n < more && !c.paused {
			return fmt.Errorf("%d new connections", n)
		}
		for i, old := range exchanges {
			if c.exchanges[i].Load() < old+more {
				return fmt.Errorf("connection %d has exchanged data %d times", i, c.exchanges[i].Load()-old)
			}
		}
		return nil
	})
	t.Logf("%v: the traffic continues after %s", time.Since(c.started).Round(time.Millisecond), after)
}

// checkNoFailures fails the test immediately if any round trip or connection has failed.
func (c *trafficGenerator) checkNoFailures(t *testing.T, after string) {
	t.Helper()
	if n := c.failures.Load(); n > 0 {
		t.Fatalf("%d failures after %s; the first one: %v", n, after, *c.firstErr.Load())
	}
}

// stop stops the traffic and logs its totals.
func (c *trafficGenerator) stop(t *testing.T) {
	t.Helper()
	c.cancel()
	c.running.Wait()
	c.checkNoFailures(t, "the end of the faults")
	var total int64
	for i := range c.exchanges {
		total += c.exchanges[i].Load()
	}
	t.Logf("%d connections have exchanged data %d times, %d new ones were opened: 0 failures", len(c.exchanges), total, c.opened.Load())
}
