package changes

import (
	"maps"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/suggest"
	"github.com/hashicorp/consul/api"
)

// checkFilterTargetsExist returns an error if the -node or -service name is in neither the catalog nor the history,
// which suggests a typo.
func (o *options) checkFilterTargetsExist(q *api.QueryOptions) error {
	client, err := o.conn.Client()
	if err != nil {
		return err
	}
	if o.node != "" {
		nodes, meta, err := client.Catalog().Nodes(q)
		if err != nil {
			return cli.Failf("Error listing nodes: %w", err)
		}
		names := make([]string, len(nodes))
		for i, n := range nodes {
			names[i] = n.Node
		}
		s := filterTarget{"Node", o.node, "ctl catalog nodes", &options{conn: o.conn, node: o.node}}
		if err := s.checkExists(names, meta, q); err != nil {
			return err
		}
	}
	if o.service == "" {
		return nil
	}
	services, meta, err := client.Catalog().Services(q)
	if err != nil {
		return cli.Failf("Error listing services: %w", err)
	}
	s := filterTarget{"Service", o.service, "ctl services list", &options{conn: o.conn, service: o.service}}
	return s.checkExists(slices.Sorted(maps.Keys(services)), meta, q)
}

// filterTarget is the node or service whose changes are requested.
type filterTarget struct {
	kind, name   string
	listCommand  string   // command that lists all objects of this kind
	historyQuery *options // selects all of the target's changes
}

// checkExists returns an error if the target is neither in catalogNames nor in the history. It returns nil if ACLs
// filtered the names, because the target may be hidden.
func (s *filterTarget) checkExists(catalogNames []string, meta *api.QueryMeta, q *api.QueryOptions) error {
	if meta.ResultsFilteredByACLs || slices.ContainsFunc(catalogNames, func(n string) bool { return strings.EqualFold(n, s.name) }) {
		return nil
	}
	history, _, err := s.historyQuery.fetchHistory(0, q)
	if err != nil {
		return cli.Failf("Error reading changes: %w", err)
	}
	if len(history.Changes) > 0 {
		return nil
	}
	if near := suggest.Hint(s.name, catalogNames); near != "" {
		return cli.FailKindf(failure.NotFound, "%s %q not found%s", s.kind, s.name, near)
	}
	return cli.FailKindf(failure.NotFound, "%s %q not found. Run `%s` to list all %ss.", s.kind, s.name, s.listCommand, strings.ToLower(s.kind))
}
