package workload

import (
	"context"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// watchWait is the wait time of blocking queries. It is much longer than the bound for seeing a change, so that a query
// timeout cannot hide a lost wake-up.
const watchWait = 30 * time.Second

// Watcher watches one key on one server with blocking queries.
type Watcher struct {
	cluster Cluster
	server  int
	key     string
	mode    Mode
	report  func(Violation)

	mu      sync.Mutex
	last    Entry
	changed chan struct{} // closed and replaced when last changes
}

// NewWatcher returns a watcher of key at a server. Run calls report for each violation.
func NewWatcher(c Cluster, server int, key string, mode Mode, report func(Violation)) *Watcher {
	return &Watcher{cluster: c, server: server, key: key, mode: mode, report: report, changed: make(chan struct{})}
}

// Key returns the watched key.
func (w *Watcher) Key() string { return w.key }

// String describes the watcher in violations.
func (w *Watcher) String() string {
	return fmt.Sprintf("%s watcher of %s at server %d", w.mode, w.key, w.server)
}

// Run watches the key until ctx is done. It retries after errors, which are expected while servers are killed. After a
// server restart it starts again from index 0.
func (w *Watcher) Run(ctx context.Context) {
	var index uint64
	run := 0
	for ctx.Err() == nil {
		if now := w.cluster.StartCount(w.server); now != run {
			run, index = now, 0
		}
		got, next, err := w.blockingRead(ctx, index)
		if w.cluster.StartCount(w.server) != run {
			continue
		}
		if err != nil {
			backoff.Sleep(ctx, 30*time.Millisecond)
			continue
		}
		if next < index {
			w.report(Violation{InvariantMonotonic, fmt.Sprintf("%v: index %d after %d in run %d", w, next, index, run)})
		}
		index = next
		w.recordEntry(got)
	}
}

func (w *Watcher) blockingRead(ctx context.Context, index uint64) (Entry, uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, watchWait+watchWait/16+requestTimeout)
	defer cancel()
	query := w.mode.queryParam()
	if query != "" {
		query += "&"
	}
	query += "index=" + strconv.FormatUint(index, 10) + "&wait=" + watchWait.String()
	a, err := w.cluster.Request(ctx, w.server, http.MethodGet, kvPath(w.key, query), "")
	if err != nil {
		return Entry{}, 0, err
	}
	listed, next, err := decodeEntries(a)
	return listed[w.key], next, err
}

func (w *Watcher) recordEntry(e Entry) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if e == w.last {
		return
	}
	w.last = e
	close(w.changed)
	w.changed = make(chan struct{})
}

// awaitValue waits until the watcher has seen value, and reports false if ctx is done first.
func (w *Watcher) awaitValue(ctx context.Context, value string) bool {
	for {
		w.mu.Lock()
		seen, changed := w.last.Value == value, w.changed
		w.mu.Unlock()
		if seen {
			return true
		}
		select {
		case <-ctx.Done():
			return false
		case <-changed:
		}
	}
}

// AwaitAll waits until all watchers have seen value, and returns a violation for each that has
// not within bound.
func AwaitAll(ctx context.Context, watchers []*Watcher, value string, bound time.Duration) []Violation {
	ctx, cancel := context.WithTimeout(ctx, bound)
	defer cancel()
	var violations []Violation
	for _, w := range watchers {
		if !w.awaitValue(ctx, value) {
			violations = append(violations, Violation{InvariantWake, fmt.Sprintf("%v has not seen %q %v after its write", w, value, bound)})
		}
	}
	return violations
}
