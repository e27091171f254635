package rpc

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ctl-sh/ctl/internal/cluster/identity"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// newIdentityStore returns the identity of a server in memory; cluster may be empty.
func newIdentityStore(t testing.TB, server, cluster string) *identity.Store {
	t.Helper()
	s, err := identity.Open("", server, false)
	if err == nil && cluster != "" {
		err = s.Join(cluster, true)
	}
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// startSharedPort starts a shared port. gRPC serves the method echo, and the Raft layer accepts connections.
func startSharedPort(t testing.TB, id Identity) (addr string, layer *RaftLayer[raft.ServerAddress]) {
	t.Helper()
	m, _ := startMux(t, MuxConfig{Identity: id})
	s, err := NewServer(ServerConfig{Listener: m.GRPCListener()}, Handle(echo, echoHandler))
	if err != nil {
		t.Fatal(err)
	}
	startComponent(t, s.Run)
	layer = NewRaftLayer[raft.ServerAddress](m)
	go func() { // send one byte on every connection for Raft
		for {
			c, err := layer.Accept()
			if err != nil {
				return
			}
			_, _ = c.Write([]byte{'!'}) // if this fails, the test misses the byte
		}
	}()
	return m.cfg.Listener.Addr().String(), layer
}

func TestConnectionsIdentifyBothSides(t *testing.T) {
	for _, c := range []struct {
		name          string
		there, here   Identity
		want          string // server dialed for Raft
		calls, toRaft bool
	}{
		{"one cluster", newIdentityStore(t, "s1", "a"), newIdentityStore(t, "s2", "a"), "s1", true, true},
		{"another server took the address", newIdentityStore(t, "s9", "a"), newIdentityStore(t, "s2", "a"), "s1", true, false},
		{"another cluster took the address", newIdentityStore(t, "s1", "b"), newIdentityStore(t, "s2", "a"), "s1", false, false},
		{"a new server", newIdentityStore(t, "s1", ""), newIdentityStore(t, "s2", "a"), "s1", true, true},
		{"an older version there", nil, newIdentityStore(t, "s2", ""), "s1", true, true},
		{"an older version here, before the upgrade ends", newIdentityStore(t, "s1", ""), nil, "s1", true, true},
		{"an older client here, after the upgrade", newIdentityStore(t, "s1", "a"), nil, "s1", true, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			addr, _ := startSharedPort(t, c.there)
			_, err := Call(t.Context(), newPool(t, PoolConfig{Identity: c.here}), addr, echo, &testMessage{ID: 3})
			if (err == nil) != c.calls {
				t.Errorf("call: %v, want answered %v", err, c.calls)
			}
			// An older version closes a connection with a hello: see the test below.
			_, from := startSharedPort(t, c.here)
			conn, err := from.Dial(raft.ServerAddress(c.want+"@"+addr), time.Minute)
			if err == nil {
				defer conn.Close()
				_, err = readFirstByte(conn)
			}
			if (err == nil) != c.toRaft {
				t.Errorf("raft: %v, want connected %v", err, c.toRaft)
			}
			var rejected *RejectedError
			if err != nil && c.here != nil && (!errors.As(err, &rejected) || !failure.Is(err, failure.Conflict)) {
				t.Errorf("raft: %v, want the other side's reason", err)
			}
		})
	}
}

func TestNewServerKeepsOnlyTheCallersOfItsCluster(t *testing.T) {
	for cluster, want := range map[string]bool{"a": true, "b": false} {
		server := newIdentityStore(t, "s1", "")
		addr, _ := startSharedPort(t, server)
		pool := newPool(t, PoolConfig{Identity: newIdentityStore(t, "s2", "a")})
		if _, err := Call(t.Context(), pool, addr, echo, &testMessage{ID: 3}); err != nil {
			t.Fatal(err)
		}
		if err := server.Join(cluster, true); err != nil {
			t.Fatal(err)
		}
		if _, err := Call(t.Context(), pool, addr, echo, &testMessage{ID: 3}); (err == nil) != want {
			t.Errorf("call from cluster a after the server joined %s: %v, want success %v", cluster, err, want)
		}
	}
}

// TestOtherDatacenter has a server of datacenter dc2, which belongs to another cluster.
func TestOtherDatacenter(t *testing.T) {
	m, _ := startMux(t, MuxConfig{Identity: newIdentityStore(t, "s1", "b"), Datacenter: "dc2"})
	serversOnly := echo
	serversOnly.Name, serversOnly.Callers = "secret", Servers
	s, err := NewServer(ServerConfig{Listener: m.GRPCListener()}, Handle(echo, echoHandler), Handle(serversOnly, echoHandler))
	if err != nil {
		t.Fatal(err)
	}
	startComponent(t, s.Run)
	addr := m.cfg.Listener.Addr().String()
	pool := newPool(t, PoolConfig{Identity: newIdentityStore(t, "s2", "a")})
	for _, c := range []struct {
		name string
		pool *Pool
		call Method[testMessage, testMessage]
		kind failure.Kind // Internal is success
	}{
		{"the caller takes it for a server of its own", pool, echo, failure.Unavailable},
		{"the caller names the datacenter", pool.ForDatacenter("dc2"), echo, failure.Internal},
		{"the caller has a client's rights", pool.ForDatacenter("dc2"), serversOnly, failure.PermissionDenied},
		{"the caller names another datacenter", pool.ForDatacenter("dc3"), echo, failure.Unavailable},
	} {
		if _, err := Call(t.Context(), c.pool, addr, c.call, &testMessage{ID: 3}); failure.KindOf(err) != c.kind {
			t.Errorf("%s: %v, want the kind %s", c.name, err, c.kind)
		}
	}
}

// A version without hellos closes a connection whose first byte it does not know.
func TestOlderServerIsDialedWithoutAHello(t *testing.T) {
	ln := listenLoopback(t)
	defer ln.Close()
	first := make(chan byte, 2)
	go func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			b, err := readFirstByte(c)
			if err != nil || b != firstByteRaft {
				c.Close()
			}
			first <- b
		}
	}()
	_, layer := startSharedPort(t, newIdentityStore(t, "s2", ""))
	c, err := layer.Dial(raft.ServerAddress("s1@"+ln.Addr().String()), time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if a, b := <-first, <-first; a != firstByteHello || b != firstByteRaft {
		t.Errorf("connections began with 0x%02x and 0x%02x, want a hello and then Raft's byte", a, b)
	}
	_, strict := startSharedPort(t, newIdentityStore(t, "s2", "a"))
	if c, err := strict.Dial(raft.ServerAddress("s1@"+ln.Addr().String()), time.Minute); err == nil {
		c.Close()
		t.Error("a server of an upgraded cluster connected without a hello")
	}
}
