package why

import (
	"context"
	"net/url"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
)

// historyTimeout is the timeout for reading the history, which is optional.
const historyTimeout = 2 * time.Second

// annotateExclusionTimes sets Since or Before of each exclusion. Without a history, as with Consul agents, it changes
// nothing.
func (o *whyOptions) annotateExclusionTimes(ctx context.Context, list []instanceReport) {
	ctx, cancel := context.WithTimeout(ctx, historyTimeout)
	defer cancel()
	h, _, err := o.conn.API().History(ctx, client.Options{Query: url.Values{"kind": {"health"}}})
	if err != nil {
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
