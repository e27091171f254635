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
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/cli/manifest"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// journalPrefix is the prefix of the journal's keys.
const journalPrefix = manifest.MigrationPrefix

const (
	// journalShards is the number of journal keys. Sharding keeps each below the value size limit, which is 20,000
	// objects.
	journalShards = 64
	// recordSize is the size of a record: the object, and its hashes before and after the copy.
	recordSize = 3 * 8
)

// copyRecord describes the last copy of an object: the hashes of its spec in the new cluster before and after, or 0 if
// it did not exist. The journal is written ahead of the copy, so either hash can be current if the migration is
// interrupted. Once the copy has succeeded, both are the hash of the copy.
type copyRecord struct{ before, after uint64 }

// journal records the copied objects by the hash of their objectKey. Only concurrent reads are safe.
type journal struct {
	to        manifest.Agent
	records   map[uint64]copyRecord
	lockIndex uint64 // ModifyIndex of processKey when this process acquired the journal
	// source has the IDs of the old cluster's servers. Objects of another old cluster would seem to be deleted.
	source []string
}

// processKey identifies the process that owns the journal. Each migration writes a new value, and an older process that
// is still running stops when it sees the change, because two processes would overwrite each other's records.
const processKey = journalPrefix + "process"

// sourceKey contains the server IDs of the last migration's source, one per line.
const sourceKey = journalPrefix + "source"

func nonzeroHash[T ~string | ~[]byte](text T) uint64 {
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

// applyKVTxn applies operations atomically and returns the index of the last result. A failed check is an
// api.StatusError with status 409.
func applyKVTxn(ctx context.Context, a manifest.Agent, operations ...keyOperation) (uint64, error) {
	var body []any
	for _, o := range operations {
		body = append(body, map[string]any{"KV": o})
	}
	var out struct {
		Results []struct{ KV struct{ ModifyIndex uint64 } }
	}
	if _, err := sendJSON(ctx, a, http.MethodPut, "/v1/txn", nil, body, &out); err != nil || len(out.Results) == 0 {
		return 0, err
	}
	return out.Results[len(out.Results)-1].KV.ModifyIndex, nil
}

// takeOverAndLoad makes this process the owner of the journal.
func (j *journal) takeOverAndLoad(ctx context.Context) (err error) {
	host, err := os.Hostname()
	if err != nil {
		host = "a machine without a name"
	}
	process := fmt.Sprintf("process %d on %s, started at %s", os.Getpid(), host, time.Now().Format(time.RFC3339))
	operations := []keyOperation{{Verb: "set", Key: processKey, Value: []byte(process)}}
	if len(j.source) > 0 {
		operations = slices.Insert(operations, 0, keyOperation{Verb: "set", Key: sourceKey, Value: []byte(strings.Join(j.source, "\n"))})
	}
	if j.lockIndex, err = applyKVTxn(ctx, j.to, operations...); err != nil {
		return fmt.Errorf("write the migration journal: %w", err)
	}
	return j.load(ctx)
}

// load replaces the records with those stored in the new cluster. It fails if they belong to a different source
// cluster.
func (j *journal) load(ctx context.Context) error {
	j.records = map[uint64]copyRecord{}
	var keys []struct {
		Key   string
		Value []byte
	}
	if _, err := getJSON(ctx, j.to, "/v1/kv/"+journalPrefix, url.Values{"recurse": {""}}, &keys); err != nil {
		return fmt.Errorf("read the migration journal: %w", err)
	}
	for _, k := range keys {
		switch k.Key {
		case processKey:
			continue
		case sourceKey:
			known := strings.Split(string(k.Value), "\n")
			if len(j.source) > 0 && !slices.ContainsFunc(j.source, func(id string) bool { return slices.Contains(known, id) }) {
				return failure.New(failure.Conflict, "a migration from a different cluster is in progress; complete it with "+
					"`ctl migrate -finish` before starting this one")
			}
			continue
		}
		if len(k.Value)%recordSize != 0 {
			return fmt.Errorf("migration journal key %s is corrupt; delete it so that its objects are compared again", k.Key)
		}
		for r := range slices.Chunk(k.Value, recordSize) {
			j.records[binary.LittleEndian.Uint64(r)] = copyRecord{binary.LittleEndian.Uint64(r[8:]), binary.LittleEndian.Uint64(r[16:])}
		}
	}
	return nil
}

// writeRecords updates records; a zero record is deleted. It fails if another process has acquired the journal.
func (j *journal) writeRecords(ctx context.Context, records map[uint64]copyRecord) error {
	values := map[uint64][]byte{}
	for id, c := range records {
		values[id%journalShards] = nil
		if j.records[id] = c; c == (copyRecord{}) {
			delete(j.records, id)
		}
	}
	for id, c := range j.records {
		if value, changed := values[id%journalShards]; changed {
			value = binary.LittleEndian.AppendUint64(value, id)
			value = binary.LittleEndian.AppendUint64(value, c.before)
			values[id%journalShards] = binary.LittleEndian.AppendUint64(value, c.after)
		}
	}
	group, reqCtx := errgroup.WithContext(ctx)
	group.SetLimit(maxConcurrency)
	for shard, value := range values {
		group.Go(func() error {
			key := fmt.Sprintf("%s%02d", journalPrefix, shard)
			_, err := applyKVTxn(reqCtx, j.to, keyOperation{Verb: "check-index", Key: processKey, Index: j.lockIndex}, keyOperation{Verb: "set", Key: key, Value: value})
			if client.StatusCode(err) == http.StatusConflict {
				return j.takeoverError(ctx)
			}
			if err != nil {
				return fmt.Errorf("write migration journal key %s: %w", key, err)
			}
			return nil
		})
	}
	return group.Wait()
}

// takeoverError returns the error for a journal that another process has acquired.
func (j *journal) takeoverError(ctx context.Context) error {
	var keys []struct{ Value []byte }
	if _, err := getJSON(ctx, j.to, "/v1/kv/"+processKey, nil, &keys); err != nil || len(keys) == 0 {
		return failure.New(failure.Conflict, "another ctl migrate process completed the migration with -finish")
	}
	return failure.Newf(failure.Conflict, "another ctl migrate process has taken over: %s", keys[0].Value)
}

// waitForTakeover blocks until another process acquires the journal, which it returns as an error, or until ctx is
// done.
func (j *journal) waitForTakeover(ctx context.Context) error {
	fetch := func(ctx context.Context, index uint64) (bool, uint64, error) {
		var keys []struct{ ModifyIndex uint64 }
		index, err := getJSONBlocking(ctx, j.to, "/v1/kv/"+processKey, nil, index, &keys)
		return len(keys) == 0 || keys[0].ModifyIndex != j.lockIndex, index, err
	}
	for lost, err := range client.Watch(ctx, j.lockIndex, backoff.New(minBackoff, maxBackoff), fetch) {
		if err == nil && lost { // the passes report failures
			return j.takeoverError(ctx)
		}
	}
	return nil
}

// deleteJournalKeys deletes the journal.
func (j *journal) deleteJournalKeys(ctx context.Context) error {
	_, err := sendJSON(ctx, j.to, http.MethodDelete, "/v1/kv/"+journalPrefix, url.Values{"recurse": {""}}, nil, nil)
	return err
}

// maxConcurrency is the maximum number of concurrent requests.
const maxConcurrency = 16

// objectKey returns a string that identifies an object. All names except those of KV keys are case-insensitive.
func objectKey(kind, name string) string {
	if kind != manifest.KindKey {
		name = strings.ToLower(name)
	}
	return kind + " " + name
}
