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

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/server/endpoint/lineageapi"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

const (
	// waitTime is the maximum time that the source delays its answer while nothing changes. A source that fails
	// silently is noticed after it and answerTime, so a longer time would hide a growing lag.
	waitTime   = 30 * time.Second
	answerTime = time.Minute
	// batchKeys and batchBytes limit a transaction; names count as well as values. Both are far below the limits of
	// servers, which allow at least 64 operations. Larger keys are written alone.
	batchKeys  = 64
	batchBytes = 128 << 10
	// largeDeletion is the number of keys from which their deletion is always logged.
	largeDeletion = 10
)

// Headers of lists of keys. Agents of Consul set only the last one.
const (
	nextHeader     = "X-Ctl-Next"
	totalHeader    = "X-Ctl-Total"
	restoreHeader  = "X-Ctl-Restore-Index"
	filteredHeader = "X-Consul-Results-Filtered-By-Acls"
)

// entry is a key in a response.
type entry struct {
	Key   string
	Flags uint64
	Value []byte
}

// epoch identifies a history of a datacenter's keys. Indexes of different epochs cannot be compared.
type epoch struct {
	cluster string // the cluster's ID; empty if it is not reported
	restore string // the index of its last restore; empty if there was none
}

func epochOf(a *client.Response) epoch {
	cluster, _, _ := strings.Cut(a.Header.Get(lineageapi.Header), ",")
	return epoch{cluster, a.Header.Get(restoreHeader)}
}

// copier makes the keys of the target equal to those of the source. Only awaitTargetRestore may be called concurrently.
type copier struct {
	Spec
	api *client.Client
	log *slog.Logger
	// dry counts the changes without making them.
	dry  bool
	seed maphash.Seed
	// copied has a hash of flags and value of each key of the target, by the part of its name after the prefix. It is nil
	// until the target has been read.
	copied map[string]uint64
	// index is that of the source as of which the copy is complete; 0 before the first comparison.
	index uint64
	// source is the epoch of the last response of the source, and target that of copied. Both may be nil.
	source *epoch
	target atomic.Pointer[epoch]
	// restored is set from a restore of the source until the copy is complete again.
	restored bool
	// failed is set if the last sync has failed.
	failed bool
	// seen is the index of the target as of which copied is known to be correct, and differs is true if another client has
	// changed a copy since.
	seen    uint64
	differs bool

	// changed is called when the source has changes that the target lacks.
	changed          func()
	written, deleted int
}

// read calls each with the keys below prefix that o selects, in pages: of entries, or of names if o has "keys". It fails if
// the token may not read all of them: missing keys would be deleted.
func read[T entry | string](ctx context.Context, c *copier, datacenter, prefix string, o client.Options, each func(page []T, first bool, total int, index uint64) error) error {
	o.Datacenter, o.Token = datacenter, c.Token
	for first := true; ; first = false {
		var page []T
		answer, err := c.get(ctx, prefix, o, &page)
		if err != nil {
			return err
		}
		if datacenter != "" {
			if err := c.checkSource(epochOf(&answer)); err != nil {
				return err
			}
		} else if c.target.Load() == nil {
			c.target.Store(new(epochOf(&answer)))
		}
		total, err := strconv.Atoi(answer.Header.Get(totalHeader))
		if err != nil {
			total = len(page) // an agent of Consul sends all keys at once
		}
		if err := each(page, first, total, answer.Index); err != nil {
			return err
		}
		next := answer.Header.Get(nextHeader)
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

// checkSource records the epoch of a response of the source. It fails with errRestored if that is a new one.
func (c *copier) checkSource(now epoch) error {
	last := c.source
	c.source = &now
	// During an upgrade, only some servers report their cluster.
	if last == nil || last.restore == now.restore && (last.cluster == now.cluster || last.cluster == "" || now.cluster == "") {
		if last != nil && now.cluster == "" {
			c.source = last
		}
		return nil
	}
	c.restored = now.restore != ""
	return errRestored
}

// awaitTargetRestore returns when a snapshot has been restored in the target since it was read, or ctx has ended.
func (c *copier) awaitTargetRestore(ctx context.Context) {
	// A restore ends every blocking query. One for a single key, which usually does not exist, rarely ends otherwise.
	ask := func(ctx context.Context, index uint64) (epoch, uint64, error) {
		answer, err := c.get(ctx, c.Target, client.Options{Token: c.Token, Index: index, Wait: waitTime}, nil)
		return epochOf(&answer), answer.Index, err
	}
	for now, err := range client.Watch(ctx, 0, backoff.New(minPause, maxPause), ask) {
		if read := c.target.Load(); err == nil && read != nil && *read != now {
			return
		}
	}
}

func (c *copier) get(ctx context.Context, prefix string, o client.Options, into any) (client.Response, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, waitTime+answerTime, failure.New(failure.Timeout, "the datacenter did not answer in time"))
	defer cancel()
	path := (&url.URL{Path: "/v1/kv/" + prefix}).EscapedPath()
	answer, err := c.api.Get(ctx, path, o, into)
	switch {
	case answer.Header.Get(filteredHeader) != "":
		return answer, failure.Newf(failure.PermissionDenied, "the token may not read all keys that begin with %s", prefix)
	case err != nil && answer.Index > 0 && failure.Is(err, failure.NotFound):
		return answer, nil // Consul's answer if there are no keys
	case err != nil && ctx.Err() != nil:
		return answer, context.Cause(ctx)
	}
	return answer, client.StripStatus(err)
}

// sync waits until the source has changed, and copies the changes. The first time, or after reset, it compares all keys.
func (c *copier) sync(ctx context.Context) error {
	err := c.syncEpoch(ctx)
	for errors.Is(err, errRestored) {
		c.index = 0
		c.changed()
		err = c.syncEpoch(ctx)
	}
	c.failed = err != nil
	return err
}

// syncEpoch is sync, but fails with errRestored if the state of the source is replaced.
func (c *copier) syncEpoch(ctx context.Context) error {
	if c.copied == nil {
		if err := c.readTarget(ctx); err != nil {
			return fmt.Errorf("read the copies: %w", err)
		}
		c.index = 0
	}
	o := client.Options{Index: c.index, Wait: waitTime, Query: url.Values{"recurse": {""}, "since": {strconv.FormatUint(c.index, 10)}}}
	if c.failed {
		o.Index = 0 // the source may be another cluster now, for which the index means nothing
	}
	var index uint64
	var total int
	var refused refusals
	err := read(ctx, c, c.Datacenter, c.Prefix, o, func(page []entry, first bool, all int, at uint64) error {
		if first {
			index, total = at, all
			if at < c.index { // a source of an older version
				return errRestored
			}
			if total == 0 && len(c.copied) > 0 && c.index == 0 && !c.restored {
				return failure.Newf(failure.Conflict, "%s has no keys that begin with %s, but %d copies exist. Check the prefix; if they are not needed, delete them with `ctl kv delete -recurse %s`",
					c.Datacenter, c.Prefix, len(c.copied), c.Target)
			}
		}
		return c.write(ctx, page, &refused)
	})
	if err != nil {
		return err
	}
	if len(c.copied) != total {
		if err := c.deleteOthers(ctx, &refused); err != nil {
			return err
		}
	}
	if refused.number > 0 {
		return refused.error()
	}
	c.index, c.restored = index, false
	return nil
}

// errRestored ends a read if the state of the source was replaced, so that all keys must be compared.
var errRestored = errors.New("restored")

// reset makes the next sync compare all keys.
func (c *copier) reset() {
	c.copied = nil
	c.target.Store(nil)
}

func (c *copier) readTarget(ctx context.Context) error {
	copied := map[string]uint64{}
	var seen uint64
	o := client.Options{Query: url.Values{"recurse": {""}, "since": {"0"}}}
	err := read(ctx, c, "", c.Target, o, func(page []entry, first bool, _ int, at uint64) error {
		if first {
			seen = at
		}
		for i := range page {
			copied[strings.TrimPrefix(page[i].Key, c.Target)] = c.hash(&page[i])
		}
		return nil
	})
	if err == nil {
		c.copied, c.seen, c.differs = copied, seen, false
	}
	return err
}

// checkTarget sets differs if another client has changed copies. It only reads the keys that were written since the last
// time, by this mirror or others.
func (c *copier) checkTarget(ctx context.Context) error {
	if c.copied == nil || c.differs {
		return nil
	}
	seen, differs := c.seen, false
	o := client.Options{Query: url.Values{"recurse": {""}, "since": {strconv.FormatUint(c.seen, 10)}}}
	err := read(ctx, c, "", c.Target, o, func(page []entry, first bool, total int, at uint64) error {
		if first {
			seen = at
			differs = total != len(c.copied)
		}
		for i := range page {
			hash, ok := c.copied[strings.TrimPrefix(page[i].Key, c.Target)]
			differs = differs || !ok || hash != c.hash(&page[i])
		}
		return nil
	})
	if err == nil {
		c.seen, c.differs = seen, differs
	}
	return err
}

func (c *copier) hash(e *entry) uint64 {
	var h maphash.Hash
	h.SetSeed(c.seed)
	maphash.WriteComparable(&h, e.Flags)
	h.Write(e.Value)
	return h.Sum64()
}

// deleteOthers deletes the copies of keys that the source does not have.
func (c *copier) deleteOthers(ctx context.Context, refused *refusals) error {
	exists := map[string]bool{}
	o := client.Options{Query: url.Values{"keys": {""}, "since": {"0"}}}
	err := read(ctx, c, c.Datacenter, c.Prefix, o, func(names []string, _ bool, _ int, _ uint64) error {
		for _, name := range names {
			exists[strings.TrimPrefix(name, c.Prefix)] = true
		}
		return nil
	})
	if err != nil {
		return err
	}
	var gone []string
	for name := range c.copied {
		if !exists[name] {
			gone = append(gone, name)
		}
	}
	if n := len(gone); n >= largeDeletion || n > max(1, len(exists)) {
		c.log.Warn("deleting mirrored keys that the source does not have", "number", n, "remaining", len(c.copied)-n)
	}
	var b batch
	for _, name := range gone {
		if err := c.add(ctx, &b, operation{Verb: "delete", Key: c.Target + name, name: name}, refused); err != nil {
			return err
		}
	}
	return c.apply(ctx, b.operations, refused)
}

// write writes the keys that differ from their copies.
func (c *copier) write(ctx context.Context, page []entry, refused *refusals) error {
	var b batch
	for i := range page {
		e := &page[i]
		name, hash := strings.TrimPrefix(e.Key, c.Prefix), c.hash(e)
		if old, ok := c.copied[name]; ok && old == hash {
			continue
		}
		if err := c.add(ctx, &b, operation{Verb: "set", Key: c.Target + name, Value: e.Value, Flags: e.Flags, name: name, hash: hash}, refused); err != nil {
			return err
		}
	}
	return c.apply(ctx, b.operations, refused)
}

// operation is an operation of a transaction.
type operation struct {
	Verb, Key string
	Value     []byte
	Flags     uint64

	name string // without the prefix
	hash uint64 // of the written key
}

// size returns the bytes that an operation adds to a batch.
func (o *operation) size() int { return len(o.Key) + len(o.Value) }

// batch contains operations that are sent together.
type batch struct {
	operations []operation
	bytes      int
}

// add adds an operation to the batch, which is sent first if it is full.
func (c *copier) add(ctx context.Context, b *batch, o operation, refused *refusals) error {
	if len(b.operations) == batchKeys || len(b.operations) > 0 && b.bytes+o.size() > batchBytes {
		if err := c.apply(ctx, b.operations, refused); err != nil {
			return err
		}
		*b = batch{}
	}
	b.operations, b.bytes = append(b.operations, o), b.bytes+o.size()
	return nil
}

// refusals counts the operations that the target has refused, such as values above its limit. They do not prevent the
// others.
type refusals struct {
	number int
	first  error
}

func (r *refusals) error() error {
	if r.number == 1 {
		return r.first
	}
	return fmt.Errorf("%d keys were refused; the first one: %w", r.number, r.first)
}

// apply sends operations. If they are refused together, it sends each alone.
func (c *copier) apply(ctx context.Context, operations []operation, refused *refusals) error {
	if len(operations) == 0 {
		return nil
	}
	c.changed()
	switch err := c.send(ctx, operations); {
	case err == nil:
	case !isRefusal(err):
		return err
	case len(operations) > 1:
		for i := range operations {
			if err := c.apply(ctx, operations[i:i+1], refused); err != nil {
				return err
			}
		}
		return nil
	default:
		if refused.number++; refused.first == nil {
			refused.first = fmt.Errorf("write %s: %w", operations[0].Key, err)
		}
		return nil
	}
	for i := range operations {
		if o := &operations[i]; o.Verb == "delete" {
			delete(c.copied, o.name)
			c.deleted++
		} else {
			c.copied[o.name] = o.hash
			c.written++
		}
	}
	return nil
}

// isRefusal reports whether err is an answer that depends on the keys, so that others may succeed.
func isRefusal(err error) bool {
	switch failure.KindOf(err) {
	case failure.BadRequest, failure.Invalid, failure.PermissionDenied, failure.Conflict, failure.TooLarge:
		return true
	default:
		return false
	}
}

// send sends operations as a transaction, or a large key alone.
func (c *copier) send(ctx context.Context, operations []operation) error {
	if c.dry {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	if first := &operations[0]; first.Verb == "set" && first.size() > batchBytes {
		path := (&url.URL{Path: "/v1/kv/" + first.Key}).EscapedPath()
		_, err := c.api.Put(ctx, path, client.Options{Token: c.Token, Query: url.Values{"flags": {strconv.FormatUint(first.Flags, 10)}}}, json.RawMessage(first.Value), nil)
		return client.StripStatus(err)
	}
	type kv struct{ KV operation }
	body := make([]kv, len(operations))
	for i := range operations {
		body[i].KV = operations[i]
	}
	answer, err := c.api.Put(ctx, "/v1/txn", client.Options{Token: c.Token}, body, nil)
	var reasons struct{ Errors []struct{ What string } }
	if err != nil && json.Unmarshal(answer.Body, &reasons) == nil && len(reasons.Errors) > 0 {
		return failure.New(failure.KindOf(err), reasons.Errors[0].What)
	}
	return client.StripStatus(err)
}
