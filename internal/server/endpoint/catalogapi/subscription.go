package catalogapi

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"strings"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/stream"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// The kinds of lists to which agents subscribe. A list's items are the rows of GET /v1/KIND/NAME, and require the same
// permissions.
const (
	ListService = "health/service"
	ListConnect = "health/connect"
	ListIngress = "health/ingress"
)

// openHealthList implements [endpoint.Topics.OpenList].
func (a *catalogAPI) openHealthList(ctx context.Context, q endpoint.ListQuery) (stream.List, func(any) bool, error) {
	target := instanceQuery{
		Target:  catalog.Target{Service: q.Name, Connect: q.Kind == ListConnect},
		ingress: q.Kind == ListIngress,
		peer:    q.Peer,
	}
	if q.Kind != ListService && !target.Connect && !target.ingress {
		return stream.List{}, nil, failure.Newf(failure.Unsupported, "unknown kind of list %q", q.Kind)
	}
	if q.Name == "" {
		return stream.List{}, nil, errMissingService
	}
	if q.Kind != ListService {
		if err := authz.Require(ctx, a.Authz, q.Token, authz.Service, q.Name, authz.Read); err != nil {
			return stream.List{}, nil, err
		}
	}
	r := &httpapi.Request{
		Query:   url.Values{"peer": {q.Peer}, httpapi.TranslateOutsideParam: {q.TranslateOutside}},
		Options: query.Options{Token: q.Token},
	}
	want, err := a.newHealthFilter(ctx, r)
	if err != nil {
		return stream.List{}, nil, err
	}
	target.hidden, target.useWAN = want.isAnonymousWithoutReadAccess(), r.NeedsWANAddresses(a.Datacenter)
	canSee := func(guard any) bool { return want.canReadInstance(guard.(catalog.Instance)) }
	return a.newHealthList(q.Kind, target), canSee, nil
}

// listName returns the name of the list of a service in the local catalog.
func listName(kind, service string) string { return kind + "/" + strings.ToLower(service) }

func (a *catalogAPI) newHealthList(kind string, target instanceQuery) stream.List {
	name := listName(kind, target.Service)
	local := target.peer == "" && !target.ingress && !target.hidden && !target.useWAN
	if !local {
		name = fmt.Sprintf("%#v", target)
	}
	return stream.List{
		Name: name,
		Watch: func(ws store.WatchSet, tx *store.Txn) (store.Index, bool, error) {
			if target.peer != "" {
				_, res, err := target.findImportedInstances(ws, tx, a)
				return res.Index, false, err
			}
			targets, res, err := target.watchTargets(ws, tx, a.Mesh)
			return res.Index, local && len(targets) == 1, err
		},
		Items: func(tx *store.Txn) ([]*stream.Item, error) {
			found, _, err := a.findHealth(nil, tx, target)
			if err != nil {
				return nil, err
			}
			items := make([]*stream.Item, len(found.rows))
			for i, h := range found.rows {
				items[i] = stream.NewItem(itemKey(h.Service), found.health.json[i], h.Instance)
			}
			return items, nil
		},
		Item: func(tx *store.Txn, key string) (*stream.Item, error) {
			node, id, _ := strings.Cut(key, "\x00")
			h, err := catalog.InstanceHealth(tx, target.Target, node, id)
			if h == nil || err != nil {
				return nil, err
			}
			encoded, err := json.Marshal(newInstanceHealth(h))
			return stream.NewItem(key, encoded, h.Instance), err
		},
	}
}

// itemKey returns the key of an instance. Keys have the order of [catalog.Instances].
func itemKey(s *catalog.Service) string { return strings.ToLower(s.Node) + "\x00" + s.ID }

// AffectedItems implements [stream.Config.AffectedItems] for the lists of the catalog.
func AffectedItems(tx *store.Txn, c store.Change, add func(list, key string)) error {
	for _, row := range []any{c.Before, c.After} {
		instances, err := catalog.InstancesWithRow(tx, row)
		if err != nil {
			return err
		}
		for _, s := range instances {
			key := itemKey(s)
			add(listName(ListService, s.Service), key)
			if name := s.MeshServiceName(); name != "" {
				add(listName(ListConnect, name), key)
			}
		}
	}
	return nil
}

// Size returns the size of the encoded rows in bytes.
func (f *HealthResult) Size() int { return f.bytes }

// Digests returns the concatenated digests of the first rows, at most limit, with which a subscription resumes.
func (f *HealthResult) Digests(limit int) []byte {
	rows := f.health.json[:min(limit, len(f.rows))]
	digests := make([]byte, 0, len(rows)*stream.DigestSize)
	for _, row := range rows {
		d := stream.NewDigest(row)
		digests = append(digests, d[:]...)
	}
	return digests
}

// Apply returns the result of applying a subscription's edits to f, or f itself if they change nothing. Unchanged rows
// keep their pointers. It fails if the edits do not fit f or a row is invalid.
func (f *HealthResult) Apply(edits []stream.Edit) (*HealthResult, error) {
	count := 0
	for _, e := range edits {
		count += min(max(e.Count, 1), len(f.rows)+1)
	}
	if count == len(f.rows) && (count == 0 || edits[0].From == 0 && edits[0].Count == count) {
		return f, nil
	}
	next := &HealthResult{rows: make([]catalog.Health, 0, count), health: encodedRows{json: make([][]byte, 0, count)}}
	flat := f.knownFlatRows()
	if flat != nil {
		next.flat.json = make([][]byte, count)
	}
	keep := func(from, to int) {
		if flat != nil {
			copy(next.flat.json[len(next.rows):], flat[from:to])
		}
		next.rows = append(next.rows, f.rows[from:to]...)
		next.health.json = append(next.health.json, f.health.json[from:to]...)
	}
	add := func(text []byte) error {
		row, err := parseHealthRow(text)
		next.rows, next.health.json = append(next.rows, row), append(next.health.json, text)
		return err
	}
	if err := stream.ApplyEdits(f.health.json, edits, keep, add); err != nil {
		return nil, fmt.Errorf("apply changes of instances: %w", err)
	}
	for _, text := range next.health.json {
		next.bytes += len(text)
	}
	return next, nil
}
