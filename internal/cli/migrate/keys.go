package migrate

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"unicode/utf8"

	"golang.org/x/sync/errgroup"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/cli/manifest"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// listKeys returns all keys, including locked ones, because clients read them. The locks are not copied.
func listKeys(ctx context.Context, a manifest.Agent) (found []manifest.Document, omitted []manifest.Omitted, err error) {
	type key struct {
		Key         string
		Value       []byte
		Flags       uint64
		Expires     int64
		ModifyIndex uint64
	}
	kind := manifest.FindKind(manifest.KindKey)
	add := func(k key) error {
		if strings.HasPrefix(k.Key, journalPrefix) {
			return nil
		}
		skip := func(reason string) {
			omitted = append(omitted, manifest.Omitted{Kind: manifest.KindKey, Name: k.Key, Reason: reason})
		}
		switch {
		case k.Expires != 0:
			skip("it has a TTL; the client that renews it will re-create it")
			return nil
		case strings.ContainsRune(k.Key, utf8.RuneError):
			skip("its name is not valid UTF-8")
			return nil
		}
		text, err := json.Marshal(manifest.Key{Base64: k.Value, Flags: k.Flags})
		if err != nil {
			return fmt.Errorf("encode key %s: %w", k.Key, err)
		}
		spec, err := kind.Canonicalize("any", text)
		if err != nil {
			skip(err.Error())
			return nil
		}
		found = append(found, manifest.Document{Kind: manifest.KindKey, Name: k.Key, Spec: spec, Index: k.ModifyIndex})
		return nil
	}
	if err := streamJSONArray(ctx, a, "/v1/kv/", url.Values{"recurse": {""}}, add); err != nil {
		return nil, nil, err
	}
	return found, append(omitted, omittedSnapshotObjects(a, manifest.KindKey)...), nil
}

func readKeys(ctx context.Context, a manifest.Agent, names []string) ([]manifest.Document, error) {
	return manifest.FindKind(manifest.KindKey).Read(ctx, a, names)
}

// Transaction limits that all agent versions accept.
const (
	maxKeys      = 64
	maxKeysBytes = 200 << 10 // total size of the specs
)

// applyKeyChangesBatched creates, updates and deletes keys in batches and calls done for those that succeeded. It
// returns the others, such as keys that another client has changed, unless only a transaction can write them.
func applyKeyChangesBatched(ctx context.Context, to manifest.Agent, changes []manifest.Change, done func(manifest.Change, error)) (unapplied []manifest.Change, err error) {
	var mu sync.Mutex // held during calls of done, and guards others
	group, reqCtx := errgroup.WithContext(ctx)
	group.SetLimit(maxConcurrency)
	for len(changes) > 0 {
		n, size := 0, 0
		for n < min(len(changes), maxKeys) && (n == 0 || size+len(changes[n].Document().Spec) <= maxKeysBytes) {
			size += len(changes[n].Document().Spec)
			n++
		}
		batch := changes[:n]
		changes = changes[n:]
		group.Go(func() error {
			err := applyKeyChangesAtomically(reqCtx, to, batch)
			if err != nil && client.StatusCode(err) == 0 {
				return err // no response
			}
			for i, change := range batch {
				reason := err
				if err != nil && manifest.NeedsTransaction(change.Document().Name) {
					reason = applyKeyChangesAtomically(reqCtx, to, batch[i:i+1])
					if client.StatusCode(reason) == http.StatusConflict {
						reason = failure.New(failure.Conflict, "it was modified concurrently by another client and was not overwritten")
					}
				}
				mu.Lock()
				if reason == nil || manifest.NeedsTransaction(change.Document().Name) {
					done(change, reason)
				} else {
					unapplied = append(unapplied, change)
				}
				mu.Unlock()
			}
			return nil
		})
	}
	return unapplied, group.Wait()
}

// applyKeyChangesAtomically applies key changes atomically.
func applyKeyChangesAtomically(ctx context.Context, to manifest.Agent, changes []manifest.Change) error {
	operations := make([]keyOperation, len(changes))
	for i, c := range changes {
		o := keyOperation{Verb: "cas", Key: c.Document().Name}
		if c.Have != nil {
			o.Index = c.Have.Index
		}
		if c.Want == nil {
			o.Verb = "delete-cas"
		} else {
			var k manifest.Key
			if err := json.Unmarshal(c.Want.Spec, &k); err != nil {
				return fmt.Errorf("decode key %s: %w", c.Want.Name, err)
			}
			o.Value, o.Flags = append([]byte(k.Value), k.Base64...), k.Flags
		}
		operations[i] = o
	}
	_, err := applyKVTxn(ctx, to, operations...)
	return err
}
