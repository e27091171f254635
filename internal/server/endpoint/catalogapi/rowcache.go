package catalogapi

import (
	"sync"
	"time"
)

const (
	// minCachedRows is the length from which a list is worth a cache entry.
	minCachedRows = 128
	// maxRowCacheBytes limits the total size of a rowCache. The most recently used list stays even if it is larger,
	// because it is the one that costs the most to encode again.
	maxRowCacheBytes = 96 << 20
	// maxRowCacheLists limits the number of lists in a rowCache.
	maxRowCacheLists = 256
	// rowCacheTTL is the time after which an unused list is evicted.
	rowCacheTTL = time.Minute
	// bytesPerCachedRow is the approximate size of a row in a list, without its text.
	bytesPerCachedRow = 40
)

// noMatch is the text of a row that does not match the request's filter.
const noMatch = "\x00"

// rowCache keeps a text, such as the JSON encoding, for each row of large lists, so that a request after a write
// computes only those of the rows that changed. Store rows are immutable, so equal pointers mean equal rows. Texts do
// not depend on permissions: all tokens share them. The zero value is ready to use. It is safe for concurrent use.
type rowCache struct {
	mu    sync.Mutex
	lists map[rowCacheKey]*cachedRows
	bytes int
}

// rowCacheKey contains everything except the row itself that a row's text depends on, and what selects the rows.
type rowCacheKey struct {
	list, nodeMeta, filter string
	useWAN                 bool
}

// cachedRows is the most recently requested version of a list.
type cachedRows struct {
	mu    sync.Mutex // held while texts are computed, so that requests that wake together compute each once
	rows  any        // a []Row
	texts []string   // by row; "" until a request was allowed to read the row. The elements are never modified.

	// These fields are guarded by the cache's mutex.
	bytes    int
	lastUsed time.Time
	expiry   *time.Timer
}

// rowList describes the rows of one request.
type rowList[Row comparable] struct {
	key     rowCacheKey
	rows    []Row // sorted by compare; must not be modified afterward
	compare func(a, b Row) int
	// visible reports whether the token is allowed to read a row. It is nil if it can read all.
	visible func(Row) bool
	// text returns the text of a row, which is not "", or noMatch.
	text func(Row) (string, error)
}

// selectRows returns the texts by row, and the positions of the rows that are visible and match. The texts of other
// rows are undefined.
func (l *rowList[Row]) selectRows(c *rowCache) (texts []string, selected []int, err error) {
	texts = make([]string, len(l.rows))
	if len(l.rows) < minCachedRows {
		selected, err = l.completeTexts(texts)
		return texts, selected, err
	}
	cached := c.getOrAdd(l.key)
	cached.mu.Lock()
	defer cached.mu.Unlock()
	old, _ := cached.rows.([]Row)
	at := 0
	for i, row := range l.rows {
		for at < len(old) && old[at] != row && l.compare(old[at], row) <= 0 {
			at++ // it was replaced or deleted
		}
		if at < len(old) && old[at] == row {
			texts[i] = cached.texts[at]
			at++
		}
	}
	selected, err = l.completeTexts(texts)
	cached.rows, cached.texts = l.rows, texts
	size := len(l.key.list) + len(l.key.nodeMeta) + len(l.key.filter) + len(texts)*bytesPerCachedRow
	for _, text := range texts {
		size += len(text)
	}
	c.resize(l.key, cached, size)
	return texts, selected, err
}

// completeTexts computes the missing texts of the visible rows, and returns the positions of those that match.
func (l *rowList[Row]) completeTexts(texts []string) (selected []int, err error) {
	selected = make([]int, 0, len(l.rows))
	for i, row := range l.rows {
		if l.visible != nil && !l.visible(row) {
			continue
		}
		if texts[i] == "" {
			if texts[i], err = l.text(row); err != nil {
				return nil, err
			}
		}
		if texts[i] != noMatch {
			selected = append(selected, i)
		}
	}
	return selected, nil
}

// getOrAdd returns the list with the key, which is empty if it is new.
func (c *rowCache) getOrAdd(key rowCacheKey) *cachedRows {
	c.mu.Lock()
	defer c.mu.Unlock()
	list := c.lists[key]
	if list == nil {
		if c.lists == nil {
			c.lists = map[rowCacheKey]*cachedRows{}
		}
		// The function must not refer to the list, because a stopped timer can stay in memory.
		list = &cachedRows{expiry: time.AfterFunc(rowCacheTTL, func() {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.removeLocked(key)
		})}
		c.lists[key] = list
	}
	list.lastUsed = time.Now()
	list.expiry.Reset(rowCacheTTL)
	return list
}

// resize records the size of a list, and evicts the least recently used other lists until the cache is within its
// limits.
func (c *rowCache) resize(key rowCacheKey, list *cachedRows, bytes int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.lists[key] != list {
		return // it was evicted in the meantime
	}
	c.bytes, list.bytes = c.bytes+bytes-list.bytes, bytes
	for len(c.lists) > 1 && (c.bytes > maxRowCacheBytes || len(c.lists) > maxRowCacheLists) {
		oldest := key
		for other, l := range c.lists {
			if other != key && (oldest == key || l.lastUsed.Before(c.lists[oldest].lastUsed)) {
				oldest = other
			}
		}
		c.removeLocked(oldest)
	}
}

func (c *rowCache) removeLocked(key rowCacheKey) {
	if list := c.lists[key]; list != nil {
		list.expiry.Stop()
		c.bytes -= list.bytes
		delete(c.lists, key)
	}
}
