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

// missing returns an error if the node or service of the filter exists neither now nor in the history:
// its name is then probably mistyped.
func (o *options) missing(q *api.QueryOptions) error {
	client, err := o.conn.Client()
	if err != nil {
		return err
	}
	if o.node != "" {
		nodes, meta, err := client.Catalog().Nodes(q)
		if err != nil {
			return cli.Failf("Error reading the nodes: %w", err)
		}
		names := make([]string, len(nodes))
		for i, n := range nodes {
			names[i] = n.Node
		}
		s := subject{"Node", o.node, "ctl catalog nodes", &options{conn: o.conn, node: o.node}}
		if err := s.missing(names, meta, q); err != nil {
			return err
		}
	}
	if o.service == "" {
		return nil
	}
	services, meta, err := client.Catalog().Services(q)
	if err != nil {
		return cli.Failf("Error reading the services: %w", err)
	}
	s := subject{"Service", o.service, "ctl services list", &options{conn: o.conn, service: o.service}}
	return s.missing(slices.Sorted(maps.Keys(services)), meta, q)
}

// subject is the node or service whose changes are requested.
type subject struct {
	kind, name string
	lister     string   // command that lists all objects of this kind
	past       *options // selects all changes of the subject
}

// missing returns an error if the subject is neither among names, those in the catalog, nor in the
// history. It returns nil if access control hides names, because the subject may be one of them.
func (s *subject) missing(names []string, meta *api.QueryMeta, q *api.QueryOptions) error {
	if meta.ResultsFilteredByACLs || slices.ContainsFunc(names, func(n string) bool { return strings.EqualFold(n, s.name) }) {
		return nil
	}
	history, _, err := s.past.read(0, q)
	if err != nil {
		return cli.Failf("Error reading changes: %w", err)
	}
	if len(history.Changes) > 0 {
		return nil
	}
	if near := suggest.Hint(s.name, names); near != "" {
		return cli.Fail(failure.NotFound, "%s %q does not exist%s", s.kind, s.name, near)
	}
	return cli.Fail(failure.NotFound, "%s %q does not exist. `%s` lists all %ss.", s.kind, s.name, s.lister, strings.ToLower(s.kind))
}
