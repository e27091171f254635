package catalogapi

import (
	"context"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// removalRetention is how long catalog removals are recorded, so that an agent that was down for less time does not
// re-register the removed services. It equals the time for which gossip remembers a failed member.
const (
	removalRetention    = 72 * time.Hour
	removalReapInterval = 10 * time.Minute
)

// originAgent is the value of ?origin= with which an agent removes its own services.
const originAgent = "agent"

// handleListNodeRemovalRecords tells a node's agent which of its services and checks were removed through the catalog
// API.
func (a *catalogAPI) handleListNodeRemovalRecords(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	name := r.PathValue("node")
	if name == "" {
		return nil, errMissingNode
	}
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Node, name, authz.Read); err != nil {
		return nil, err
	}
	var rows []*catalog.Removed
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		rows, res, err = catalog.NodeRemovals(ws, tx, name)
		return res, err
	})
	body := make([]api.Removal, 0, len(rows))
	for _, row := range rows {
		body = append(body, api.Removal{
			ServiceID: row.ServiceID,
			CheckID:   row.CheckID,
			Removed:   time.Unix(row.At, 0).UTC(),
		})
	}
	return &httpapi.Response{Meta: &meta, Body: body}, err
}

// handleListCriticalChecks returns the checks that have been critical for some time, if that time was
// recorded.
func (a *catalogAPI) handleListCriticalChecks(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	var minDuration time.Duration
	if text := r.Query.Get("for"); text != "" {
		var err error
		if minDuration, err = time.ParseDuration(text); err != nil || minDuration < 0 {
			return nil, failure.Newf(failure.BadRequest, "Invalid value %q for ?for: must be a duration such as 1h", text)
		}
	}
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	var checks []*catalog.Check
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		checks, res, err = catalog.ChecksInState(ws, tx, api.Critical)
		return res, err
	})
	now := time.Now()
	body := []api.CriticalCheck{}
	for _, c := range checks {
		since := time.Unix(c.Since, 0).UTC()
		readable := auth.Allow(authz.Node, c.Node, authz.Read) && (c.ServiceName == "" || auth.Allow(authz.Service, c.ServiceName, authz.Read))
		if !r.Visible(readable) || c.Since == 0 || now.Sub(since) < minDuration {
			continue
		}
		body = append(body, api.CriticalCheck{
			Node:        c.Node,
			CheckID:     c.CheckID,
			Name:        c.Name,
			ServiceID:   c.ServiceID,
			ServiceName: c.ServiceName,
			Since:       since,
			Seconds:     int64(now.Sub(since) / time.Second),
		})
	}
	return &httpapi.Response{Meta: &meta, Body: body}, err
}

// reapRemovalRecords is the leader task that deletes old removal records.
func (a *catalogAPI) reapRemovalRecords(ctx context.Context) error {
	tick := time.NewTicker(removalReapInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return nil
		}
		before := time.Now().Add(-removalRetention).Unix()
		tx, _ := a.DB.Read()
		old, err := catalog.HasRemovalsBefore(tx, before)
		if err != nil {
			return err
		}
		if !old {
			continue
		}
		if _, err := a.Applier.Apply(ctx, catalog.TypePruneRemovals, &catalog.RemovalPrune{Before: before}); err != nil {
			return err
		}
	}
}
