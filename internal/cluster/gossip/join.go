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

	"github.com/ctl-sh/ctl/internal/cluster/gossip/libtext"
	"github.com/ctl-sh/ctl/internal/cluster/gossip/transport"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

const (
	// dialTimeout limits the first connection to an address.
	dialTimeout = 5 * time.Second
	// stragglerWait is how long the other addresses may take once one has answered.
	stragglerWait = time.Second
	// confirmPause is how long an agent needs to process what a joining agent has sent.
	confirmPause = 100 * time.Millisecond
	// verifyPause is the least time between two rounds of verifyClusters.
	verifyPause = time.Second
	// exchangePausePerMember spaces the repeated exchanges that all clients may start together, so that
	// a server gets about 100 per second.
	exchangePausePerMember = 10 * time.Millisecond
)

// joiner joins other agents: it exchanges the lists of all members with them. It does one
// exchange at a time, so that admission can attribute a refusal to an address.
type joiner struct {
	members   *membership
	admission *admission
	conflicts *conflicts
	filter    *transport.Filter
	resolver  *resolver
	log       *slog.Logger

	active     atomic.Int64  // number of joins that have begun and not ended
	exchanging chan struct{} // size 1; full during an exchange
}

// joinReport is the outcome of one attempt to join a list of addresses.
type joinReport struct {
	joined   int  // number of addresses that were joined, without those of this agent
	self     bool // whether the list contains an address of this agent
	held     bool // whether another agent has this agent's name
	failures []AddressError
}

// begin counts a join until the returned function is called.
func (j *joiner) begin() (done func()) {
	j.active.Add(1)
	return func() {
		j.active.Add(-1)
		j.members.changed() // a Leave may wait for the end of the join
	}
}

func (j *joiner) join(ctx context.Context, addrs []string) (joinReport, error) {
	if _, err := j.members.running(); err != nil {
		return joinReport{}, err
	}
	defer j.begin()()
	targets, r := j.resolver.resolve(ctx, addrs)
	return j.joinTargets(ctx, targets, r)
}

// joinTargets joins the targets that resolve returned, and adds the outcome to its report. It
// exchanges members with the first one that answers. The others need an exchange only if that has
// not shown them as alive members: each exchange costs as much as the cluster is large.
func (j *joiner) joinTargets(ctx context.Context, targets []target, r joinReport) (joinReport, error) {
	s, err := j.members.running()
	if err != nil {
		return joinReport{}, err
	}
	var (
		conflict NameConflict
		alive    map[netip.AddrPort]bool // after the last exchange
	)
	for c := range contact(ctx, s.transport, targets) {
		if c.err == nil {
			c.err = ctx.Err()
		}
		if c.err == nil && alive[c.addr] {
			r.joined++
			continue
		}
		var why joinRefusal
		if c.err == nil {
			why, c.err = j.exchange(ctx, c.addr.String())
		}
		if c.err == nil {
			r.joined++
			alive = j.alive()
			continue
		}
		reason, err := libtext.Explain(c.err)
		r.failures = append(r.failures, AddressError{
			Addr:    c.String(),
			Err:     err,
			Reason:  cmp.Or(why.reason(), reason),
			Cluster: why.cluster,
		})
		r.held = r.held || why.holder != ""
		if why.holder != "" && !why.dead {
			conflict = why.conflict
			if why.holder != c.addr.String() {
				j.visit(ctx, why.holder)
			}
		}
	}
	if r.joined == 0 && conflict.Holder != "" {
		j.conflicts.record(conflict)
	}
	if r.joined > 0 && !j.members.othersAlive() {
		// For serf, an address that leads back to this agent is a success, for example an
		// address outside a NAT.
		r.joined, r.self = 0, true
	}
	return r, nil
}

// exchange joins the agent at addr.
func (j *joiner) exchange(ctx context.Context, addr string) (joinRefusal, error) {
	s, err := j.members.running()
	if err != nil {
		return joinRefusal{}, err
	}
	select {
	case j.exchanging <- struct{}{}:
		defer func() { <-j.exchanging }()
	case <-ctx.Done():
		return joinRefusal{}, ctx.Err()
	}
	for again := false; ; again = true {
		answer := j.admission.ask(addr)
		_, err := s.serf.Join([]string{addr}, true) // true: without the user events before the join
		why := answer()
		if err == nil || !why.dead || again {
			return why, err
		}
		// The other agent answers before it decides about this agent. Meanwhile it may have
		// given this agent the name of a dead one.
		if !backoff.Sleep(ctx, confirmPause) {
			return why, err
		}
	}
}

// visit exchanges all members with the agent at a gossip address, if that accepts a connection
// within a second. Both agents then know whether the other one has the same name or is in another
// cluster.
func (j *joiner) visit(ctx context.Context, at string) {
	addr, err := netip.ParseAddrPort(at)
	s := j.members.session.Load()
	if err != nil || s == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, stragglerWait)
	defer cancel()
	for c := range contact(ctx, s.transport, []target{{given: at, addr: addr}}) {
		if c.err == nil {
			_, _ = j.exchange(ctx, at) // admission and conflicts record a refusal
		}
	}
}

// verifyClusters exchanges members with those whose cluster is uncertain: another member reported
// that they are in another cluster, or they did not answer a ping. Admission evaluates what they
// send.
func (j *joiner) verifyClusters(ctx context.Context) {
	for {
		select {
		case <-j.admission.verify:
		case <-ctx.Done():
			return
		}
		for _, addr := range j.admission.takeUnverified() {
			j.visit(ctx, addr)
		}
		if !backoff.Sleep(ctx, max(verifyPause, time.Duration(j.admission.size())*exchangePausePerMember)) {
			return
		}
		if j.admission.verifyReplaced() {
			j.members.changed() // the cluster of this agent may have changed
		}
	}
}

// knows reports whether another alive member has the address of a target.
func (j *joiner) knows(targets []target) bool {
	if j.filter.Isolated() {
		return false
	}
	alive := j.alive()
	return slices.ContainsFunc(targets, func(t target) bool { return alive[t.addr] })
}

// alive returns the gossip addresses of the other alive members.
func (j *joiner) alive() map[netip.AddrPort]bool {
	addrs := map[netip.AddrPort]bool{}
	for _, m := range j.members.all() {
		ip, err := netip.ParseAddr(m.Addr)
		if err == nil && m.Name != j.members.self && m.Status == StatusAlive {
			addrs[netip.AddrPortFrom(ip.Unmap(), m.Port)] = true
		}
	}
	return addrs
}

// missing implements [Pool.Missing].
func (j *joiner) missing(ctx context.Context, addrs []string, sources []Source) []string {
	found, failures := askSources(ctx, j.log, sources)
	missing := j.unknown(ctx, slices.Concat(addrs, found))
	if len(missing) > 0 {
		if _, err := j.join(ctx, missing); err == nil {
			missing = j.unknown(ctx, missing)
		}
	}
	for _, f := range failures {
		missing = append(missing, f.Addr)
	}
	return missing
}

// unknown returns the addresses that no alive member has.
func (j *joiner) unknown(ctx context.Context, addrs []string) []string {
	targets, r := j.resolver.resolve(ctx, addrs)
	var unknown []string
	for _, f := range r.failures {
		unknown = append(unknown, f.Addr)
	}
	for _, t := range targets {
		if !j.knows([]target{t}) && !slices.Contains(unknown, t.given) {
			unknown = append(unknown, t.given)
		}
	}
	return unknown
}

// contacted is a target and the error of the connection to it.
type contacted struct {
	target
	err error
}

// contact dials all targets at once and yields each when it answers or fails. Once one has
// answered, the others have stragglerWait left.
func contact(ctx context.Context, t *transport.Transport, targets []target) func(yield func(contacted) bool) {
	return func(yield func(contacted) bool) {
		ctx, cancel := context.WithTimeout(ctx, dialTimeout)
		defer cancel()
		var wg sync.WaitGroup
		defer wg.Wait()
		defer cancel()
		answers := make(chan contacted, len(targets))
		for _, target := range targets {
			wg.Go(func() {
				conn, err := t.DialContext(ctx, target.addr.String())
				if err == nil {
					err = conn.Close()
				}
				answers <- contacted{target: target, err: err}
			})
		}
		for range targets {
			c := <-answers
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
