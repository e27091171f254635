package locks

import (
	"context"
	"flag"
	"fmt"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
)

var handovers = flag.Int("handovers", 0, "run rounds until `N` handovers, half of which wait for the session's TTL; 0 is one short round")

// The client agents are numbered after the three servers.
const stoppedClient, isolatedClient, healthyClient = 3, 4, 5

// fault is what happens to the holders of a lock: to their agent, or to each of them.
type fault struct {
	name   string
	agent  int
	inject func(*contender) error // nil if the agent has the fault
}

// lock is a mutex or semaphore with as many waiters as holders.
type lock struct {
	name             string
	fault            fault
	destroy          bool // an operator destroys the holders' sessions, which otherwise expire
	holders, waiters []*contender
}

// TestIntegrationHandovers takes many locks from their holders at the same time, and checks that no child overlaps with
// its successor.
func TestIntegrationHandovers(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 3, 3)
	total, closest := 0, waitTimeout
	for round := 0; !t.Failed() && (round == 0 || total < *handovers); round++ {
		t.Run(fmt.Sprint("round", round), func(t *testing.T) {
			for _, l := range c.playRound(t, round) {
				total += len(l.waiters)
				closest = min(closest, l.checkOverlap(t))
			}
		})
	}
	t.Logf("%d handovers; the shortest time between a program and its successor was %v", total, closest)
}

// playRound injects all faults at once, and returns the locks when their waiters hold them.
func (c *cluster) playRound(t *testing.T, round int) []*lock {
	c.awaitReady(t)
	var leader int
	await(t, "a leader", func(ctx context.Context) bool {
		var err error
		leader, err = c.Leader(ctx)
		return err == nil
	})
	// Four rounds stop and isolate the leader and a follower.
	server, isolate := (leader+round/2%2)%3, round%2 == 1
	healthy := []int{(server + 1) % 3, (server + 2) % 3, healthyClient}
	locks := c.startLocks(t, round, healthy, []fault{
		{"agent-stopped", stoppedClient, nil},
		{"agent-isolated", isolatedClient, nil},
		{fmt.Sprintf("server-leader=%t-isolated=%t", server == leader, isolate), server, nil},
		{"killed", healthy[0], func(c *contender) error { return c.cmd.Process.Kill() }},
		{"group-killed", healthy[1], func(c *contender) error { return syscall.Kill(-c.cmd.Process.Pid, syscall.SIGKILL) }},
		{"stopped", healthy[2], func(c *contender) error { return c.cmd.Process.Signal(syscall.SIGSTOP) }},
	})
	var bystanders []*contender
	for _, agent := range healthy {
		bystanders = append(bystanders, c.startContender(t, agent, fmt.Sprintf("%d/bystander%d", round, agent), 1+agent%2, recorder))
	}
	awaitStart(t, bystanders...)
	client := c.newAPIClient(t, healthy[0])
	sessions := awaitSessions(t, client, locks)

	c.disconnectAgent(t, server, isolate)
	c.disconnectAgent(t, stoppedClient, false)
	c.disconnectAgent(t, isolatedClient, true)
	var waiters []*contender
	for _, l := range locks {
		waiters = append(waiters, l.waiters...)
		for _, holder := range l.holders {
			if l.fault.inject != nil {
				must(t, l.fault.inject(holder))
			}
			if l.destroy {
				await(t, "a destroyed session", func(ctx context.Context) bool {
					_, err := client.Session().Destroy(sessions[holder.file], new(api.WriteOptions).WithContext(ctx))
					return err == nil
				})
			}
		}
	}
	awaitStart(t, waiters...)

	// The holders on healthy agents have kept their locks, and any overlap has had time to be recorded.
	end := monotonicNow() + 10*recordInterval
	for _, b := range bystanders {
		await(t, "a record of a holder on a healthy agent", func(context.Context) bool {
			return readLifetime(t, b.file).last > end || b.readLog() != ""
		})
		if b.readLog() != "" {
			t.Errorf("%q has lost its lock on a healthy agent: %s", b.cmd.Args, b.readLog())
		}
	}
	return locks
}

// startLocks starts the holders of a mutex and a semaphore for each fault, and then their waiters on healthy agents.
func (c *cluster) startLocks(t *testing.T, round int, healthy []int, faults []fault) (locks []*lock) {
	variants := 1
	if *handovers > 0 {
		variants = 3
	}
	for i, f := range faults {
		for v := range variants {
			for limit := 1; limit <= 2; limit++ {
				l := &lock{fault: f, destroy: *handovers == 0 || (round+v)%2 == 0}
				l.name = fmt.Sprintf("%d/%s/limit=%d-destroy=%t-%d", round, f.name, limit, l.destroy, v)
				for n := range limit {
					role := []string{recorder, parent}[(i+v+n)%2]
					l.holders = append(l.holders, c.startContender(t, f.agent, l.name, limit, role))
				}
				locks = append(locks, l)
			}
		}
	}
	for i, l := range locks {
		awaitStart(t, l.holders...)
		for n := range l.holders {
			l.waiters = append(l.waiters, c.startContender(t, healthy[(i+n)%len(healthy)], l.name, len(l.holders), recorder))
		}
	}
	return locks
}

// awaitSessions returns the IDs of all sessions by name, once every waiter has one.
func awaitSessions(t *testing.T, client *api.Client, locks []*lock) map[string]string {
	ids := map[string]string{}
	await(t, "the sessions of all waiters", func(ctx context.Context) bool {
		sessions, _, _ := client.Session().List(new(api.QueryOptions).WithContext(ctx)) // retried
		for _, s := range sessions {
			ids[s.Name] = s.ID
		}
		return !slices.ContainsFunc(locks, func(l *lock) bool {
			return slices.ContainsFunc(l.waiters, func(w *contender) bool { return ids[w.file] == "" })
		})
	})
	return ids
}

// disconnectAgent isolates or stops an agent until the end of the test.
func (c *cluster) disconnectAgent(t *testing.T, agent int, isolate bool) {
	if isolate {
		must(t, c.fabric.Isolate(agent))
		t.Cleanup(func() { must(t, c.fabric.Heal(agent)) })
		return
	}
	must(t, c.Process(agent).Pause())
	t.Cleanup(func() { must(t, c.Process(agent).Resume()) })
}

// checkOverlap reports an overlap, and returns the shortest time between the end of a holder and the start of the
// waiter that needed its slot.
func (l *lock) checkOverlap(t *testing.T) time.Duration {
	var ends, starts []time.Duration
	for i := range l.holders {
		ends = append(ends, readLifetime(t, l.holders[i].file).last)
		starts = append(starts, readLifetime(t, l.waiters[i].file).first)
	}
	if slices.Contains(starts, 0) {
		return waitTimeout // awaitStart has reported it
	}
	slices.Sort(ends)
	slices.Sort(starts)
	closest := waitTimeout
	for i := range ends {
		closest = min(closest, starts[i]-ends[i])
	}
	if closest <= 0 {
		t.Errorf("%s: more than %d programs ran for %v", l.name, len(l.holders), -closest)
	}
	return closest
}

// TestIntegrationOfficialClient passes a slot from `ctl lock` to the official client and back. The first child leaves a
// descendant.
func TestIntegrationOfficialClient(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 1, 0)
	client := c.newAPIClient(t, 0)
	for limit := 1; limit <= 2; limit++ {
		prefix := fmt.Sprint("limit", limit)
		var acquire func(<-chan struct{}) (<-chan struct{}, error)
		var release func() error
		if limit == 1 {
			l, err := client.LockKey(prefix + "/.lock")
			must(t, err)
			acquire, release = l.Lock, l.Unlock
		} else {
			s, err := client.SemaphorePrefix(prefix, limit)
			must(t, err)
			acquire, release = s.Acquire, s.Release
			awaitStart(t, c.startContender(t, 0, prefix, limit, recorder)) // fills the other slot
		}
		first := c.startContender(t, 0, prefix, limit, parent)
		awaitStart(t, first)
		must(t, os.WriteFile(first.file+".exit", nil, 0o600))
		_, err := acquire(t.Context().Done())
		must(t, err)
		acquired := monotonicNow()

		second := c.startContender(t, 0, prefix, limit, recorder)
		awaitSessions(t, client, []*lock{{waiters: []*contender{second}}})
		time.Sleep(10 * recordInterval) // for an overlap to show
		released := monotonicNow()
		must(t, release())
		awaitStart(t, second)
		if last := readLifetime(t, first.file).last; last > acquired {
			t.Errorf("%s: a descendant ran %v after the official client had the lock", prefix, last-acquired)
		}
		if wait := readLifetime(t, second.file).first - released; wait < 0 || wait > 4*time.Second {
			t.Errorf("%s: the program started %v after the official client's release, want 0 to 4s", prefix, wait)
		}
	}
}
