package replication

import (
	"bytes"
	"context"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"golang.org/x/time/rate"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/endpoint/lineageapi"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/batch"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failpoint"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

const (
	// firstPause and longestPause bound the pause after a failure. Longer ones let the copy begin later after the primary
	// datacenter has returned, or the replication token was set.
	firstPause   = 250 * time.Millisecond
	longestPause = 10 * time.Second
	// quietTime is the time without a complete copy after which a failure is logged. A server that has just started does not
	// know other datacenters yet.
	quietTime = 10 * time.Second
	// maxRounds is the number of comparisons per second while the primary datacenter changes its state all the time. Each one
	// transfers the hashes of all rows.
	maxRounds = 10
	// maxBatch is the size in bytes of the rows of one log entry, and maxBatchRows their number.
	maxBatch     = 256 << 10
	maxBatchRows = 1024
	// maxKeysBytes is the size of the keys in one request. JSON escapes can make them six times as long, and a body may have
	// 1 MiB.
	maxKeysBytes = 128 << 10
)

// follow keeps the copy of a noun's shared state until ctx ends.
func (r *Replication) follow(ctx context.Context, s endpoint.Shared) error {
	log := r.cfg.Logger.With("copy", s.Name, "primary", r.cfg.Primary)
	c := &copying{Replication: r, Shared: s, pace: rate.NewLimiter(maxRounds, maxRounds), pauses: backoff.New(firstPause, longestPause)}
	defer r.cfg.Progress.forget(s.Name)
	complete, reported := time.Now(), false
	for at, err := range client.Watch(ctx, 0, noPauses{}, c.attempt) {
		r.cfg.Progress.note(s.Name, c.began, at, err)
		switch {
		case err == nil:
			if reported {
				log.Info("the copy of the primary datacenter's state is complete again")
			}
			complete, reported = time.Now(), false
		case !reported && time.Since(complete) > quietTime:
			log.Warn("could not copy the state of the primary datacenter; will retry, and use the existing copy until then", logging.KeyError, err)
			reported = true
		}
	}
	return nil
}

// copying is the work of one duty.
type copying struct {
	*Replication
	endpoint.Shared
	pace  *rate.Limiter
	since uint64 // index of the last complete copy

	pauses  *backoff.Backoff
	err     error           // of the last attempt
	began   time.Time       // beginning of the last attempt
	reached <-chan struct{} // closed if the primary datacenter has responded since then
}

// noPauses leaves the pauses after failures to attempt.
type noPauses struct{}

func (noPauses) Next() time.Duration { return 0 }
func (noPauses) Reset()              {}

// attempt calls round. After a failure it pauses first, until the primary datacenter responds to another request.
func (c *copying) attempt(ctx context.Context, index uint64) (map[string]store.Index, uint64, error) {
	if c.err != nil {
		backoff.SleepUntilSignal(ctx, c.reached, lineageapi.RetryDelay(c.err, c.pauses.Next()))
	}
	_, c.reached = c.cfg.Progress.reached.Watch()
	c.began = time.Now()
	copied, at, err := c.round(ctx, index)
	if c.err = err; err == nil {
		c.pauses.Reset()
	}
	return copied, at, err
}

// round waits for a change since index, unless index is 0, and copies it. It returns the indexes of the copied tables.
func (c *copying) round(ctx context.Context, index uint64) (map[string]store.Index, uint64, error) {
	if err := c.pace.Wait(ctx); err != nil {
		return nil, 0, err
	}
	_, restored := c.cfg.DB.Read()
	waiting, stop := context.WithCancel(ctx)
	defer stop()
	go func() { // ends with waiting
		select {
		case <-restored: // the copy may be an old one now
			stop()
		case <-waiting.Done():
		}
	}()
	query := url.Values{"table": c.Tables, "since": {strconv.FormatUint(c.since, 10)}}
	answer, err := c.api.Get(waiting, sharedPath+c.Name, c.options(client.Options{Index: index, Wait: patience, Query: query}), nil)
	if err != nil {
		if waiting.Err() != nil && ctx.Err() == nil {
			return c.round(ctx, 0)
		}
		return nil, 0, client.StripStatus(err)
	}
	var all listing
	if err := codec.Decode(answer.Body, &all); err != nil {
		return nil, 0, err
	}
	copied := map[string]store.Index{}
	var changed []endpoint.SharedRow
	for _, t := range all.Tables {
		rows, err := c.differences(ctx, &t)
		if err != nil {
			return nil, 0, err
		}
		c.reportDeleted(&t, rows)
		changed = append(changed, rows...)
		copied[t.Name] = t.Index
	}
	if err := c.write(ctx, changed, restored); err != nil {
		return nil, 0, err
	}
	c.since = answer.Index
	return copied, answer.Index, nil
}

// reportDeleted logs the deletions among the changes of a table if they are many, or most of the table. A leader's first
// comparison logs all deletions: they may be state that this datacenter had before it got a primary one.
func (c *copying) reportDeleted(t *table, changed []endpoint.SharedRow) {
	var keys []string
	for _, r := range changed {
		if len(r.Body) == 0 {
			keys = append(keys, r.Key)
		}
	}
	if n := len(keys); n >= largeDeletion || n > max(1, len(t.Rows)) || n > 0 && c.since == 0 {
		c.cfg.Logger.Warn("deleting what the primary datacenter does not have",
			"table", t.Name, "number", n, "ids", keys[:min(n, maxReported)], "primary", c.cfg.Primary)
	}
}

// largeDeletion is the number of rows of a table from which their deletion is always logged.
const largeDeletion = 10

// maxReported is the number of deleted rows of a table that are logged.
const maxReported = 100

// options returns o for a request to the primary datacenter.
func (c *copying) options(o client.Options) client.Options {
	o.Datacenter, o.Token = c.cfg.Primary, c.cfg.Token()
	return o
}

// differences returns the rows by which a table of the primary datacenter differs from the copy.
func (c *copying) differences(ctx context.Context, t *table) (changed []endpoint.SharedRow, err error) {
	tx, _ := c.cfg.DB.Read()
	own, err := c.Rows(nil, tx, t.Name)
	if err != nil {
		return nil, err
	}
	hashes := make(map[string][]byte, len(own))
	for i := range own {
		hashes[own[i].Key] = hash(own[i].Body)
	}
	missing := wanted{Table: t.Name}
	for i := range t.Rows {
		theirs := &t.Rows[i]
		known := bytes.Equal(hashes[theirs.Key], theirs.Hash)
		delete(hashes, theirs.Key)
		switch {
		case known:
		case len(theirs.Body) > 0:
			changed = append(changed, endpoint.SharedRow{Table: t.Name, Key: theirs.Key, Body: theirs.Body})
		default:
			missing.Keys = append(missing.Keys, theirs.Key)
		}
	}
	if failpoint.On(failpoint.KeptRow) {
		clear(hashes)
	}
	for key := range hashes {
		changed = append(changed, endpoint.SharedRow{Table: t.Name, Key: key})
	}
	for len(missing.Keys) > 0 {
		rows, err := c.ask(ctx, &missing)
		if err != nil {
			return nil, err
		}
		changed = append(changed, rows...)
	}
	return changed, nil
}

// ask gets the contents of some of the rows that are missing, and removes them from the list. Rows that no longer exist are
// removed from it, too: the next round deletes them.
func (c *copying) ask(ctx context.Context, missing *wanted) (rows []endpoint.SharedRow, err error) {
	n := len(batch.First(batch.Limit{Items: maxBatchRows, Bytes: maxKeysBytes}, missing.Keys, batch.Len))
	part := wanted{missing.Table, missing.Keys[:n]}
	answer, err := c.api.Put(ctx, sharedPath+c.Name, c.options(client.Options{}), part, nil)
	if err != nil {
		return nil, client.StripStatus(err)
	}
	var t table
	if err := codec.Decode(answer.Body, &t); err != nil {
		return nil, err
	}
	rest := make(map[string]bool, n)
	for _, key := range part.Keys {
		rest[key] = len(t.Rows) > 0
	}
	for _, r := range t.Rows {
		rows = append(rows, endpoint.SharedRow{Table: t.Name, Key: r.Key, Body: r.Body})
		rest[r.Key] = false
	}
	left := missing.Keys[n:]
	for _, key := range part.Keys {
		if rest[key] {
			left = append(left, key)
		}
	}
	missing.Keys = left
	return rows, nil
}

// write writes rows to the log, in entries of limited size. It stops if restored is closed: the rows were compared with, and
// their source was checked against, a state that no longer exists.
func (c *copying) write(ctx context.Context, rows []endpoint.SharedRow, restored <-chan struct{}) error {
	size := func(r endpoint.SharedRow) int { return len(r.Key) + len(r.Body) }
	for part := range batch.Split(batch.Limit{Items: maxBatchRows, Bytes: maxBatch}, rows, size) {
		select {
		case <-restored:
			return failure.New(failure.Conflict, "a snapshot was restored during replication")
		default:
		}
		if err := c.Write(ctx, part); err != nil {
			return err
		}
	}
	return nil
}

// Primary returns the function for Primary of httpapi.Config. It is nil in the primary datacenter.
func (r *Replication) Primary() func(context.Context, *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	if !r.secondary() {
		return nil
	}
	return r.pass
}

// pass sends a request about shared state to the primary datacenter. If it changes something, pass waits until the copy
// contains the change.
func (r *Replication) pass(ctx context.Context, req *httpapi.WireRequest) (*httpapi.WireResponse, error) {
	there := *req
	there.Token = r.cfg.Abroad(req.Token)
	query, err := url.ParseQuery(req.RawQuery)
	if err != nil {
		return nil, failure.Wrap(failure.BadRequest, err)
	}
	query.Del("datacenter")
	query.Del("dc")
	there.RawQuery = query.Encode()
	if req.Method == http.MethodGet {
		return r.cfg.Guard.Forward(ctx, r.cfg.Primary, there, r.cfg.Do)
	}
	body, err := codec.Encode(&there)
	if err != nil {
		return nil, err
	}
	outer := httpapi.WireRequest{Method: http.MethodPut, Path: passPath, Body: body, RemoteAddr: req.RemoteAddr}
	resp, err := r.cfg.Guard.Forward(ctx, r.cfg.Primary, outer, r.cfg.Do)
	if err != nil {
		return nil, err
	}
	if resp.Status != http.StatusOK {
		kind := failure.Kind(resp.Kind)
		if kind.Retryable() {
			kind = failure.NoServer // it was tried again for long enough
		}
		return nil, failure.Newf(kind, "%s (only the primary datacenter %s can answer this request)", bytes.TrimSpace(resp.Body), r.cfg.Primary)
	}
	var p passed
	if err := codec.Decode(resp.Body, &p); err != nil {
		return nil, failure.Wrap(failure.OutcomeUnknown, err)
	}
	response := new(httpapi.WireResponse)
	if err := codec.Decode(p.Response, response); err != nil {
		return nil, failure.Wrap(failure.OutcomeUnknown, err)
	}
	if response.Status == http.StatusOK && !failpoint.On(failpoint.EarlyCopyAnswer) {
		r.cfg.Progress.await(ctx, p.Tables)
	}
	return response, nil
}
