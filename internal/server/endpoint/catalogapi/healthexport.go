package catalogapi

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// handleExportHealth returns the health of all nodes and instances that the token is allowed to read, for the agent
// that serves them as metrics. The metrics are about ten times as large, so that agent renders them.
func (a *catalogAPI) handleExportHealth(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	sel, err := newRequestFilter[api.ExportedNode](ctx, a, r)
	if err != nil {
		return nil, err
	}
	l, nodes := listSpec{"health export", summaryTables}, []api.ExportedNode{}
	return serveList(ctx, a, &sel, l, nodes, watchTables(l.tables), func(tx *store.Txn) (any, error) {
		if authz.CanReadNone(sel.auth, authz.Node) {
			r.Visible(false)
			return nodes, nil
		}
		all, _, err := catalog.Nodes(nil, tx)
		if err != nil {
			return nil, err
		}
		for _, n := range all {
			if !sel.canReadNode(n.Node) {
				continue
			}
			node, err := exportNode(tx, n.Node, sel.canReadService)
			if err != nil {
				return nil, err
			}
			if len(node.Instances)+len(node.Checks) > 0 {
				nodes = append(nodes, node)
			}
		}
		return sortUnique(nodes, func(n api.ExportedNode) string { return n.Name }), nil
	})
}

// exportNode returns the health of a node, without the instances and checks of services that are not readable.
func exportNode(tx *store.Txn, name string, canRead func(service string) bool) (api.ExportedNode, error) {
	node := api.ExportedNode{Name: toLabelValue(name)}
	checks, err := catalog.ChecksOnNode(tx, name)
	if err != nil {
		return node, err
	}
	failing := map[string]bool{} // by service ID; "" is the node
	for _, c := range checks {
		if c.Status != api.Passing {
			failing[c.ServiceID] = true
		}
		if c.ServiceID == "" || canRead(c.ServiceName) {
			node.Checks = append(node.Checks, api.ExportedCheck{
				ID: toLabelValue(c.CheckID), Name: toLabelValue(c.Name), Status: c.Status,
				ServiceID: toLabelValue(c.ServiceID), Service: toLabelValue(c.ServiceName),
			})
		}
	}
	services, err := catalog.ServicesOnNode(tx, name)
	for _, s := range services {
		if !canRead(s.Service) {
			continue
		}
		tags := make([]string, len(s.Tags))
		for i, tag := range s.Tags {
			tags[i] = toLabelValue(tag)
		}
		slices.Sort(tags)
		node.Instances = append(node.Instances, api.ExportedInstance{
			ID: toLabelValue(s.ID), Service: toLabelValue(s.Service), Tags: slices.Compact(tags),
			Healthy: !failing[""] && !failing[s.ID],
		})
	}
	node.Checks = sortUnique(node.Checks, func(c api.ExportedCheck) string { return c.ID })
	node.Instances = sortUnique(node.Instances, func(i api.ExportedInstance) string { return i.ID })
	return node, err
}

// sortUnique sorts rows by key and keeps one row for each key. Keys are equal only if a name was chosen to match the
// result of toLabelValue for another.
func sortUnique[Row any](rows []Row, key func(Row) string) []Row {
	slices.SortFunc(rows, func(a, b Row) int { return strings.Compare(key(a), key(b)) })
	return slices.CompactFunc(rows, func(a, b Row) bool { return key(a) == key(b) })
}

// maxLabelBytes is the length at which label values are cut. An ID is repeated for each tag, so without a limit one
// registration could add gigabytes to a scrape.
const maxLabelBytes = 256

// toLabelValue returns s if it is short, valid UTF-8 and has no NUL. Otherwise it returns the valid part of its
// beginning followed by a hash, so that different names remain different.
func toLabelValue(s string) string {
	if len(s) <= maxLabelBytes && utf8.ValidString(s) && !strings.Contains(s, "\x00") {
		return s
	}
	hash := sha256.Sum256([]byte(s))
	start := strings.ToValidUTF8(s[:min(len(s), maxLabelBytes)], "")
	return fmt.Sprintf("%s~%x", strings.ReplaceAll(start, "\x00", ""), hash[:8])
}
