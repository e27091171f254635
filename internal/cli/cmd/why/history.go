package why

import (
	"context"
	"encoding/json"
	"net/url"
	"strings"
	"time"
)

// historyTimeout is the timeout for reading the history, which is optional.
const historyTimeout = 2 * time.Second

// changeHistory is the part of the /v1/ctl/changes response that is needed.
type changeHistory struct {
	Begin   time.Time     // nothing is known before this time
	Changes []checkChange // sorted by time, the oldest first
}

// checkChange is a change of a check's status.
type checkChange struct {
	Time        time.Time
	Node, Check string
}

// annotateChangeTimes sets Since or Before of each exclusion. Without a history, as with Consul agents, it changes
// nothing.
func (o *whyOptions) annotateChangeTimes(ctx context.Context, list []instanceReport) {
	ctx, cancel := context.WithTimeout(ctx, historyTimeout)
	defer cancel()
	resp, err := o.conn.Get(ctx, "/v1/ctl/changes", url.Values{"kind": {"health"}})
	if err != nil {
		return
	}
	defer resp.Body.Close()
	var h changeHistory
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
