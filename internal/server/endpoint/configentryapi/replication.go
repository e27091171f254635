package configentryapi

import (
	"context"
	"encoding/json"
	"strings"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/configentry"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// AlwaysForwardToPrimary marks the routes that write entries, which secondary datacenters forward to the primary.
func AlwaysForwardToPrimary(context.Context, *httpapi.Request) (bool, error) { return true, nil }

// replicationSpec describes how config entries are replicated between datacenters.
func (a *configEntryAPI) replicationSpec() endpoint.Shared {
	return endpoint.Shared{
		Name: "configuration entries", Tables: []string{configentry.TableEntries},
		Rows: replicatedRows, Index: lastChangeIndex, CheckReadable: a.authorizeReplication, Write: a.applyReplicatedRows,
	}
}

// replicatedRows returns all entries, keyed by kind and lowercase name.
func replicatedRows(ws store.WatchSet, tx *store.Txn, table string) ([]endpoint.SharedRow, error) {
	if table != configentry.TableEntries {
		return nil, nil
	}
	rows, _, err := configentry.List(ws, tx, "")
	if err != nil {
		return nil, err
	}
	shared := make([]endpoint.SharedRow, 0, len(rows))
	for _, r := range rows {
		shared = append(shared, endpoint.SharedRow{Table: table, Key: r.Kind + "/" + strings.ToLower(r.Name), Index: r.ModifyIndex, Body: r.JSON})
	}
	return shared, nil
}

func lastChangeIndex(tx *store.Txn, table string) (store.Index, error) {
	return store.MaxIndex(tx, table), nil
}

// authorizeReplication fails unless the token can read all entries.
func (a *configEntryAPI) authorizeReplication(ctx context.Context, token, _ string) error {
	auth, err := a.Authz.Resolve(ctx, token)
	if err != nil {
		return err
	}
	tx, _ := a.DB.Read()
	rows, _, err := configentry.List(nil, tx, "")
	if err != nil {
		return err
	}
	for _, r := range rows {
		if ok, resource, resourceName := canAccessEntry(auth, r.Kind, r.Name, authz.Read); !ok {
			return authz.DeniedError(auth, resource, resourceName, authz.Read)
		}
	}
	return nil
}

// applyReplicatedRows updates the local replica. The primary datacenter has validated the entries.
func (a *configEntryAPI) applyReplicatedRows(ctx context.Context, rows []endpoint.SharedRow) error {
	tx, _ := a.DB.Read()
	change := &configentry.Change{State: store.MaxIndex(tx, configentry.TableEntries)}
	for _, r := range rows {
		kind, name, _ := strings.Cut(r.Key, "/")
		if len(r.Body) > 0 {
			var head struct{ Name string }
			if err := json.Unmarshal(r.Body, &head); err != nil {
				return failure.Newf(failure.Invalid, "the primary datacenter sent an invalid config entry %s: %w", r.Key, err)
			}
			name = head.Name // with the letter case of the last write
		}
		change.Entries = append(change.Entries, configentry.Content{Kind: kind, Name: name, JSON: r.Body})
	}
	applied, err := a.Applier.Apply(ctx, configentry.TypeChange, change)
	if done, _ := applied.(bool); !done && err == nil {
		err = failure.New(failure.Conflict, "config entries changed during replication")
	}
	return err
}
