package programs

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
	faultRounds      = flag.Int("faults", 1, "number of times that TestProxiesUnderFaults repeats its faults")
	faultConnections = flag.Int("connections", 200, "number of long-lived connections in TestProxiesUnderFaults")
)

// leafLife is how long the certificates of services are valid by default, and shortLife how long they seem to be for an agent
// whose clock is ahead. It renews them after about two thirds of that.
const (
	leafLife  = 72 * time.Hour
	shortLife = 5 * time.Second
)

// TestProxiesUnderFaults has a client that sends queries to MariaDB over long-lived connections all the time, and opens
// new ones, through a pair of proxies. Meanwhile the agent of the called service is killed and started again, the certificates are
// renewed because of their age, and the root is rotated. No connection may break, and none be refused.
func TestProxiesUnderFaults(t *testing.T) {
	near, far := shared.client(), newNode(t, "faults", nil)
	database := newMySQL(t)
	database.host = far.host()
	database.start(t)
	address := registerPair(t, near, far, 3306)
	ownProxy(t, near)
	ownProxy(t, far)
	c := newCaller(t, address, queryMySQL)

	for range *faultRounds {
		first := presented(t, far)
		far.p.Kill()
		c.continues(t, "the agent of the called service was killed")
		if *faultRounds > 1 { // it takes some seconds
			awaitFailed(t, near, far.name())
			c.continues(t, "the cluster has noticed that")
		}
		if agentproc.CanShiftClock {
			far.p.Spec.Spawn = func(cmd *exec.Cmd) error { return agentproc.StartWithClock(cmd, leafLife-shortLife) }
		}
		far.restart(t)
		c.continues(t, "the agent has started again")
		second := awaitOther(t, far, first.serial)
		c.continues(t, "the called service has the certificate of the new agent")
		if agentproc.CanShiftClock {
			awaitOther(t, far, second.serial)
			c.continues(t, "a certificate was renewed because of its age")
		}

		roots := map[*agent]string{near: presented(t, near).authority, far: presented(t, far).authority}
		rotate(t, near)
		for a, old := range roots {
			eventually(t, "the proxy has a certificate of the new root", func() error {
				if presented(t, a).authority == old {
					return errors.New("it has one of the old root")
				}
				return nil
			})
		}
		c.continues(t, "the root was rotated")
	}
	c.stop(t)
}

// connected is registerPair with a called service that returns what it receives.
func connected(t *testing.T, near, far *agent) (address string) {
	t.Helper()
	const port = 7000
	echo(t, net.JoinHostPort(far.host(), fmt.Sprint(port)))
	return registerPair(t, near, far, port)
}

// registerPair registers a service at each of two agents, with proxies that do not run yet. It returns the address at which the first one
// calls the second one, which listens at calledPort.
func registerPair(t *testing.T, near, far *agent, calledPort int) (address string) {
	t.Helper()
	const port = 7000
	callers, called := "caller-"+near.name(), "called-"+far.name() // other tests have such services at the same time
	sidecar := func(a *agent, upstreams ...api.Upstream) *api.AgentServiceConnect {
		return &api.AgentServiceConnect{SidecarService: &api.AgentServiceRegistration{
			Checks: api.AgentServiceChecks{{Name: "listening", TCP: proxyAddress(a), Interval: "1s"}},
			Proxy:  &api.AgentServiceConnectProxyConfig{LocalServiceAddress: a.host(), Upstreams: upstreams},
		}}
	}
	serve(t, far, &api.AgentServiceRegistration{Name: called, Address: far.host(), Port: calledPort, Connect: sidecar(far)})
	serve(t, near, &api.AgentServiceRegistration{Name: callers, Address: near.host(), Connect: sidecar(near, api.Upstream{
		DestinationName: called, LocalBindAddress: near.host(), LocalBindPort: port,
	})})
	return net.JoinHostPort(near.host(), fmt.Sprint(port))
}

// ownProxy runs the only proxy that is registered at an agent in a process of its own.
func ownProxy(t *testing.T, a *agent) {
	t.Helper()
	services, err := a.api.Agent().ServicesWithFilter(`Kind == "connect-proxy"`)
	must(t, err)
	for id := range services {
		cmd := exec.Command(shared.binary, "connect", "proxy", "-http-addr="+a.p.Spec.HTTPAddr(), "-proxy-id", id)
		cmd.Dir = t.TempDir() // with its log
		p := background(t, cmd)
		t.Cleanup(func() { p.stop(syscall.SIGTERM) })
	}
}

// stopTime limits how long an agent needs to stop after SIGTERM.
const stopTime = 30 * time.Second

// terminate stops an agent with SIGTERM.
func (a *agent) terminate(t *testing.T) {
	t.Helper()
	began := time.Now()
	must(t, a.p.Stop(stopTime))
	t.Logf("%s has stopped within %v", a.name(), time.Since(began).Round(time.Millisecond))
}

// TestProxiesWhileAgentsStop stops agents in order whose services exchange data through proxies.
func TestProxiesWhileAgentsStop(t *testing.T) {
	for _, leave := range []bool{false, true} {
		stoppable := func(t *testing.T, name string, proxies bool) *agent {
			return newNode(t, fmt.Sprint(name, "-", leave), map[string]any{
				"leave_on_terminate": leave,
				"performance":        map[string]any{"leave_drain_time": "100ms"},
				"connect":            map[string]any{"run_proxies": proxies},
			})
		}
		t.Run(fmt.Sprintf("proxies in own processes, leave_on_terminate = %v", leave), func(t *testing.T) {
			t.Parallel()
			near, far := stoppable(t, "near", false), stoppable(t, "far", false)
			address := connected(t, near, far)
			ownProxy(t, near)
			ownProxy(t, far)
			c := newCaller(t, address, exchange)
			near.terminate(t)
			c.continues(t, "the agent of the caller has stopped")
			near.restart(t)
			c.continues(t, "the agent of the caller has started again")
			resume := func() {}
			if leave { // the services of a node that has left get no new connections
				resume = c.pause()
			}
			far.terminate(t)
			c.continues(t, "the agent of the called service has stopped")
			if leave {
				// The caller's proxy may still be backing off after the restart of its own agent. With its old list of
				// instances, a connection succeeds before the restarted agent's check has passed, and later ones fail.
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
			c.continues(t, "the agent of the called service has started again")
			c.stop(t)
		})
		t.Run(fmt.Sprintf("proxies in the agents, leave_on_terminate = %v", leave), func(t *testing.T) {
			t.Parallel()
			near, far := stoppable(t, "inner-near", true), stoppable(t, "inner-far", true)
			c := &caller{address: connected(t, near, far), exchange: exchange}
			eventually(t, "the service is reached through the proxies", c.connectOnce)
			for _, a := range []*agent{far, near} {
				open, err := c.connect()
				must(t, err)
				a.terminate(t)
				_ = open.SetDeadline(time.Now().Add(patience))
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

// awaitFailed waits until the cluster has noticed that a node does not respond.
func awaitFailed(t *testing.T, a *agent, node string) {
	t.Helper()
	eventually(t, "the node has failed", func() error {
		list, _, err := a.api.Health().Node(node, nil)
		if err == nil && list.AggregatedStatus() != api.HealthCritical {
			err = fmt.Errorf("it is %s", list.AggregatedStatus())
		}
		return err
	})
}

// newNode starts a further agent of the cluster, and kills it at the end of the test.
func newNode(t *testing.T, name string, settings map[string]any) *agent {
	t.Helper()
	host := shared.alloc.Loopback(1)[0]
	spec, err := shared.spec("client/client.json", host, "127.0.0.5", host, "consul-client01", name, "/tmp/ctl-demo/client", filepath.Join(shared.dir, name))
	must(t, err)
	maps.Copy(spec.Extra, settings)
	a, err := start(spec)
	must(t, err)
	t.Cleanup(func() { a.p.Kill() })
	must(t, a.ready(t.Context()))
	return a
}

// proxyAddress returns where the proxy of an agent's only sidecar accepts connections.
func proxyAddress(a *agent) string { return net.JoinHostPort(a.host(), "21000") }

// rotate replaces the root of the cluster's authority by one with another type of key. At the end of the test, it has the
// first type again.
func rotate(t *testing.T, a *agent) {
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

// certificate identifies a certificate and the root that has signed it.
type certificate struct{ serial, authority string }

// presented returns the certificate with which the proxy of an agent accepts connections.
func presented(t *testing.T, a *agent) certificate {
	t.Helper()
	var got certificate
	c, err := tls.Dial("tcp", proxyAddress(a), &tls.Config{
		InsecureSkipVerify: true, //nolint:gosec // any certificate is of interest
		VerifyConnection: func(s tls.ConnectionState) error {
			leaf := s.PeerCertificates[0]
			got = certificate{leaf.SerialNumber.String(), string(leaf.AuthorityKeyId)}
			return nil
		},
	})
	must(t, err)
	_ = c.Close()
	return got
}

// awaitOther waits until the proxy of an agent presents another certificate than that with a serial number.
func awaitOther(t *testing.T, a *agent, serial string) certificate {
	t.Helper()
	var got certificate
	eventually(t, "the proxy has another certificate", func() error {
		if got = presented(t, a); got.serial == serial {
			return errors.New("it has the old one")
		}
		return nil
	})
	return got
}

// echo runs a server that returns what it receives.
func echo(t *testing.T, address string) {
	t.Helper()
	l, err := net.Listen("tcp", address)
	must(t, err)
	t.Cleanup(func() { _ = l.Close() })
	go func() { // ends with the listener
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

// caller exchanges data over long-lived connections, and opens a new connection after the other.
type caller struct {
	address string
	// exchange makes the n-th exchange on a connection, from 0.
	exchange func(c net.Conn, n uint64) error
	began    time.Time
	end      context.CancelFunc
	running  sync.WaitGroup
	// exchanges counts those of each long-lived connection, and opened the other connections.
	exchanges []atomic.Int64
	opened    atomic.Int64
	failures  atomic.Int64
	// first is the first failure.
	first atomic.Pointer[error]
	// opening is held while a new connection exists. The test holds it while it has paused them.
	opening sync.Mutex
	paused  bool
}

// pause opens no new connections until the returned function is called.
func (c *caller) pause() (resume func()) {
	c.opening.Lock()
	c.paused = true
	return func() {
		c.paused = false
		c.opening.Unlock()
	}
}

// Times between two exchanges, on any of the long-lived connections, and between new connections. Busy machines are slower.
const (
	exchangeInterval   = time.Millisecond / 2
	connectionInterval = 10 * time.Millisecond
)

// newCaller opens the long-lived connections.
func newCaller(t *testing.T, address string, exchange func(net.Conn, uint64) error) *caller {
	t.Helper()
	ctx, end := context.WithCancel(context.Background())
	c := &caller{address: address, exchange: exchange, began: time.Now(), end: end, exchanges: make([]atomic.Int64, *faultConnections)}
	t.Cleanup(func() { end(); c.running.Wait() })
	eventually(t, "the service is reached through the proxies", c.connectOnce)
	for i := range c.exchanges {
		conn, err := c.connect()
		must(t, err)
		c.running.Go(func() {
			defer conn.Close()
			next := time.NewTicker(exchangeInterval * time.Duration(len(c.exchanges)))
			defer next.Stop()
			for n := uint64(1); ctx.Err() == nil && c.succeeds(fmt.Sprint("the long-lived connection ", i), exchange(conn, n)); n++ {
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
			c.succeeds("a new connection", c.connectOnce())
			c.opening.Unlock()
			c.opened.Add(1)
			<-next.C
		}
	})
	return c
}

// connect opens a connection and exchanges data once.
func (c *caller) connect() (net.Conn, error) {
	conn, err := net.DialTimeout("tcp", c.address, patience)
	if err != nil {
		return nil, err
	}
	if err := c.exchange(conn, 0); err != nil {
		_ = conn.Close()
		return nil, err
	}
	return conn, nil
}

func (c *caller) connectOnce() error {
	conn, err := c.connect()
	if err != nil {
		return err
	}
	return conn.Close()
}

// exchange sends a number and expects it back.
func exchange(c net.Conn, n uint64) error {
	sent, got := binary.BigEndian.AppendUint64(nil, n), make([]byte, 8)
	_ = c.SetDeadline(time.Now().Add(patience)) // if this fails, so does the write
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

// succeeds counts an error.
func (c *caller) succeeds(what string, err error) bool {
	if err != nil {
		err = fmt.Errorf("%s: %w", what, err)
		c.first.CompareAndSwap(nil, &err)
		c.failures.Add(1)
	}
	return err == nil
}

// continues waits until each connection has exchanged data again, and further connections were opened. It ends the test
// after a failure.
func (c *caller) continues(t *testing.T, after string) {
	t.Helper()
	const more = 3
	opened := c.opened.Load()
	exchanges := make([]int64, len(c.exchanges))
	for i := range exchanges {
		exchanges[i] = c.exchanges[i].Load()
	}
	eventually(t, "the traffic continues after "+after, func() error {
		c.check(t, after)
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
	t.Logf("%v: the traffic continues after %s", time.Since(c.began).Round(time.Millisecond), after)
}

// check ends the test if anything has failed.
func (c *caller) check(t *testing.T, after string) {
	t.Helper()
	if n := c.failures.Load(); n > 0 {
		t.Fatalf("%d failures after %s; the first one: %v", n, after, *c.first.Load())
	}
}

// stop ends the traffic and logs its amount.
func (c *caller) stop(t *testing.T) {
	t.Helper()
	c.end()
	c.running.Wait()
	c.check(t, "the end of the faults")
	var total int64
	for i := range c.exchanges {
		total += c.exchanges[i].Load()
	}
	t.Logf("%d connections have exchanged data %d times, %d new ones were opened: 0 failures", len(c.exchanges), total, c.opened.Load())
}
