package throttle

import (
	"context"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/server/endpoint/limitapi"
	"github.com/ctl-sh/ctl/internal/state/ratelimit"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// WatchState applies the limits in a server's state until ctx is canceled.
func (l *Limiter) WatchState(ctx context.Context, db *store.DB) error {
	for ctx.Err() == nil {
		tx, abandoned := db.Read()
		ws, now := store.WatchSet{}, time.Now()
		ws.Add(abandoned)
		rows, _, err := ratelimit.List(ws, tx, now.UnixNano())
		if err != nil {
			return err
		}
		rules := make([]limitapi.Rule, len(rows))
		for i, row := range rows {
			rules[i] = limitapi.NewRule(row, now)
		}
		l.setRules(rules)
		_ = ws.WatchCtx(ctx) // the loop checks ctx
	}
	return nil
}

// Roster lists the servers as they describe themselves; roster.Roster implements it.
type Roster interface {
	Changes() *watchable.Value[uint64]
	RespondingServers() []gossip.Server
}

// WatchServers applies the limits on a client agent until ctx is canceled. It reads them from api only when the servers
// announce another index, so it sends nothing while the limits are unchanged or the servers are too old to have any.
// While no server responds, the known limits apply until they expire.
func (l *Limiter) WatchServers(ctx context.Context, roster Roster, api *client.Client) {
	retry := backoff.New(250*time.Millisecond, 30*time.Second)
	for applied := uint64(0); ctx.Err() == nil; {
		_, changed := roster.Changes().Watch()
		servers, announced := roster.RespondingServers(), uint64(0)
		for _, s := range servers {
			announced = max(announced, s.Limits)
		}
		if len(servers) == 0 || announced == applied {
			select {
			case <-changed:
			case <-ctx.Done():
			}
			continue
		}
		// A lagging server responds once it has the announced index. The index falls if the cluster was rebuilt.
		o := client.Options{Stale: true, Index: max(announced, 1) - 1, Wait: 5 * time.Second}
		var rules []limitapi.Rule
		resp, err := api.Get(ctx, limitapi.RulesPath, o, &rules)
		if err == nil && resp.Index >= announced || announced == 0 && failure.Is(err, failure.NotFound) {
			l.setRules(rules)
			applied = announced
			retry.Reset()
			continue
		}
		l.log.Debug("failed to read the current rate limits, will retry", logging.KeyError, err)
		_ = retry.Wait(ctx) // the loop checks ctx
	}
}
