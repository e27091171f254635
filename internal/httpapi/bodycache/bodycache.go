// Package bodycache caches the encoded bodies of large responses, so that repeated requests for the same list do not
// read and encode its rows each time.
//
// A body is valid as long as the content it describes is unchanged; the caller derives the content from the state it
// reads. A body must be the same for every client that receives it, so it must not depend on a token's permissions.
package bodycache

import (
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/query"
)

const (
	// maxBytes is the maximum total size of the bodies in a cache.
	maxBytes = 32 << 20
	// MaxBody is the maximum size of one body in bytes. Larger bodies would evict too many others.
	MaxBody = maxBytes / 2
	// maxBodies is the maximum number of requests whose content is known.
	maxBodies = 256
	// idleTTL is the time after which an unused body is evicted.
	idleTTL = time.Minute
)

// Cache holds one body per request. A Content identifies what a request returns. The zero value is an empty cache. It
// is safe for concurrent use.
type Cache[Request, Content comparable] struct {
	mu     sync.Mutex
	bodies map[Request]*entry[Content]
	bytes  int
	sweep  *time.Timer // nil while there are no bodies
}

type entry[Content any] struct {
	content  Content
	result   query.Result
	body     *httpapi.SharedBody // nil after the first request
	bytes    int                 // counted size of body
	lastUsed time.Time
}

// Get returns the cached body and query result for r, or nil if there is none with this content.
func (c *Cache[Request, Content]) Get(r Request, content Content) (*httpapi.SharedBody, query.Result) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.bodies[r]
	if e == nil || e.content != content {
		return nil, query.Result{}
	}
	e.lastUsed = time.Now()
	c.updateSizeAndEvict(e)
	return e.body, e.result
}

// RecordAndCheckRepeat records r and reports whether it was seen before with this content. Only then should its body be
// added, because most lists are read once.
func (c *Cache[Request, Content]) RecordAndCheckRepeat(r Request, content Content) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.bodies[r]; e != nil && e.content == content {
		return true
	}
	c.put(r, &entry[Content]{content: content, lastUsed: time.Now()})
	return false
}

// Add caches a body and its query result. The body should have at most [MaxBody] bytes.
func (c *Cache[Request, Content]) Add(r Request, content Content, result query.Result, body *httpapi.SharedBody) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.put(r, &entry[Content]{content: content, result: result, body: body, lastUsed: time.Now()})
}

// put replaces the entry for r. The mutex must be held, as for the next three methods.
func (c *Cache[Request, Content]) put(r Request, e *entry[Content]) {
	if c.bodies == nil {
		c.bodies = map[Request]*entry[Content]{}
	}
	c.remove(r)
	c.bodies[r] = e
	c.updateSizeAndEvict(e)
	if c.sweep == nil {
		c.sweep = time.AfterFunc(idleTTL, c.evictIdle)
	}
}

// updateSizeAndEvict recomputes the size of e's body, which grows when it is first compressed, and evicts least
// recently used entries while the cache is over its limits.
func (c *Cache[Request, Content]) updateSizeAndEvict(e *entry[Content]) {
	if e.body != nil {
		c.bytes -= e.bytes
		e.bytes = e.body.Size()
		c.bytes += e.bytes
	}
	for c.bytes > maxBytes || len(c.bodies) > maxBodies {
		c.remove(c.leastRecentlyUsed())
	}
}

func (c *Cache[Request, Content]) remove(r Request) {
	if e := c.bodies[r]; e != nil {
		c.bytes -= e.bytes
		delete(c.bodies, r)
	}
}

func (c *Cache[Request, Content]) leastRecentlyUsed() (oldest Request) {
	var used time.Time
	for r, e := range c.bodies {
		if used.IsZero() || e.lastUsed.Before(used) {
			oldest, used = r, e.lastUsed
		}
	}
	return oldest
}

func (c *Cache[Request, Content]) evictIdle() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for r, e := range c.bodies {
		if time.Since(e.lastUsed) >= idleTTL {
			c.remove(r)
		}
	}
	if len(c.bodies) == 0 {
		c.sweep = nil
		return
	}
	c.sweep.Reset(idleTTL)
}
