package stream

import (
	"bytes"
	"context"
	"log/slog"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// DB is the subset of the state store that a Hub needs.
type DB interface {
	Subscribe(f func(store.Commit)) (tx *store.Txn, stop func())
}

// Config contains the dependencies and limits of a Hub. DB is required; zero limits use the
// defaults below.
type Config struct {
	DB     DB
	Logger *slog.Logger
	// AffectedItems calls add with the name and key of each item of an incremental [List] that a change may have changed,
	// created or deleted. tx is the state after the change. It is required for [Hub.Subscribe].
	AffectedItems func(tx *store.Txn, c store.Change, add func(list, key string)) error
	// MaxEvents and MaxBytes limit the log of each topic; zero means 8,192 and 4 MiB.
	MaxEvents, MaxBytes int
	// MaxPending limits the number of changes waiting to be processed; zero means 65,536.
	MaxPending int
	// Linger is the time for which a topic without readers keeps its log, for readers that
	// reconnect; zero means 30 s.
	Linger time.Duration
}

// Hub creates streams from commits. Create it with New and start it with Run. All other methods may
// be called concurrently.
type Hub struct {
	cfg   Config
	log   *slog.Logger
	epoch string
	work  chan struct{} // signals a commit
	done  chan struct{} // closed when Run returns

	pendingMu      sync.Mutex
	pending        []store.Commit
	pendingChanges int  // number of changes in pending
	overflow       bool // pending was discarded

	// workMu is held while topics or lists are added or removed, or events are created. It is locked before mu.
	workMu sync.Mutex
	topics map[string]*topic
	lists  map[string]*sharedList

	advanced watchable.Value[struct{}] // set after tx has changed

	mu          sync.Mutex
	tx          *store.Txn // the state at index; nil without readers
	index       store.Index
	unsubscribe func() // stops the calls to onCommit

	encoded uint64 // number of rows encoded for events, for tests; guarded by workMu
}

// topic is a Topic that has readers, or had some recently. It is guarded by Hub.mu, except Topic
// and keys.
type topic struct {
	Topic
	readers   map[*reader]struct{}
	idleSince time.Time // when the last reader left
	floor     store.Index
	first     uint64 // sequence number of events[0]
	events    []event
	bytes     int
	reason    string // why its log was last cleared
}

// event is an encoded change of a row.
type event struct {
	index store.Index
	guard any
	line  []byte
}

// New returns a Hub that is not running yet.
func New(cfg Config) *Hub {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	if cfg.MaxEvents == 0 {
		cfg.MaxEvents = 8192
	}
	if cfg.MaxBytes == 0 {
		cfg.MaxBytes = 4 << 20
	}
	if cfg.MaxPending == 0 {
		cfg.MaxPending = 65536
	}
	if cfg.Linger == 0 {
		cfg.Linger = 30 * time.Second
	}
	return &Hub{
		cfg:    cfg,
		log:    cfg.Logger,
		epoch:  strconv.FormatUint(rand.Uint64(), 36),
		work:   make(chan struct{}, 1),
		done:   make(chan struct{}),
		topics: map[string]*topic{},
		lists:  map[string]*sharedList{},
	}
}

// Run processes commits until ctx is canceled, and then stops all reads. It returns nil.
func (h *Hub) Run(ctx context.Context, ready func()) error {
	ready()
	defer close(h.done)
	sweep := time.NewTicker(h.cfg.Linger)
	defer sweep.Stop()
	defer h.close()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-h.work:
			h.processPendingCommits()
		case now := <-sweep.C:
			h.removeIdleTopics(now)
		}
	}
}

// onCommit is called by the goroutine that applies the log.
func (h *Hub) onCommit(c store.Commit) {
	h.pendingMu.Lock()
	h.pendingChanges += len(c.Changes)
	if h.pendingChanges > h.cfg.MaxPending {
		h.overflow = true
		h.pending = h.pending[:0]
		c.Changes = nil
	}
	h.pending = append(h.pending, c)
	h.pendingMu.Unlock()
	select {
	case h.work <- struct{}{}:
	default:
	}
}

// processPendingCommits processes all pending commits.
func (h *Hub) processPendingCommits() {
	h.workMu.Lock()
	defer h.workMu.Unlock()
	h.processPendingCommitsLocked()
}

// processPendingCommitsLocked is processPendingCommits for callers that hold workMu.
func (h *Hub) processPendingCommitsLocked() {
	h.pendingMu.Lock()
	commits, overflow := h.pending, h.overflow
	h.pending, h.pendingChanges, h.overflow = nil, 0, false
	h.pendingMu.Unlock()
	if len(commits) == 0 || h.tx == nil {
		return
	}
	last := commits[len(commits)-1]
	reason := ""
	index := h.index
	for _, c := range commits {
		index = max(index, c.Index)
		if c.Restored {
			reason = ReasonRestore
			index = store.LatestIndex(c.Tx)
		}
	}
	if overflow {
		reason = ReasonSlow
	}
	newEvents := make(map[*topic][]event, len(h.topics))
	for _, t := range h.topics {
		if reason != "" {
			continue
		}
		events, err := h.buildEvents(t, commits, last.Tx, index)
		if err != nil {
			h.log.Error("restarting change stream topic", "topic", t.Name, "error", err)
			reason = ReasonSlow
			continue
		}
		newEvents[t] = events
	}
	items, err := h.findAffectedItems(commits)
	if err != nil {
		h.log.Error("reloading the lists of subscribed agents", "error", err)
	}
	h.mu.Lock()
	h.tx, h.index = last.Tx, index
	h.publishEventsLocked(index, newEvents, reason)
	h.markListsLocked(items, reason != "" || err != nil)
	h.mu.Unlock()
	h.advanced.Set(struct{}{})
}

// publishEventsLocked makes the events of a batch visible to readers. mu must be held.
func (h *Hub) publishEventsLocked(index store.Index, newEvents map[*topic][]event, resetReason string) {
	for _, t := range h.topics {
		if resetReason != "" {
			t.clearAndForceResync(index, resetReason)
		}
		for _, e := range newEvents[t] {
			t.appendAndEvict(e, h.cfg.MaxEvents, h.cfg.MaxBytes)
		}
		if resetReason != "" || len(newEvents[t]) > 0 {
			for r := range t.readers {
				r.notify()
			}
		}
	}
}

// buildEvents returns the changes of t's rows in commits. h.tx is the state before them.
func (h *Hub) buildEvents(t *topic, commits []store.Commit, tx *store.Txn, index store.Index) ([]event, error) {
	var keys []string
	seen := map[string]struct{}{}
	add := func(key string) {
		if _, ok := seen[key]; !ok {
			seen[key] = struct{}{}
			keys = append(keys, key)
		}
	}
	for _, c := range commits {
		for _, change := range c.Changes {
			if err := t.AffectedKeys(c.Tx, change, add); err != nil {
				return nil, err
			}
		}
	}
	var out []event
	for _, key := range keys {
		e, err := h.buildRowEvent(t, key, tx, index)
		if err != nil {
			return nil, err
		}
		if e.line != nil {
			out = append(out, e)
		}
	}
	return out, nil
}

// buildRowEvent compares a row before and after a commit; its line is nil if the row has not changed.
func (h *Hub) buildRowEvent(t *topic, key string, tx *store.Txn, index store.Index) (event, error) {
	was, before, err := t.Row(h.tx, key)
	if err != nil {
		return event{}, err
	}
	is, after, err := t.Row(tx, key)
	if err != nil {
		return event{}, err
	}
	switch {
	case !before && !after:
		return event{}, nil
	case !after:
		f := Frame{Type: FrameDel, Topic: t.Name, Key: key, Index: index}
		return event{index: index, guard: was.Guard, line: f.Append(nil)}, nil
	case before && is.Same != nil && is.Same == was.Same:
		return event{}, nil
	}
	row, err := appendRowJSON(nil, t.Name, is)
	if err != nil {
		return event{}, err
	}
	h.encoded++
	if before && is.Same == nil {
		old, err := appendRowJSON(nil, t.Name, was)
		if err != nil {
			return event{}, err
		}
		if bytes.Equal(old, row) {
			return event{}, nil
		}
	}
	f := Frame{Type: FramePut, Topic: t.Name, Key: key, Index: index, Row: row}
	return event{index: index, guard: is.Guard, line: f.Append(nil)}, nil
}

// appendAndEvict appends e and removes the oldest events above the limits.
func (t *topic) appendAndEvict(e event, maxEvents, maxBytes int) {
	t.events = append(t.events, e)
	t.bytes += len(e.line)
	drop := 0
	for (len(t.events)-drop > maxEvents || t.bytes > maxBytes) && drop < len(t.events) {
		t.bytes -= len(t.events[drop].line)
		t.floor = max(t.floor, t.events[drop].index)
		t.events[drop] = event{}
		t.reason = ReasonSlow // for readers that have not read the removed event
		drop++
	}
	t.first += uint64(drop)
	t.events = t.events[drop:]
}

// clearAndForceResync clears the log: readers that have not read all of it start again.
func (t *topic) clearAndForceResync(index store.Index, reason string) {
	t.reason = reason
	t.first += uint64(len(t.events)) + 1 // higher than every reader's position
	t.events, t.bytes, t.floor = nil, 0, index
}

// nextSeq returns the sequence number after the newest event.
func (t *topic) nextSeq() uint64 { return t.first + uint64(len(t.events)) }

// removeIdleTopics removes topics without readers, and the state if no topic or list remains.
func (h *Hub) removeIdleTopics(now time.Time) {
	h.workMu.Lock()
	defer h.workMu.Unlock()
	h.mu.Lock()
	defer h.mu.Unlock()
	for name, t := range h.topics {
		if len(t.readers) == 0 && now.Sub(t.idleSince) >= h.cfg.Linger {
			delete(h.topics, name)
		}
	}
	if len(h.topics)+len(h.lists) == 0 && h.tx != nil {
		h.unsubscribeLocked()
	}
}

// unsubscribeLocked stops receiving commits. workMu and mu must be held.
func (h *Hub) unsubscribeLocked() {
	h.unsubscribe()
	h.tx = nil
	h.pendingMu.Lock()
	h.pending, h.pendingChanges, h.overflow = nil, 0, false
	h.pendingMu.Unlock()
}

func (h *Hub) close() {
	h.workMu.Lock()
	defer h.workMu.Unlock()
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.tx != nil {
		h.unsubscribeLocked()
	}
}

// subscribeAndCatchUpLocked brings tx up to the current state, at which a new topic or list starts. workMu must be held.
func (h *Hub) subscribeAndCatchUpLocked() {
	if h.tx == nil {
		tx, stop := h.cfg.DB.Subscribe(h.onCommit)
		h.mu.Lock()
		h.tx, h.index, h.unsubscribe = tx, store.LatestIndex(tx), stop
		h.mu.Unlock()
	}
	h.processPendingCommitsLocked()
}

// addReader subscribes r to the topics in subs and returns them. Each call must be paired with removeReader.
func (h *Hub) addReader(r *reader, subs []Subscription) []*topic {
	h.workMu.Lock()
	defer h.workMu.Unlock()
	h.subscribeAndCatchUpLocked()
	h.mu.Lock()
	defer h.mu.Unlock()
	out := make([]*topic, 0, len(subs))
	for _, w := range subs {
		t := h.topics[w.Topic.Name]
		if t == nil {
			t = &topic{Topic: w.Topic, floor: h.index, first: 1, readers: map[*reader]struct{}{}}
			h.topics[w.Topic.Name] = t
		}
		t.readers[r] = struct{}{}
		out = append(out, t)
	}
	return out
}

func (h *Hub) removeReader(r *reader, topics []*topic) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, t := range topics {
		if delete(t.readers, r); len(t.readers) == 0 {
			t.idleSince = time.Now()
		}
	}
}

// formatResumePosition encodes an index together with this hub's ID and the reader's permissions.
func (h *Hub) formatResumePosition(index store.Index, permissions uint64) string {
	return h.epoch + "." + strconv.FormatUint(index, 10) + "." + strconv.FormatUint(permissions, 10)
}

// parseResumePosition returns the index of a position, or false if it is from another hub or from a reader with other
// permissions.
func (h *Hub) parseResumePosition(position string, permissions uint64) (store.Index, bool) {
	epoch, rest, _ := strings.Cut(position, ".")
	number, perms, _ := strings.Cut(rest, ".")
	if epoch != h.epoch || perms != strconv.FormatUint(permissions, 10) {
		return 0, false
	}
	index, err := strconv.ParseUint(number, 10, 64)
	return index, err == nil
}
