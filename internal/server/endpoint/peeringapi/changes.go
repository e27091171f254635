package peeringapi

import (
	"strings"
	"sync"

	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// catalogChanges describes how the catalog in tx differs from an earlier state. Names are in lower case.
type catalogChanges struct {
	tx *store.Txn
	// all is true if anything may have changed, because there is no earlier state or a snapshot has replaced it.
	all bool
	// services have instances or proxies that changed, all of which are or were on nodes.
	services, nodes map[string]bool
}

// changeTracker collects the changes of the catalog, so that exporting a change does not depend on the number of
// exported services. It is safe for concurrent use.
type changeTracker struct {
	wake chan struct{} // receives a value when there are changes

	mu      sync.Mutex
	changes catalogChanges
}

// trackCatalogChanges returns a tracker that collects changes until stop is called.
func trackCatalogChanges(db *store.DB) (t *changeTracker, stop func()) {
	t = &changeTracker{wake: make(chan struct{}, 1)}
	t.take()
	tx, stop := db.Subscribe(t.onCommit)
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.changes.all = true; t.changes.tx == nil {
		t.changes.tx = tx
	}
	return t, stop
}

// take returns the changes since the last call.
func (t *changeTracker) take() catalogChanges {
	t.mu.Lock()
	defer t.mu.Unlock()
	taken := t.changes
	t.changes = catalogChanges{
		tx:       taken.tx,
		services: map[string]bool{},
		nodes:    map[string]bool{},
	}
	return taken
}

// onCommit is called by the goroutine that applies the log.
func (t *changeTracker) onCommit(c store.Commit) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.changes.tx, t.changes.all = c.Tx, t.changes.all || c.Restored
	for _, change := range c.Changes {
		row := change.After
		if row == nil {
			row = change.Before
		}
		switch row := row.(type) {
		case *catalog.Head:
			if name := row.ServiceName(); name != "" {
				t.changes.services[name] = true
			}
		case *catalog.Node:
			t.changes.nodes[strings.ToLower(row.Node)] = true
		case *catalog.Service:
			t.changes.nodes[strings.ToLower(row.Node)] = true
			t.changes.services[strings.ToLower(row.Service)] = true // a deleted service from an old snapshot has no head
		case *catalog.Check:
			t.changes.nodes[strings.ToLower(row.Node)] = true
		}
	}
	if t.changes.all || len(t.changes.nodes) > 0 {
		select {
		case t.wake <- struct{}{}:
		default:
		}
	}
}
