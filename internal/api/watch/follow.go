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
	// Index is the X-Consul-Index of the answer, or its hash for type agent_service.
	Index string
	// Body is compact JSON; "null" if there is no content.
	Body []byte
}

// wait is how long one request may wait for a change. Agents reduce it to their maximum.
const wait = 5 * time.Minute

// The pause after a failure is 5 s times the square of the number of failures in a row.
// Source: Consul's watches.
const (
	pauseStep = 5 * time.Second
	maxPause  = 3 * time.Minute
)

// pauses counts the failures in a row. It implements client.Backoff.
type pauses int

// pause returns the pause before the next request if the current one fails.
func (p *pauses) pause() time.Duration {
	n := time.Duration(*p) + 1
	return min(pauseStep*n*n, maxPause)
}

// Next implements client.Backoff.
func (p *pauses) Next() time.Duration {
	d := p.pause()
	*p++
	return d
}

// Reset implements client.Backoff.
func (p *pauses) Reset() { *p = 0 }

// Get returns the current content.
func (p *Plan) Get(ctx context.Context, t client.Transport) (Change, error) {
	c, _, err := p.ask(ctx, client.New(t), client.Options{})
	return c, err
}

// Follow calls fire with the current content, and again after every change, one call at a
// time. It calls failed after each failed request, with the pause before the next. It
// returns when ctx ends or one of the functions fails, with that error.
func (p *Plan) Follow(ctx context.Context, t client.Transport, fire func(context.Context, Change) error, failed func(err error, pause time.Duration) error) error {
	var (
		api      = client.New(t)
		failures pauses
		last     []byte
		position string // Index of the last change
	)
	ask := func(ctx context.Context, index uint64) (Change, uint64, error) {
		from := client.Options{Index: index, Wait: wait}
		switch {
		case index == 0:
		case p.byHash():
			from.Index, from.Hash = 0, position
		case p.Type == "event":
			from.Index, _ = strconv.ParseUint(position, 10, 64)
		}
		c, at, err := p.ask(ctx, api, from)
		if p.Type == "event" && err == nil {
			c.Body, err = newEvents(c, position)
		}
		position = c.Index
		return c, at, err
	}
	for c, err := range client.Watch(ctx, 0, &failures, ask) {
		if err != nil {
			if err := failed(err, failures.pause()); err != nil {
				return err
			}
			continue
		}
		// An answer without an index, as for a missing service, is not a failure. The
		// next request follows after the shortest pause.
		failures.Reset()
		if c.Body != nil && (last == nil || !bytes.Equal(last, c.Body)) {
			last = c.Body
			if err := fire(ctx, c); err != nil {
				return err
			}
		}
	}
	return context.Cause(ctx)
}

// ask sends one request, which waits for a change as from specifies, and returns the index
// for the next request. It is 1 if positions have no order: hashes, and the indexes of events.
func (p *Plan) ask(ctx context.Context, api *client.Client, from client.Options) (Change, uint64, error) {
	path, o := p.request()
	o.Index, o.Hash, o.Wait = from.Index, from.Hash, from.Wait
	answer, err := api.Get(ctx, path, o, nil)
	body := answer.Body
	if refused, ok := errors.AsType[*client.StatusError](err); ok {
		if refused.Status != http.StatusNotFound || p.Type != "key" && p.Type != "keyprefix" && !p.byHash() {
			return Change{}, 0, failure.Newf(failure.KindOf(err), "Unexpected response code: %d (%s)", refused.Status, refused.Text) // Consul's text
		}
		body, err = nil, nil
	}
	if err != nil {
		return Change{}, 0, err
	}
	content, err := p.content(body)
	switch {
	case err != nil:
		return Change{}, 0, err
	case p.byHash() && answer.Hash != "":
		return Change{Index: answer.Hash, Body: content}, 1, nil
	case p.byHash() || answer.Index == 0:
		return Change{Body: content}, 0, nil
	case p.Type == "event":
		return Change{Index: strconv.FormatUint(answer.Index, 10), Body: content}, 1, nil
	default:
		return Change{Index: strconv.FormatUint(answer.Index, 10), Body: content}, answer.Index, nil
	}
}

// newEvents returns the events of a list after the one at a position, as JSON. It returns nil if the list has
// not changed.
func newEvents(c Change, position string) ([]byte, error) {
	if c.Index == position {
		return nil, nil
	}
	var all []json.RawMessage
	if err := json.Unmarshal(c.Body, &all); err != nil {
		return nil, fmt.Errorf("read the answer: %w", err)
	}
	for i, raw := range all {
		var e struct{ ID string }
		if err := json.Unmarshal(raw, &e); err != nil {
			return nil, fmt.Errorf("read the answer: %w", err)
		}
		if eventIndex(e.ID) == position {
			return json.Marshal(all[i+1:])
		}
	}
	return c.Body, nil
}

// eventIndex returns the X-Consul-Index of a list that ends with the event: one half of its id, a UUID, XOR the
// other half. Source: the public Go client.
func eventIndex(id string) string {
	b, err := hex.DecodeString(strings.ReplaceAll(id, "-", ""))
	if err != nil || len(b) != 16 {
		return ""
	}
	return strconv.FormatUint(binary.BigEndian.Uint64(b[:8])^binary.BigEndian.Uint64(b[8:]), 10)
}
