package catalogapi

import (
	"encoding/json"
	"slices"
	"strings"
	"sync"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/catalog"
)

// maxCachedTargets is the maximum number of cached targets, and maxCachedBytes the maximum total size of
// their encoded rows.
const (
	maxCachedTargets = 4096
	maxCachedBytes   = 64 << 20
)

// healthCache caches the health of targets, so that an unchanged target is read and encoded only once. A thousand
// watchers that wake together share one evaluation and its bytes, and after a change only the changed rows are
// re-encoded. The zero value is ready to use. It is safe for concurrent use.
type healthCache struct {
	mu      sync.Mutex
	entries map[healthCacheKey]*HealthResult
	bytes   int
}

// healthCacheKey identifies a target in the local catalog or, if peer is set, among the services imported from that
// peer.
type healthCacheKey struct {
	catalog.Target
	peer string
	// useWAN selects WAN addresses.
	useWAN bool
}

// HealthResult is a snapshot of a target's health, with the rows that have been encoded so far. Its data is immutable.
// It is safe for concurrent use.
type HealthResult struct {
	head   *catalog.Head // nil if the data came from another agent
	rows   []catalog.Health
	health encodedRows
	// useWAN encodes the rows with their WAN addresses. Filters still apply to the original addresses.
	useWAN bool
	flat   encodedRows // the same instances without checks; until first use, only those known from an older result
	bytes  int         // size of health

	mu     sync.Mutex // guards flat, and the cached responses of health and flat
	isFlat bool
}

// encodedRows holds a target's rows in the format of one kind of route.
type encodedRows struct {
	json      [][]byte // one per row
	responses map[string]*httpapi.SharedBody
}

// getOrLoad returns the target's health at head, and calls read if it is not cached. Without a head the
// result is not cached, because there would be no way to detect a change.
func (b *healthCache) getOrLoad(t healthCacheKey, head *catalog.Head, read func() ([]catalog.Health, error)) (*HealthResult, error) {
	t.Service = strings.ToLower(t.Service)
	b.mu.Lock()
	old := b.entries[t]
	b.mu.Unlock()
	if head != nil && old != nil && old.head == head {
		return old, nil
	}
	rows, err := read()
	if err != nil {
		return nil, err
	}
	f := &HealthResult{head: head, rows: rows, useWAN: t.useWAN}
	if err := f.encodeRows(old); err != nil {
		return nil, err
	}
	b.put(t, f)
	return f, nil
}

// encodeRows encodes the rows as JSON, reusing old's encoding of unchanged rows. Store rows are immutable, so equal
// pointers mean equal rows.
func (f *HealthResult) encodeRows(old *HealthResult) error {
	oldIndex := map[*catalog.Service]int{}
	if old != nil {
		for i := range old.rows {
			oldIndex[old.rows[i].Service] = i
		}
	}
	f.health.json = make([][]byte, len(f.rows))
	oldFlat := old.knownFlatRows()
	if oldFlat != nil {
		f.flat.json = make([][]byte, len(f.rows))
	}
	for i := range f.rows {
		row := &f.rows[i]
		at, sameInstance := oldIndex[row.Service]
		sameInstance = sameInstance && old.rows[at].Node == row.Node
		if sameInstance && oldFlat != nil {
			f.flat.json[i] = oldFlat[at]
		}
		if sameInstance && slices.Equal(old.rows[at].Checks, row.Checks) {
			f.health.json[i] = old.health.json[at]
		} else {
			encoded, err := json.Marshal(newInstanceHealth(f.withWANAddressesIfEnabled(row)))
			if err != nil {
				return err
			}
			f.health.json[i] = encoded
		}
		f.bytes += len(f.health.json[i])
	}
	return nil
}

// knownFlatRows returns the encodings without checks that f has so far, by row, or nil if it has none. f may be nil.
func (f *HealthResult) knownFlatRows() [][]byte {
	if f == nil {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.flat.json
}

// encodeRowsWithoutChecks encodes the rows without checks that are not known yet.
func (f *HealthResult) encodeRowsWithoutChecks() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.isFlat {
		return nil
	}
	flat := make([][]byte, len(f.rows))
	copy(flat, f.flat.json)
	for i := range f.rows {
		if flat[i] != nil {
			continue
		}
		encoded, err := json.Marshal(newFlatInstanceRow(f.withWANAddressesIfEnabled(&f.rows[i]).Instance))
		if err != nil {
			return err
		}
		flat[i] = encoded
	}
	f.flat.json, f.isFlat = flat, true
	return nil
}

// maxCachedResponses is the maximum number of cached responses per target, one per filter. Their total size is limited
// to responseSizeFactor times the size of the target's rows.
const (
	maxCachedResponses = 16
	responseSizeFactor = 4
)

// cachedResponse returns the cached response for a selection, or nil.
func (f *HealthResult) cachedResponse(l *encodedRows, selection string) *httpapi.SharedBody {
	f.mu.Lock()
	defer f.mu.Unlock()
	return l.responses[selection]
}

// joinJSONArray returns the selected rows of l as a JSON array.
func joinJSONArray(l *encodedRows, selected []int) *httpapi.SharedBody {
	size, json := 2, l.json
	for _, i := range selected {
		size += len(json[i]) + 1
	}
	body := append(make([]byte, 0, size), '[')
	for n, i := range selected {
		if n > 0 {
			body = append(body, ',')
		}
		body = append(body, json[i]...)
	}
	return httpapi.NewSharedBody(append(body, ']'))
}

// cacheResponse caches resp for a selection if it fits, and returns it.
func (f *HealthResult) cacheResponse(l *encodedRows, selection string, resp *httpapi.SharedBody) *httpapi.SharedBody {
	f.mu.Lock()
	defer f.mu.Unlock()
	size := len(resp.Bytes())
	total := size
	for _, a := range l.responses {
		total += len(a.Bytes())
	}
	if len(l.responses) < maxCachedResponses && total <= max(responseSizeFactor*f.bytes, size) {
		if l.responses == nil {
			l.responses = make(map[string]*httpapi.SharedBody, 1)
		}
		l.responses[selection] = resp
	}
	return resp
}

// put replaces the target's cache entry with f, evicting other entries to make room.
func (b *healthCache) put(t healthCacheKey, f *HealthResult) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.removeLocked(t)
	if f.head == nil || f.bytes > maxCachedBytes {
		return
	}
	for other := range b.entries {
		if len(b.entries) < maxCachedTargets && b.bytes+f.bytes <= maxCachedBytes {
			break
		}
		b.removeLocked(other)
	}
	if b.entries == nil {
		b.entries = make(map[healthCacheKey]*HealthResult)
	}
	b.entries[t] = f
	b.bytes += f.bytes
}

// removeLocked removes a target from the cache. The caller must hold mu.
func (b *healthCache) removeLocked(t healthCacheKey) {
	if f := b.entries[t]; f != nil {
		b.bytes -= f.bytes
		delete(b.entries, t)
	}
}
