package replication

import (
	"context"
	"maps"
	"time"

	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// Progress tracks the replication status while this server is the leader. The zero value is ready to use, and all
// methods may be called concurrently.
type Progress struct {
	statuses watchable.Value[map[string]endpoint.ReplicationStatus] // by name; replaced, never modified
	// primaryResponses counts the primary datacenter's responses to forwarded requests.
	primaryResponses watchable.Value[uint64]
}

// Statuses returns the replication status by name. It is empty on followers and in the primary datacenter.
func (p *Progress) Statuses() map[string]endpoint.ReplicationStatus { return p.statuses.Get() }

func (p *Progress) updateStatus(name string, f func(*endpoint.ReplicationStatus)) {
	p.statuses.Update(func(old map[string]endpoint.ReplicationStatus) map[string]endpoint.ReplicationStatus {
		statuses := make(map[string]endpoint.ReplicationStatus, len(old)+1)
		maps.Copy(statuses, old)
		c := statuses[name]
		f(&c)
		statuses[name] = c
		return statuses
	})
}

// recordAttempt records the result of a replication attempt.
func (p *Progress) recordAttempt(name string, began time.Time, tables map[string]store.Index, err error) {
	p.updateStatus(name, func(c *endpoint.ReplicationStatus) {
		c.Began = began
		if err != nil {
			c.Failed, c.Message = time.Now(), err.Error()
			return
		}
		c.Succeeded, c.Tables = time.Now(), tables
	})
}

// removeStatus removes the status of state that this server no longer replicates.
func (p *Progress) removeStatus(name string) {
	p.statuses.Update(func(old map[string]endpoint.ReplicationStatus) map[string]endpoint.ReplicationStatus {
		statuses := maps.Clone(old)
		delete(statuses, name)
		return statuses
	})
}

// replicationWaitTimeout bounds how long a response waits for replication. The primary datacenter has the change in any
// case.
const replicationWaitTimeout = 10 * time.Second

// waitForReplicaCatchUp waits until the replicas have reached the table indexes that the primary datacenter has just
// sent. Replication that is backing off after a failure is retried immediately. The wait stops early if it takes too
// long, or if such a retry fails, too.
func (p *Progress) waitForReplicaCatchUp(ctx context.Context, primaryIndexes map[string]store.Index) {
	ctx, cancel := context.WithTimeout(ctx, replicationWaitTimeout)
	defer cancel()
	received := time.Now()
	p.primaryResponses.Update(func(n uint64) uint64 { return n + 1 })
	for {
		statuses, changed := p.statuses.Watch()
		behind := len(statuses) == 0 // replication has not started
		for _, c := range statuses {
			if c.IsFailing() && !c.Began.Before(received) {
				continue
			}
			behind = behind || c.Tables == nil
			for name, index := range c.Tables {
				behind = behind || index < primaryIndexes[name]
			}
		}
		if !behind {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
	}
}
