package schedule

import (
	"context"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"github.com/ctl-sh/ctl/internal/test/workload"
)

// busyOps is the number of operations after which the clients slow down: checking a
// longer history takes too much time.
const busyOps = 4000

// clients read and write keys while a schedule is played. Their history and their
// acknowledged writes are checked afterwards.
type clients struct {
	cluster *group
	record  *recorder
	ledger  workload.Ledger
	round   *workload.Round
	// stop ends the clients after their current operation. It may be called again.
	stop func()
}

func newClients(cluster *group, record *recorder) *clients {
	c := &clients{cluster: cluster, record: record, stop: func() {}}
	c.round = workload.NewRound(1, &c.ledger)
	return c
}

// start starts the clients of the schedule. Each operation goes to any server.
func (c *clients) start(ctx context.Context, s Schedule) {
	c.stop = c.round.Start(ctx, workload.Load{
		Cluster: c.cluster,
		Clock:   c.record.clock,
		Workers: s.Workers,
		Seed:    s.Seed,
		Pace:    s.Pace,
		Server: func(_ int, rnd *rand.Rand) int {
			if len(c.round.History.Ops()) > busyOps {
				time.Sleep(time.Second)
			}
			return anyServer(c.cluster, rnd)
		},
	})
}

// atAck calls act at the moment at which a write to the server is acknowledged.
func (c *clients) atAck(ctx context.Context, s *Server, act func()) {
	c.round.RunAfterAck(ctx, c.cluster, c.record.clock, 50*Slots+s.Slot, act)
}

// checkLedger reads all acknowledged writes back, from every server. The clients must
// have stopped.
func (c *clients) checkLedger(p *prober) {
	for _, s := range c.cluster.servers() {
		var op workload.Op
		read := p.await(30*time.Second, func() (ok bool) {
			op, ok = p.client(s).List(p.ctx, c.round.LedgerPrefix(), workload.Default)
			return ok
		})
		if !read {
			c.record.logf("%s does not return the acknowledged writes", s.Name)
			continue
		}
		c.record.violate(c.ledger.Check(c.round.Number, op.Listed)...)
		if op, ok := p.client(s).List(p.ctx, c.round.Prefix(), workload.Default); ok {
			c.round.History.Add(op)
		}
	}
}

// checkHistory checks the answers of all operations. It takes real time, so that it
// must not run under fake time.
func (c *clients) checkHistory() {
	ops := c.round.History.Ops()
	c.record.report.Operations, c.record.report.Writes = len(ops), c.ledger.Total()
	c.record.violate(workload.CheckObserved(ops)...)
	c.record.violate(workload.CheckLinearizable(ops, c.round.Keys, 20*time.Second, func(key string, html []byte) {
		// An error is ignored: the violation itself is in the report.
		_ = os.WriteFile(filepath.Join(c.record.dir, filepath.Base(key)+".html"), html, 0o600)
	})...)
}
