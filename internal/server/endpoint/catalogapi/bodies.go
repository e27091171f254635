package catalogapi

import (
	"encoding/json"
	"slices"
	"strings"
	"sync"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/catalog"
)

// maxBodies is the maximum number of cached targets, and maxBodyBytes the maximum total size of
// their encoded rows.
const (
	maxBodies    = 4096
	maxBodyBytes = 64 << 20
)

// bodies caches the health of targets, so that it is read and encoded once while nothing about a
// target changes. A thousand watchers that wake together share one evaluation and its bytes, and
// after a change only the changed rows are encoded again. The zero value is ready to use. It may be
// used concurrently.
type bodies struct {
	mu    sync.Mutex
	kept  map[origin]*Found
	bytes int
}

// origin is a target in the catalog or, with a peer, among the services imported from it.
type origin struct {
	catalog.Target
	peer string
	// outside selects the addresses for other datacenters.
	outside bool
}

// Found is the health of a target at one point in time, with the rows that have been encoded so
// far. Its data never changes. It may be used concurrently.
type Found struct {
	head   *catalog.Head // nil if the data came from another agent
	rows   []catalog.Health
	health list
	// outside encodes the rows with their addresses for other datacenters. Filters apply to the others.
	outside bool
	flat    list // the same instances without checks; encoded on first use
	bytes   int  // size of health

	mu     sync.Mutex // guards flat, and the cached answers of both lists
	isFlat bool
}

// list contains the rows of a target in the format of one kind of route.
type list struct {
	json    [][]byte // one per row
	answers map[string]*httpapi.SharedBody
}

// get returns the target's health at head, and calls read if it is not cached. Without a head the
// result is not cached, because there would be no way to detect a change.
func (b *bodies) get(t origin, head *catalog.Head, read func() ([]catalog.Health, error)) (*Found, error) {
	t.Service = strings.ToLower(t.Service)
	b.mu.Lock()
	old := b.kept[t]
	b.mu.Unlock()
	if head != nil && old != nil && old.head == head {
		return old, nil
	}
	rows, err := read()
	if err != nil {
		return nil, err
	}
	f := &Found{head: head, rows: rows, outside: t.outside}
	if err := f.encode(old); err != nil {
		return nil, err
	}
	b.keep(t, f)
	return f, nil
}

// encode encodes the rows as JSON, reusing the encoding in old of rows that have not changed. Rows
// of the store are immutable, so equal pointers mean equal rows.
func (f *Found) encode(old *Found) error {
	was := map[*catalog.Service]int{}
	if old != nil {
		for i := range old.rows {
			was[old.rows[i].Service] = i
		}
	}
	f.health.json = make([][]byte, len(f.rows))
	for i := range f.rows {
		row := &f.rows[i]
		if at, ok := was[row.Service]; ok && old.rows[at].Node == row.Node && slices.Equal(old.rows[at].Checks, row.Checks) {
			f.health.json[i] = old.health.json[at]
		} else {
			encoded, err := json.Marshal(newInstanceHealth(f.shown(row)))
			if err != nil {
				return err
			}
			f.health.json[i] = encoded
		}
		f.bytes += len(f.health.json[i])
	}
	return nil
}

// flatten encodes the rows without checks, once.
func (f *Found) flatten() error {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.isFlat {
		return nil
	}
	flat := make([][]byte, len(f.rows))
	for i := range f.rows {
		encoded, err := json.Marshal(newServiceNode(f.shown(&f.rows[i]).Instance))
		if err != nil {
			return err
		}
		flat[i] = encoded
	}
	f.flat.json, f.isFlat = flat, true
	return nil
}

// maxAnswers is the maximum number of cached answers per target, for different selections. Their
// total size is limited to this number times the size of the target's rows.
const (
	maxAnswers    = 16
	answersOfRows = 4
)

// kept returns the cached answer for a selection, or nil.
func (f *Found) kept(l *list, selection string) *httpapi.SharedBody {
	f.mu.Lock()
	defer f.mu.Unlock()
	return l.answers[selection]
}

// join returns the selected rows of a list as a JSON array.
func join(l *list, chosen []int) *httpapi.SharedBody {
	size, json := 2, l.json
	for _, i := range chosen {
		size += len(json[i]) + 1
	}
	body := append(make([]byte, 0, size), '[')
	for n, i := range chosen {
		if n > 0 {
			body = append(body, ',')
		}
		body = append(body, json[i]...)
	}
	return httpapi.NewSharedBody(append(body, ']'))
}

// keepAnswer caches the answer for a selection if there is room, and returns it.
func (f *Found) keepAnswer(l *list, selection string, made *httpapi.SharedBody) *httpapi.SharedBody {
	f.mu.Lock()
	defer f.mu.Unlock()
	size := len(made.Bytes())
	taken := size
	for _, a := range l.answers {
		taken += len(a.Bytes())
	}
	if len(l.answers) < maxAnswers && taken <= max(answersOfRows*f.bytes, size) {
		if l.answers == nil {
			l.answers = make(map[string]*httpapi.SharedBody, 1)
		}
		l.answers[selection] = made
	}
	return made
}

// keep replaces the cache entry of the target by f, and evicts other entries to make room.
func (b *bodies) keep(t origin, f *Found) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.drop(t)
	if f.head == nil || f.bytes > maxBodyBytes {
		return
	}
	for other := range b.kept {
		if len(b.kept) < maxBodies && b.bytes+f.bytes <= maxBodyBytes {
			break
		}
		b.drop(other)
	}
	if b.kept == nil {
		b.kept = make(map[origin]*Found)
	}
	b.kept[t] = f
	b.bytes += f.bytes
}

// drop removes a target from the cache. The caller must hold mu.
func (b *bodies) drop(t origin) {
	if f := b.kept[t]; f != nil {
		b.bytes -= f.bytes
		delete(b.kept, t)
	}
}
