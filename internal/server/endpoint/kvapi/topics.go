package kvapi

import (
	"context"
	"strings"

	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/stream"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// separator separates levels of keys.
const separator = "/"

// streamTopics returns the KV topics. With listPolicy, all but the single-key topic require list permission.
func streamTopics(listPolicy bool) endpoint.Topics {
	access := authz.Read
	if listPolicy {
		access = authz.List
	}
	return endpoint.Topics{Names: []string{"kv:PREFIX", "level:PREFIX", "key:KEY"}, Parse: func(name string) (stream.Topic, bool, error) { return parseTopic(name, access) }}
}

func parseTopic(name string, access authz.Access) (stream.Topic, bool, error) {
	kind, arg, has := strings.Cut(name, ":")
	switch {
	case !has:
		return stream.Topic{}, false, nil
	case kind == "kv":
		return newPrefixTopic(name, arg, access), true, nil
	case kind == "level":
		return newDirectChildrenTopic(name, arg, access), true, nil
	case kind == "key" && arg == "":
		return stream.Topic{}, true, failure.Newf(failure.BadRequest, "topic %q: missing name after the colon", name)
	case kind == "key":
		return newKeyTopic(name, arg), true, nil
	}
	return stream.Topic{}, false, nil
}

// keyGuard shows a row only to clients with this access to its key.
type keyGuard struct {
	key    string
	access authz.Access
}

// Visible implements endpoint.Guard.
func (g keyGuard) Visible(auth authz.Authorizer) bool { return auth.Allow(authz.Key, g.key, g.access) }

// prefixGuard shows a row to clients with this access to any key below a prefix.
type prefixGuard keyGuard

// Visible implements endpoint.Guard.
func (g prefixGuard) Visible(auth authz.Authorizer) bool {
	if b, ok := auth.(authz.PrefixSearcher); ok {
		return b.AllowBelow(authz.Key, g.key, g.access)
	}
	return keyGuard(g).Visible(auth)
}

func newEntryRow(e *kv.Entry, access authz.Access) stream.Row {
	return stream.Row{Key: e.Key, Value: e, Same: e, Guard: keyGuard{e.Key, access}}
}

// forEachChangedEntry calls visit with the entries that a change affects.
func forEachChangedEntry(c store.Change, visit func(*kv.Entry)) {
	for _, row := range []any{c.Before, c.After} {
		if e, ok := row.(*kv.Entry); ok {
			visit(e)
		}
	}
}

func readKeyRow(tx *store.Txn, key string, access authz.Access) (stream.Row, bool, error) {
	e, _, err := kv.Get(nil, tx, key)
	if err != nil || e == nil {
		return stream.Row{}, false, err
	}
	return newEntryRow(e, access), true, nil
}

func newPrefixTopic(topic, prefix string, access authz.Access) stream.Topic {
	return stream.Topic{
		Name: topic,
		AffectedKeys: func(_ *store.Txn, c store.Change, add func(string)) error {
			forEachChangedEntry(c, func(e *kv.Entry) {
				if strings.HasPrefix(e.Key, prefix) {
					add(e.Key)
				}
			})
			return nil
		},
		Row: func(tx *store.Txn, key string) (stream.Row, bool, error) { return readKeyRow(tx, key, access) },
		ForEachRow: func(ctx context.Context, tx *store.Txn, visit func(stream.Row) error) error {
			all, _, err := kv.List(ctx, nil, tx, prefix)
			if err != nil {
				return err
			}
			for _, e := range all {
				if err := visit(newEntryRow(e, access)); err != nil {
					return err
				}
			}
			return nil
		},
	}
}

func newKeyTopic(topic, watchedKey string) stream.Topic {
	return stream.Topic{
		Name: topic,
		AffectedKeys: func(_ *store.Txn, c store.Change, add func(string)) error {
			forEachChangedEntry(c, func(e *kv.Entry) {
				if e.Key == watchedKey {
					add(watchedKey)
				}
			})
			return nil
		},
		Row: func(tx *store.Txn, key string) (stream.Row, bool, error) { return readKeyRow(tx, key, authz.Read) },
		ForEachRow: func(_ context.Context, tx *store.Txn, visit func(stream.Row) error) error {
			row, ok, err := readKeyRow(tx, watchedKey, authz.Read)
			if err != nil || !ok {
				return err
			}
			return visit(row)
		},
	}
}

// levelRow is a row of the topic level:PREFIX.
type levelRow struct {
	Key string
	// Dir is true if there are keys below.
	Dir bool
}

// newDirectChildrenTopic returns the topic of the names directly below a prefix.
func newDirectChildrenTopic(topic, prefix string, access authz.Access) stream.Topic {
	rowOf := func(child string) stream.Row {
		r := levelRow{Key: child, Dir: strings.HasSuffix(child, separator)}
		row := stream.Row{Key: child, Value: r, Same: r, Guard: keyGuard{child, access}}
		if r.Dir {
			row.Guard = prefixGuard{child, access}
		}
		return row
	}
	return stream.Topic{
		Name: topic,
		AffectedKeys: func(_ *store.Txn, c store.Change, add func(string)) error {
			if c.Before != nil && c.After != nil {
				return nil // a changed value does not change the list of names
			}
			forEachChangedEntry(c, func(e *kv.Entry) {
				if child, ok := kv.ChildName(prefix, e.Key, separator); ok {
					add(child)
				}
			})
			return nil
		},
		Row: func(tx *store.Txn, child string) (stream.Row, bool, error) {
			ok, err := kv.ChildExists(tx, child, separator)
			return rowOf(child), ok, err
		},
		ForEachRow: func(_ context.Context, tx *store.Txn, visit func(stream.Row) error) error {
			return kv.ForEachChild(tx, prefix, separator, func(child string) error { return visit(rowOf(child)) })
		},
	}
}
