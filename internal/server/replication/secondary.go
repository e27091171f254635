package replication

import (
	"bytes"
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"golang.org/x/time/rate"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/batch"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failpoint"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

const (
	// minBackoff and maxBackoff bound the delay after a failure. Longer ones resume replication later after the primary
	// datacenter has returned, or the replication token was set.
	minBackoff = 250 * time.Millisecond
	maxBackoff = 10 * time.Second
	// failureLogDelay is the time without a successful round after which a failure is logged. A server that has just
	// started does not know other datacenters yet.
	failureLogDelay = 10 * time.Second
	// maxRoundsPerSecond limits the comparisons while the primary datacenter's state changes constantly. Each one
	// transfers the hashes of all rows.
	maxRoundsPerSecond = 10
	// maxBatchBytes is the size in bytes of the rows of one log entry, and maxBatchRows their number.
	maxBatchBytes = 256 << 10
	maxBatchRows  = 1024
	// maxKeysBytes is the size of the keys in one request. JSON escapes can make them six times as long, and a body may
	// have 1 MiB.
	maxKeysBytes = 128 << 10
)

// replicateSharedState keeps the replica of a resource's shared state up to date until ctx is canceled.
func (r *Replicator) replicateSharedState(ctx context.Context, s endpoint.Shared) error {
	log := r.cfg.Logger.With("resource", s.Name, "primary", r.cfg.Primary)
	c := &replicationTask{Replicator: r, Shared: s, limiter: rate.NewLimiter(maxRoundsPerSecond, maxRoundsPerSecond), retry: backoff.New(minBackoff, maxBackoff)}
	defer r.cfg.Progress.removeStatus(s.Name)
	lastSuccess, reported := time.Now(), false
	for indexes, err := range client.Watch(ctx, 0, noBackoff{}, c.backOffThenSync) {
		r.cfg.Progress.recordAttempt(s.Name, c.began, indexes, err)
		switch {
		case err == nil:
			if reported {
				log.Info("replication from the primary datacenter recovered")
			}
			lastSuccess, reported = time.Now(), false
		case !reported && time.Since(lastSuccess) > failureLogDelay:
			log.Warn("failed to replicate from the primary datacenter, will retry; serving previously replicated "+
				"data in the meantime", logging.KeyError, err)
			reported = true
		}
	}
	return nil
}

// replicationTask is the state of one leader task that replicates a resource.
type replicationTask struct {
	*Replicator
	endpoint.Shared
	limiter *rate.Limiter
	since   uint64 // index of the last successful round

	retry            *backoff.Backoff
	err              error           // of the last attempt
	began            time.Time       // start of the last attempt
	primaryResponded <-chan struct{} // closed if the primary datacenter has responded since then
}

// noBackoff leaves the delay after failures to backOffThenSync.
type noBackoff struct{}

func (noBackoff) Next() time.Duration { return 0 }
func (noBackoff) Reset()              {}

// backOffThenSync calls awaitAndReplicateChanges. After a failure it first backs off, or waits until the primary
// datacenter responds to another request.
func (c *replicationTask) backOffThenSync(ctx context.Context, waitIndex uint64) (map[string]store.Index, uint64, error) {
	if c.err != nil {
		backoff.SleepUntilSignal(ctx, c.primaryResponded, api.ReplicationRetryDelay(c.err, c.retry.Next()))
	}
	_, c.primaryResponded = c.cfg.Progress.primaryResponses.Watch()
	c.began = time.Now()
	replicated, newIndex, err := c.awaitAndReplicateChanges(ctx, waitIndex)
	if c.err = err; err == nil {
		c.retry.Reset()
	}
	return replicated, newIndex, err
}

// awaitAndReplicateChanges waits for a change after waitIndex, unless that is 0, and replicates it. It returns the
// indexes of the replicated tables.
func (c *replicationTask) awaitAndReplicateChanges(ctx context.Context, waitIndex uint64) (map[string]store.Index, uint64, error) {
	if err := c.limiter.Wait(ctx); err != nil {
		return nil, 0, err
	}
	_, restored := c.cfg.DB.Read()
	query := url.Values{"table": c.Tables, "since": {strconv.FormatUint(c.since, 10)}}
	opts := c.primaryOptions(client.Options{Index: waitIndex, Wait: blockingQueryWait, Query: query})
	resp, err := c.api.Get(ctx, sharedPath+c.Name, opts, nil)
	if err != nil {
		return nil, 0, client.StripStatus(err)
	}
	var all tableListing
	if err := codec.Decode(resp.Body, &all); err != nil {
		return nil, 0, err
	}
	replicated := map[string]store.Index{}
	var changed []endpoint.SharedRow
	for _, t := range all.Tables {
		rows, err := c.fetchTableDiff(ctx, &t)
		if err != nil {
			return nil, 0, err
		}
		c.warnOnNotableDeletions(&t, rows)
		changed = append(changed, rows...)
		replicated[t.Name] = t.Index
	}
	if err := c.writeRows(ctx, changed, restored); err != nil {
		return nil, 0, err
	}
	c.since = resp.Index
	return replicated, resp.Index, nil
}

// warnOnNotableDeletions logs the deletions among a table's changes if they are many, or most of the table. A leader's
// first comparison logs all deletions: they may be state that this datacenter had before it became a secondary.
func (c *replicationTask) warnOnNotableDeletions(t *listedTable, changed []endpoint.SharedRow) {
	var keys []string
	for _, r := range changed {
		if len(r.Body) == 0 {
			keys = append(keys, r.Key)
		}
	}
	if n := len(keys); n >= largeDeletion || n > max(1, len(t.Rows)) || n > 0 && c.since == 0 {
		c.cfg.Logger.Warn("deleting objects that do not exist in the primary datacenter",
			"table", t.Name, "count", n, "ids", keys[:min(n, maxLoggedKeys)], "primary", c.cfg.Primary)
	}
}

// largeDeletion is the number of deleted rows in a table from which the deletion is always logged.
const largeDeletion = 10

// maxLoggedKeys is the maximum number of deleted keys that are logged per table.
const maxLoggedKeys = 100

// primaryOptions returns o for a request to the primary datacenter.
func (c *replicationTask) primaryOptions(o client.Options) client.Options {
	o.Datacenter, o.Token = c.cfg.Primary, c.cfg.Token()
	return o
}

// fetchTableDiff returns the rows in which a table of the primary datacenter differs from the replica.
func (c *replicationTask) fetchTableDiff(ctx context.Context, t *listedTable) (changed []endpoint.SharedRow, err error) {
	tx, _ := c.cfg.DB.Read()
	local, err := c.Rows(nil, tx, t.Name)
	if err != nil {
		return nil, err
	}
	hashes := make(map[string][]byte, len(local))
	for i := range local {
		hashes[local[i].Key] = hashRow(local[i].Body)
	}
	missing := fetchRowsRequest{Table: t.Name}
	for i := range t.Rows {
		remote := &t.Rows[i]
		known := bytes.Equal(hashes[remote.Key], remote.Hash)
		delete(hashes, remote.Key)
		switch {
		case known:
		case len(remote.Body) > 0:
			changed = append(changed, endpoint.SharedRow{Table: t.Name, Key: remote.Key, Body: remote.Body})
		default:
			missing.Keys = append(missing.Keys, remote.Key)
		}
	}
	if failpoint.On(failpoint.KeptRow) {
		clear(hashes)
	}
	for key := range hashes {
		changed = append(changed, endpoint.SharedRow{Table: t.Name, Key: key})
	}
	for len(missing.Keys) > 0 {
		rows, err := c.fetchMissingRows(ctx, &missing)
		if err != nil {
			return nil, err
		}
		changed = append(changed, rows...)
	}
	return changed, nil
}

// fetchMissingRows fetches the contents of some of the missing rows, and removes them from the list. Rows that no
// longer exist are removed from it, too: the next round deletes them.
func (c *replicationTask) fetchMissingRows(ctx context.Context, missing *fetchRowsRequest) (rows []endpoint.SharedRow, err error) {
	n := len(batch.First(batch.Limit{Items: maxBatchRows, Bytes: maxKeysBytes}, missing.Keys, batch.StringSize))
	chunk := fetchRowsRequest{missing.Table, missing.Keys[:n]}
	resp, err := c.api.Put(ctx, sharedPath+c.Name, c.primaryOptions(client.Options{}), chunk, nil)
	if err != nil {
		return nil, client.StripStatus(err)
	}
	var t listedTable
	if err := codec.Decode(resp.Body, &t); err != nil {
		return nil, err
	}
	rest := make(map[string]bool, n)
	for _, key := range chunk.Keys {
		rest[key] = len(t.Rows) > 0
	}
	for _, r := range t.Rows {
		rows = append(rows, endpoint.SharedRow{Table: t.Name, Key: r.Key, Body: r.Body})
		rest[r.Key] = false
	}
	left := missing.Keys[n:]
	for _, key := range chunk.Keys {
		if rest[key] {
			left = append(left, key)
		}
	}
	missing.Keys = left
	return rows, nil
}

// writeRows writes rows to the log, in entries of limited size. It stops if restored is closed: the rows were compared
// with, and their source was checked against, a state that no longer exists. The restore also cancels ctx, but later.
func (c *replicationTask) writeRows(ctx context.Context, rows []endpoint.SharedRow, restored <-chan struct{}) error {
	size := func(r endpoint.SharedRow) int { return len(r.Key) + len(r.Body) }
	for chunk := range batch.Split(batch.Limit{Items: maxBatchRows, Bytes: maxBatchBytes}, rows, size) {
		select {
		case <-restored:
			return failure.New(failure.Conflict, "a snapshot was restored during replication")
		default:
		}
		if err := c.Write(ctx, chunk); err != nil {
			return err
		}
	}
	return nil
}

// PrimaryForwarder returns the function for httpapi.Config.Primary. It is nil in the primary datacenter.
func (r *Replicator) PrimaryForwarder() func(context.Context, *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	if !r.isSecondaryDatacenter() {
		return nil
	}
	return r.forwardToPrimary
}

// forwardToPrimary sends a request for shared state to the primary datacenter. For a write, it waits until the replica
// contains the change.
func (r *Replicator) forwardToPrimary(ctx context.Context, req *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	forwarded := *req
	forwarded.Token = r.cfg.TokenForRemoteDC(req.Token)
	query, err := url.ParseQuery(req.RawQuery)
	if err != nil {
		return nil, failure.Wrap(failure.BadRequest, err)
	}
	query.Del("datacenter")
	query.Del("dc")
	forwarded.RawQuery = query.Encode()
	if req.Method == http.MethodGet {
		return r.cfg.Guard.Forward(ctx, r.cfg.Primary, forwarded, r.cfg.Do)
	}
	body, err := codec.Encode(&forwarded)
	if err != nil {
		return nil, err
	}
	outer := httpapi.WireRequest{Method: http.MethodPut, Path: forwardPath, Body: body, RemoteAddr: req.RemoteAddr}
	resp, err := r.cfg.Guard.Forward(ctx, r.cfg.Primary, outer, r.cfg.Do)
	if err != nil {
		return nil, err
	}
	if resp.Status != http.StatusOK {
		kind := failure.Kind(resp.Kind)
		if kind.Retryable() {
			kind = failure.NoServer // it was retried for long enough
		}
		return nil, failure.Newf(kind, "%s (only the primary datacenter %s can serve this request)", bytes.TrimSpace(resp.Body), r.cfg.Primary)
	}
	var p forwardedResponse
	if err := codec.Decode(resp.Body, &p); err != nil {
		return nil, failure.Wrap(failure.OutcomeUnknown, err)
	}
	response := new(httpapi.WireResponse)
	if err := codec.Decode(p.Response, response); err != nil {
		return nil, failure.Wrap(failure.OutcomeUnknown, err)
	}
	if response.Status == http.StatusOK && !failpoint.On(failpoint.EarlyReplicaResponse) {
		r.cfg.Progress.waitForReplicaCatchUp(ctx, p.Tables)
	}
	return response, nil
}
