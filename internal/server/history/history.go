package history

import (
	"slices"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// The limits of a history. A change takes about 300 bytes, so that all take less than 10 MB.
const (
	// MaxAge is the age at which changes are deleted.
	MaxAge = 24 * time.Hour
	// MaxHealth is the maximum number of check changes, and MaxOther that of each other kind.
	MaxHealth = 16384
	MaxOther  = 4096
)

// maxReason is the maximum number of bytes of a reason.
const maxReason = 240

// history contains the changes that a server knows. All methods may be called concurrently.
type history struct {
	// version increases with every change. It is initialized from the start time, so that the indexes of two servers
	// differ: a client that waits for a change may query a different server each time.
	version watchable.Value[uint64]

	mu    sync.Mutex
	begin time.Time
	kinds map[string]*changeLog
}

func newHistory(now time.Time) *history {
	h := &history{begin: now, kinds: map[string]*changeLog{Health: newChangeLog(MaxHealth)}}
	for _, kind := range []string{Service, Member, Leader, Configuration} {
		h.kinds[kind] = newChangeLog(MaxOther)
	}
	h.version.Set(uint64(now.UnixMicro()))
	return h
}

// add adds changes. Changes of unknown kinds, which a newer server may send, are
// ignored.
func (h *history) add(changes ...Change) {
	h.mu.Lock()
	defer h.mu.Unlock()
	added := false
	for _, c := range changes {
		c.Time = c.Time.UTC().Truncate(time.Millisecond)
		if l := h.kinds[c.Kind]; l != nil && l.add(c) {
			added = true
		}
	}
	if added {
		h.version.Update(func(n uint64) uint64 { return n + 1 })
	}
}

// merge adds changes that another server recorded, given oldest first, to those of this server.
func (h *history) merge(changes []Change) {
	// Newest first: a change is a duplicate if its neighbor has the same state, so the changes after it must already be
	// present.
	slices.Reverse(changes)
	h.add(changes...)
}

// moveStartBack moves the start of the history back to begin, after another server's history was merged.
func (h *history) moveStartBack(begin time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if begin.Before(h.begin) {
		h.begin = begin
	}
}

func (h *history) deleteBefore(before time.Time) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, l := range h.kinds {
		l.deleteBefore(before)
	}
	if h.begin.Before(before) {
		h.begin = before
	}
}

// changesBetween returns the matching changes in a time range, oldest first, and the time at which the history begins.
// A zero to means no limit.
func (h *history) changesBetween(from, to time.Time, match func(*Change) bool) (begin time.Time, found []Change) {
	h.mu.Lock()
	defer h.mu.Unlock()
	found = []Change{}
	for _, l := range h.kinds {
		for _, o := range l.objects {
			for i := range o.changes {
				c := &o.changes[i]
				if !c.Time.Before(from) && (to.IsZero() || !c.Time.After(to)) && match(c) {
					found = append(found, *c)
				}
			}
		}
	}
	slices.SortStableFunc(found, func(a, b Change) int { return a.Time.Compare(b.Time) })
	return h.begin, found
}
