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

// kvClients read and write keys while a schedule is played. Their history and acknowledged writes are checked
// afterward.
type kvClients struct {
	cluster *serverGroup
	record  *recorder
	ledger  workload.Ledger
	round   *workload.Round
	// stop stops the clients after their current operation. It is idempotent.
	stop func()
}

func newKVClients(cluster *serverGroup, record *recorder) *kvClients {
	c := &kvClients{cluster: cluster, record: record, stop: func() {}}
	c.round = workload.NewRound(1, &c.ledger)
	return c
}

// start starts the clients of the schedule. Each operation goes to any server.
func (c *kvClients) start(ctx context.Context, s Schedule) {
	c.stop = c.round.Start(ctx, workload.Load{
		Cluster: c.cluster,
		Clock:   c.record.elapsed,
		Workers: s.Workers,
		Seed:    s.Seed,
		Pace:    s.Pace,
		Server: func(_ int, rnd *rand.Rand) int {
			if len(c.round.History.Ops()) > busyOps {
				time.Sleep(time.Second)
			}
			return randomServerSlot(c.cluster, rnd)
		},
	})
}

// runAfterAck calls fn as soon as a write to the server is acknowledged.
func (c *kvClients) runAfterAck(ctx context.Context, s *Server, fn func()) {
	c.round.RunAfterAck(ctx, c.cluster, c.record.elapsed, 50*Slots+s.Slot, fn)
}

// checkLedger reads all acknowledged writes back, from every server. The clients must
// have stopped.
func (c *kvClients) checkLedger(p *prober) {
	for _, s := range c.cluster.allServers() {
		var op workload.Op
		read := p.pollUntil(30*time.Second, func() (ok bool) {
			op, ok = p.newClient(s).List(p.ctx, c.round.LedgerPrefix(), workload.Default)
			return ok
		})
		if !read {
			c.record.logf("%s does not return the acknowledged writes", s.Name)
			continue
		}
		c.record.addViolations(c.ledger.Check(c.round.Number, op.Listed)...)
		if op, ok := p.newClient(s).List(p.ctx, c.round.Prefix(), workload.Default); ok {
			c.round.History.Add(op)
		}
	}
}

// checkHistory checks the responses to all operations. It takes real time, so it must not run under fake time.
func (c *kvClients) checkHistory() {
	ops := c.round.History.Ops()
	c.record.report.Operations, c.record.report.Writes = len(ops), c.ledger.Total()
	c.record.addViolations(workload.CheckObserved(ops)...)
	c.record.addViolations(workload.CheckLinearizable(ops, c.round.Keys, 20*time.Second, func(key string, html []byte) {
		// An error is ignored: the violation itself is in the report.
		_ = os.WriteFile(filepath.Join(c.record.dir, filepath.Base(key)+".html"), html, 0o600)
	})...)
}
