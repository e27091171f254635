package watch

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Change is new content.
type Change struct {
	// Index is the response's X-Consul-Index, or its hash for type agent_service.
	Index string
	// Body is compact JSON; "null" if there is no content.
	Body []byte
}

// maxWait is how long one request may block. Agents cap it at their own maximum.
const maxWait = 5 * time.Minute

// The backoff after a failure is 5 s times the square of the number of consecutive failures. Source: Consul's watches.
const (
	backoffStep = 5 * time.Second
	maxBackoff  = 3 * time.Minute
)

// quadraticBackoff counts the failures in a row. It implements client.Backoff.
type quadraticBackoff int

// peekNextDelay returns the delay before the next request if the current one fails.
func (p *quadraticBackoff) peekNextDelay() time.Duration {
	n := time.Duration(*p) + 1
	return min(backoffStep*n*n, maxBackoff)
}

// Next implements client.Backoff.
func (p *quadraticBackoff) Next() time.Duration {
	d := p.peekNextDelay()
	*p++
	return d
}

// Reset implements client.Backoff.
func (p *quadraticBackoff) Reset() { *p = 0 }

// Get returns the current content.
func (p *Plan) Get(ctx context.Context, t client.Transport) (Change, error) {
	c, _, err := p.fetchOnce(ctx, client.New(t), client.Options{})
	return c, err
}

// Run calls onChange with the current content, and again after every change, one call at a time. It calls onError after
// each failed request, with the delay before the next. It returns when ctx is done or a callback fails, with that
// error.
func (p *Plan) Run(ctx context.Context, t client.Transport, onChange func(context.Context, Change) error, onError func(err error, delay time.Duration) error) error {
	var (
		api      = client.New(t)
		failures quadraticBackoff
		last     []byte
		position string // Index of the last change
	)
	fetch := func(ctx context.Context, index uint64) (Change, uint64, error) {
		opts := client.Options{Index: index, Wait: maxWait}
		switch {
		case index == 0:
		case p.blocksOnHash():
			opts.Index, opts.Hash = 0, position
		case p.Type == "event":
			opts.Index, _ = strconv.ParseUint(position, 10, 64)
		}
		c, at, err := p.fetchOnce(ctx, api, opts)
		if p.Type == "event" && err == nil {
			c.Body, err = eventsAfter(c, position)
		}
		position = c.Index
		return c, at, err
	}
	for c, err := range client.Watch(ctx, 0, &failures, fetch) {
		if err != nil {
			if err := onError(err, failures.peekNextDelay()); err != nil {
				return err
			}
			continue
		}
		// A response without an index, as for a missing service, is not a failure. The next request is sent after the
		// shortest delay.
		failures.Reset()
		if c.Body != nil && (last == nil || !bytes.Equal(last, c.Body)) {
			last = c.Body
			if err := onChange(ctx, c); err != nil {
				return err
			}
		}
	}
	return context.Cause(ctx)
}

// fetchOnce sends one request, which blocks as opts specifies, and returns the index for the next request. That is 1 if
// positions are unordered: hashes and event indexes.
func (p *Plan) fetchOnce(ctx context.Context, api *client.Client, opts client.Options) (Change, uint64, error) {
	path, o := p.buildRequest()
	o.Index, o.Hash, o.Wait = opts.Index, opts.Hash, opts.Wait
	resp, err := api.Get(ctx, path, o, nil)
	body := resp.Body
	if statusErr, ok := errors.AsType[*client.StatusError](err); ok {
		if statusErr.Status != http.StatusNotFound || p.Type != "key" && p.Type != "keyprefix" && !p.blocksOnHash() {
			return Change{}, 0, failure.Newf(failure.KindOf(err), "Unexpected response code: %d (%s)", statusErr.Status, statusErr.Text) // Consul's text
		}
		body, err = nil, nil
	}
	if err != nil {
		return Change{}, 0, err
	}
	content, err := p.handlerPayload(body)
	switch {
	case err != nil:
		return Change{}, 0, err
	case p.blocksOnHash() && resp.Hash != "":
		return Change{Index: resp.Hash, Body: content}, 1, nil
	case p.blocksOnHash() || resp.Index == 0:
		return Change{Body: content}, 0, nil
	case p.Type == "event":
		return Change{Index: strconv.FormatUint(resp.Index, 10), Body: content}, 1, nil
	default:
		return Change{Index: strconv.FormatUint(resp.Index, 10), Body: content}, resp.Index, nil
	}
}

// eventsAfter returns the events in c after position, as JSON. It returns nil if the list has not changed.
func eventsAfter(c Change, position string) ([]byte, error) {
	if c.Index == position {
		return nil, nil
	}
	var all []json.RawMessage
	if err := json.Unmarshal(c.Body, &all); err != nil {
		return nil, fmt.Errorf("decode response: %w", err)
	}
	for i, raw := range all {
		var e struct{ ID string }
		if err := json.Unmarshal(raw, &e); err != nil {
			return nil, fmt.Errorf("decode response: %w", err)
		}
		if indexFromEventID(e.ID) == position {
			return json.Marshal(all[i+1:])
		}
	}
	return c.Body, nil
}

// indexFromEventID returns the X-Consul-Index of a list whose last event has this ID, a UUID: the XOR of its two
// halves. Source: the public Go client.
func indexFromEventID(id string) string {
	b, err := hex.DecodeString(strings.ReplaceAll(id, "-", ""))
	if err != nil || len(b) != 16 {
		return ""
	}
	return strconv.FormatUint(binary.BigEndian.Uint64(b[:8])^binary.BigEndian.Uint64(b[8:]), 10)
}
