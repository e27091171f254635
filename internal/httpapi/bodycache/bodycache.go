// Package bodycache keeps the encoded bodies of large responses, so that clients that request the same list again and again do not
// cause its rows to be read and encoded each time.
//
// A body is valid as long as the content that it describes is the same; the caller compares contents with the state in which it
// reads. A body must be the same for all clients that receive it, so it must not depend on the rights of a token.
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
	// MaxBody is the maximum size of one body in bytes. Larger ones would replace too many others.
	MaxBody = maxBytes / 2
	// maxBodies is the maximum number of requests whose content is known.
	maxBodies = 256
	// unusedTime is the time after which an unused body is dropped.
	unusedTime = time.Minute
)

// Cache contains one body for each request. A Content identifies what a request returns. The zero value is an empty cache. It may
// be used concurrently.
type Cache[Request, Content comparable] struct {
	mu     sync.Mutex
	bodies map[Request]*entry[Content]
	bytes  int
	sweep  *time.Timer // nil while there are no bodies
}

type entry[Content any] struct {
	content Content
	result  query.Result
	body    *httpapi.Shared // nil after the first request
	bytes   int             // counted size of body
	used    time.Time
}

// Find returns the body for r with the result of reading it, or nil if there is none with this content.
func (c *Cache[Request, Content]) Find(r Request, content Content) (*httpapi.Shared, query.Result) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.bodies[r]
	if e == nil || e.content != content {
		return nil, query.Result{}
	}
	e.used = time.Now()
	c.count(e)
	return e.body, e.result
}

// Again reports whether r was made before with this content. Only then should its body be added, because most lists are read once.
func (c *Cache[Request, Content]) Again(r Request, content Content) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.bodies[r]; e != nil && e.content == content {
		return true
	}
	c.put(r, &entry[Content]{content: content, used: time.Now()})
	return false
}

// Add keeps a body and the result of reading it. The body should have at most [MaxBody] bytes.
func (c *Cache[Request, Content]) Add(r Request, content Content, result query.Result, body *httpapi.Shared) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.put(r, &entry[Content]{content: content, result: result, body: body, used: time.Now()})
}

// put replaces the body for r. The mutex is held, as for the next three methods.
func (c *Cache[Request, Content]) put(r Request, e *entry[Content]) {
	if c.bodies == nil {
		c.bodies = map[Request]*entry[Content]{}
	}
	c.drop(r)
	c.bodies[r] = e
	c.count(e)
	if c.sweep == nil {
		c.sweep = time.AfterFunc(unusedTime, c.dropUnused)
	}
}

// count corrects the size of a body, which grows when it is compressed for the first client that accepts this. If the bodies are
// too large or too many, it drops those that were not used for the longest time.
func (c *Cache[Request, Content]) count(e *entry[Content]) {
	if e.body != nil {
		c.bytes -= e.bytes
		e.bytes = e.body.Size()
		c.bytes += e.bytes
	}
	for c.bytes > maxBytes || len(c.bodies) > maxBodies {
		c.drop(c.oldest())
	}
}

func (c *Cache[Request, Content]) drop(r Request) {
	if e := c.bodies[r]; e != nil {
		c.bytes -= e.bytes
		delete(c.bodies, r)
	}
}

func (c *Cache[Request, Content]) oldest() (oldest Request) {
	var used time.Time
	for r, e := range c.bodies {
		if used.IsZero() || e.used.Before(used) {
			oldest, used = r, e.used
		}
	}
	return oldest
}

func (c *Cache[Request, Content]) dropUnused() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for r, e := range c.bodies {
		if time.Since(e.used) >= unusedTime {
			c.drop(r)
		}
	}
	if len(c.bodies) == 0 {
		c.sweep = nil
		return
	}
	c.sweep.Reset(unusedTime)
}
