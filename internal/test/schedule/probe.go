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

// pollInterval is the minimum interval between probes.
const pollInterval = 250 * time.Millisecond

// prober queries a cluster's servers for their state over the HTTP API. Its requests are not recorded in the clients'
// history.
type prober struct {
	ctx     context.Context // the schedule's context
	cluster *serverGroup
	clock   func() time.Duration
	// settleTime is how long membership must stay unchanged to count as stable.
	settleTime time.Duration
}

// forCluster returns a prober of another cluster.
func (p *prober) forCluster(cluster *serverGroup) *prober {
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

// getJSON reads JSON from a server, and reports whether the request succeeded.
func (p *prober) getJSON(s *Server, path string, into any) bool {
	a, err := p.request(s, 5*time.Second, http.MethodGet, path)
	return err == nil && a.Status == http.StatusOK && json.Unmarshal(a.Body, into) == nil
}

// newClient returns a client for a server. Its ID differs from that of every worker.
func (p *prober) newClient(s *Server) *workload.Client {
	return &workload.Client{Cluster: p.cluster, ID: 100 + s.Slot, Server: s.Slot, Clock: p.clock}
}

// putKey writes a key that no check reads, and reports whether the write was acknowledged.
func (p *prober) putKey(s *Server, key, value string) bool {
	op := p.newClient(s).Put(p.ctx, key, value)
	return op.Outcome == workload.Done && op.Swapped
}

// pollUntil polls a condition, and reports whether it held within bound.
func (p *prober) pollUntil(bound time.Duration, condition func() bool) bool {
	delay := pollInterval
	for deadline := time.Now().Add(bound); ; time.Sleep(delay) {
		if condition() {
			return true
		}
		if time.Now().After(deadline) || p.ctx.Err() != nil {
			return false
		}
		delay = min(delay*5/4, max(pollInterval, p.settleTime/3))
	}
}

// findLeader returns the server that most running servers report as the leader, or nil.
func (p *prober) findLeader() *Server {
	votes := map[string]int{}
	list := p.cluster.runningServers()
	for _, s := range list {
		var addr string
		if p.getJSON(s, "/v1/status/leader", &addr) {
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

// raftPeers returns the Raft configuration that a server has.
func (p *prober) raftPeers(s *Server) ([]peer, bool) {
	var conf struct{ Servers []peer }
	ok := p.getJSON(s, "/v1/operator/raft/configuration?stale", &conf)
	return conf.Servers, ok && len(conf.Servers) > 0
}

// countVoters returns the number of voters in the leader's configuration, 0 without a leader.
func (p *prober) countVoters() int {
	leader := p.findLeader()
	if leader == nil {
		return 0
	}
	peers, _ := p.raftPeers(leader)
	return len(slices.DeleteFunc(peers, func(p peer) bool { return !p.Voter }))
}

// raftID returns the current Raft ID of the server at a Raft address, or "" if it does not respond. A server that lost
// its log has a new ID.
func (p *prober) raftID(addr string) string {
	for _, s := range p.cluster.runningServers() {
		var self struct {
			Member struct{ Tags map[string]string }
		}
		if s.raftAddr() == addr && p.getJSON(s, "/v1/agent/self", &self) {
			return cmp.Or(self.Member.Tags["raft_id"], self.Member.Tags["id"])
		}
	}
	return ""
}

// isCaughtUp reports whether the server at a Raft address has the newest write.
func (p *prober) isCaughtUp(addr string) bool {
	for _, s := range p.cluster.runningServers() {
		if s.raftAddr() != addr {
			continue
		}
		value := p.clock().String()
		leader := p.findLeader()
		if leader == nil || !p.putKey(leader, "probe/caught-up", value) {
			return false
		}
		time.Sleep(pollInterval)
		got, _, err := p.newClient(s).Read(p.ctx, "probe/caught-up", "stale")
		return err == nil && got["probe/caught-up"].Value == value
	}
	return false
}

// othersCaughtUp reports whether every server other than except has the newest write.
func (p *prober) othersCaughtUp(except *Server) bool {
	for _, s := range p.cluster.allServers() {
		if s != except && !p.isCaughtUp(s.raftAddr()) {
			return false
		}
	}
	return true
}

func (p *prober) allAcceptWrites() bool {
	for _, s := range p.cluster.allServers() {
		if !p.putKey(s, "probe/"+s.Name, p.clock().String()) {
			return false
		}
	}
	return true
}

// checkVoters returns nil when every server has exactly the cluster's servers as peers, of which all but the read
// replicas are voters.
func (p *prober) checkVoters() error {
	for _, s := range p.cluster.allServers() {
		peers, ok := p.raftPeers(s)
		if !ok {
			return fmt.Errorf("%s does not return its peers", s.Name)
		}
		want := map[string]bool{} // whether the server at an address votes
		voters := p.cluster.voters()
		for _, other := range p.cluster.allServers() {
			want[other.raftAddr()] = slices.Contains(voters, other)
		}
		for _, p := range peers {
			if votes, known := want[p.Address]; !known || p.Voter != votes {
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

// allHaveRaftState reports whether every server has its cluster's data. A server without data belongs to no cluster
// yet, and may correctly join any.
func (p *prober) allHaveRaftState() bool {
	for _, s := range p.cluster.allServers() {
		if _, belongs := p.raftPeers(s); !belongs {
			return false
		}
	}
	return true
}

// awaitStable waits until every server accepts writes and the voters are the cluster's
// servers, and stay so: autopilot removes a server that was down for seconds even
// when it has just returned, and adds it again.
func (p *prober) awaitStable(bound time.Duration) (err error) {
	since := time.Now()
	p.pollUntil(bound+p.settleTime, func() bool {
		if !p.allAcceptWrites() {
			err = errors.New(p.describeServers())
		} else {
			err = p.checkVoters()
		}
		if err != nil {
			since = time.Now()
		}
		return time.Since(since) >= p.settleTime
	})
	return err
}

// describeServers returns the state of each server as text, for a violation.
func (p *prober) describeServers() string {
	var text string
	for _, s := range p.cluster.allServers() {
		var leader string
		responds := p.getJSON(s, "/v1/status/leader", &leader)
		peers, _ := p.raftPeers(s)
		var members []struct {
			Name   string
			Status int // Serf status: 1 alive, 2 leaving, 3 left, 4 failed
		}
		p.getJSON(s, "/v1/agent/members", &members)
		text += fmt.Sprintf("; %s at %v answers %t, leader %q, peers %v, members %v",
			s.Name, s.Addr, responds, leader, peers, members)
	}
	return "not every server takes a write" + text
}
