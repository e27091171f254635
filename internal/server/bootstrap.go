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

// Times of bootstrapping.
const (
	// promiseTime is how long a promise is valid: longer than asking all servers takes, but short,
	// because a proposer that died blocks other proposals for this time.
	promiseTime = 5 * time.Second
	askTimeout  = 2 * time.Second
	// bootstrapPause is the minimum time between two attempts to bootstrap.
	bootstrapPause = 500 * time.Millisecond
	// unreachableTime is how long unreachable addresses and servers delay a new cluster. A longer time
	// delays the first start of a server whose configuration lists dead machines. A shorter one makes
	// a second cluster more likely if the machines of the first one start slowly.
	unreachableTime = 10 * time.Second
)

// bootstrapper creates a new cluster, unless one exists already.
//
// First, every address to join and every alive server must have answered that there is no cluster. Then
// the server with the lowest id, among those with the same bootstrap_expect, proposes a configuration and
// requests a promise from each of its servers. With bootstrap_expect 1 the configuration contains only
// the proposer; as the leader, it adds the other servers later.
//
// A server gives one promise at a time, and none once it belongs to a cluster. Only the proposer
// bootstraps the cluster, and only if all servers have promised. Two proposals with a common server can
// therefore not both succeed, even if the proposers know different servers.
type bootstrapper struct {
	id     string // Raft id of this server
	dc     string
	expect int
	format uint64 // the newest log format of this version
	log    *slog.Logger
	// identity stores the promises and the cluster's id.
	identity *identity.Store
	// Functions of the server, which tests replace.
	running   func() bool // false while Raft starts and hasState is not valid yet
	hasState  func() bool
	bootstrap func([]consensus.Server) error
	// checkEmpty fails if this server's cluster must be kept.
	checkEmpty func() error
	servers    func() ([]gossip.Server, <-chan struct{})
	// missing tries to join all configured addresses and returns those at which no alive member
	// answers.
	missing func(ctx context.Context) []string
	ask     func(ctx context.Context, addr string, req *bootstrapRequest) (*bootstrapResponse, error)
}

// withUnconfirmed adds the servers that only gossip reports, without their IDs and bootstrap_expect. They never become
// candidates, but they may be real and belong to a cluster, so they can delay a new one.
func withUnconfirmed(known, unconfirmed []gossip.Server) []gossip.Server {
	for _, s := range unconfirmed {
		s.RaftID, s.Expect, s.Bootstrap = "", 0, false
		known = append(known, s)
	}
	return known
}

// run bootstraps the cluster, or returns once this server belongs to one.
func (b *bootstrapper) run(ctx context.Context) error {
	began := time.Now()
	id := identity.NewCluster()
	for logged := ""; ; {
		missing := b.missing(ctx) // before servers, because it may find some
		servers, changed := b.servers()
		if b.hasState() {
			return nil
		}
		candidates, waiting := b.candidates(servers)
		if waiting == "" {
			waiting = b.checkNoCluster(ctx, missing, servers, time.Since(began) >= unreachableTime)
		}
		if waiting == "" && closed(changed) {
			continue // a new server may have to be asked first
		}
		if waiting == "" {
			var err error
			if waiting, err = b.propose(ctx, id, candidates); err != nil {
				return err
			}
		}
		if waiting != logged {
			b.log.Info("waiting to bootstrap", "reason", waiting, "expect", b.expect, "servers", len(candidates))
			logged = waiting
		}
		backoff.SleepUntilSignal(ctx, changed, bootstrapPause+rand.N(bootstrapPause))
		if ctx.Err() != nil {
			return nil
		}
	}
}

// candidates returns the servers that can create the cluster together, lowest id first, or the reason
// why they cannot yet.
func (b *bootstrapper) candidates(servers []gossip.Server) (found []gossip.Server, waiting string) {
	if id := b.identity.Get(); id.Cluster != "" && !id.Founding {
		return nil, fmt.Sprintf("this server joined cluster %s, whose leader sends it the log", identity.Short(id.Cluster))
	}
	for _, s := range servers {
		expect := s.Expect
		if s.Bootstrap {
			expect = 1
		}
		switch {
		case s.Datacenter != b.dc || s.Status != gossip.StatusAlive:
		case s.ClusterID != "" && s.RaftID != b.id:
			return nil, fmt.Sprintf("server %s belongs to cluster %s, whose leader adds this one", s.Name, identity.Short(s.ClusterID))
		case s.NonVoter || expect == 0:
			// It takes no part in bootstrapping: the leader adds it later.
		case expect == b.expect:
			found = append(found, s)
		case expect == 1:
			return nil, fmt.Sprintf("server %s has bootstrap_expect 1 and creates the cluster", s.Name)
		case b.expect > 1:
			return nil, fmt.Sprintf("server %s has bootstrap_expect %d, this server %d: set the same number everywhere", s.Name, expect, b.expect)
		}
	}
	slices.SortFunc(found, func(x, y gossip.Server) int { return cmp.Compare(x.RaftID, y.RaftID) })
	if len(found) < b.expect {
		return found, "not enough servers yet"
	}
	return found, ""
}

// maxNamed is the number of unreachable addresses up to which the log names them here. Each attempt to
// join one is logged separately.
const maxNamed = 10

// checkNoCluster returns why a cluster may exist already, or "". If ignoreUnreachable is true, addresses
// and servers that do not answer do not count.
func (b *bootstrapper) checkNoCluster(ctx context.Context, missing []string, servers []gossip.Server, ignoreUnreachable bool) (waiting string) {
	if len(missing) > 0 && !ignoreUnreachable {
		names := strings.Join(missing, ", ")
		if len(missing) > maxNamed {
			names = fmt.Sprintf("one of %d addresses", len(missing))
		}
		return fmt.Sprintf("%s may belong to a cluster and does not answer yet; a new one is created %v after the start", names, unreachableTime)
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	answers := make([]string, len(servers))
	var asking sync.WaitGroup
	for i, s := range servers {
		if s.RaftID == b.id || s.Datacenter != b.dc || s.Status != gossip.StatusAlive {
			continue
		}
		asking.Go(func() {
			answer, err := b.ask(ctx, s.Addr, &bootstrapRequest{Proposer: b.id})
			switch {
			case err != nil && !ignoreUnreachable:
				answers[i] = fmt.Sprintf("server %s may belong to a cluster and does not answer: %v", s.Name, err)
			case err == nil && answer.Starting && !ignoreUnreachable:
				answers[i] = fmt.Sprintf("server %s may belong to a cluster and is still starting", s.Name)
			case err == nil && answer.HasState:
				answers[i] = fmt.Sprintf("server %s already belongs to a cluster, whose leader will add this one", s.Name)
			case err == nil && !answer.Starting && s.RaftID == "":
				answers[i] = fmt.Sprintf("server %s has not confirmed its ID yet", s.Name)
			}
		})
	}
	asking.Wait()
	return cmp.Or(answers...)
}

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// propose requests a promise from every candidate and bootstraps the cluster if all give it. Otherwise it
// returns what prevented it.
func (b *bootstrapper) propose(ctx context.Context, id string, candidates []gossip.Server) (waiting string, err error) {
	if candidates[0].RaftID != b.id {
		return fmt.Sprintf("server %s has the lowest id and proposes", candidates[0].Name), nil
	}
	req := &bootstrapRequest{Proposer: b.id, Cluster: id}
	var voters []consensus.Server
	for _, s := range candidates {
		req.Servers = append(req.Servers, s.RaftID)
		if b.expect > 1 || s.RaftID == b.id {
			voters = append(voters, consensus.Server{ID: s.RaftID, Address: s.Addr, Voter: true})
		}
	}
	began := time.Now()
	if own := b.promise(req); !own.Promised {
		return own.Reason, nil
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	refusals := make([]string, len(candidates))
	formats := make([]uint64, len(candidates))
	formats[0] = b.format
	var asking sync.WaitGroup
	for i, s := range candidates[1:] {
		asking.Go(func() {
			answer, err := b.ask(ctx, s.Addr, req)
			switch {
			case err != nil:
				refusals[i] = fmt.Sprintf("server %s does not answer: %v", s.Name, err)
			case answer.HasState:
				refusals[i] = fmt.Sprintf("server %s already belongs to a cluster, whose leader will add this one", s.Name)
			case !answer.Promised:
				refusals[i] = fmt.Sprintf("server %s: %s", s.Name, answer.Reason)
			default:
				formats[i+1] = answer.Format
			}
		})
	}
	asking.Wait()
	if refusal := cmp.Or(refusals...); refusal != "" {
		return refusal, nil
	}
	if time.Since(began) >= promiseTime/2 {
		return "the promises of the other servers are too old", nil // this process was suspended
	}
	if slices.Min(formats) == 0 {
		id = "" // an older server does not support cluster ids
	}
	if err := b.create(id, voters); err != nil {
		return "", fmt.Errorf("bootstrap the cluster: %w", err)
	}
	b.log.Info("bootstrapped the cluster", "cluster", id, "servers", strings.Join(req.Servers, ","))
	return "this server to lead", nil
}

// create writes the first configuration. It first records in the identity that this server is creating a
// cluster, so that a crash in between does not leave a log without a cluster id.
func (b *bootstrapper) create(id string, voters []consensus.Server) error {
	if err := b.identity.BeginCluster(id); err != nil {
		return err
	}
	if err := b.bootstrap(voters); err != nil {
		return err
	}
	return b.identity.ConfirmCluster()
}

// promise answers a proposal. A proposal without servers only asks whether this server belongs to a
// cluster.
func (b *bootstrapper) promise(req *bootstrapRequest) *bootstrapResponse {
	if !b.running() {
		return &bootstrapResponse{Reason: "it is still starting", Starting: true}
	}
	if b.hasState() {
		return &bootstrapResponse{HasState: true, Keep: b.checkEmpty() != nil, Format: b.format}
	}
	if len(req.Servers) == 0 {
		return &bootstrapResponse{Format: b.format}
	}
	if !slices.Contains(req.Servers, b.id) {
		return &bootstrapResponse{Reason: "the proposal does not contain this server"}
	}
	// Older versions send no cluster id.
	if err := b.identity.Promise(cmp.Or(req.Cluster, "of server "+req.Proposer), promiseTime); err != nil {
		return &bootstrapResponse{Reason: err.Error()}
	}
	return &bootstrapResponse{Promised: true, Format: b.format}
}
