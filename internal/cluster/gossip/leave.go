package gossip

import (
	"context"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/hashicorp/serf/serf"

	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// firstContactTimeout is how long Leave waits for this agent to make contact with other members.
const firstContactTimeout = 5 * time.Second

// Leave announces that this agent is leaving the pool permanently, and waits until the other members know. Once that
// has begun, ctx does not cancel it: it waits for a push/pull in progress, and takes LeavePropagateDelay and up to 5 s
// for each of two messages. The caller then only has to stop the pool. Leaving twice is not an error.
//
// Shortly after startup, Leave first waits up to 5 s for contact with the other members, because they ignore messages
// older than those they know from before the restart.
func (p *Pool) Leave(ctx context.Context) error {
	running, err := p.members.requireRunningSerf()
	if err != nil {
		return err
	}
	select {
	case p.leaving <- struct{}{}:
		defer func() { <-p.leaving }()
	case <-ctx.Done():
		return ctx.Err()
	}
	s := running.serf
	switch {
	case s.State() == serf.SerfShutdown:
		return failure.New(failure.Unavailable, "gossip has stopped")
	case s.State() == serf.SerfAlive:
		p.waitForFirstContact(ctx)
	}
	if p.cfg.Dir == "" && !p.members.anyOtherAlive() {
		return nil // there is no member to inform and no snapshot to write
	}
	// Serf announces a join at the end of each push/pull that this agent starts. One that overlapped the leave would
	// override it, and all members would consider this agent failed.
	p.joiner.exchanging <- struct{}{}
	defer func() { <-p.joiner.exchanging }()
	if err := s.Leave(); err != nil {
		return fmt.Errorf("leave %s gossip: %w", p.cfg.Kind, err)
	}
	return nil
}

// waitForFirstContact waits until no join is in progress and, if this agent knew members when it last stopped, until
// another member is alive.
func (p *Pool) waitForFirstContact(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, firstContactTimeout)
	defer cancel()
	for ctx.Err() == nil {
		_, changed := p.members.changes.Watch()
		if p.joiner.active.Load() == 0 && (len(p.PreviousMembers()) == 0 || p.members.anyOtherAlive()) {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}

// YieldName isolates this agent, because its name belongs to the alive agent on the host with the IP
// address holder. That happens if two agents with one name start at the same moment, and both are
// admitted. The other members see a failed member: a leave message contains the name without an
// address, and would remove the other agent. [RetryJoin] joins again once the name is free.
func (p *Pool) YieldName(holder string) {
	self := p.admission.localAddress()
	if _, port, err := net.SplitHostPort(self); err == nil {
		holder = net.JoinHostPort(holder, port)
	}
	p.conflicts.recordNameYielded(NameConflict{Name: p.members.self, Holder: holder, Rejected: self})
	p.filter.Isolate()
}

// ForceLeave marks a failed member as left; with prune it also deletes the member immediately. It fails with Invalid
// and Consul's message if there is no such member. An alive member refutes the message and remains. It is never
// deleted, because it would still send gossip. ForceLeave waits up to 5 s until the message is sent. With prune it
// sends the message three times, within two seconds if the network is not busy.
func (p *Pool) ForceLeave(ctx context.Context, name string, prune bool) error {
	s, err := p.members.requireRunningSerf()
	if err != nil {
		return err
	}
	if err := ctx.Err(); err != nil {
		return err
	}
	for _, m := range s.serf.Members() {
		if m.Name != name {
			continue
		}
		if prune && (m.Status == serf.StatusAlive || m.Status == serf.StatusLeaving) {
			p.log.Warn("cannot remove a member that is still alive; stop it first", logging.KeyNode, name)
			prune = false
		}
		if prune {
			return p.pruneMember(ctx, s.serf, name)
		}
		return s.serf.RemoveFailedNode(name)
	}
	return failure.Newf(failure.Invalid, "agent: No node found with name '%s'", name)
}

// The periodic push/pull does not carry deletions, so an agent that misses a prune message lists the member for up to
// three days. The message is therefore repeated, but not much later, when it could delete a member that has returned.
const (
	pruneBroadcasts = 3
	pruneInterval   = 500 * time.Millisecond
)

// pruneMember makes all members delete one that is not alive.
func (p *Pool) pruneMember(ctx context.Context, s *serf.Serf, name string) error {
	for sent := 1; ; sent++ {
		if err := s.RemoveFailedNodePrune(name); err != nil || sent == pruneBroadcasts {
			return err
		}
		select {
		case <-time.After(pruneInterval):
		case <-ctx.Done():
			return nil // it was sent
		}
		if slices.ContainsFunc(s.Members(), func(m serf.Member) bool { return m.Name == name && m.Status == serf.StatusAlive }) {
			return nil
		}
	}
}
