package catalogapi

import (
	"context"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/jsonutil"
)

// handleListServiceTags returns the service names with their tags. Nodes and instances are read only if the request
// filters by them.
func (a *catalogAPI) handleListServiceTags(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	sel, err := newRequestFilter[serviceNode](ctx, a, r)
	if err != nil {
		return nil, err
	}
	l := listSpec{"services", []string{catalog.TableServices}}
	watch := watchTables(l.tables)
	filtered := sel.filter != nil || len(parseNodeMetaFilter(r)) > 0
	if filtered {
		l, watch = listSpec{}, watchTables([]string{catalog.TableServices, catalog.TableNodes})
	}
	return serveList(ctx, a, &sel, l, struct{}{}, watch, func(tx *store.Txn) (_ any, err error) {
		var groups []catalog.ServiceGroup
		canReadAll := sel.canReadAll(authz.Service)
		if !filtered || !canReadAll { // the response reports hidden services even if they do not match
			if groups, _, err = catalog.ServiceGroups(nil, tx); err != nil {
				return nil, err
			}
		}
		if !canReadAll {
			groups = slices.DeleteFunc(groups, func(g catalog.ServiceGroup) bool { return !sel.canReadService(g.Name()) })
		}
		if filtered && (canReadAll || len(groups) > 0) {
			groups, err = a.matchingServiceGroups(tx, &sel)
		}
		return encodeServiceTags(groups), err
	})
}

// matchingServiceGroups returns the groups of the instances that match the request and are readable by the token.
func (a *catalogAPI) matchingServiceGroups(tx *store.Txn, sel *requestFilter[serviceNode]) ([]catalog.ServiceGroup, error) {
	instances, err := parseNodeMetaFilter(sel.req).matchingInstances(tx)
	if err != nil {
		return nil, err
	}
	l := rowList[catalog.Instance]{
		key:     newRowCacheKey("services", sel.req),
		rows:    instances,
		compare: func(a, b catalog.Instance) int { return catalog.CompareServices(a.Service, b.Service) },
		text: func(in catalog.Instance) (string, error) {
			if sel.filter != nil && !sel.filter.Match(newFlatInstanceRow(in)) {
				return noMatch, nil
			}
			return string(in.Service.GroupKey()), nil
		},
	}
	if !sel.canReadAll(authz.Service) {
		l.visible = func(in catalog.Instance) bool { return sel.canReadService(in.Service.Service) }
	}
	keys, selected, err := l.selectRows(&a.rowCache)
	var groups []catalog.ServiceGroup
	seen := map[string]bool{}
	for _, i := range selected {
		if !seen[keys[i]] {
			seen[keys[i]] = true
			groups = append(groups, l.rows[i].Service.Group())
		}
	}
	return groups, err
}

// encodeServiceTags returns an object with the sorted tags of each service. It reorders groups. Building a map for
// encoding/json takes several times as long.
func encodeServiceTags(groups []catalog.ServiceGroup) encodedList {
	slices.SortFunc(groups, func(a, b catalog.ServiceGroup) int { return strings.Compare(a.Name(), b.Name()) })
	size := len("{}")
	for _, g := range groups {
		size += len(g.Name()) + len(`"":[],`)
		for _, tag := range g.Tags() {
			size += len(tag) + len(`"",`)
		}
	}
	return encodedList{size: size, appendTo: func(dst []byte) []byte {
		dst = append(dst, '{')
		start, tags := len(dst), []string{}
		for i, g := range groups {
			if tags = append(tags, g.Tags()...); i+1 < len(groups) && groups[i+1].Name() == g.Name() {
				continue
			}
			if len(dst) > start {
				dst = append(dst, ',')
			}
			slices.Sort(tags)
			dst = jsonutil.AppendStrings(append(jsonutil.AppendString(dst, g.Name()), ':'), slices.Compact(tags))
			tags = tags[:0]
		}
		return append(dst, '}')
	}}
}
