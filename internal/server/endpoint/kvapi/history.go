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

// keyVersion is a version of a key in a response.
type keyVersion struct {
	ModifyIndex uint64
	// Time is the time of the write in RFC 3339, or missing.
	Time  string `json:",omitempty"`
	Flags uint64
	Value []byte
	// Deleted means that the key was deleted at ModifyIndex.
	Deleted bool `json:",omitempty"`
}

func newKeyVersion(v *kv.Version) keyVersion {
	out := keyVersion{ModifyIndex: v.ModifyIndex, Flags: v.Flags, Value: v.Value, Deleted: v.Deleted}
	if v.Time > 0 {
		out.Time = time.Unix(v.Time, 0).UTC().Format(time.RFC3339)
	}
	return out
}

// handleGetHistory returns the retained versions of a key, newest first.
func (a *kvAPI) handleGetHistory(ctx context.Context, r *httpapi.Request, key string) (*httpapi.Response, error) {
	var all []*kv.Version
	resp, err := a.runAuthorizedKeyQuery(ctx, r, key, func(tx *store.Txn) (err error) {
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
	versions := make([]keyVersion, len(all))
	for i := range all {
		versions[i] = newKeyVersion(all[i])
	}
	resp.Body = versions
	return resp, nil
}

// maxDeletedKeys is the maximum number of deleted keys in a response.
const maxDeletedKeys = 1000

// deletedKey is a deleted key in a response.
type deletedKey struct {
	Key string
	keyVersion
}

// handleListDeletedKeys returns the keys below a prefix that were deleted and can be restored, the latest deletion
// first.
func (a *kvAPI) handleListDeletedKeys(ctx context.Context, r *httpapi.Request, prefix string) (*httpapi.Response, error) {
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	if err != nil {
		return nil, err
	}
	prefix, visible, err := a.authorizeListAndBuildFilter(r, auth, prefix)
	if err != nil {
		return nil, err
	}
	all := []deletedKey{}
	meta, err := a.Reader.Read(ctx, r.Options, func(ws store.WatchSet, tx *store.Txn) (query.Result, error) {
		all = all[:0]
		_, res, err := kv.ListKeys(ctx, ws, tx, prefix, "", func(string) bool { return false }) // only the index is needed
		if err != nil {
			return res, err
		}
		keys, err := kv.ListDeletedKeys(ctx, tx, prefix)
		for _, p := range keys {
			if visible == nil || visible(p.Key) {
				all = append(all, deletedKey{p.Key, newKeyVersion(p.Versions[len(p.Versions)-1])})
			}
		}
		return res, err
	})
	slices.SortStableFunc(all, func(x, y deletedKey) int { return cmp.Compare(y.ModifyIndex, x.ModifyIndex) })
	return &httpapi.Response{Meta: &meta, Body: all[:min(len(all), maxDeletedKeys)]}, err
}

// handleGetKeyAtIndex returns the version that a key had at an index.
func (a *kvAPI) handleGetKeyAtIndex(ctx context.Context, r *httpapi.Request, key string) (*httpapi.Response, error) {
	index, err := parseUintParam(r, "at")
	if err != nil {
		return nil, err
	}
	var v *kv.Version
	resp, err := a.runAuthorizedKeyQuery(ctx, r, key, func(tx *store.Txn) (err error) {
		v, err = kv.VersionAt(tx, key, index)
		return err
	})
	switch {
	case err != nil:
		return resp, err
	case v == nil:
		return resp, failure.Newf(failure.NotFound, "No version of %q found at index %d: the key did not exist, or that "+
			"version is no longer retained; use ?history to list its versions", key, index)
	case v.Deleted:
		return resp, failure.Newf(failure.NotFound, "Key %q did not exist at index %d", key, index)
	case r.Has("raw"):
		resp.ContentType, resp.Header, resp.Raw = "text/plain", rawHeader, v.Value
	default:
		resp.Body = []keyVersion{newKeyVersion(v)}
	}
	return resp, nil
}

// runAuthorizedKeyQuery checks the permission to read key and calls read in a blocking query on that key.
func (a *kvAPI) runAuthorizedKeyQuery(ctx context.Context, r *httpapi.Request, key string, read func(*store.Txn) error) (*httpapi.Response, error) {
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

// Backoff bounds for setting the history limits, while a server is too old to support them or the leader does not know
// yet.
const (
	historyLimitsMinBackoff = 50 * time.Millisecond
	historyLimitsMaxBackoff = 30 * time.Second
)

// syncHistoryLimits is the leader task that stores the configured history limits. They are part of the state, because
// all servers must keep the same versions. A restore replaces them with the backup's limits and runs this task again.
func (a *kvAPI) syncHistoryLimits(ctx context.Context) error {
	delays := backoff.New(historyLimitsMinBackoff, historyLimitsMaxBackoff)
	for {
		tx, _ := a.DB.Read()
		stored, err := kv.CurrentRetention(tx)
		if err != nil || stored == a.Keep || stored.Versions == 0 && a.Keep.Versions == 0 {
			return err
		}
		err = a.writeHistoryLimits(ctx, stored)
		if !failure.Is(err, failure.Unsupported) || !backoff.Sleep(ctx, delays.Next()) {
			return err
		}
	}
}

// writeHistoryLimits replaces the stored limits with the configured ones. While a server does not support the per-key
// limit, it stores the other limits and fails with failure.Unsupported.
func (a *kvAPI) writeHistoryLimits(ctx context.Context, stored kv.Retention) error {
	_, err := a.Applier.Apply(ctx, kv.TypeSetBoundedRetention, &a.Keep)
	unbounded := kv.Retention{Versions: a.Keep.Versions, Bytes: a.Keep.Bytes}
	if failure.Is(err, failure.Unsupported) && stored != unbounded {
		if _, err := a.Applier.Apply(ctx, kv.TypeSetRetention, &unbounded); err != nil {
			return err
		}
	}
	return err
}
