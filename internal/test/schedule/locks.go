package schedule

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/ctl-sh/ctl/internal/test/workload"
)

// minLockTTL is the shortest session TTL in a schedule: a shorter one expires before a client on a busy host can renew.
const minLockTTL = time.Second

// lockClients lock keys while a schedule is played.
type lockClients struct {
	cluster *serverGroup
	record  *recorder
	locks   *workload.Locks
	// stop stops the clients after their current request. It is idempotent.
	stop func()
}

func newLockClients(cluster *serverGroup, record *recorder, s Schedule) *lockClients {
	c := &lockClients{cluster: cluster, record: record, stop: func() {}}
	c.locks = workload.NewLocks(workload.LockLoad{
		Cluster: cluster,
		Clock:   record.elapsed,
		Keys:    s.Locks,
		Clients: 2,
		TTL:     s.LockTTL,
		Delay:   s.LockTTL,
		Seed:    s.Seed,
		Server:  func(r *rand.Rand) int { return randomServerSlot(cluster, r) },
	})
	return c
}

func randomServerSlot(cluster *serverGroup, r *rand.Rand) int {
	n, list := r.IntN(Slots), cluster.allServers()
	if len(list) == 0 {
		return 0
	}
	return list[n%len(list)].Slot
}

// start starts the clients.
func (c *lockClients) start(ctx context.Context, p *prober) error {
	if c.locks.Keys == 0 {
		return nil
	}
	const node = `{"Node":"` + workload.LockNode + `","Address":"192.0.2.1"}`
	registered := p.pollUntil(healedBound, func() bool {
		a, err := c.cluster.Request(ctx, c.cluster.pickServer(0).Slot, http.MethodPut, "/v1/catalog/register", node)
		return err == nil && a.Status == http.StatusOK
	})
	if !registered {
		return errors.New("the node of the sessions cannot be registered")
	}
	c.stop = c.locks.Start(ctx)
	return nil
}

// check checks the locks, and waits until all sessions have expired. The clients must have stopped.
func (c *lockClients) check(ctx context.Context, slack time.Duration) {
	if c.locks.Keys == 0 || c.record.hasViolations() {
		return
	}
	for _, o := range c.cluster.pastOutages() {
		c.locks.RecordOutage(o.from, o.until)
	}
	c.record.recordLockCounts(c.locks.CountHandovers(), c.locks.WriteCounts()) // before AwaitExpiry locks every key
	c.record.addViolations(c.locks.AwaitExpiry(ctx, c.cluster.pickServer(0).Slot, slack)...)
	c.record.addViolations(c.locks.Check()...)
}
