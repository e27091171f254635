package schedule

import (
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/ctl-sh/ctl/internal/test/workload"
)

// minLockTTL is the shortest TTL of the sessions in a schedule: a shorter one passes before a
// client on a busy machine can renew.
const minLockTTL = time.Second

// lockClients lock keys while a schedule is played.
type lockClients struct {
	cluster *group
	record  *recorder
	locks   *workload.Locks
	// stop ends the clients after their current request. It may be called again.
	stop func()
}

func newLockClients(cluster *group, record *recorder, s Schedule) *lockClients {
	c := &lockClients{cluster: cluster, record: record, stop: func() {}}
	c.locks = workload.NewLocks(workload.LockLoad{
		Cluster: cluster,
		Clock:   record.clock,
		Keys:    s.Locks,
		Clients: 2,
		TTL:     s.LockTTL,
		Delay:   s.LockTTL,
		Seed:    s.Seed,
		Server:  func(r *rand.Rand) int { return anyServer(cluster, r) },
	})
	return c
}

// anyServer returns the slot of a random server.
func anyServer(cluster *group, r *rand.Rand) int {
	n, list := r.IntN(Slots), cluster.servers()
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
	registered := p.await(healedBound, func() bool {
		a, err := c.cluster.Request(ctx, c.cluster.pick(0).Slot, http.MethodPut, "/v1/catalog/register", node)
		return err == nil && a.Status == http.StatusOK
	})
	if !registered {
		return errors.New("the node of the sessions cannot be registered")
	}
	c.stop = c.locks.Start(ctx)
	return nil
}

// check checks the locks, and waits until all sessions have ended. The clients must have stopped.
func (c *lockClients) check(ctx context.Context, slack time.Duration) {
	if c.locks.Keys == 0 || c.record.violated() {
		return
	}
	for _, o := range c.cluster.outages() {
		c.locks.RecordOutage(o.from, o.until)
	}
	c.record.countLocks(c.locks.CountHandovers(), c.locks.WriteCounts()) // before AwaitEnd locks every key
	c.record.violate(c.locks.AwaitExpiry(ctx, c.cluster.pick(0).Slot, slack)...)
	c.record.violate(c.locks.Check()...)
}
