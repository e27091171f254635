package schedule

import (
	"context"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"

	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// The operations on read replicas. The other operations and the faults pick read replicas like any server.
const (
	AddReplica    Kind = "add replica"
	RemoveReplica Kind = "remove replica" // a read replica leaves, or is killed and never returns
	ChangeRole    Kind = "change role"    // a voter restarts as a read replica or the reverse, and later back again
)

// The faults that aim at read replicas. Most servers may be affected, but only a minority of the voters.
const (
	KillReplicas          Kind = "kill replicas"            // all read replicas, and possibly one voter
	CutLeaderWithReplicas Kind = "cut leader with replicas" // the leader reaches only the read replicas
)

// maxReplicas is the maximum number of read replicas in a cluster.
const maxReplicas = 2

// replicaOperations and replicaFaults are chosen by weight.
var (
	replicaOperations = []weightedKind{
		{3, AddReplica, 0, 5 * time.Second},
		{3, RemoveReplica, 0, 20 * time.Second},
		{4, ChangeRole, 0, 30 * time.Second},
	}
	replicaFaults = []weightedKind{
		{1, KillReplicas, 20 * time.Millisecond, 30 * time.Second},
		{1, CutLeaderWithReplicas, time.Second, 20 * time.Second},
	}
)

// addReplicaSteps adds initial read replicas, and inserts their operations and faults between the other steps.
func (s *Schedule) addReplicaSteps(r *rand.Rand, allowed func(Kind) bool) {
	insert := func(steps []Step, table []weightedKind, after time.Duration) []Step {
		return slices.Insert(steps, r.IntN(len(steps)+1), appendStep(nil, r, table, allowed, after)...)
	}
	if s.Replicas = r.IntN(maxReplicas + 1); s.Replicas == 0 {
		s.Operations = slices.Insert(s.Operations, 0, Step{Kind: AddReplica, After: randomDuration(r, 5*time.Second)})
	}
	for range 1 + r.IntN(2) {
		s.Operations = insert(s.Operations, replicaOperations, 5*time.Second)
		s.Faults = insert(s.Faults, replicaFaults, 15*time.Second)
	}
	if last := appendStep(nil, r, replicaFaults, allowed, time.Second); last != nil && r.IntN(3) == 0 {
		s.Last = last[0]
	}
}

// addReplica starts a new read replica. In odd variants it has the bootstrap_expect of a shared configuration.
func (o *operator) addReplica(st Step) error {
	if len(o.cluster.replicas()) >= maxReplicas {
		return errNotApplicable
	}
	err := o.agents.withLock(func() error {
		return o.agents.startAgent(o.addServer(Server{Join: o.cluster.joinAddrs(nil), Expect: st.Variant % 2 * 3, ReadReplica: true}))
	})
	time.Sleep(st.Hold)
	return err
}

// removeReplica makes a read replica leave, or kills it.
func (o *operator) removeReplica(st Step) error {
	if len(o.cluster.replicas()) == 0 {
		if err := o.addReplica(st); err != nil {
			return err
		}
	}
	s := o.agents.claimAmong(o.cluster.replicas, st.Pick)
	defer o.agents.releaseServer(s)
	return o.quorum.destroyWhenSafe(s, nil, func() error { // it may still have a vote from changeRole
		if st.Variant%2 == 0 && o.cluster.IsRunning(s) {
			o.leave(s)
		}
		defer o.cluster.remove(s)
		return o.agents.killAgents(s)
	})
}

// leave sends the request of `ctl leave`, and waits for the agent to exit.
func (o *operator) leave(s *Server) {
	a, err := o.probe.request(s, time.Minute, http.MethodPut, "/v1/agent/leave")
	o.record.logf("%s leaves: %d %s %v", s.Name, a.Status, a.Body, err)
	o.probe.pollUntil(time.Minute, func() bool { return o.cluster.hasExited(s) })
}

// changeRole restarts a server in the other role, and later in its first role again. It may be the only voter.
func (o *operator) changeRole(st Step) error {
	s := o.agents.claimServer(st.Pick)
	defer o.agents.releaseServer(s)
	expect := s.Expect
	for range 2 {
		err := o.agents.withLock(func() error {
			if err := o.agents.killAgents(s); err != nil {
				return err
			}
			o.cluster.toggleRole(s)
			if s.Expect = expect; s.ReadReplica && expect == 1 {
				s.Expect = 0
			}
			o.record.logf("%s is a read replica: %t", s.Name, s.ReadReplica)
			return o.agents.startAgent(s)
		})
		if err != nil {
			return err
		}
		time.Sleep(st.Hold)
	}
	return nil
}

// watchVoters checks until ctx is done that no configuration has a voter that only ever ran as a read replica.
func (c *checker) watchVoters(ctx context.Context) {
	for n := 0; backoff.Sleep(ctx, time.Second); n++ {
		running := c.cluster.runningServers()
		if len(running) == 0 || len(c.cluster.replicas()) == 0 {
			continue
		}
		s := running[n%len(running)]
		peers, _ := c.probe.raftPeers(s)
		for _, p := range peers {
			if p.Voter && c.cluster.ranOnlyAsReplica(p.Address) {
				c.record.addViolationf(invariantNeverVoter, "%s has the peer %+v", s.Name, p)
				return
			}
		}
	}
}
