package replication

import (
	"context"
	"maps"
	"time"

	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// Progress contains the state of the copies that this server makes while it leads. The zero value is ready to use, and all
// methods may be called concurrently.
type Progress struct {
	copies watchable.Value[map[string]endpoint.ReplicationStatus] // by name; replaced, never changed
	// reached counts responses of the primary datacenter to requests that were passed on.
	reached watchable.Value[uint64]
}

// Copies returns the state of the copies by name. It is empty on servers that do not lead and in the primary datacenter.
func (p *Progress) Copies() map[string]endpoint.ReplicationStatus { return p.copies.Get() }

func (p *Progress) change(name string, f func(*endpoint.ReplicationStatus)) {
	p.copies.Update(func(old map[string]endpoint.ReplicationStatus) map[string]endpoint.ReplicationStatus {
		copies := make(map[string]endpoint.ReplicationStatus, len(old)+1)
		maps.Copy(copies, old)
		c := copies[name]
		f(&c)
		copies[name] = c
		return copies
	})
}

// note records the result of an attempt to complete a copy.
func (p *Progress) note(name string, began time.Time, tables map[string]store.Index, err error) {
	p.change(name, func(c *endpoint.ReplicationStatus) {
		c.Began = began
		if err != nil {
			c.Failed, c.Message = time.Now(), err.Error()
			return
		}
		c.Succeeded, c.Tables = time.Now(), tables
	})
}

// forget removes a copy that this server no longer makes.
func (p *Progress) forget(name string) {
	p.copies.Update(func(old map[string]endpoint.ReplicationStatus) map[string]endpoint.ReplicationStatus {
		copies := maps.Clone(old)
		delete(copies, name)
		return copies
	})
}

// awaitTime is the maximum time for which a response waits for the copy. The primary datacenter has the change in any case.
const awaitTime = 10 * time.Second

// await waits until the copies contain the tables with these indexes, which the primary datacenter has just sent. Copies that
// pause after a failure are tried again at once. await returns earlier if that takes too long, or if such an attempt fails,
// too.
func (p *Progress) await(ctx context.Context, tables map[string]store.Index) {
	ctx, cancel := context.WithTimeout(ctx, awaitTime)
	defer cancel()
	received := time.Now()
	p.reached.Update(func(n uint64) uint64 { return n + 1 })
	for {
		copies, changed := p.copies.Watch()
		behind := len(copies) == 0 // the copies have not begun
		for _, c := range copies {
			if c.IsFailing() && !c.Began.Before(received) {
				continue
			}
			behind = behind || c.Tables == nil
			for name, index := range c.Tables {
				behind = behind || index < tables[name]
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
