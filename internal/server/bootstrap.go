package server

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/consensus"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/cluster/identity"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// Bootstrap timeouts and intervals.
const (
	// promiseTTL is how long a promise is valid: longer than querying all servers takes, but short, because a proposer
	// that died blocks other proposals for this time.
	promiseTTL = 5 * time.Second
	rpcTimeout = 2 * time.Second
	// bootstrapInterval is the minimum time between bootstrap attempts.
	bootstrapInterval = 500 * time.Millisecond
	// unreachableTimeout is how long unreachable addresses and servers delay a new cluster. A longer time delays the
	// first start of a server whose configuration lists dead hosts. A shorter one makes a second cluster more likely if
	// the hosts of the first one start slowly.
	unreachableTimeout = 10 * time.Second
)

// bootstrapper creates a new cluster, unless one exists already.
//
// First, every join address and every alive server must have responded that there is no cluster. Then the server with
// the lowest ID, among those with the same bootstrap_expect, proposes a configuration and requests a promise from each
// of its servers. With bootstrap_expect 1 the configuration contains only the proposer; as the leader, it adds the
// other servers later.
//
// A server gives one promise at a time, and none once it belongs to a cluster. Only the proposer bootstraps the
// cluster, and only if all servers have promised. Two proposals with a common server can therefore not both succeed,
// even if the proposers know different servers.
type bootstrapper struct {
	id     string // this server's Raft ID
	dc     string
	expect int
	format uint64 // newest log format that this version supports
	log    *slog.Logger
	// readReplica is Config.ReadReplica.
	readReplica bool
	// identity stores the promises and the cluster ID.
	identity *identity.Store
	// Server callbacks, which tests replace.
	raftRunning func() bool // false while Raft starts and hasState is not valid yet
	hasState    func() bool
	bootstrap   func([]consensus.Server) error
	// checkClusterEmpty fails if this server's cluster must be kept.
	checkClusterEmpty func() error
	servers           func() ([]gossip.Server, <-chan struct{})
	// unreachableAddresses tries to join all configured addresses and returns those at which no alive member responds.
	unreachableAddresses func(ctx context.Context) []string
	sendRequest          func(ctx context.Context, addr string, req *bootstrapRequest) (*bootstrapResponse, error)
}

// appendUnconfirmedServers adds the servers that only gossip reports, without their IDs and bootstrap_expect. They
// never become candidates, but they may be real and belong to a cluster, so they can delay a new one.
func appendUnconfirmedServers(known, unconfirmed []gossip.Server) []gossip.Server {
	for _, s := range unconfirmed {
		s.RaftID, s.Expect, s.Bootstrap = "", 0, false
		known = append(known, s)
	}
	return known
}

// run bootstraps the cluster, or returns once this server belongs to one.
func (b *bootstrapper) run(ctx context.Context) error {
	start := time.Now()
	id := identity.NewClusterID()
	for logged := ""; ; {
		missing := b.unreachableAddresses(ctx) // before servers, because it may find some
		servers, changed := b.servers()
		if b.hasState() {
			return nil
		}
		candidates, waitReason := b.selectFoundingServers(servers)
		if waitReason == "" {
			waitReason = b.probeForExistingCluster(ctx, missing, servers, time.Since(start) >= unreachableTimeout)
		}
		if waitReason == "" && isClosed(changed) {
			continue // a new server may have to be queried first
		}
		if waitReason == "" {
			var err error
			if waitReason, err = b.proposeCluster(ctx, id, candidates); err != nil {
				return err
			}
		}
		if waitReason != logged {
			b.log.Info("waiting to bootstrap", "reason", waitReason, "expect", b.expect, "servers", len(candidates))
			logged = waitReason
		}
		backoff.SleepUntilSignal(ctx, changed, bootstrapInterval+rand.N(bootstrapInterval))
		if ctx.Err() != nil {
			return nil
		}
	}
}

// selectFoundingServers returns the servers that can create the cluster together, lowest ID first, or the reason why
// they cannot yet.
func (b *bootstrapper) selectFoundingServers(servers []gossip.Server) (founders []gossip.Server, waitReason string) {
	if id := b.identity.Get(); id.Cluster != "" && !id.Founding {
		return nil, fmt.Sprintf("this server joined cluster %s and is waiting for the leader to replicate the log", identity.ShortClusterID(id.Cluster))
	}
	tooFew := "not enough servers yet"
	for _, s := range servers {
		expect := s.Expect
		if s.Bootstrap {
			expect = 1
		}
		switch {
		case s.Datacenter != b.dc || s.Status != gossip.StatusAlive:
		case s.ClusterID != "" && s.RaftID != b.id:
			return nil, fmt.Sprintf("server %s belongs to cluster %s, whose leader will add this server", s.Name, identity.ShortClusterID(s.ClusterID))
		case s.NonVoter:
			tooFew += fmt.Sprintf("; %s is a read replica and does not count toward bootstrap_expect", s.Name)
		case expect == 0:
			// It does not participate in bootstrapping: the leader adds it later.
		case expect == b.expect:
			founders = append(founders, s)
		case expect == 1:
			return nil, fmt.Sprintf("server %s has bootstrap_expect 1 and will bootstrap the cluster", s.Name)
		case b.expect > 1:
			return nil, fmt.Sprintf("server %s has bootstrap_expect %d, but this server has %d; set the same value on all servers", s.Name, expect, b.expect)
		}
	}
	slices.SortFunc(founders, func(x, y gossip.Server) int { return cmp.Compare(x.RaftID, y.RaftID) })
	if len(founders) < b.expect {
		return founders, tooFew
	}
	return founders, ""
}

// maxLoggedAddresses is the maximum number of unreachable addresses that the wait reason lists. Each join attempt is
// logged separately.
const maxLoggedAddresses = 10

// probeForExistingCluster returns why a cluster may exist already, or "". If ignoreUnreachable is true, addresses and
// servers that do not respond are ignored.
func (b *bootstrapper) probeForExistingCluster(ctx context.Context, unreachable []string, servers []gossip.Server, ignoreUnreachable bool) (waitReason string) {
	if len(unreachable) > 0 && !ignoreUnreachable {
		names := strings.Join(unreachable, ", ")
		if len(unreachable) > maxLoggedAddresses {
			names = fmt.Sprintf("one of %d addresses", len(unreachable))
		}
		return fmt.Sprintf("%s did not respond and may belong to an existing cluster; a new cluster will be bootstrapped %v after startup", names, unreachableTimeout)
	}
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	reasons := make([]string, len(servers))
	var wg sync.WaitGroup
	for i, s := range servers {
		if s.RaftID == b.id || s.Datacenter != b.dc || s.Status != gossip.StatusAlive {
			continue
		}
		wg.Go(func() {
			resp, err := b.sendRequest(ctx, s.Addr, &bootstrapRequest{Proposer: b.id})
			switch {
			case err != nil && !ignoreUnreachable:
				reasons[i] = fmt.Sprintf("server %s is not responding and may belong to an existing cluster: %v", s.Name, err)
			case err == nil && resp.Starting && !ignoreUnreachable:
				reasons[i] = fmt.Sprintf("server %s is still starting and may belong to an existing cluster", s.Name)
			case err == nil && resp.HasState:
				reasons[i] = fmt.Sprintf("server %s already belongs to a cluster, whose leader will add this server", s.Name)
			case err == nil && !resp.Starting && s.RaftID == "":
				reasons[i] = fmt.Sprintf("server %s has not confirmed its ID yet", s.Name)
			}
		})
	}
	wg.Wait()
	return cmp.Or(reasons...)
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// proposeCluster requests a promise from every candidate and bootstraps the cluster if all give it. Otherwise it
// returns what prevented it.
func (b *bootstrapper) proposeCluster(ctx context.Context, clusterID string, candidates []gossip.Server) (waitReason string, err error) {
	if candidates[0].RaftID != b.id {
		return fmt.Sprintf("server %s has the lowest ID and will bootstrap the cluster", candidates[0].Name), nil
	}
	req := &bootstrapRequest{Proposer: b.id, Cluster: clusterID}
	var voters []consensus.Server
	for _, s := range candidates {
		req.Servers = append(req.Servers, s.RaftID)
		if b.expect > 1 || s.RaftID == b.id {
			voters = append(voters, consensus.Server{ID: s.RaftID, Address: s.Addr, Voter: true})
		}
	}
	start := time.Now()
	if local := b.handleProposal(req); !local.Promised {
		return local.Reason, nil
	}
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	rejections := make([]string, len(candidates))
	formats := make([]uint64, len(candidates))
	formats[0] = b.format
	var wg sync.WaitGroup
	for i, s := range candidates[1:] {
		wg.Go(func() {
			resp, err := b.sendRequest(ctx, s.Addr, req)
			switch {
			case err != nil:
				rejections[i] = fmt.Sprintf("server %s is not responding: %v", s.Name, err)
			case resp.HasState:
				rejections[i] = fmt.Sprintf("server %s already belongs to a cluster, whose leader will add this server", s.Name)
			case !resp.Promised:
				rejections[i] = fmt.Sprintf("server %s: %s", s.Name, resp.Reason)
			default:
				formats[i+1] = resp.Format
			}
		})
	}
	wg.Wait()
	if rejection := cmp.Or(rejections...); rejection != "" {
		return rejection, nil
	}
	if time.Since(start) >= promiseTTL/2 {
		return "the other servers' agreement to bootstrap has expired", nil // this process was suspended
	}
	if slices.Min(formats) == 0 {
		clusterID = "" // an older server does not support cluster IDs
	}
	if err := b.createCluster(clusterID, voters); err != nil {
		return "", fmt.Errorf("bootstrap the cluster: %w", err)
	}
	b.log.Info("bootstrapped the cluster", "cluster", clusterID, "servers", strings.Join(req.Servers, ","))
	return "waiting for this server to become leader", nil
}

// createCluster writes the first Raft configuration. It first records in the identity that this server is creating a
// cluster, so that a crash in between does not leave a log without a cluster ID.
func (b *bootstrapper) createCluster(clusterID string, voters []consensus.Server) error {
	if err := b.identity.BeginCluster(clusterID); err != nil {
		return err
	}
	if err := b.bootstrap(voters); err != nil {
		return err
	}
	return b.identity.ConfirmCluster()
}

// handleProposal accepts or rejects a bootstrap proposal. A proposal without servers only queries whether this server
// belongs to a cluster.
func (b *bootstrapper) handleProposal(req *bootstrapRequest) *bootstrapResponse {
	if !b.raftRunning() {
		return &bootstrapResponse{Reason: "still starting", Starting: true}
	}
	if b.hasState() {
		return &bootstrapResponse{HasState: true, Keep: b.checkClusterEmpty() != nil, Format: b.format}
	}
	if len(req.Servers) == 0 {
		return &bootstrapResponse{Format: b.format}
	}
	if !slices.Contains(req.Servers, b.id) {
		return &bootstrapResponse{Reason: "not included in the bootstrap proposal"}
	}
	if b.readReplica { // it has restarted since the proposer last probed it
		return &bootstrapResponse{Reason: "a read replica cannot bootstrap a cluster"}
	}
	// Older versions send no cluster ID.
	if err := b.identity.ReserveForCluster(cmp.Or(req.Cluster, "of server "+req.Proposer), promiseTTL); err != nil {
		return &bootstrapResponse{Reason: err.Error()}
	}
	return &bootstrapResponse{Promised: true, Format: b.format}
}
