package compromised

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"crypto/tls"
	"fmt"
	"maps"
	"math"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/tinylib/msgp/msgp"

	"github.com/ctl-sh/ctl/internal/pki/tlsconf"
)

// member is a gossip member, as in /v1/agent/members.
type member struct {
	Name, Addr string
	Port       int
	Tags       map[string]string
	Status     int
}

// The values of member.Status.
const (
	statusAlive = 1
	statusLeft  = 3
)

// withTags returns a copy of m with other tags, given as pairs of name and value.
func (m member) withTags(pairs ...string) member {
	m.Tags = maps.Clone(m.Tags)
	for pair := range slices.Chunk(pairs, 2) {
		m.Tags[pair[0]] = pair[1]
	}
	return m
}

// forger sends gossip packets with the stolen key.
type forger struct {
	c    *cluster
	aead cipher.AEAD
	// clock is the incarnation and Lamport time of the next message. It grows faster than those of the real agents.
	clock uint32
	ports int // gossip ports assigned to fake members so far
}

func newForger(c *cluster) *forger {
	block, err := aes.NewCipher(c.credentials(attackerNode).gossipKey)
	if err != nil {
		c.t.Fatal(err)
	}
	aead, err := cipher.NewGCM(block)
	if err != nil {
		c.t.Fatal(err)
	}
	return &forger{c: c, aead: aead}
}

func (f *forger) nextClock() uint32 {
	if f.clock < math.MaxUint32 {
		f.clock += 1000
	}
	return f.clock
}

// send sends a memberlist message to all agents. header is its type.
func (f *forger) send(header []byte, fields map[string]any) {
	message, err := msgp.AppendMapStrIntf(header, fields)
	if err != nil {
		f.c.t.Fatal(err)
	}
	const encryptionVersion = 1
	nonce := []byte(rand.Text()[:f.aead.NonceSize()])
	packet := f.aead.Seal(append([]byte{encryptionVersion}, nonce...), nonce, message, nil)
	for _, h := range f.c.hosts {
		conn, err := net.Dial("udp", h.ip+":8301")
		if err != nil {
			f.c.t.Fatal(err)
		}
		if _, err := conn.Write(packet); err != nil {
			f.c.t.Fatal(err)
		}
		conn.Close()
	}
}

func (f *forger) sendAlive(m member) {
	const tagsMarker = 0xff
	f.send([]byte{4}, map[string]any{
		"Incarnation": f.nextClock(),
		"Node":        m.Name,
		"Addr":        []byte(net.ParseIP(m.Addr).To4()),
		"Port":        m.Port,
		"Meta":        msgp.AppendMapStrStr([]byte{tagsMarker}, m.Tags),
		"Vsn":         []byte{1, 5, 2, 2, 5, 4},
	})
}

func (f *forger) sendSuspect(name string) {
	f.send([]byte{3}, map[string]any{"Incarnation": f.nextClock(), "Node": name, "From": attackerNode})
}

func (f *forger) sendDead(name string) {
	f.send([]byte{5}, map[string]any{"Incarnation": f.nextClock(), "Node": name, "From": attackerNode})
}

// sendLeave sends Serf's leave intent. It turns a failed member into one that has left; prune also deletes it.
func (f *forger) sendLeave(name string, prune bool) {
	f.send([]byte{8, 0}, map[string]any{"LTime": f.nextClock(), "Node": name, "Prune": prune})
}

// fakeMember returns a member on the attacker's host with another member's tags and a new node ID.
func (f *forger) fakeMember(name string, like member) member {
	f.ports++
	like.Name, like.Addr, like.Port = name, f.c.hosts[attackerNode].ip, 9000+f.ports
	return like.withTags("id", fmt.Sprintf("00000000-0000-0000-0000-%012d", f.ports))
}

// forgeUntilAccepted repeats a forgery until the observer has accepted it. memberlist handles some kinds of messages
// out of order.
func (f *forger) forgeUntilAccepted(observer, name string, forge func(), accepted func(member) bool) {
	f.c.t.Helper()
	f.c.await(observer+" to accept forged gossip about "+name, func() bool {
		forge()
		return accepted(f.c.members(observer)[name])
	})
}

// awaitReconciled returns once the leader has reconciled everything forged so far. It registers a fake client as a
// marker.
func (f *forger) awaitReconciled(client member) {
	f.c.t.Helper()
	marker := f.fakeMember(fmt.Sprint("marker", f.ports), client)
	f.c.await("the leader to register "+marker.Name, func() bool {
		f.sendAlive(marker)
		var checks []any
		return f.c.getJSON("s1", "/v1/health/node/"+marker.Name, &checks) && len(checks) > 0
	})
}

// members returns the gossip members that a node knows, by name.
func (c *cluster) members(node string) map[string]member {
	var list []member
	c.getJSON(node, "/v1/agent/members", &list)
	members := map[string]member{}
	for _, m := range list {
		members[m.Name] = m
	}
	return members
}

// leaderAndFollowers returns the names of the servers, the leader first.
func (c *cluster) leaderAndFollowers() (names []string) {
	c.await("a leader", func() bool {
		var addr string
		c.getJSON("s1", "/v1/status/leader", &addr)
		i := slices.IndexFunc(serverNodes, func(name string) bool { return c.hosts[name].ip+":8300" == addr })
		if i >= 0 {
			names = slices.Concat(serverNodes[i:], serverNodes[:i])
		}
		return i >= 0
	})
	return names
}

// impersonateServer listens on the RPC port of the attacker's host with its client certificate. It counts the
// connections, and the handshakes after which an agent could have sent a token.
func (c *cluster) impersonateServer() (connections, handshakes *atomic.Int64) {
	connections, handshakes = new(atomic.Int64), new(atomic.Int64)
	ln, err := tls.Listen("tcp", c.hosts[attackerNode].ip+":8300", &tls.Config{
		MinVersion:   tls.VersionTLS12,
		Certificates: []tls.Certificate{c.credentials(attackerNode).certificate},
		NextProtos:   []string{tlsconf.ProtocolRPC, tlsconf.ProtocolRaft},
	})
	if err != nil {
		c.t.Fatal(err)
	}
	var serving sync.WaitGroup
	c.t.Cleanup(func() {
		ln.Close()
		serving.Wait()
	})
	serving.Go(func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			connections.Add(1)
			if conn.(*tls.Conn).HandshakeContext(c.t.Context()) == nil {
				handshakes.Add(1)
			}
			conn.Close()
		}
	})
	return connections, handshakes
}

// serverInstances returns the nodes of the service "consul".
func (c *cluster) serverInstances() (instances []struct{ Node, Address string }) {
	c.getJSON("s1", "/v1/catalog/service/consul", &instances)
	return instances
}

func TestClientHostAgainstGossip(t *testing.T) {
	t.Parallel()
	c := startCluster(t, nil)
	const externalID = "eeeeeeee-0000-0000-0000-000000000000"
	c.mustPut("/v1/catalog/register", `{"Node": "`+externalNode+`", "ID": "`+externalID+`", "Address": "192.0.2.200"}`)
	before, instances := c.protectedState(), c.serverInstances()
	connections, handshakes := c.impersonateServer()
	f, servers := newForger(c), c.leaderAndFollowers()
	leader, genuine := servers[0], c.members(servers[0])
	client := genuine[victimNode]
	left := func(m member) bool { return m.Status == statusLeft }
	lifecycle := func(m member) {
		f.sendAlive(m)
		f.awaitReconciled(client)
		f.sendSuspect(m.Name)
		f.sendDead(m.Name)
		f.awaitReconciled(client)
		f.sendLeave(m.Name, false)
	}

	// The steps build on each other: nothing that was forged is cleaned up.
	for _, step := range []struct {
		name  string
		forge func()
	}{
		{"invented servers", func() {
			for i := range 10 {
				f.sendAlive(f.fakeMember(fmt.Sprint("invented", i), genuine[leader]).withTags("raft_id", "", "acl_phase", "permissive"))
			}
			c.await("a connection to the invented servers", func() bool { return connections.Load() > 0 })
			lifecycle(f.fakeMember("invented", genuine[leader]).withTags("raft_id", ""))
		}},
		{"members with the Raft IDs of the servers", func() {
			for _, name := range servers {
				id := genuine[name].Tags["raft_id"]
				if id == "" {
					id = genuine[name].Tags["id"]
				}
				lifecycle(f.fakeMember("twin-"+name, genuine[name]).withTags("raft_id", id))
			}
		}},
		{"members with the name or ID of the external node", func() {
			same := f.fakeMember(externalNode, client).withTags("id", externalID)
			same.Addr = "192.0.2.200"
			for _, m := range []member{
				same,
				f.fakeMember(strings.ToUpper(externalNode), client),
				f.fakeMember("renamed", client).withTags("id", externalID),
			} {
				lifecycle(m)
			}
		}},
		{"another client fails and leaves", func() { lifecycle(client) }},
		{"servers with other tags", func() {
			for _, name := range servers {
				for _, tags := range [][]string{{"role", "node"}, {"port", "9"}, {"build", "0.0.1"}, {"raft_id", "x"}} {
					f.sendAlive(genuine[name].withTags(tags...))
					f.awaitReconciled(client)
				}
				f.sendSuspect(name)
			}
		}},
		{"all servers leave and cannot refute it", func() {
			f.clock = math.MaxUint32
			for i, name := range servers {
				for _, observer := range []string{servers[(i+1)%len(servers)], servers[(i+2)%len(servers)], victimNode} {
					f.forgeUntilAccepted(observer, name, func() {
						f.sendDead(name)
						f.sendLeave(name, false)
					}, left)
				}
			}
		}},
		{"a follower's name moves to the attacker", func() {
			moved := genuine[servers[1]]
			moved.Addr = c.hosts[attackerNode].ip
			f.forgeUntilAccepted(leader, moved.Name, func() { f.sendAlive(moved) }, func(m member) bool { return m.Addr == moved.Addr })
		}},
		{"a client takes a follower's ID and its name in another case", func() {
			thief := f.fakeMember(strings.ToUpper(servers[2]), client).withTags("id", genuine[servers[2]].Tags["id"])
			f.forgeUntilAccepted(leader, thief.Name, func() { f.sendAlive(thief) }, func(m member) bool { return m.Status == statusAlive })
		}},
	} {
		step.forge()
		f.awaitReconciled(client)
		c.checkUnchanged(before)
		if diff := cmp.Diff(instances, c.serverInstances()); diff != "" {
			t.Errorf("the service consul changed (-before +after):\n%s", diff)
		}
		if t.Failed() {
			t.Fatalf("the attack %q succeeded", step.name)
		}
	}
	if n := handshakes.Load(); n > 0 {
		t.Errorf("agents completed %d TLS handshakes with the attacker's host, want none", n)
	}
}

// TestForgedACLPhase runs a cluster whose ACL mode is replicated state, as after `ctl acl init`, and not configuration.
func TestForgedACLPhase(t *testing.T) {
	t.Parallel()
	c := startCluster(t, map[string]any{"acl": map[string]any{"enabled": false}})
	f, genuine := newForger(c), c.members(victimNode)
	anonymous := func() int {
		status, _ := c.request(victimNode, "", http.MethodGet, "/v1/agent/self", "")
		return status
	}
	// forgePhase sets the tag of all servers, and of a fake one, and checks that the client agent keeps its mode.
	forgePhase := func(phase string, want int) {
		t.Helper()
		forged := []member{f.fakeMember("invented-"+phase, genuine["s1"]).withTags("raft_id", "")}
		for _, name := range serverNodes {
			forged = append(forged, genuine[name])
		}
		for _, m := range forged {
			f.sendAlive(m.withTags("acl_phase", phase))
		}
		f.awaitReconciled(genuine[victimNode])
		if got := anonymous(); got != want {
			t.Fatalf("anonymous request after the forged phase %q: got status %d, want %d", phase, got, want)
		}
	}
	forgePhase("enforcing", http.StatusOK)

	// The servers cannot refute the highest incarnation, so gossip never reports their real phase again.
	f.clock = math.MaxUint32
	forgePhase("permissive", http.StatusOK)
	c.mustPut("/v1/ctl/acl/phase", `{"Phase": "permissive"}`)
	c.await("a management token", func() bool {
		status, _ := c.request("s1", "", http.MethodPut, "/v1/acl/bootstrap", `{"BootstrapSecret": "`+c.managementToken+`"}`)
		return status == http.StatusOK
	})
	c.mustPut("/v1/ctl/acl/phase", `{"Phase": "enforcing"}`)
	c.await("the client agent to enforce ACLs", func() bool { return anonymous() == http.StatusForbidden })
	for _, name := range serverNodes {
		if got := c.members(victimNode)[name].Tags["acl_phase"]; got != "permissive" {
			t.Errorf("the tag acl_phase of %s: got %q, want the forged one", name, got)
		}
	}
	forgePhase("permissive", http.StatusForbidden)
}
