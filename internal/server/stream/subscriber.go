package stream

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/ctl-sh/ctl/internal/state/store"
)

// Subscriber tracks which items of a [List] one agent has. It holds one version of the list and no queue: a subscriber
// that falls behind skips to the current version, which costs at most a snapshot. It is not safe for concurrent use.
type Subscriber struct {
	list   *sharedList
	canSee func(guard any) bool
	have   []byte       // digests of the agent's items, until the first Delta
	sent   *listVersion // nil before the first Delta
	hidden []int        // the ascending positions in sent of the items that the agent cannot see
}

// Delta turns the items that an agent has into those that it may see now.
type Delta struct {
	// Edits must not be modified, and nor must their texts.
	Edits []Edit
	// Index is the list's index, and Restored that of the last snapshot restore, or 0.
	Index, Restored store.Index
	// Filtered reports that the list has items that the agent is not allowed to see.
	Filtered bool
}

// Subscribe starts tracking a list for an agent. have contains the concatenated digests of the items that the agent
// already has, in its order. canSee reports whether the agent may see an item with that guard; its result for a guard
// must not change. The first Delta includes every commit before the call. The caller must call [Subscriber.Close].
func (h *Hub) Subscribe(def List, have []byte, canSee func(guard any) bool) *Subscriber {
	l := h.acquireList(def)
	l.refresh()
	return &Subscriber{list: l, canSee: canSee, have: have}
}

// Close releases the list.
func (s *Subscriber) Close() { s.list.hub.releaseList(s.list) }

// Stopped returns a channel that is closed when the hub stops.
func (s *Subscriber) Stopped() <-chan struct{} { return s.list.hub.done }

// BatchDelay returns how long to wait after a Delta before requesting the next one. It is random, so that the
// subscribers of a list that keeps changing do not all need the CPU at the same time.
func (s *Subscriber) BatchDelay() time.Duration {
	limit := s.list.batchDelay()
	limit -= limit / refreshesPerBatch
	return limit - rand.N(limit/2+1)
}

// Next returns the changes since the last call, or nil if there are none, and a channel that is closed when there may
// be more. The first call always returns a Delta. Next does not block. It fails if the list cannot be read.
func (s *Subscriber) Next() (*Delta, <-chan struct{}, error) {
	_, changed := s.list.changed.Watch()
	v := s.list.current.Load()
	switch {
	case v.err != nil:
		return nil, nil, v.err
	case v.seq == 0:
		return nil, nil, ErrStopped
	case v == s.sent:
		return nil, changed, nil
	}
	d := &Delta{Index: v.index, Restored: v.restored}
	if s.sent == nil {
		d.Edits, s.hidden = s.editsFromDigests(v.items)
	} else {
		d.Edits, s.hidden = s.filterEdits(v.editsSince(s.sent), v.items)
	}
	s.sent, s.have, d.Filtered = v, nil, len(s.hidden) > 0
	return d, changed, nil
}

// editsFromDigests returns the edits that turn s.have into the visible items, and the positions of the others.
func (s *Subscriber) editsFromDigests(items []*Item) (edits []Edit, hidden []int) {
	count := len(s.have) / DigestSize
	digestAt := func(i int) Digest { return Digest(s.have[i*DigestSize:]) }
	var positions map[Digest]int // needed only if the list has changed
	at := 0
	for i, item := range items {
		if !s.canSee(item.guard) {
			hidden = append(hidden, i)
			continue
		}
		if at == count || digestAt(at) != item.digest {
			if positions == nil {
				positions = make(map[Digest]int, count)
				for j := range count {
					positions[digestAt(j)] = j
				}
			}
			found, ok := positions[item.digest]
			if !ok {
				edits = append(edits, Edit{Text: item.content})
				continue
			}
			at = found
		}
		edits = appendCopy(edits, at, 1)
		at++
	}
	return edits, hidden
}

// filterEdits converts edits between two whole lists into edits between their visible items, and returns the positions
// of the hidden ones in items, the newer list. The result does not depend on the hidden items.
func (s *Subscriber) filterEdits(edits []Edit, items []*Item) (visible []Edit, hidden []int) {
	visible = make([]Edit, 0, len(edits))
	at := 0 // in items
	for _, e := range edits {
		hiddenBefore, baseIsHidden := slices.BinarySearch(s.hidden, e.From)
		if e.Count > 0 {
			hiddenToEnd, _ := slices.BinarySearch(s.hidden, e.From+e.Count)
			for _, i := range s.hidden[hiddenBefore:hiddenToEnd] {
				hidden = append(hidden, at+i-e.From)
			}
			visible = appendCopy(visible, e.From-hiddenBefore, e.Count-(hiddenToEnd-hiddenBefore))
			at += e.Count
			continue
		}
		switch {
		case !s.canSee(items[at].guard):
			hidden = append(hidden, at)
		case baseIsHidden:
			visible = append(visible, Edit{Text: items[at].content})
		default:
			e.From -= hiddenBefore
			visible = append(visible, e)
		}
		at++
	}
	return visible, hidden
}
