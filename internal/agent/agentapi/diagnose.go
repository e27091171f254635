package agentapi

import (
	"cmp"
	"context"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/util/disk"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// contextMutex is a mutex whose lock can be canceled. It allows one measurement at a time, because several would skew
// each other and put load on other agents. The zero value is ready to use.
type contextMutex struct {
	once sync.Once
	c    chan struct{}
}

// lock waits until it acquires the mutex or ctx is canceled.
func (t *contextMutex) lock(ctx context.Context) (unlock func(), err error) {
	t.once.Do(func() { t.c = make(chan struct{}, 1) })
	select {
	case t.c <- struct{}{}:
		return func() { <-t.c }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// handleRunDiagnostics responds with measurements of the disk and of gossip. It probes the members named by
// ?member=, which may be repeated, or a sample.
func (a *API) handleRunDiagnostics(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Operator, "", authz.Read); err != nil {
		return nil, err
	}
	members := r.Query["member"]
	if len(members) > gossip.MaxProbes {
		return nil, failure.Newf(failure.BadRequest, "too many member parameters: got %d, the limit is %d per request", len(members), gossip.MaxProbes)
	}
	unlock, err := a.diagnoseLock.lock(ctx)
	if err != nil {
		return nil, err
	}
	defer unlock()
	d := api.Diagnosis{Time: time.Now()}
	if a.DataDir != "" {
		d.DataDir = measureDataDir(a.DataDir)
	}
	if d.Gossip, err = a.probeAndDescribeGossip(ctx, members); err != nil {
		return nil, err
	}
	return &httpapi.Response{Body: d}, nil
}

// measureDataDir measures the file system of dir. It writes and removes one small file.
func measureDataDir(dir string) *api.DataDirInfo {
	info := &api.DataDirInfo{Path: dir}
	usage, err := disk.UsageOf(dir)
	if err == nil {
		info.FreeBytes, info.TotalBytes = usage.Free, usage.Total
	}
	took, fsyncErr := disk.MeasureFsync(dir)
	if fsyncErr == nil {
		seconds := took.Seconds()
		info.FsyncSeconds = &seconds
	}
	if err := cmp.Or(err, fsyncErr); err != nil {
		info.Error = err.Error()
	}
	return info
}
