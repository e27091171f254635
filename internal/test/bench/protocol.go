package bench

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"path/filepath"
	"slices"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/test/bench/etcd"
	"github.com/ctl-sh/ctl/internal/test/bench/load"
)

// Kind is the system being measured. Each kind also runs the scenarios of the kinds after it.
type Kind int

// The systems that can be measured.
const (
	Ctl    Kind = iota // any version of ctl
	Consul             // has the API of ctl, without its additions and statistics
	Etcd               // has only KV, and neither client agents nor a dev mode
)

// String returns the system's name.
func (k Kind) String() string { return [...]string{Ctl: "ctl", Consul: "Consul", Etcd: "etcd"}[k] }

// protocol starts the servers of one Kind, and reads and writes their keys.
type protocol interface {
	// serverSpec returns the specification of a server that corresponds to the agent s.
	serverSpec(s agentproc.Spec) agentproc.Spec
	dial(address string, until time.Time) (load.Session, error)
	// appendPut, appendGet and appendList append a request to buf. mode is "default", "consistent" or "stale".
	appendPut(buf []byte, address, key string, client, n int) []byte
	appendGet(buf []byte, address, key, mode string) []byte
	appendList(buf []byte, address, prefix string) []byte
	// isLeader reports whether server i is the leader.
	isLeader(ctx context.Context, a *agentSet, i int) bool
	// writeRetryTimeout is the time after which a write is sent again while a cluster has no leader.
	writeRetryTimeout() time.Duration
}

func (k Kind) newProtocol() protocol {
	if k == Etcd {
		return etcdProtocol{}
	}
	return httpProtocol{}
}

// httpProtocol is the protocol of ctl and Consul.
type httpProtocol struct{}

func (httpProtocol) serverSpec(s agentproc.Spec) agentproc.Spec { return s }

func (httpProtocol) dial(address string, until time.Time) (load.Session, error) {
	return load.DialSession(address, until)
}

func (httpProtocol) appendPut(buf []byte, address, key string, client, n int) []byte {
	return load.AppendPutKey(buf, address, key, client, n, valueBytes)
}

func (httpProtocol) appendGet(buf []byte, address, key, mode string) []byte {
	if mode == "default" {
		return load.AppendGet(buf, address, "/v1/kv/"+key)
	}
	return load.AppendGet(buf, address, "/v1/kv/"+key+"?"+mode)
}

func (httpProtocol) appendList(buf []byte, address, prefix string) []byte {
	return load.AppendGet(buf, address, "/v1/kv/"+prefix+"?recurse")
}

func (httpProtocol) isLeader(ctx context.Context, a *agentSet, i int) bool {
	var address string
	if err := a.getJSON(ctx, i, "/v1/status/leader", &address); err != nil {
		return false
	}
	host, _, _ := net.SplitHostPort(address) // an empty address matches no server
	return host == a.procs[i].Spec.Bind
}

// An agent holds a write until there is a leader.
func (httpProtocol) writeRetryTimeout() time.Duration { return 5 * time.Second }

// etcdProtocol is the protocol of etcd. Its API listens at the address of an agent's HTTP API.
type etcdProtocol struct{}

func (etcdProtocol) serverSpec(s agentproc.Spec) agentproc.Spec {
	members := s.Join
	if !slices.Contains(members, s.Bind) {
		members = []string{s.Bind}
	}
	s.Args = etcd.ServerArgs(filepath.Join(s.Dir, "data"), s.HTTPAddr(), s.Bind, members)
	return s
}

func (etcdProtocol) dial(address string, until time.Time) (load.Session, error) {
	return etcd.Dial(address, until)
}

func (etcdProtocol) appendPut(buf []byte, _, key string, client, n int) []byte {
	var value [valueBytes]byte
	return etcd.AppendPut(buf, key, load.AppendValue(value[:0], client, n, valueBytes))
}

func (etcdProtocol) appendGet(buf []byte, _, key, mode string) []byte {
	return etcd.AppendGet(buf, key, mode == "stale")
}

func (etcdProtocol) appendList(buf []byte, _, prefix string) []byte {
	return etcd.AppendList(buf, prefix)
}

func (etcdProtocol) isLeader(_ context.Context, a *agentSet, i int) bool {
	c, err := etcd.Dial(a.procs[i].Spec.HTTPAddr(), time.Now().Add(30*time.Second))
	if err != nil {
		return false
	}
	defer c.Close()
	leads, err := c.IsLeader()
	return err == nil && leads
}

// etcd loses a write that it has sent to a dead leader, and reports that only after seconds.
func (etcdProtocol) writeRetryTimeout() time.Duration { return 200 * time.Millisecond }

// awaitWrite waits until a process acknowledges a write of the key bench/ready.
func awaitWrite(ctx context.Context, k Kind, p *agentproc.Process, bound time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, bound)
	defer cancel()
	return p.Await(ctx, time.Millisecond, func(context.Context) bool {
		return writeKey(k, p.Spec.HTTPAddr(), "bench/ready", k.newProtocol().writeRetryTimeout()) == nil
	})
}

// writeKey writes a new value to a key, on a new connection.
func writeKey(k Kind, address, key string, bound time.Duration) error {
	p := k.newProtocol()
	s, err := p.dial(address, time.Now().Add(bound))
	if err != nil {
		return err
	}
	defer s.Close()
	if problem, _ := s.Try(p.appendPut(nil, address, key, 0, int(rand.Int32()))); problem != "" {
		return fmt.Errorf("write %s at %s: %s", key, address, problem)
	}
	return nil
}
