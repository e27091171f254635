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

// destination is a row of the table: where some of the calls go.
type destination struct {
	// Requests describes the requests, by the rules of a router.
	Requests string
	// Percent is the share of those requests, by the rules of a splitter.
	Percent float32
	Target  string
	// Failover lists the targets that replace an unhealthy one, in order.
	Failover []string
}

var destinations = cli.View[destination]{
	Columns: []cli.Column[destination]{
		{Name: "Requests", Value: func(d destination) string { return d.Requests }},
		{Name: "Percent", Value: func(d destination) string { return percent(d.Percent) }},
		{Name: "Target", Value: func(d destination) string { return d.Target }},
		{Name: "Failover", Value: func(d destination) string { return strings.Join(d.Failover, "; ") }},
	},
	Name: func(d destination) string { return d.Target },
}

func newChain(f *cli.Factory) *cobra.Command {
	var (
		conn  *cli.Conn
		out   *cli.Output
		watch *cli.Watch
	)
	cmd := &cobra.Command{
		Use:   "chain [options] SERVICE",
		Short: "Show where calls to a service go",
		Long: `Show where proxies send the calls to a service, as the result of all configuration
entries: the routes of a service-router, the shares of a service-splitter, and the
redirects, subsets and failover of a service-resolver. The service need not exist.

A line "if unhealthy" names the targets that replace the one above it, in order. A
subset is marked if its filter selects none of the instances that the service has. JSON
is the discovery chain as in the HTTP API.`,
		Example: `ctl config chain web
ctl config chain -o json web`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 || args[0] == "" {
				return cli.Usagef(cmd, "exactly one service name is required, %d were given", len(args))
			}
			if _, err := conn.Client(); err != nil {
				return err
			}
			key := func(d destination) string { return d.Requests + "\x00" + d.Target }
			_, err := cli.ReadDocument(cmd.Context(), watch, destinations, key, func(q *api.QueryOptions) (cli.Document[destination], *api.QueryMeta, error) {
				return readChain(conn, args[0], q)
			})
			return err
		},
	}
	out = f.Output(cmd)
	conn = f.ConnectServer(cmd)
	watch = f.Watch(cmd, out, conn)
	cmd.ValidArgsFunction = conn.Complete(agentconn.LiveServices, 1)
	return cmd
}

// chain is a discovery chain with the subsets to which no instance belongs.
type chain struct {
	discochain.Chain
	// empty contains the reason for each of these subsets, by the key of its target.
	empty map[string]string
}

// findEmpty finds the subsets whose filters select no instance although the service has some. It does not report errors:
// the chain is complete without this, and another datacenter may be out of reach.
func (c *chain) findEmpty(conn *cli.Conn, q *api.QueryOptions) {
	c.empty = map[string]string{}
	for key, t := range c.Targets {
		if t.Subset.Filter == "" || t.Peer != "" {
			continue
		}
		find := func(filter string) (found bool, err error) {
			now := *q
			now.WaitIndex, now.Filter = 0, filter
			if t.Datacenter != c.Datacenter {
				now.Datacenter = t.Datacenter
			}
			var instances []struct{}
			meta, err := conn.QueryJSON("/v1/health/service/"+url.PathEscape(t.Service), &now, &instances)
			if err != nil {
				return false, err
			}
			return len(instances) > 0 || meta.ResultsFilteredByACLs, nil
		}
		selects, refused := find(t.Subset.Filter)
		if selects {
			continue
		}
		exists, err := find("")
		switch {
		case err != nil: // the filter is not the reason
		case refused != nil:
			c.empty[key] = "with an invalid filter"
		case exists:
			c.empty[key] = "which selects no instance"
		}
	}
}

// readChain returns the discovery chain of a service.
func readChain(conn *cli.Conn, service string, q *api.QueryOptions) (cli.Document[destination], *api.QueryMeta, error) {
	var answer struct{ Chain chain }
	meta, err := conn.QueryJSON("/v1/discovery-chain/"+url.PathEscape(service), q, &answer)
	if err != nil {
		return cli.Document[destination]{}, nil, cli.Failf("Error reading the discovery chain of service %q: %w", service, err)
	}
	c := &answer.Chain
	c.findEmpty(conn, q)
	rules, rows := rulesOf(c), []destination(nil)
	for _, r := range rules {
		rows = append(rows, r...)
	}
	return cli.Document[destination]{JSON: c.Chain, Rows: rows, Text: func(w io.Writer) error {
		branch{text: fmt.Sprintf("%s (%s)", c.ServiceName, c.Protocol), children: tree(rules)}.draw(w, "", "")
		return nil
	}}, meta, nil
}

// rulesOf returns the destinations of a chain for each route, or one list if it has no router.
func rulesOf(c *chain) [][]destination {
	var rules [][]destination
	for _, r := range c.Rules() {
		var list []destination
		for _, s := range r.Shares {
			d := destination{Requests: r.Requests, Percent: s.Percent, Target: nameOf(c, s.Targets[0])}
			for _, t := range s.Targets[1:] {
				d.Failover = append(d.Failover, nameOf(c, t))
			}
			list = append(list, d)
		}
		rules = append(rules, list)
	}
	return rules
}

// nameOf returns the service of a target, with what distinguishes its instances: web (subset v1, datacenter dc2).
func nameOf(c *chain, key string) string {
	t := c.Targets[key]
	if t == nil {
		return key
	}
	var parts []string
	if t.ServiceSubset != "" {
		parts = append(parts, strings.TrimSpace("subset "+t.ServiceSubset+" "+c.empty[key]))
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

func percent(p float32) string { return strconv.FormatFloat(float64(p), 'f', -1, 32) + "%" }

// branch is a line of a tree, with the lines below it.
type branch struct {
	text     string
	children []branch
}

// tree returns the lines below that of the service.
func tree(rules [][]destination) []branch {
	var lines []branch
	for _, rule := range rules {
		var shares []branch
		for _, d := range rule {
			line := branch{text: d.Target}
			if d.Percent != 100 {
				line.text = percent(d.Percent) + ": " + line.text
			}
			if len(d.Failover) > 0 {
				line.children = []branch{{text: "if unhealthy: " + strings.Join(d.Failover, ", then ")}}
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
			lines = append(lines, branch{rule[0].Requests, shares})
		}
	}
	return lines
}

// draw writes the branch, with first before its line and rest before the lines below. Write errors are kept by w, which
// is buffered.
func (b branch) draw(w io.Writer, first, rest string) {
	fmt.Fprintln(w, first+b.text)
	for i, c := range b.children {
		if i == len(b.children)-1 {
			c.draw(w, rest+"└── ", rest+"    ")
		} else {
			c.draw(w, rest+"├── ", rest+"│   ")
		}
	}
}
