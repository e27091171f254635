package why

import (
	"context"
	"encoding/json"
	"net/url"
	"strings"
	"time"
)

// historyTime is the timeout for reading the history, which is optional.
const historyTime = 2 * time.Second

// history is the answer of /v1/ctl/changes, as far as it is needed.
type history struct {
	Begin   time.Time // nothing is known of the time before
	Changes []change  // sorted by time, the oldest first
}

// change is a change of the state of a check.
type change struct {
	Time        time.Time
	Node, Check string
}

// readTimes sets the times of the reasons. Without a history, as with agents of Consul, it changes
// nothing.
func (o *options) readTimes(ctx context.Context, list []instance) {
	ctx, cancel := context.WithTimeout(ctx, historyTime)
	defer cancel()
	resp, err := o.conn.Get(ctx, "/v1/ctl/changes", url.Values{"kind": {"health"}})
	if err != nil {
		return
	}
	defer resp.Body.Close()
	var h history
	if json.NewDecoder(resp.Body).Decode(&h) != nil {
		return
	}
	last := map[string]*time.Time{}
	for i := range h.Changes {
		c := &h.Changes[i]
		last[strings.ToLower(c.Node)+"/"+c.Check] = &c.Time
	}
	for i := range list {
		for j := range list[i].Reasons {
			r := &list[i].Reasons[j]
			if r.Kind == kindTag {
				continue
			}
			if r.Since = last[strings.ToLower(list[i].Node)+"/"+r.Check]; r.Since == nil && !h.Begin.IsZero() {
				r.Before = &h.Begin
			}
		}
	}
}
