package migrate

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ctl-sh/ctl/internal/cli/manifest"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// journalPrefix is the beginning of the keys that contain the journal.
const journalPrefix = manifest.MigrationPrefix

const (
	// shards is the number of keys of the journal, which keeps each one below the limit for values: 20,000 objects.
	shards = 64
	// recordSize is the size of a record: the object, and its hashes before and after the copy.
	recordSize = 3 * 8
)

// copied describes the last copy of an object: the hashes of its spec in the new cluster before and after. A hash of 0 means
// that there was none. The journal is written before the copies, so that either can be the current one if the migration is
// interrupted. When the copy has succeeded, both are the hash of the copy.
type copied struct{ before, after uint64 }

// journal records the copied objects, by the hash of their identity. It is safe for concurrent use only by readers.
type journal struct {
	to     manifest.Agent
	copies map[uint64]copied
	taken  uint64 // the ModifyIndex of processKey since this process writes the journal
	// source has the IDs of the old cluster's servers. Objects of another old cluster would seem to be deleted.
	source []string
}

// processKey describes the process that writes the journal. Each migration begins with a new value, and an earlier process
// that still runs stops when it finds another one: two processes would overwrite each other's records.
const processKey = journalPrefix + "process"

// sourceKey contains the source of the last migration, one ID a line.
const sourceKey = journalPrefix + "source"

// hash returns a hash of a text that is never 0.
func hash[T ~string | ~[]byte](text T) uint64 {
	sum := sha256.Sum256([]byte(text))
	return binary.LittleEndian.Uint64(sum[:]) | 1
}

// keyOperation is an operation of a transaction.
type keyOperation struct {
	Verb, Key string
	Value     []byte
	Flags     uint64
	Index     uint64
}

// transact applies operations, all or none. It returns the index of the last result. A refused check is an api.StatusError with
// status 409.
func transact(ctx context.Context, a manifest.Agent, operations ...keyOperation) (uint64, error) {
	var body []any
	for _, o := range operations {
		body = append(body, map[string]any{"KV": o})
	}
	var answer struct {
		Results []struct{ KV struct{ ModifyIndex uint64 } }
	}
	if _, err := request(ctx, a, http.MethodPut, "/v1/txn", nil, body, &answer); err != nil || len(answer.Results) == 0 {
		return 0, err
	}
	return answer.Results[len(answer.Results)-1].KV.ModifyIndex, nil
}

// take makes this process the one that writes the journal.
func (j *journal) take(ctx context.Context) (err error) {
	host, err := os.Hostname()
	if err != nil {
		host = "a machine without a name"
	}
	process := fmt.Sprintf("process %d on %s, started at %s", os.Getpid(), host, time.Now().Format(time.RFC3339))
	operations := []keyOperation{{Verb: "set", Key: processKey, Value: []byte(process)}}
	if len(j.source) > 0 {
		operations = slices.Insert(operations, 0, keyOperation{Verb: "set", Key: sourceKey, Value: []byte(strings.Join(j.source, "\n"))})
	}
	if j.taken, err = transact(ctx, j.to, operations...); err != nil {
		return fmt.Errorf("write the journal of the migration: %w", err)
	}
	return j.read(ctx)
}

// read replaces the records by those in the new cluster. It fails if they are about another old cluster.
func (j *journal) read(ctx context.Context) error {
	j.copies = map[uint64]copied{}
	var keys []struct {
		Key   string
		Value []byte
	}
	if _, err := get(ctx, j.to, "/v1/kv/"+journalPrefix, url.Values{"recurse": {""}}, &keys); err != nil {
		return fmt.Errorf("read the journal of the migration: %w", err)
	}
	for _, k := range keys {
		switch k.Key {
		case processKey:
			continue
		case sourceKey:
			known := strings.Split(string(k.Value), "\n")
			if len(j.source) > 0 && !slices.ContainsFunc(j.source, func(id string) bool { return slices.Contains(known, id) }) {
				return failure.New(failure.Conflict, "the new cluster has copies of another old cluster; end that migration with `ctl migrate -finish` before you copy from this one")
			}
			continue
		}
		if len(k.Value)%recordSize != 0 {
			return fmt.Errorf("the key %s, which belongs to the journal of the migration, is damaged; delete it, and its objects are compared again", k.Key)
		}
		for r := range slices.Chunk(k.Value, recordSize) {
			j.copies[binary.LittleEndian.Uint64(r)] = copied{binary.LittleEndian.Uint64(r[8:]), binary.LittleEndian.Uint64(r[16:])}
		}
	}
	return nil
}

// record changes records. The value of one that ends is zero. It fails if another process has taken the journal.
func (j *journal) record(ctx context.Context, made map[uint64]copied) error {
	values := map[uint64][]byte{}
	for id, c := range made {
		values[id%shards] = nil
		if j.copies[id] = c; c == (copied{}) {
			delete(j.copies, id)
		}
	}
	for id, c := range j.copies {
		if value, changed := values[id%shards]; changed {
			value = binary.LittleEndian.AppendUint64(value, id)
			value = binary.LittleEndian.AppendUint64(value, c.before)
			values[id%shards] = binary.LittleEndian.AppendUint64(value, c.after)
		}
	}
	group, asked := errgroup.WithContext(ctx)
	group.SetLimit(parallel)
	for shard, value := range values {
		group.Go(func() error {
			key := fmt.Sprintf("%s%02d", journalPrefix, shard)
			_, err := transact(asked, j.to, keyOperation{Verb: "check-index", Key: processKey, Index: j.taken}, keyOperation{Verb: "set", Key: key, Value: value})
			if status(err) == http.StatusConflict {
				return j.replaced(ctx)
			}
			if err != nil {
				return fmt.Errorf("write the journal of the migration, key %s: %w", key, err)
			}
			return nil
		})
	}
	return group.Wait()
}

// replaced returns the error for a journal that another process has taken.
func (j *journal) replaced(ctx context.Context) error {
	var keys []struct{ Value []byte }
	if _, err := get(ctx, j.to, "/v1/kv/"+processKey, nil, &keys); err != nil || len(keys) == 0 {
		return failure.New(failure.Conflict, "another ctl migrate has ended the migration with -finish")
	}
	return failure.Newf(failure.Conflict, "another ctl migrate has taken over: %s", keys[0].Value)
}

// guard returns when another process has taken the journal, with the reason, or when ctx ends.
func (j *journal) guard(ctx context.Context) error {
	pauses := backoff.New(minPause, maxPause)
	for index := j.taken; ctx.Err() == nil; {
		var keys []struct{ ModifyIndex uint64 }
		asked, cancel := context.WithTimeout(ctx, waitTime+answerTime)
		next, err := get(asked, j.to, "/v1/kv/"+processKey, url.Values{"index": {strconv.FormatUint(index, 10)}, "wait": {waitTime.String()}}, &keys)
		cancel()
		switch {
		case err != nil:
			backoff.Sleep(ctx, pauses.Next()) // the passes report the failure
			continue
		case len(keys) == 0 || keys[0].ModifyIndex != j.taken:
			return j.replaced(ctx)
		}
		pauses.Reset()
		index = next
	}
	return nil
}

// remove deletes the journal.
func (j *journal) remove(ctx context.Context) error {
	_, err := request(ctx, j.to, http.MethodDelete, "/v1/kv/"+journalPrefix, url.Values{"recurse": {""}}, nil, nil)
	return err
}

// parallel is the number of requests that are sent at the same time.
const parallel = 16

// identity returns a text that identifies an object. The names of keys are compared with letter case, others without.
func identity(kind, name string) string {
	if kind != manifest.KindKey {
		name = strings.ToLower(name)
	}
	return kind + " " + name
}
