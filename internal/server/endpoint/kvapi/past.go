package kvapi

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// version is a version of a key in a response.
type version struct {
	ModifyIndex uint64
	// Time is the time of the write in RFC 3339, or missing.
	Time  string `json:",omitempty"`
	Flags uint64
	Value []byte
	// Deleted means that the key was deleted at ModifyIndex.
	Deleted bool `json:",omitempty"`
}

func newVersion(v *kv.Version) version {
	out := version{ModifyIndex: v.ModifyIndex, Flags: v.Flags, Value: v.Value, Deleted: v.Deleted}
	if v.Time > 0 {
		out.Time = time.Unix(v.Time, 0).UTC().Format(time.RFC3339)
	}
	return out
}

// history returns the versions of a key that are kept, the newest first.
func (a *api) history(ctx context.Context, r *httpapi.Request, key string) (*httpapi.Response, error) {
	var all []*kv.Version
	resp, err := a.past(ctx, r, key, func(tx *store.Txn) (err error) {
		all, err = kv.History(tx, key)
		return err
	})
	if err != nil {
		return resp, err
	}
	if len(all) == 0 {
		resp.Status = http.StatusNotFound
		return resp, nil
	}
	versions := make([]version, len(all))
	for i := range all {
		versions[i] = newVersion(all[i])
	}
	resp.Body = versions
	return resp, nil
}

// mostDeleted is the largest number of keys in a response about deleted ones.
const mostDeleted = 1000

// deletion is a deleted key in a response.
type deletion struct {
	Key string
	version
}

// deleted returns the keys below a prefix that were deleted and can be restored, the latest deletion first.
func (a *api) deleted(ctx context.Context, r *httpapi.Request, prefix string) (*httpapi.Response, error) {
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	prefix, visible, err := a.visible(r, auth, prefix)
	if err != nil {
		return nil, err
	}
	all := []deletion{}
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (query.Result, error) {
		all = all[:0]
		_, res, err := kv.Keys(ctx, ws, tx, prefix, "", func(string) bool { return false }) // only the index is needed
		if err != nil {
			return res, err
		}
		keys, err := kv.Deleted(ctx, tx, prefix)
		for _, p := range keys {
			if visible == nil || visible(p.Key) {
				all = append(all, deletion{p.Key, newVersion(p.Versions[len(p.Versions)-1])})
			}
		}
		return res, err
	})
	slices.SortStableFunc(all, func(x, y deletion) int { return cmp.Compare(y.ModifyIndex, x.ModifyIndex) })
	return &httpapi.Response{Meta: &meta, Body: all[:min(len(all), mostDeleted)]}, err
}

// at returns the version that a key had at an index.
func (a *api) at(ctx context.Context, r *httpapi.Request, key string) (*httpapi.Response, error) {
	index, err := number(r, "at")
	if err != nil {
		return nil, err
	}
	var v *kv.Version
	resp, err := a.past(ctx, r, key, func(tx *store.Txn) (err error) {
		v, err = kv.At(tx, key, index)
		return err
	})
	switch {
	case err != nil:
		return resp, err
	case v == nil:
		return resp, failure.Newf(failure.NotFound, "No version of %q at index %d is kept: it did not exist, or has been written too often since; see ?history", key, index)
	case v.Deleted:
		return resp, failure.Newf(failure.NotFound, "The key %q did not exist at index %d", key, index)
	case r.Has("raw"):
		resp.ContentType, resp.Header, resp.Raw = "text/plain", rawHeader, v.Value
	default:
		resp.Body = []version{newVersion(v)}
	}
	return resp, nil
}

// past reads earlier versions of a key.
func (a *api) past(ctx context.Context, r *httpapi.Request, key string, read func(*store.Txn) error) (*httpapi.Response, error) {
	if key == "" {
		return nil, errMissingKey
	}
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Key, key, authz.Read); err != nil {
		return nil, err
	}
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (query.Result, error) {
		_, res, err := kv.Get(ws, tx, key)
		if err != nil {
			return res, err
		}
		return res, read(tx)
	})
	return &httpapi.Response{Meta: &meta}, err
}

// The pauses before the leader tries again to set the number of versions, while a server of the cluster is too
// old for it, or the leader has just begun to find out.
const (
	keepSoon  = 50 * time.Millisecond
	keepAgain = 30 * time.Second
)

// keep is the leader's duty to set how many versions of keys are kept. It is part of the state, because all
// servers must keep the same. A restore replaces it by that of the backup, so it is set again.
func (a *api) keep(ctx context.Context) error {
	pauses := backoff.New(keepSoon, keepAgain)
	for {
		tx, replaced := a.DB.Read()
		now, err := kv.Kept(tx)
		if err != nil {
			return err
		}
		if now != a.Keep && (now.Versions != 0 || a.Keep.Versions != 0) {
			err := a.writeKeep(ctx, now)
			if failure.Is(err, failure.Unsupported) && backoff.Sleep(ctx, pauses.Next()) {
				continue
			}
			if err != nil {
				return err
			}
		}
		select {
		case <-replaced:
		case <-ctx.Done():
			return nil
		}
	}
}

// writeKeep replaces the stored setting now by the configured one. While a server does not support the limit for one key, it
// stores the rest of the setting and fails with failure.Unsupported.
func (a *api) writeKeep(ctx context.Context, now kv.Keep) error {
	_, err := a.Applier.Apply(ctx, kv.TypeKeepBounded, &a.Keep)
	unbounded := kv.Keep{Versions: a.Keep.Versions, Bytes: a.Keep.Bytes}
	if failure.Is(err, failure.Unsupported) && now != unbounded {
		if _, err := a.Applier.Apply(ctx, kv.TypeKeep, &unbounded); err != nil {
			return err
		}
	}
	return err
}
