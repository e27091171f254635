package mirror

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/maphash"
	"log/slog"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

const (
	// waitTime is the maximum wait of a blocking query on the source. A source that fails silently is detected after
	// waitTime plus responseTimeout, so a longer wait would hide a growing lag.
	waitTime        = 30 * time.Second
	responseTimeout = time.Minute
	// maxBatchKeys and maxBatchBytes limit a transaction; names count as well as values. Both are far below the
	// servers' limits, which allow at least 64 operations. Larger keys are written alone.
	maxBatchKeys  = 64
	maxBatchBytes = 128 << 10
	// largeDeletionThreshold is the number of keys from which a deletion is always logged.
	largeDeletionThreshold = 10
)

type kvPair struct {
	Key   string
	Flags uint64
	Value []byte
}

// epoch identifies a history of a datacenter's keys. Indexes of different epochs cannot be compared.
type epoch struct {
	cluster string // the cluster's ID; empty if it is not reported
	restore string // the index of its last restore; empty if there was none
}

func epochFromResponse(resp *client.Response) epoch {
	cluster, _, _ := strings.Cut(resp.Header.Get(api.LineageHeader), ",")
	return epoch{cluster, resp.Header.Get(api.RestoreIndexHeader)}
}

// replicator makes the target's keys equal to the source's. Only awaitTargetRestore may be called concurrently.
type replicator struct {
	Spec
	api *client.Client
	log *slog.Logger
	// dryRun counts the changes without making them.
	dryRun bool
	seed   maphash.Seed
	// replicaHashes holds a hash of the flags and value of each target key, by name without the prefix. It is nil until
	// the target has been read.
	replicaHashes map[string]uint64
	// index is the source index as of which the replica is complete; 0 before the first full sync.
	index uint64
	// source is the epoch of the source's last response, and target that of replicaHashes. Both may be nil.
	source *epoch
	target atomic.Pointer[epoch]
	// restored is set from a restore of the source until the replica is complete again.
	restored bool
	// failed is set if the last sync has failed.
	failed bool
	// targetIndex is the target index as of which replicaHashes is known to be correct, and drifted is true if another
	// client has changed a replicated key since.
	targetIndex uint64
	drifted     bool

	// onSourceChange is called when the source has changes that the target lacks.
	onSourceChange   func()
	written, deleted int
}

// forEachKVPage calls onPage with each page of the keys below prefix that o selects: pairs, or names if o has "keys".
// It fails if the token is not allowed to read all of them, because missing keys would be deleted.
func forEachKVPage[T kvPair | string](ctx context.Context, c *replicator, datacenter, prefix string, o client.Options, onPage func(page []T, first bool, total int, index uint64) error) error {
	o.Datacenter, o.Token = datacenter, c.Token
	for first := true; ; first = false {
		var page []T
		resp, err := c.getKVPrefix(ctx, prefix, o, &page)
		if err != nil {
			return err
		}
		if datacenter != "" {
			if err := c.updateSourceEpoch(epochFromResponse(&resp)); err != nil {
				return err
			}
		} else if c.target.Load() == nil {
			c.target.Store(new(epochFromResponse(&resp)))
		}
		total, err := strconv.Atoi(resp.Header.Get(api.TotalHeader))
		if err != nil {
			total = len(page) // a Consul agent sends all keys at once
		}
		if err := onPage(page, first, total, resp.Index); err != nil {
			return err
		}
		next := resp.Header.Get(api.NextHeader)
		if next == "" {
			return nil
		}
		after, err := url.QueryUnescape(next)
		if err != nil {
			return fmt.Errorf("next page %q: %w", next, err)
		}
		o.Index = 0 // only the first page waits for a change
		o.Query.Set("after", after)
	}
}

// updateSourceEpoch records the epoch of a source response. It fails with errRestored if the epoch has changed.
func (c *replicator) updateSourceEpoch(current epoch) error {
	last := c.source
	c.source = &current
	// During an upgrade, only some servers report their cluster.
	if last == nil || last.restore == current.restore && (last.cluster == current.cluster || last.cluster == "" || current.cluster == "") {
		if last != nil && current.cluster == "" {
			c.source = last
		}
		return nil
	}
	c.restored = current.restore != ""
	return errRestored
}

// awaitTargetRestore blocks until a snapshot has been restored in the target since it was read, or ctx is done.
func (c *replicator) awaitTargetRestore(ctx context.Context) {
	// A restore wakes every blocking query. A query for a single key, which usually does not exist, rarely wakes
	// otherwise.
	fetch := func(ctx context.Context, index uint64) (epoch, uint64, error) {
		resp, err := c.getKVPrefix(ctx, c.Target, client.Options{Token: c.Token, Index: index, Wait: waitTime}, nil)
		return epochFromResponse(&resp), resp.Index, err
	}
	for now, err := range client.Watch(ctx, 0, backoff.New(minBackoff, maxBackoff), fetch) {
		if read := c.target.Load(); err == nil && read != nil && *read != now {
			return
		}
	}
}

func (c *replicator) getKVPrefix(ctx context.Context, prefix string, o client.Options, into any) (client.Response, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, waitTime+responseTimeout, failure.New(failure.Timeout, "timed out waiting for the datacenter to respond"))
	defer cancel()
	path := (&url.URL{Path: "/v1/kv/" + prefix}).EscapedPath()
	resp, err := c.api.Get(ctx, path, o, into)
	switch {
	case resp.Header.Get(api.FilteredHeader) != "":
		return resp, failure.Newf(failure.PermissionDenied, "the token is not allowed to read all keys with prefix %s", prefix)
	case err != nil && resp.Index > 0 && failure.Is(err, failure.NotFound):
		return resp, nil // Consul's response if there are no keys
	case err != nil && ctx.Err() != nil:
		return resp, context.Cause(ctx)
	}
	return resp, client.StripStatus(err)
}

// sync waits for the source to change and replicates the changes. The first time, or after reset, it compares all keys.
func (c *replicator) sync(ctx context.Context) error {
	err := c.syncWithinEpoch(ctx)
	for errors.Is(err, errRestored) {
		c.index = 0
		c.onSourceChange()
		err = c.syncWithinEpoch(ctx)
	}
	c.failed = err != nil
	return err
}

// syncWithinEpoch is like sync, but fails with errRestored if the source's state is replaced.
func (c *replicator) syncWithinEpoch(ctx context.Context) error {
	if c.replicaHashes == nil {
		if err := c.loadReplicaHashes(ctx); err != nil {
			return fmt.Errorf("read replicated keys: %w", err)
		}
		c.index = 0
	}
	o := client.Options{Index: c.index, Wait: waitTime, Query: url.Values{"recurse": {""}, "since": {strconv.FormatUint(c.index, 10)}}}
	if c.failed {
		o.Index = 0 // the source may be another cluster now, for which the index means nothing
	}
	var index uint64
	var total int
	var rejected rejections
	err := forEachKVPage(ctx, c, c.Datacenter, c.Prefix, o, func(page []kvPair, first bool, all int, at uint64) error {
		if first {
			index, total = at, all
			if at < c.index { // a source of an older version
				return errRestored
			}
			if total == 0 && len(c.replicaHashes) > 0 && c.index == 0 && !c.restored {
				return failure.Newf(failure.Conflict, "%s has no keys with prefix %s, but %d replicated keys exist here. "+
					"Check the prefix. If the replicated keys are no longer needed, delete them with `ctl kv delete -recurse %s`",
					c.Datacenter, c.Prefix, len(c.replicaHashes), c.Target)
			}
		}
		return c.writeChangedKeys(ctx, page, &rejected)
	})
	if err != nil {
		return err
	}
	if len(c.replicaHashes) != total {
		if err := c.deleteKeysNotInSource(ctx, &rejected); err != nil {
			return err
		}
	}
	if rejected.count > 0 {
		return rejected.toError()
	}
	c.index, c.restored = index, false
	return nil
}

// errRestored aborts a read if the source's state was replaced, so that all keys must be compared.
var errRestored = errors.New("restored")

// forceFullSync makes the next sync compare all keys.
func (c *replicator) forceFullSync() {
	c.replicaHashes = nil
	c.target.Store(nil)
}

func (c *replicator) loadReplicaHashes(ctx context.Context) error {
	hashes := map[string]uint64{}
	var seen uint64
	o := client.Options{Query: url.Values{"recurse": {""}, "since": {"0"}}}
	err := forEachKVPage(ctx, c, "", c.Target, o, func(page []kvPair, first bool, _ int, at uint64) error {
		if first {
			seen = at
		}
		for i := range page {
			hashes[strings.TrimPrefix(page[i].Key, c.Target)] = c.hashFlagsAndValue(&page[i])
		}
		return nil
	})
	if err == nil {
		c.replicaHashes, c.targetIndex, c.drifted = hashes, seen, false
	}
	return err
}

// detectDrift sets drifted if another client has changed replicated keys. It reads only the keys written since the last
// call, by this mirror or others.
func (c *replicator) detectDrift(ctx context.Context) error {
	if c.replicaHashes == nil || c.drifted {
		return nil
	}
	seen, drifted := c.targetIndex, false
	o := client.Options{Query: url.Values{"recurse": {""}, "since": {strconv.FormatUint(c.targetIndex, 10)}}}
	err := forEachKVPage(ctx, c, "", c.Target, o, func(page []kvPair, first bool, total int, at uint64) error {
		if first {
			seen = at
			drifted = total != len(c.replicaHashes)
		}
		for i := range page {
			hash, ok := c.replicaHashes[strings.TrimPrefix(page[i].Key, c.Target)]
			drifted = drifted || !ok || hash != c.hashFlagsAndValue(&page[i])
		}
		return nil
	})
	if err == nil {
		c.targetIndex, c.drifted = seen, drifted
	}
	return err
}

func (c *replicator) hashFlagsAndValue(e *kvPair) uint64 {
	var h maphash.Hash
	h.SetSeed(c.seed)
	maphash.WriteComparable(&h, e.Flags)
	h.Write(e.Value)
	return h.Sum64()
}

// deleteKeysNotInSource deletes the target keys that the source does not have.
func (c *replicator) deleteKeysNotInSource(ctx context.Context, rejected *rejections) error {
	exists := map[string]bool{}
	o := client.Options{Query: url.Values{"keys": {""}, "since": {"0"}}}
	err := forEachKVPage(ctx, c, c.Datacenter, c.Prefix, o, func(names []string, _ bool, _ int, _ uint64) error {
		for _, name := range names {
			exists[strings.TrimPrefix(name, c.Prefix)] = true
		}
		return nil
	})
	if err != nil {
		return err
	}
	var orphans []string
	for name := range c.replicaHashes {
		if !exists[name] {
			orphans = append(orphans, name)
		}
	}
	if n := len(orphans); n >= largeDeletionThreshold || n > max(1, len(exists)) {
		c.log.Warn("deleting replicated KV keys that do not exist in the source datacenter", "count", n, "remaining", len(c.replicaHashes)-n)
	}
	var b batch
	for _, name := range orphans {
		if err := c.addToBatchOrFlush(ctx, &b, txnOp{Verb: "delete", Key: c.Target + name, name: name}, rejected); err != nil {
			return err
		}
	}
	return c.applyBatch(ctx, b.operations, rejected)
}

// writeChangedKeys writes the keys that differ from their replicas.
func (c *replicator) writeChangedKeys(ctx context.Context, page []kvPair, rejected *rejections) error {
	var b batch
	for i := range page {
		e := &page[i]
		name, hash := strings.TrimPrefix(e.Key, c.Prefix), c.hashFlagsAndValue(e)
		if old, ok := c.replicaHashes[name]; ok && old == hash {
			continue
		}
		if err := c.addToBatchOrFlush(ctx, &b, txnOp{Verb: "set", Key: c.Target + name, Value: e.Value, Flags: e.Flags, name: name, hash: hash}, rejected); err != nil {
			return err
		}
	}
	return c.applyBatch(ctx, b.operations, rejected)
}

type txnOp struct {
	Verb, Key string
	Value     []byte
	Flags     uint64

	name string // without the prefix
	hash uint64 // of the written key
}

// size returns the bytes that an operation adds to a batch.
func (o *txnOp) size() int { return len(o.Key) + len(o.Value) }

// batch contains operations that are sent together.
type batch struct {
	operations []txnOp
	bytes      int
}

// addToBatchOrFlush adds an operation to the batch, sending the batch first if it is full.
func (c *replicator) addToBatchOrFlush(ctx context.Context, b *batch, o txnOp, rejected *rejections) error {
	if len(b.operations) == maxBatchKeys || len(b.operations) > 0 && b.bytes+o.size() > maxBatchBytes {
		if err := c.applyBatch(ctx, b.operations, rejected); err != nil {
			return err
		}
		*b = batch{}
	}
	b.operations, b.bytes = append(b.operations, o), b.bytes+o.size()
	return nil
}

// rejections counts the operations that the target rejected, such as values above its limit. They do not block the
// others.
type rejections struct {
	count int
	first error
}

func (r *rejections) toError() error {
	if r.count == 1 {
		return r.first
	}
	return fmt.Errorf("%d keys were rejected; first error: %w", r.count, r.first)
}

// applyBatch sends operations. If the batch is rejected, it retries them one at a time.
func (c *replicator) applyBatch(ctx context.Context, operations []txnOp, rejected *rejections) error {
	if len(operations) == 0 {
		return nil
	}
	c.onSourceChange()
	switch err := c.sendOps(ctx, operations); {
	case err == nil:
	case !isKeySpecificError(err):
		return err
	case len(operations) > 1:
		for i := range operations {
			if err := c.applyBatch(ctx, operations[i:i+1], rejected); err != nil {
				return err
			}
		}
		return nil
	default:
		if rejected.count++; rejected.first == nil {
			rejected.first = fmt.Errorf("write %s: %w", operations[0].Key, err)
		}
		return nil
	}
	for i := range operations {
		if o := &operations[i]; o.Verb == "delete" {
			delete(c.replicaHashes, o.name)
			c.deleted++
		} else {
			c.replicaHashes[o.name] = o.hash
			c.written++
		}
	}
	return nil
}

// isKeySpecificError reports whether err is specific to the keys sent, so that others may succeed.
func isKeySpecificError(err error) bool {
	switch failure.KindOf(err) {
	case failure.BadRequest, failure.Invalid, failure.PermissionDenied, failure.Conflict, failure.TooLarge:
		return true
	default:
		return false
	}
}

// sendOps sends operations as a transaction, or a large key alone.
func (c *replicator) sendOps(ctx context.Context, operations []txnOp) error {
	if c.dryRun {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()
	if first := &operations[0]; first.Verb == "set" && first.size() > maxBatchBytes {
		path := (&url.URL{Path: "/v1/kv/" + first.Key}).EscapedPath()
		_, err := c.api.Put(ctx, path, client.Options{Token: c.Token, Query: url.Values{"flags": {strconv.FormatUint(first.Flags, 10)}}}, json.RawMessage(first.Value), nil)
		return client.StripStatus(err)
	}
	type kv struct{ KV txnOp }
	body := make([]kv, len(operations))
	for i := range operations {
		body[i].KV = operations[i]
	}
	resp, err := c.api.Put(ctx, "/v1/txn", client.Options{Token: c.Token}, body, nil)
	var reasons struct{ Errors []struct{ What string } }
	if err != nil && json.Unmarshal(resp.Body, &reasons) == nil && len(reasons.Errors) > 0 {
		return failure.New(failure.KindOf(err), reasons.Errors[0].What)
	}
	return client.StripStatus(err)
}
