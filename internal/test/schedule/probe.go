package schedule

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/ctl-sh/ctl/internal/test/workload"
)

// poll is the shortest pause between two probes.
const poll = 250 * time.Millisecond

// prober asks the servers of a cluster for its state, over their HTTP API. Its
// requests are no part of the clients' history.
type prober struct {
	ctx     context.Context // of the schedule
	cluster *group
	clock   func() time.Duration
	// calm is for how long all members must stay unchanged to have settled.
	calm time.Duration
}

// of returns a prober of another cluster.
func (p *prober) of(cluster *group) *prober {
	other := *p
	other.cluster = cluster
	return &other
}

// request sends a request without a body to a server.
func (p *prober) request(s *Server, timeout time.Duration, method, path string) (workload.Response, error) {
	ctx, cancel := context.WithTimeout(p.ctx, timeout)
	defer cancel()
	return p.cluster.Request(ctx, s.Slot, method, path, "")
}

// ask reads JSON from a server, and reports whether the request succeeded.
func (p *prober) ask(s *Server, path string, into any) bool {
	a, err := p.request(s, 5*time.Second, http.MethodGet, path)
	return err == nil && a.Status == http.StatusOK && json.Unmarshal(a.Body, into) == nil
}

// client returns a client of a server. Its id is that of no worker.
func (p *prober) client(s *Server) *workload.Client {
	return &workload.Client{Cluster: p.cluster, ID: 100 + s.Slot, Server: s.Slot, Clock: p.clock}
}

// put writes a key that no check reads, and reports whether the write was acknowledged.
func (p *prober) put(s *Server, key, value string) bool {
	op := p.client(s).Put(p.ctx, key, value)
	return op.Outcome == workload.Done && op.Swapped
}

// await polls a condition, and reports whether it held within bound.
func (p *prober) await(bound time.Duration, condition func() bool) bool {
	pause := poll
	for end := time.Now().Add(bound); ; time.Sleep(pause) {
		if condition() {
			return true
		}
		if time.Now().After(end) || p.ctx.Err() != nil {
			return false
		}
		pause = min(pause*5/4, max(poll, p.calm/3))
	}
}

// leader returns the server that most of the running servers name as the leader, or nil.
func (p *prober) leader() *Server {
	votes := map[string]int{}
	list := p.cluster.running()
	for _, s := range list {
		var addr string
		if p.ask(s, "/v1/status/leader", &addr) {
			votes[addr]++
		}
	}
	for _, s := range list {
		if votes[s.raftAddr()] > len(list)/2 {
			return s
		}
	}
	return nil
}

// peer is a server in the Raft configuration.
type peer struct {
	ID, Address string
	Voter       bool
}

// peers returns the Raft configuration that a server has.
func (p *prober) peers(s *Server) ([]peer, bool) {
	var conf struct{ Servers []peer }
	ok := p.ask(s, "/v1/operator/raft/configuration?stale", &conf)
	return conf.Servers, ok && len(conf.Servers) > 0
}

// voters returns the number of voters in the leader's configuration, 0 without a leader.
func (p *prober) voters() int {
	leader := p.leader()
	if leader == nil {
		return 0
	}
	peers, _ := p.peers(leader)
	return len(slices.DeleteFunc(peers, func(p peer) bool { return !p.Voter }))
}

// raftID returns the current Raft id of the server at a Raft address, or "" without an
// answer. A server that lost its log has a new id.
func (p *prober) raftID(addr string) string {
	for _, s := range p.cluster.running() {
		var self struct {
			Member struct{ Tags map[string]string }
		}
		if s.raftAddr() == addr && p.ask(s, "/v1/agent/self", &self) {
			return cmp.Or(self.Member.Tags["raft_id"], self.Member.Tags["id"])
		}
	}
	return ""
}

// caughtUp reports whether the server at a Raft address has the newest write.
func (p *prober) caughtUp(addr string) bool {
	for _, s := range p.cluster.running() {
		if s.raftAddr() != addr {
			continue
		}
		value := p.clock().String()
		leader := p.leader()
		if leader == nil || !p.put(leader, "probe/caught-up", value) {
			return false
		}
		time.Sleep(poll)
		got, _, err := p.client(s).Read(p.ctx, "probe/caught-up", "stale")
		return err == nil && got["probe/caught-up"].Value == value
	}
	return false
}

// othersCaughtUp reports whether every server but one has the newest write.
func (p *prober) othersCaughtUp(but *Server) bool {
	for _, s := range p.cluster.servers() {
		if s != but && !p.caughtUp(s.raftAddr()) {
			return false
		}
	}
	return true
}

// serving reports whether every server accepts a write.
func (p *prober) serving() bool {
	for _, s := range p.cluster.servers() {
		if !p.put(s, "probe/"+s.Name, p.clock().String()) {
			return false
		}
	}
	return true
}

// whole returns nil when every server has exactly the cluster's servers as voters.
func (p *prober) whole() error {
	for _, s := range p.cluster.servers() {
		peers, ok := p.peers(s)
		if !ok {
			return fmt.Errorf("%s does not return its peers", s.Name)
		}
		want := map[string]bool{}
		for _, other := range p.cluster.servers() {
			want[other.raftAddr()] = true
		}
		for _, p := range peers {
			if !p.Voter || !want[p.Address] {
				return fmt.Errorf("%s has the peer %+v; servers: %v", s.Name, p, want)
			}
			delete(want, p.Address)
		}
		if len(want) > 0 {
			return fmt.Errorf("%s does not have the peers %v", s.Name, want)
		}
	}
	return nil
}

// allBelong reports whether every server has data of its cluster. One without data
// belongs to none yet, and may correctly join any.
func (p *prober) allBelong() bool {
	for _, s := range p.cluster.servers() {
		if _, belongs := p.peers(s); !belongs {
			return false
		}
	}
	return true
}

// settled waits until every server accepts writes and the voters are the cluster's
// servers, and stay so: autopilot removes a server that was down for seconds even
// when it has just returned, and adds it again.
func (p *prober) settled(bound time.Duration) (err error) {
	since := time.Now()
	p.await(bound+p.calm, func() bool {
		if !p.serving() {
			err = errors.New(p.describe())
		} else {
			err = p.whole()
		}
		if err != nil {
			since = time.Now()
		}
		return time.Since(since) >= p.calm
	})
	return err
}

// describe returns the state of each server as text, for a violation.
func (p *prober) describe() string {
	var text string
	for _, s := range p.cluster.servers() {
		var leader string
		answers := p.ask(s, "/v1/status/leader", &leader)
		peers, _ := p.peers(s)
		var members []struct {
			Name   string
			Status int // as serf counts: 1 alive, 2 leaving, 3 left, 4 failed
		}
		p.ask(s, "/v1/agent/members", &members)
		text += fmt.Sprintf("; %s at %v answers %t, leader %q, peers %v, members %v",
			s.Name, s.Addr, answers, leader, peers, members)
	}
	return "not every server takes a write" + text
}
