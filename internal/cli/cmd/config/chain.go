package config

import (
	"fmt"
	"io"
	"net/url"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/ctl-sh/ctl/internal/state/discochain"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

// destination is a table row: the target of a share of the traffic.
type destination struct {
	// Requests describes the requests that a router's route matches.
	Requests string
	// Percent is the share of those requests that a splitter assigns.
	Percent float32
	Target  string
	// Failover lists the targets that replace an unhealthy one, in order.
	Failover []string
}

var destinationsView = cli.View[destination]{
	Columns: []cli.Column[destination]{
		{Name: "Requests", Value: func(d destination) string { return d.Requests }},
		{Name: "Percent", Value: func(d destination) string { return formatPercent(d.Percent) }},
		{Name: "Target", Value: func(d destination) string { return d.Target }},
		{Name: "Failover", Value: func(d destination) string { return strings.Join(d.Failover, "; ") }},
	},
	Name: func(d destination) string { return d.Target },
}

func newChainCommand(f *cli.Factory) *cobra.Command {
	var (
		conn  *cli.Conn
		out   *cli.Output
		watch *cli.Watch
	)
	cmd := &cobra.Command{
		Use:   "chain [options] SERVICE",
		Short: "Show how traffic to a service is routed",
		Long: `Show how proxies route traffic to a service once all config entries are applied:
service-router routes, service-splitter weights, and service-resolver redirects,
subsets and failover. The service does not have to exist.

Below each target, a line marked "if unhealthy" lists its failover targets in
order. A subset is flagged if its filter matches none of the service's
instances. The JSON output is the discovery chain from the HTTP API.`,
		Example: `ctl config chain web
ctl config chain -o json web`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 || args[0] == "" {
				return cli.Usagef(cmd, "expected exactly one service name, got %d", len(args))
			}
			if _, err := conn.Client(); err != nil {
				return err
			}
			key := func(d destination) string { return d.Requests + "\x00" + d.Target }
			_, err := cli.ReadDocument(cmd.Context(), watch, destinationsView, key, func(q *api.QueryOptions) (cli.Document[destination], *api.QueryMeta, error) {
				return fetchDiscoveryChainDocument(conn, args[0], q)
			})
			return err
		},
	}
	out = f.Output(cmd)
	conn = f.ConnectServer(cmd)
	watch = f.Watch(cmd, out, conn)
	cmd.ValidArgsFunction = conn.Complete(agentconn.ServiceNames, 1)
	return cmd
}

// chain is a discovery chain annotated with its empty subsets.
type chain struct {
	discochain.Chain
	// emptySubsets maps a target key to the reason why its subset is empty.
	emptySubsets map[string]string
}

// annotateEmptySubsets records the subsets whose filters match none of the service's instances, if it has any. Errors
// are ignored: the annotation is optional, and another datacenter may be unreachable.
func (c *chain) annotateEmptySubsets(conn *cli.Conn, q *api.QueryOptions) {
	c.emptySubsets = map[string]string{}
	for key, t := range c.Targets {
		if t.Subset.Filter == "" || t.Peer != "" {
			continue
		}
		hasInstances := func(filter string) (found bool, err error) {
			opts := *q
			opts.WaitIndex, opts.Filter = 0, filter
			if t.Datacenter != c.Datacenter {
				opts.Datacenter = t.Datacenter
			}
			var instances []struct{}
			meta, err := conn.QueryJSON("/v1/health/service/"+url.PathEscape(t.Service), &opts, &instances)
			if err != nil {
				return false, err
			}
			return len(instances) > 0 || meta.ResultsFilteredByACLs, nil
		}
		matched, filterErr := hasInstances(t.Subset.Filter)
		if matched {
			continue
		}
		exists, err := hasInstances("")
		switch {
		case err != nil: // the filter is not the reason
		case filterErr != nil:
			c.emptySubsets[key] = "with an invalid filter"
		case exists:
			c.emptySubsets[key] = "with no matching instances"
		}
	}
}

// fetchDiscoveryChainDocument returns the discovery chain of a service.
func fetchDiscoveryChainDocument(conn *cli.Conn, service string, q *api.QueryOptions) (cli.Document[destination], *api.QueryMeta, error) {
	var resp struct{ Chain chain }
	meta, err := conn.QueryJSON("/v1/discovery-chain/"+url.PathEscape(service), q, &resp)
	if err != nil {
		return cli.Document[destination]{}, nil, cli.Failf("Error reading the discovery chain of service %q: %w", service, err)
	}
	c := &resp.Chain
	c.annotateEmptySubsets(conn, q)
	rules, rows := destinationsByRoute(c), []destination(nil)
	for _, r := range rules {
		rows = append(rows, r...)
	}
	return cli.Document[destination]{JSON: c.Chain, Rows: rows, Text: func(w io.Writer) error {
		treeNode{text: fmt.Sprintf("%s (%s)", c.ServiceName, c.Protocol), children: buildRouteTree(rules)}.writeTree(w, "", "")
		return nil
	}}, meta, nil
}

// destinationsByRoute returns the destinations of a chain for each route, or one list if it has no router.
func destinationsByRoute(c *chain) [][]destination {
	var rules [][]destination
	for _, r := range c.Rules() {
		var list []destination
		for _, s := range r.Shares {
			d := destination{Requests: r.Requests, Percent: s.Percent, Target: describeTarget(c, s.Targets[0])}
			for _, t := range s.Targets[1:] {
				d.Failover = append(d.Failover, describeTarget(c, t))
			}
			list = append(list, d)
		}
		rules = append(rules, list)
	}
	return rules
}

// describeTarget returns a target's service with its qualifiers, such as "web (subset v1, datacenter dc2)".
func describeTarget(c *chain, targetID string) string {
	t := c.Targets[targetID]
	if t == nil {
		return targetID
	}
	var parts []string
	if t.ServiceSubset != "" {
		parts = append(parts, strings.TrimSpace("subset "+t.ServiceSubset+" "+c.emptySubsets[targetID]))
	}
	switch {
	case t.Peer != "":
		parts = append(parts, "peer "+t.Peer)
	case t.Datacenter != c.Datacenter:
		parts = append(parts, "datacenter "+t.Datacenter)
	}
	if len(parts) == 0 {
		return t.Service
	}
	return t.Service + " (" + strings.Join(parts, ", ") + ")"
}

func formatPercent(p float32) string { return strconv.FormatFloat(float64(p), 'f', -1, 32) + "%" }

// treeNode is a line of a printed tree, with its children.
type treeNode struct {
	text     string
	children []treeNode
}

// buildRouteTree returns the children of the service's root node.
func buildRouteTree(rules [][]destination) []treeNode {
	var lines []treeNode
	for _, rule := range rules {
		var shares []treeNode
		for _, d := range rule {
			line := treeNode{text: d.Target}
			if d.Percent != 100 {
				line.text = formatPercent(d.Percent) + ": " + line.text
			}
			if len(d.Failover) > 0 {
				line.children = []treeNode{{text: "if unhealthy: " + strings.Join(d.Failover, ", then ")}}
			}
			shares = append(shares, line)
		}
		switch {
		case len(rules) == 1:
			lines = shares
		case len(shares) == 1:
			shares[0].text = rule[0].Requests + ": " + shares[0].text
			lines = append(lines, shares[0])
		case len(shares) > 1:
			lines = append(lines, treeNode{rule[0].Requests, shares})
		}
	}
	return lines
}

// writeTree writes the node's line after prefix and its descendants after childPrefix. w is buffered and retains write
// errors.
func (b treeNode) writeTree(w io.Writer, prefix, childPrefix string) {
	fmt.Fprintln(w, prefix+b.text)
	for i, c := range b.children {
		if i == len(b.children)-1 {
			c.writeTree(w, childPrefix+"└── ", childPrefix+"    ")
		} else {
			c.writeTree(w, childPrefix+"├── ", childPrefix+"│   ")
		}
	}
}
