package compromised

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/tinylib/msgp/msgp"

	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/pki/tlsconf"
)

// The protocol bytes in a hello, and a hello's first byte.
const (
	protocolRaft    = 0x01
	helloFirstByte  = 0x02
	protocolReverse = 0x03
	protocolGRPC    = 'P'
)

// rpcAttacker uses the cluster port with the secrets of a client host, and records everything that it receives.
type rpcAttacker struct {
	*cluster
	credentials

	mu   sync.Mutex
	seen bytes.Buffer
}

func (c *cluster) rpcAttacker() *rpcAttacker {
	return &rpcAttacker{cluster: c, credentials: c.credentials(attackerNode)}
}

func (a *rpcAttacker) record(received ...any) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, r := range received {
		fmt.Fprintf(&a.seen, "%s\n", r)
	}
}

// checkNoSecretsReceived fails the test if the attacker has received any of the secrets, which are keyed by
// description.
func (a *rpcAttacker) checkNoSecretsReceived(secrets map[string]string) {
	a.t.Helper()
	a.mu.Lock()
	defer a.mu.Unlock()
	for what, secret := range secrets {
		if at := bytes.Index(a.seen.Bytes(), []byte(secret)); at >= 0 {
			a.t.Errorf("the attacker saw %s: %q", what, a.seen.Bytes()[max(0, at-300):at+len(secret)])
		}
	}
}

func (c *cluster) rpcAddr(node string) string { return c.hosts[node].ip + ":8300" }

// dial opens a TLS connection that announces a protocol.
func (a *rpcAttacker) dial(ctx context.Context, addr, protocol string) (net.Conn, error) {
	conf := &tls.Config{
		InsecureSkipVerify: true,
		NextProtos:         []string{protocol},
		Certificates:       []tls.Certificate{a.certificate},
	}
	return (&tls.Dialer{Config: conf}).DialContext(ctx, "tcp", addr)
}

// dialWithHello sends a hello for a protocol with any claims. It returns the connection if the server accepts the
// hello.
func (a *rpcAttacker) dialWithHello(ctx context.Context, addr, protocol string, protocolByte byte, claims map[string]any) (net.Conn, error) {
	conn, err := a.dial(ctx, addr, protocol)
	if err != nil {
		return nil, err
	}
	hello := map[string]any{"speaks": protocolByte}
	maps.Copy(hello, claims)
	if err := a.exchangeHello(conn, hello); err != nil {
		conn.Close()
		return nil, err
	}
	return conn, nil
}

func (a *rpcAttacker) exchangeHello(conn net.Conn, hello map[string]any) error {
	text, err := json.Marshal(hello)
	if err != nil {
		return err
	}
	if err := conn.SetDeadline(time.Now().Add(timeout)); err != nil {
		return err
	}
	size := uint16(len(text))
	if _, err := conn.Write(append(binary.BigEndian.AppendUint16([]byte{helloFirstByte}, size), text...)); err != nil {
		return err
	}
	if err := binary.Read(conn, binary.BigEndian, &size); err != nil {
		return err
	}
	text = make([]byte, size)
	if _, err := io.ReadFull(conn, text); err != nil {
		return err
	}
	a.record(text)
	var response struct{ Refused string }
	if err := json.Unmarshal(text, &response); err != nil {
		return err
	}
	if response.Refused != "" {
		return errors.New(response.Refused)
	}
	return conn.SetDeadline(time.Time{})
}

// newPool returns a connection pool whose hello has these claims. With nil it sends no hello, like the first versions.
func (a *rpcAttacker) newPool(claims map[string]any) *rpc.Pool {
	pool := rpc.NewPool(rpc.PoolConfig{DialTimeout: timeout, Dial: func(ctx context.Context, addr string) (net.Conn, error) {
		if claims == nil {
			return a.dial(ctx, addr, tlsconf.ProtocolRPC)
		}
		return a.dialWithHello(ctx, addr, tlsconf.ProtocolRPC, protocolGRPC, claims)
	}})
	a.t.Cleanup(func() { pool.Close() })
	return pool
}

// forwardHTTP sends an HTTP request over RPC.
func (a *rpcAttacker) forwardHTTP(pool *rpc.Pool, server string, req *httpapi.WireRequest) *httpapi.WireResponse {
	a.t.Helper()
	ctx, cancel := context.WithTimeout(a.t.Context(), timeout)
	defer cancel()
	method := rpc.Method[httpapi.WireRequest, httpapi.WireResponse]{Name: "http.forward"}
	resp, err := rpc.Call(ctx, pool, a.rpcAddr(server), method, req)
	if err != nil {
		a.t.Fatalf("%s %s: %v", req.Method, req.Path, err)
	}
	a.record(resp.Header, resp.Body)
	return resp
}

// forgedIdentities returns what the attacker claims in a hello, by description.
func (c *cluster) forgedIdentities() map[string]map[string]any {
	c.t.Helper()
	tags := map[string]map[string]string{} // every client host knows them from gossip
	for _, m := range c.members("s1") {
		tags[m.Name] = m.Tags
	}
	var raftID string
	for _, s := range c.raftServers() {
		if strings.HasPrefix(s.ID, tags["s2"]["id"]) {
			raftID = s.ID
		}
	}
	return map[string]map[string]any{
		"no hello":                       nil,
		"a server":                       {"server": raftID, "cluster": tags["s2"]["cluster"], "strict": true, "node": "s2"},
		"a server of another datacenter": {"server": raftID, "datacenter": "dc1"},
		"another client agent":           {"node": victimNode, "node_id": tags[victimNode]["id"], "gossip": c.hosts[victimNode].ip + ":8301"},
	}
}

// rawMessage is any encoded RPC message.
type rawMessage []byte

func (m *rawMessage) MarshalMsg(b []byte) ([]byte, error) { return append(b, *m...), nil }
func (m *rawMessage) Msgsize() int                        { return len(*m) }
func (m *rawMessage) UnmarshalMsg(b []byte) ([]byte, error) {
	*m = bytes.Clone(b)
	return nil, nil
}

// encodeMessage encodes the fields of a request.
func (c *cluster) encodeMessage(fields map[string]any) *rawMessage {
	c.t.Helper()
	b, err := msgp.AppendMapStrIntf(nil, fields)
	if err != nil {
		c.t.Fatal(err)
	}
	return (*rawMessage)(&b)
}
