package snapshotapi

import (
	"context"
	"io"
	"time"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/backup"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/clusterinfo"
	"github.com/ctl-sh/ctl/internal/state/query"
)

// schedulePath is the route that describes the scheduled snapshots. Consul has no such route.
const schedulePath = "/v1/ctl/snapshots"

// scheduleStatus is the response of schedulePath. Durations are in seconds, as measured by the leader, so that the
// clock of the client does not matter.
type scheduleStatus struct {
	// Enabled is false if no snapshots are scheduled; then the other fields are empty.
	Enabled bool
	// Place is the directory or the URL of the bucket, and Node the leader, which saves the snapshots.
	Place, Node string
	Interval    float64
	// Running is the time since the leader took over the snapshots.
	Running float64
	// Last is the newest stored snapshot, and Age the time since it was started; null if there is none.
	Last *backup.Snapshot
	Age  *float64
	// Error is the reason why the last attempt failed; empty if it succeeded.
	Error string
}

// handleGetScheduleStatus returns the status of the scheduled snapshots.
func (a *snapshotAPI) handleGetScheduleStatus(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Operator, "", authz.Read); err != nil {
		return nil, err
	}
	s, _ := a.Schedule.Status()
	now := time.Now()
	if s.Location == "" {
		return &httpapi.Response{Body: scheduleStatus{}}, nil
	}
	body := scheduleStatus{
		Enabled: true, Place: s.Location, Node: a.Schedule.Node, Interval: s.Interval.Seconds(), Running: now.Sub(s.Since).Seconds(),
	}
	if !s.Last.Time.IsZero() {
		age := now.Sub(s.Last.Time).Seconds()
		body.Last, body.Age = &s.Last, &age
	}
	if s.Err != nil {
		body.Error = s.Err.Error()
	}
	return &httpapi.Response{Body: body}, nil
}

// runScheduledSnapshots saves snapshots on the schedule while this server is the leader.
func (a *snapshotAPI) runScheduledSnapshots(ctx context.Context) error {
	return a.Schedule.Run(ctx, a.backupClusterInfo, func(ctx context.Context, w io.Writer) error {
		state, meta, err := a.openSnapshotTxn(ctx, query.Options{})
		if err != nil {
			return err
		}
		return a.newArchiveWriter(state, meta.Index)(w)
	})
}

func (a *snapshotAPI) backupClusterInfo() backup.Cluster {
	tx, _ := a.DB.Read()
	info, _ := clusterinfo.Get(nil, tx) // without an ID, no snapshot is removed
	c := backup.Cluster{ID: info.ID}
	// Only the first restore of a rebuilt cluster causes a snapshot. One after each restore would rotate good ones
	// away.
	if len(info.Ancestors) > 0 {
		c.MinIndex = indexJump
	}
	return c
}
