package stream

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// List defines an ordered list that agents replicate, such as the instances of a service. The hub calls the functions
// of a List from one goroutine at a time.
type List struct {
	// Name identifies the list: Lists with equal names have equal items.
	Name string
	// Watch returns the list's index, and adds to ws the channels that are closed when it may change. incremental
	// reports that, in this state, the items are sorted by key and Config.AffectedItems covers all of them.
	Watch func(ws store.WatchSet, tx *store.Txn) (index store.Index, incremental bool, err error)
	// Items returns all items.
	Items func(tx *store.Txn) ([]*Item, error)
	// Item returns the item with a key, or nil. It is called only while the list is incremental.
	Item func(tx *store.Txn, key string) (*Item, error)
}

// A list batches its changes for up to batchDelayPerSubscriber times its other subscribers, but at most for
// maxBatchDelay. Longer delays make agents lag; shorter ones cost a message per change and subscriber.
const (
	batchDelayPerSubscriber = 600 * time.Microsecond
	maxBatchDelay           = 400 * time.Millisecond
	// refreshesPerBatch limits the versions of a list, each of which costs a copy of its pointers.
	refreshesPerBatch = 16
)

// sharedList keeps the items of a List up to date while it has subscribers.
type sharedList struct {
	List
	hub         *Hub
	subscribers atomic.Int64 // changed only under Hub.workMu
	stop        func()       // returns when run has returned
	changed     watchable.Value[struct{}]
	invalidated watchable.Value[struct{}] // set after mustReload

	// These describe the commits since the last refresh, up to Hub.tx. They are guarded by Hub.mu.
	affected   map[string]struct{}
	mustReload bool

	current atomic.Pointer[listVersion]

	// refreshMu is locked before Hub.mu.
	refreshMu   sync.Mutex
	watches     store.WatchSet // of the last refresh
	incremental bool
}

// listVersion is the state of a list between two changes.
type listVersion struct {
	seq             uint64
	items           []*Item
	index, restored store.Index
	err             error // if set, the list could not be read and has no items

	mu    sync.Mutex
	edits map[uint64][]Edit // by the seq of the version that they apply to
}

// editsSince returns the edits that turn base into v. They are computed once and must not be modified.
func (v *listVersion) editsSince(base *listVersion) []Edit {
	v.mu.Lock()
	defer v.mu.Unlock()
	edits, ok := v.edits[base.seq]
	if !ok {
		edits = diffItems(base.items, v.items)
		if v.edits == nil {
			v.edits = map[uint64][]Edit{}
		}
		v.edits[base.seq] = edits
	}
	return edits
}

// acquireList returns the shared state of def, and processes all commits so far. Each call must be paired with
// releaseList.
func (h *Hub) acquireList(def List) *sharedList {
	h.workMu.Lock()
	defer h.workMu.Unlock()
	h.subscribeAndCatchUpLocked()
	l := h.lists[def.Name]
	if l == nil {
		l = &sharedList{List: def, hub: h, mustReload: true}
		l.current.Store(&listVersion{})
		ctx, cancel := context.WithCancel(context.Background())
		var running sync.WaitGroup
		running.Go(func() { l.run(ctx) })
		l.stop = func() {
			cancel()
			running.Wait()
		}
		h.lists[def.Name] = l
	}
	l.subscribers.Add(1)
	return l
}

func (h *Hub) releaseList(l *sharedList) {
	h.workMu.Lock()
	last := l.subscribers.Add(-1) == 0
	if last {
		delete(h.lists, l.Name)
	}
	h.workMu.Unlock()
	if last {
		l.stop()
	}
}

// affectedItem is an item that a commit may have changed, created or deleted.
type affectedItem struct {
	list *sharedList
	key  string
}

// findAffectedItems returns the items that commits affect. Its cost does not depend on the number of lists. workMu must
// be held.
func (h *Hub) findAffectedItems(commits []store.Commit) ([]affectedItem, error) {
	if len(h.lists) == 0 {
		return nil, nil
	}
	var items []affectedItem
	add := func(list, key string) {
		if l := h.lists[list]; l != nil {
			items = append(items, affectedItem{l, key})
		}
	}
	for _, c := range commits {
		for _, change := range c.Changes {
			if err := h.cfg.AffectedItems(c.Tx, change, add); err != nil {
				return nil, err
			}
		}
	}
	return items, nil
}

// markListsLocked records what the next refresh of each list has to read. workMu and mu must be held.
func (h *Hub) markListsLocked(items []affectedItem, reloadAll bool) {
	for _, item := range items {
		if item.list.affected == nil {
			item.list.affected = map[string]struct{}{}
		}
		item.list.affected[item.key] = struct{}{}
	}
	if reloadAll {
		for _, l := range h.lists {
			l.mustReload = true
			l.invalidated.Set(struct{}{})
		}
	}
}

// run refreshes the list after each change and wakes its subscribers, until ctx is canceled.
func (l *sharedList) run(ctx context.Context) {
	var announced *listVersion
	for {
		_, invalidated := l.invalidated.Watch()
		_, advanced := l.hub.advanced.Watch()
		ws := store.WatchSet{invalidated: {}}
		for ch := range l.refresh() {
			ws.Add(ch)
		}
		var delay time.Duration
		if v := l.current.Load(); v != announced {
			announced = v
			l.changed.Set(struct{}{})
			delay = l.batchDelay() / refreshesPerBatch
		}
		if delay > 0 && !backoff.Sleep(ctx, delay) || ws.WatchCtx(ctx) != nil {
			return
		}
		select {
		case <-advanced: // the store closes the channels before the hub sees the commit
		case <-ctx.Done():
			return
		}
	}
}

func (l *sharedList) batchDelay() time.Duration {
	return min(time.Duration(max(l.subscribers.Load()-1, 0))*batchDelayPerSubscriber, maxBatchDelay)
}

// refresh brings the list up to the hub's state, and returns the channels that signal the next change.
func (l *sharedList) refresh() store.WatchSet {
	l.refreshMu.Lock()
	defer l.refreshMu.Unlock()
	l.hub.mu.Lock()
	tx, affected, mustReload := l.hub.tx, l.affected, l.mustReload
	l.affected, l.mustReload = nil, false
	l.hub.mu.Unlock()
	if tx == nil { // the hub has stopped
		return nil
	}

	old, ws := l.current.Load(), store.WatchSet{}
	v := &listVersion{seq: old.seq + 1, items: old.items, restored: store.RestoreIndex(tx)}
	index, incremental, err := l.Watch(ws, tx)
	v.index = max(index, v.restored, 1) // as for every read; see package query
	switch {
	case err != nil:
	case mustReload || old.err != nil || incremental != l.incremental || !incremental && store.AnyClosed(l.watches):
		v.items, err = l.Items(tx)
	case incremental && len(affected) > 0:
		v.items, err = l.updateItems(tx, old.items, affected)
	}
	if err != nil {
		v.items, v.err = nil, err
	}
	l.watches, l.incremental = ws, incremental
	if err != nil || old.err != nil || v.index != old.index || v.restored != old.restored ||
		!slices.EqualFunc(v.items, old.items, (*Item).equal) {
		l.current.Store(v)
	}
	return ws
}

// updateItems returns a copy of items in which those with the keys are current.
func (l *sharedList) updateItems(tx *store.Txn, items []*Item, keys map[string]struct{}) ([]*Item, error) {
	items = slices.Clone(items)
	for key := range keys {
		item, err := l.Item(tx, key)
		if err != nil {
			return nil, err
		}
		i, found := slices.BinarySearchFunc(items, key, func(a *Item, key string) int { return strings.Compare(a.key, key) })
		switch {
		case found && item == nil:
			items = slices.Delete(items, i, i+1)
		case found:
			items[i] = item
		case item != nil:
			items = slices.Insert(items, i, item)
		}
	}
	return items, nil
}
