package rpc

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/ctl-sh/ctl/internal/cluster/identity"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// member returns the identity of a server in memory; cluster may be empty.
func member(t testing.TB, server, cluster string) *identity.Store {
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

// servedBy starts a shared port. gRPC serves the method echo, Raft's part accepts connections.
func servedBy(t testing.TB, id Identity) (addr string, layer *RaftLayer[raft.ServerAddress]) {
	t.Helper()
	m, _ := startMux(t, MuxConfig{Identity: id})
	s, err := NewServer(ServerConfig{Listener: m.GRPC()}, Handle(echo, echoHandler))
	if err != nil {
		t.Fatal(err)
	}
	run(t, s.Run)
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
		want          string // server dialled for Raft
		calls, toRaft bool
	}{
		{"one cluster", member(t, "s1", "a"), member(t, "s2", "a"), "s1", true, true},
		{"another server took the address", member(t, "s9", "a"), member(t, "s2", "a"), "s1", true, false},
		{"another cluster took the address", member(t, "s1", "b"), member(t, "s2", "a"), "s1", false, false},
		{"a new server", member(t, "s1", ""), member(t, "s2", "a"), "s1", true, true},
		{"an older version there", nil, member(t, "s2", ""), "s1", true, true},
		{"an older version here, before the upgrade ends", member(t, "s1", ""), nil, "s1", true, true},
		{"an older client here, after the upgrade", member(t, "s1", "a"), nil, "s1", true, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			addr, _ := servedBy(t, c.there)
			_, err := Call(t.Context(), newPool(t, PoolConfig{Identity: c.here}), addr, echo, &note{ID: 3})
			if (err == nil) != c.calls {
				t.Errorf("call: %v, want answered %v", err, c.calls)
			}
			// An older version closes a connection with a hello: see the test below.
			_, from := servedBy(t, c.here)
			conn, err := from.Dial(raft.ServerAddress(c.want+"@"+addr), time.Minute)
			if err == nil {
				defer conn.Close()
				_, err = firstByte(conn)
			}
			if (err == nil) != c.toRaft {
				t.Errorf("raft: %v, want connected %v", err, c.toRaft)
			}
			var refused *RefusedError
			if err != nil && c.here != nil && (!errors.As(err, &refused) || !failure.Is(err, failure.Conflict)) {
				t.Errorf("raft: %v, want the other side's reason", err)
			}
		})
	}
}

func TestNewServerKeepsOnlyTheCallersOfItsCluster(t *testing.T) {
	for cluster, want := range map[string]bool{"a": true, "b": false} {
		server := member(t, "s1", "")
		addr, _ := servedBy(t, server)
		pool := newPool(t, PoolConfig{Identity: member(t, "s2", "a")})
		if _, err := Call(t.Context(), pool, addr, echo, &note{ID: 3}); err != nil {
			t.Fatal(err)
		}
		if err := server.Join(cluster, true); err != nil {
			t.Fatal(err)
		}
		if _, err := Call(t.Context(), pool, addr, echo, &note{ID: 3}); (err == nil) != want {
			t.Errorf("call from cluster a after the server joined %s: %v, want success %v", cluster, err, want)
		}
	}
}

// TestOtherDatacenter has a server of datacenter dc2, which belongs to another cluster.
func TestOtherDatacenter(t *testing.T) {
	m, _ := startMux(t, MuxConfig{Identity: member(t, "s1", "b"), Datacenter: "dc2"})
	serversOnly := echo
	serversOnly.Name, serversOnly.Callers = "secret", Servers
	s, err := NewServer(ServerConfig{Listener: m.GRPC()}, Handle(echo, echoHandler), Handle(serversOnly, echoHandler))
	if err != nil {
		t.Fatal(err)
	}
	run(t, s.Run)
	addr := m.cfg.Listener.Addr().String()
	pool := newPool(t, PoolConfig{Identity: member(t, "s2", "a")})
	for _, c := range []struct {
		name string
		pool *Pool
		call Method[note, note]
		kind failure.Kind // Internal is success
	}{
		{"the caller takes it for a server of its own", pool, echo, failure.Unavailable},
		{"the caller names the datacenter", pool.Datacenter("dc2"), echo, failure.Internal},
		{"the caller has a client's rights", pool.Datacenter("dc2"), serversOnly, failure.PermissionDenied},
		{"the caller names another datacenter", pool.Datacenter("dc3"), echo, failure.Unavailable},
	} {
		if _, err := Call(t.Context(), c.pool, addr, c.call, &note{ID: 3}); failure.KindOf(err) != c.kind {
			t.Errorf("%s: %v, want the kind %s", c.name, err, c.kind)
		}
	}
}

// A version without hellos closes a connection whose first byte it does not know.
func TestOlderServerIsDialledWithoutAHello(t *testing.T) {
	ln := listen(t)
	defer ln.Close()
	first := make(chan byte, 2)
	go func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			b, err := firstByte(c)
			if err != nil || b != firstByteRaft {
				c.Close()
			}
			first <- b
		}
	}()
	_, layer := servedBy(t, member(t, "s2", ""))
	c, err := layer.Dial(raft.ServerAddress("s1@"+ln.Addr().String()), time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if a, b := <-first, <-first; a != firstByteHello || b != firstByteRaft {
		t.Errorf("connections began with 0x%02x and 0x%02x, want a hello and then Raft's byte", a, b)
	}
	_, strict := servedBy(t, member(t, "s2", "a"))
	if c, err := strict.Dial(raft.ServerAddress("s1@"+ln.Addr().String()), time.Minute); err == nil {
		c.Close()
		t.Error("a server of an upgraded cluster connected without a hello")
	}
}
