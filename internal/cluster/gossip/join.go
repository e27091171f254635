package gossip

import (
	"cmp"
	"context"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/gossip/serflog"
	"github.com/ctl-sh/ctl/internal/cluster/gossip/transport"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

const (
	// dialTimeout limits the first connection to an address.
	dialTimeout = 5 * time.Second
	// stragglerWait is how long the other addresses may take once one has responded.
	stragglerWait = time.Second
	// confirmDelay is how long an agent needs to process what a joining agent has sent.
	confirmDelay = 100 * time.Millisecond
	// verifyInterval is the minimum time between two rounds of runClusterVerifier.
	verifyInterval = time.Second
	// pushPullDelayPerMember spaces out the repeated push/pulls that all clients may start together, so that a server
	// gets about 100 per second.
	pushPullDelayPerMember = 10 * time.Millisecond
)

// joiner joins other agents by exchanging full member lists with them (push/pull). It does one push/pull at a time, so
// that admission can attribute a rejection to an address.
type joiner struct {
	members   *membership
	admission *admission
	conflicts *conflictTracker
	filter    *transport.Filter
	resolver  *resolver
	log       *slog.Logger

	active     atomic.Int64  // number of joins in progress
	exchanging chan struct{} // buffer of one; full during a push/pull and during a leave
}

// joinReport is the outcome of one attempt to join a list of addresses.
type joinReport struct {
	joined    int  // number of addresses that were joined, without those of this agent
	self      bool // whether the list contains an address of this agent
	nameTaken bool // whether another agent has this agent's name
	failures  []AddressError
}

// trackActiveJoin counts a join until the returned function is called.
func (j *joiner) trackActiveJoin() (done func()) {
	j.active.Add(1)
	return func() {
		j.active.Add(-1)
		j.members.notifyChanged() // a Leave may be waiting for the join to finish
	}
}

func (j *joiner) joinAddresses(ctx context.Context, addrs []string) (joinReport, error) {
	if _, err := j.members.requireRunningSerf(); err != nil {
		return joinReport{}, err
	}
	defer j.trackActiveJoin()()
	targets, r := j.resolver.resolveTargets(ctx, addrs)
	return j.joinTargets(ctx, targets, r)
}

// joinTargets joins the targets from resolveTargets, and adds the outcome to its report. It does a push/pull with the
// first one that responds. The others need one only if that did not show them as alive members, because the cost of a
// push/pull grows with the cluster's size.
func (j *joiner) joinTargets(ctx context.Context, targets []joinTarget, r joinReport) (joinReport, error) {
	s, err := j.members.requireRunningSerf()
	if err != nil {
		return joinReport{}, err
	}
	var (
		conflict NameConflict
		alive    map[netip.AddrPort]bool // after the last push/pull
	)
	for c := range probeTargetsOverTCP(ctx, s.transport, targets) {
		if c.err == nil {
			c.err = ctx.Err()
		}
		if c.err == nil && alive[c.addr] {
			r.joined++
			continue
		}
		var rejection joinRejection
		if c.err == nil {
			rejection, c.err = j.joinByPushPull(ctx, c.addr.String())
		}
		if c.err == nil {
			r.joined++
			alive = j.aliveMemberAddrs()
			continue
		}
		reason, err := serflog.ExplainJoinError(c.err)
		r.failures = append(r.failures, AddressError{
			Addr:    c.String(),
			Err:     err,
			Reason:  cmp.Or(rejection.reasonCode(), reason),
			Cluster: rejection.cluster,
		})
		r.nameTaken = r.nameTaken || rejection.holder != ""
		if rejection.holder != "" && !rejection.dead {
			conflict = rejection.conflict
			if rejection.holder != c.addr.String() {
				j.pushPullIfReachable(ctx, rejection.holder)
			}
		}
	}
	if r.joined == 0 && conflict.Holder != "" {
		j.conflicts.record(conflict)
	}
	if r.joined > 0 && !j.members.anyOtherAlive() {
		// For serf, an address that leads back to this agent is a success, for example an
		// address outside a NAT.
		r.joined, r.self = 0, true
	}
	return r, nil
}

// joinByPushPull joins the agent at addr.
func (j *joiner) joinByPushPull(ctx context.Context, addr string) (joinRejection, error) {
	s, err := j.members.requireRunningSerf()
	if err != nil {
		return joinRejection{}, err
	}
	select {
	case j.exchanging <- struct{}{}:
		defer func() { <-j.exchanging }()
	case <-ctx.Done():
		return joinRejection{}, ctx.Err()
	}
	for again := false; ; again = true {
		finish := j.admission.beginOutboundJoin(addr)
		_, err := s.serf.Join([]string{addr}, true) // true: without the user events before the join
		rejection := finish()
		if err == nil || !rejection.dead || again {
			return rejection, err
		}
		// The other agent responds before it decides whether to admit this agent. Meanwhile it may have given this
		// agent the name of a dead one.
		if !backoff.Sleep(ctx, confirmDelay) {
			return rejection, err
		}
	}
}

// pushPullIfReachable does a push/pull with the agent at gossipAddr, if it accepts a connection within a second. Both
// agents then know whether the other has the same name or is in another cluster.
func (j *joiner) pushPullIfReachable(ctx context.Context, gossipAddr string) {
	addr, err := netip.ParseAddrPort(gossipAddr)
	s := j.members.session.Load()
	if err != nil || s == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, stragglerWait)
	defer cancel()
	for c := range probeTargetsOverTCP(ctx, s.transport, []joinTarget{{given: gossipAddr, addr: addr}}) {
		if c.err == nil {
			_, _ = j.joinByPushPull(ctx, gossipAddr) // admission and conflicts record any rejection
		}
	}
}

// runClusterVerifier does a push/pull with members whose cluster is uncertain: another member reported that they are in
// another cluster, or they did not respond to a ping. Admission evaluates what they send.
func (j *joiner) runClusterVerifier(ctx context.Context) {
	for {
		select {
		case <-j.admission.verify:
		case <-ctx.Done():
			return
		}
		for _, addr := range j.admission.takeUnverifiedAddrs() {
			j.pushPullIfReachable(ctx, addr)
		}
		if !backoff.Sleep(ctx, max(verifyInterval, time.Duration(j.admission.memberCount())*pushPullDelayPerMember)) {
			return
		}
		if j.admission.scheduleVerifyReplacedServers() {
			j.members.notifyChanged() // the cluster of this agent may have changed
		}
	}
}

// anyTargetIsAliveMember reports whether another alive member has the address of a target.
func (j *joiner) anyTargetIsAliveMember(targets []joinTarget) bool {
	if j.filter.IsIsolated() {
		return false
	}
	alive := j.aliveMemberAddrs()
	return slices.ContainsFunc(targets, func(t joinTarget) bool { return alive[t.addr] })
}

// aliveMemberAddrs returns the gossip addresses of the other alive members.
func (j *joiner) aliveMemberAddrs() map[netip.AddrPort]bool {
	addrs := map[netip.AddrPort]bool{}
	for _, m := range j.members.sortedMembers() {
		ip, err := netip.ParseAddr(m.Addr)
		if err == nil && m.Name != j.members.self && m.Status == StatusAlive {
			addrs[netip.AddrPortFrom(ip.Unmap(), m.Port)] = true
		}
	}
	return addrs
}

// joinMissing implements [Pool.JoinMissing].
func (j *joiner) joinMissing(ctx context.Context, addrs []string, sources []Source) []string {
	found, failures := discoverJoinAddrs(ctx, j.log, sources)
	missing := j.nonMemberAddrs(ctx, slices.Concat(addrs, found))
	if len(missing) > 0 {
		if _, err := j.joinAddresses(ctx, missing); err == nil {
			missing = j.nonMemberAddrs(ctx, missing)
		}
	}
	for _, f := range failures {
		missing = append(missing, f.Addr)
	}
	return missing
}

// nonMemberAddrs returns the addresses that no alive member has.
func (j *joiner) nonMemberAddrs(ctx context.Context, addrs []string) []string {
	targets, r := j.resolver.resolveTargets(ctx, addrs)
	var unknown []string
	for _, f := range r.failures {
		unknown = append(unknown, f.Addr)
	}
	for _, t := range targets {
		if !j.anyTargetIsAliveMember([]joinTarget{t}) && !slices.Contains(unknown, t.given) {
			unknown = append(unknown, t.given)
		}
	}
	return unknown
}

// dialResult is a target and the error of the connection to it.
type dialResult struct {
	joinTarget
	err error
}

// probeTargetsOverTCP dials all targets concurrently and yields each when it connects or fails. Once one has connected,
// the others have stragglerWait left.
func probeTargetsOverTCP(ctx context.Context, t *transport.Transport, targets []joinTarget) func(yield func(dialResult) bool) {
	return func(yield func(dialResult) bool) {
		ctx, cancel := context.WithTimeout(ctx, dialTimeout)
		defer cancel()
		var wg sync.WaitGroup
		defer wg.Wait()
		defer cancel()
		results := make(chan dialResult, len(targets))
		for _, target := range targets {
			wg.Go(func() {
				conn, err := t.DialContext(ctx, target.addr.String())
				if err == nil {
					err = conn.Close()
				}
				results <- dialResult{joinTarget: target, err: err}
			})
		}
		for range targets {
			c := <-results
			if c.err == nil {
				hurry := time.AfterFunc(stragglerWait, cancel)
				defer hurry.Stop()
			}
			if !yield(c) {
				return
			}
		}
	}
}
