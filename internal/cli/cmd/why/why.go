// Package why holds the command that explains why the instances of a service are found or not, and why one service cannot
// call another: why.
//
// It only reads. It applies the rules by which agents select instances for DNS and for
// health/service?passing, and names for each instance every check, maintenance mode and tag that
// excludes it. The times of changes come from the cluster's history, which agents of Consul do not
// have.
package why

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api/clusterhealth"
	"github.com/ctl-sh/ctl/internal/api/health"
	"github.com/ctl-sh/ctl/internal/api/reason"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
)

type options struct {
	conn  *cli.Conn
	out   *cli.Output
	watch *cli.Watch
	tag   string
}

// NewCommand returns `ctl why`.
func NewCommand(f *cli.Factory) *cobra.Command {
	o := &options{}
	cmd := &cobra.Command{
		Use:   "why [options] SERVICE [DESTINATION]",
		Short: "Explain why a service is not found, or cannot call another",
		Long: `Explain for each instance of a service whether DNS and health/service?passing
return it and, if not, why: a failing check with its output, maintenance mode of the
service or the node, a failed node, a missing tag, or a DNS token of the agent that cannot
read it. Also name each sidecar proxy that fails. If the service is not in the datacenter,
show where it is.

DNS omits instances with a critical check and, where the agent is configured with
dns_config.only_passing, also those with a warning. ?passing always omits both. The
time of each change is known for the hours that the servers' history covers; agents of
Consul have no history.

With two services, explain whether the first can call the second through the mesh: its
proxy, its upstream, the intention that decides, the gateways in between, and the instances
that the call reaches. The first one may also be an ingress or API gateway.
For each condition that is not met, show the command that changes it or shows more.

Exit codes: 0 DNS returns at least one instance, or the calls work; 16 it returns none, all
sidecar proxies of the service fail, or the calls do not work; 13 the service is not in the
datacenter; 3 unknown: the data is filtered by ACLs, stale or out of sync. The permissions of
the DNS token do not affect the exit code.`,
		Example: `ctl why web
ctl why web db
ctl why -tag v2 web
ctl why -datacenter dc2 web
ctl why --watch web`,
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case len(args) == 0 || len(args) > 2 || slices.Contains(args, ""):
				return cli.Usagef(cmd, "one or two service names are required, %d were given", len(args))
			case len(args) == 2 && o.tag != "":
				return cli.Usagef(cmd, "-tag is for lookups of one service")
			case len(args) == 2:
				return o.runCalls(cmd.Context(), args[0], args[1])
			}
			return o.run(cmd.Context(), args[0])
		},
	}
	cmd.Flags().StringVar(&o.tag, "tag", "", "explain a lookup with this `TAG`, such as v2.web.service.consul")
	o.out = f.Output(cmd)
	o.conn = f.ConnectServer(cmd)
	o.watch = f.Watch(cmd, o.out, o.conn)
	cmd.ValidArgsFunction = o.conn.Complete(agentconn.LiveServices, 2)
	cli.DetailedExit(cmd)
	return cmd
}

// instance is an instance of the service with the reasons that exclude it.
type instance struct {
	Node      string
	ServiceID string
	Address   string // HOST:PORT
	Tags      []string
	DNS       bool // returned by DNS
	Passing   bool // returned by health/service?passing
	Reasons   []exclusion
	// FailingProxy is the instance's sidecar proxy if it is critical, so that mesh traffic does not reach the instance.
	FailingProxy *proxy `json:",omitempty"`
	// Unknown lists the reasons why the other fields, or the list of instances, may be incomplete or wrong.
	Unknown []string `json:",omitempty"`
}

// The kinds of reasons.
const (
	kindCheck       = "check"
	kindNodeFailed  = "node failed"
	kindNodeMaint   = "node maintenance"
	kindServiceMode = "service maintenance"
	kindTag         = "tag"
	kindDNSToken    = "DNS token"
)

// exclusion is one reason why an instance is excluded.
type exclusion struct {
	Kind   string
	Check  string `json:",omitempty"` // id
	State  string `json:",omitempty"` // critical or warning
	Output string `json:",omitempty"` // of the check; the operator's reason of a maintenance mode
	// Since is the time of the change to this state. If it is nil, Before may be the time before
	// which the change was made.
	Since  *time.Time `json:",omitempty"`
	Before *time.Time `json:",omitempty"`
}

func (o *options) run(ctx context.Context, name string) error {
	client, err := o.conn.Client()
	if err != nil {
		return err
	}
	self := readSelf(client)
	var verdict error
	_, err = cli.ReadDocument(ctx, o.watch, view, key, func(q *api.QueryOptions) (cli.Document[instance], *api.QueryMeta, error) {
		var (
			entries []*api.ServiceEntry
			meta    *api.QueryMeta
		)
		gaps, err := clusterhealth.QueryWithGaps(o.send(), clusterhealth.Scope{Service: name}, q, func() (err error) {
			entries, meta, err = client.Health().Service(name, "", false, q)
			return err
		})
		switch first := q.WaitIndex == 0; {
		case err != nil:
			return cli.Document[instance]{}, nil, cli.Failf("Error reading the health of service %q: %w", name, err)
		case len(entries) == 0 && first && gaps.Any():
			return cli.Document[instance]{}, nil, cli.Unknown(gaps.String())
		case len(entries) == 0 && first:
			return cli.Document[instance]{}, nil, o.missing(ctx, client, self, name)
		}
		list := o.explainAll(ctx, entries, self.onlyPassing, name)
		// Hidden instances may be healthy.
		failed := !gaps.IsFiltered() && !slices.ContainsFunc(list, func(i instance) bool { return i.DNS })
		failed = o.readProxies(q.Context(), name, list, &gaps) || failed
		o.readDNSToken(ctx, name, list, &gaps) // no failure of the service: the cluster may not use DNS
		for i := range list {
			list[i].Unknown = gaps.Causes()
		}
		if !gaps.Any() {
			o.conn.ClearIncomplete()
		}
		verdict = exitError(failed, gaps)
		return cli.Document[instance]{JSON: list, Rows: list, Text: func(w io.Writer) error { return write(w, name, self, list, time.Now()) }}, meta, nil
	})
	return cmp.Or(err, verdict)
}

func (o *options) send() clusterhealth.SendFunc {
	return clusterhealth.NewSendFunc(agentconn.Transport{Conn: o.conn}.Do)
}

// exitError returns the error with which the command ends. failed is whether the data shows a failure.
func exitError(failed bool, gaps health.Gaps) error {
	switch {
	case failed:
		return cli.ErrUnhealthy
	case gaps.Verdict(health.OK) == health.Unknown:
		return cli.Unknown(gaps.String())
	default:
		return nil
	}
}

// explainAll returns the instances of the service called name, those that nothing returns first.
func (o *options) explainAll(ctx context.Context, entries []*api.ServiceEntry, onlyPassing bool, name string) []instance {
	list := make([]instance, 0, len(entries))
	excluded := false
	for _, e := range entries {
		i := explain(e, o.tag, onlyPassing)
		i.DNS = i.DNS && !strings.Contains(name, ".")
		excluded = excluded || len(i.Reasons) > 0
		list = append(list, i)
	}
	if excluded {
		o.readTimes(ctx, list)
	}
	slices.SortFunc(list, func(a, b instance) int {
		return cmp.Or(a.rank()-b.rank(), strings.Compare(a.Node, b.Node), strings.Compare(a.ServiceID, b.ServiceID))
	})
	return list
}

// key identifies an instance.
func key(i instance) string { return i.Node + "/" + i.ServiceID }

// rank returns the position in the output: instances that nothing returns come first.
func (i *instance) rank() int {
	switch {
	case i.Passing && i.DNS:
		return 2
	case i.Passing || i.DNS:
		return 1
	}
	return 0
}

// self contains the settings of the queried agent that the explanation needs.
type self struct {
	node, datacenter string
	domain           string // of DNS, without the final dot
	onlyPassing      bool
}

// readSelf returns the settings of the queried agent. If they cannot be read, for example because
// the token lacks the permission, the defaults are returned.
func readSelf(client *api.Client) self {
	s := self{domain: "consul"}
	info, err := client.Agent().Self()
	if err != nil {
		return s
	}
	s.node, _ = info["Config"]["NodeName"].(string)
	s.datacenter, _ = info["Config"]["Datacenter"].(string)
	if domain, _ := info["DebugConfig"]["DNSDomain"].(string); domain != "" {
		s.domain = strings.TrimSuffix(domain, ".")
	}
	s.onlyPassing, _ = info["DebugConfig"]["DNSOnlyPassing"].(bool)
	return s
}

// explain applies the rules of DNS and of ?passing to one instance.
func explain(e *api.ServiceEntry, tag string, onlyPassing bool) instance {
	i := instance{
		Node: e.Node.Node, ServiceID: e.Service.ID, Tags: e.Service.Tags,
		Address: net.JoinHostPort(cmp.Or(e.Service.Address, e.Node.Address), strconv.Itoa(e.Service.Port)),
		DNS:     true, Passing: true, Reasons: []exclusion{},
	}
	if tag != "" && !slices.ContainsFunc(i.Tags, func(t string) bool { return strings.EqualFold(t, tag) }) {
		i.DNS, i.Passing = false, false
		i.Reasons = append(i.Reasons, exclusion{Kind: kindTag})
	}
	for _, c := range e.Checks {
		if c.Status == api.HealthPassing {
			continue
		}
		i.Passing = false
		i.DNS = i.DNS && c.Status == api.HealthWarning && !onlyPassing
		r := exclusion{Kind: kindCheck, Check: c.CheckID, State: c.Status, Output: strings.TrimSpace(c.Output)}
		switch {
		case c.CheckID == api.NodeMaint:
			r.Kind, r.Output = kindNodeMaint, c.Notes
		case strings.HasPrefix(c.CheckID, api.ServiceMaintPrefix):
			r.Kind, r.Output = kindServiceMode, c.Notes
		case c.CheckID == "serfHealth":
			r.Kind = kindNodeFailed
		}
		i.Reasons = append(i.Reasons, r)
	}
	// A failed node explains its other checks, and maintenance was intended: they come first.
	order := []string{kindNodeFailed, kindNodeMaint, kindServiceMode, kindTag, kindCheck}
	slices.SortStableFunc(i.Reasons, func(a, b exclusion) int {
		return cmp.Or(slices.Index(order, a.Kind)-slices.Index(order, b.Kind), strings.Compare(a.State, b.State))
	})
	return i
}

var view = cli.View[instance]{
	Name: key,
	Columns: []cli.Column[instance]{
		{Name: "Node", Value: func(i instance) string { return i.Node }},
		{Name: "ID", Value: func(i instance) string { return i.ServiceID }},
		{Name: "Address", Value: func(i instance) string { return i.Address }},
		{Name: "DNS", Value: func(i instance) string { return yes(i.DNS) }, Tone: func(i instance) iostreams.Tone { return tone(i.DNS) }},
		{Name: "Passing", Value: func(i instance) string { return yes(i.Passing) }, Tone: func(i instance) iostreams.Tone { return tone(i.Passing) }},
		{Name: "Reason", Value: func(i instance) string {
			var all []string
			for _, r := range i.Reasons {
				all = append(all, r.text(&i, time.Now()))
			}
			if i.FailingProxy != nil {
				all = append(all, i.FailingProxy.String())
			}
			return strings.Join(all, "; ")
		}},
	},
}

func yes(b bool) string {
	if b {
		return "yes"
	}
	return "no"
}

func tone(found bool) iostreams.Tone {
	if found {
		return iostreams.Good
	}
	return iostreams.Bad
}

// write writes a sentence about the service and a paragraph for each excluded instance. Instances
// that are found everywhere take one line each.
func write(w io.Writer, name string, s self, list []instance, now time.Time) error {
	dns, passing := 0, 0
	for _, i := range list {
		if i.DNS {
			dns++
		}
		if i.Passing {
			passing++
		}
	}
	fmt.Fprintf(w, "%s: DNS returns %d of %d instances, ?passing returns %d.\n", name, dns, len(list), passing)
	if len(list) > 0 {
		for _, cause := range list[0].Unknown {
			fmt.Fprintf(w, "Unknown: %s.\n", cause)
		}
	}
	if strings.Contains(name, ".") {
		fmt.Fprintln(w, "The name contains a dot, so DNS cannot look it up: only the HTTP API finds this service.")
	}
	if s.onlyPassing {
		fmt.Fprintf(w, "Agent %s omits instances with warnings from DNS, too (dns_config.only_passing).\n", s.node)
	}
	for _, i := range list {
		state := "not found"
		switch {
		case i.DNS && i.Passing:
			state = "found"
		case i.DNS:
			state = "found by DNS, not by ?passing"
		case i.Passing:
			state = "found by ?passing, not by DNS"
		}
		fmt.Fprintf(w, "\n%s on %s (%s): %s\n", i.ServiceID, i.Node, i.Address, state)
		for _, r := range i.Reasons {
			fmt.Fprintln(w, "  "+r.text(&i, now))
			if line := r.line(); r.Kind == kindCheck && line != r.short() {
				fmt.Fprintln(w, "    "+line)
			}
		}
		if i.FailingProxy != nil {
			fmt.Fprintln(w, "  "+i.FailingProxy.String())
		}
	}
	return nil // write errors are kept by w, which is buffered
}

// text returns the reason as one line.
func (r *exclusion) text(i *instance, now time.Time) string {
	var b strings.Builder
	switch r.Kind {
	case kindTag:
		if len(i.Tags) == 0 {
			return "it has no tags"
		}
		return "it lacks the tag; it has " + strings.Join(i.Tags, ", ")
	case kindDNSToken:
		return "the agent's DNS token " + r.Output + ": set another one with `ctl acl set-agent-token dns`"
	case kindNodeFailed:
		b.WriteString("node " + i.Node + " has failed")
	case kindNodeMaint:
		b.WriteString("node " + i.Node + " is in maintenance")
	case kindServiceMode:
		b.WriteString("the instance is in maintenance")
	default:
		fmt.Fprintf(&b, "check %s is %s", r.Check, r.State)
	}
	switch {
	case r.Since != nil:
		fmt.Fprintf(&b, " since %s (%s)", r.Since.Local().Format(time.DateTime), now.Sub(*r.Since).Round(time.Second))
	case r.Before != nil:
		fmt.Fprintf(&b, " since before %s", r.Before.Local().Format(time.DateTime))
	}
	if short := r.short(); short != "" {
		b.WriteString(": " + short)
	}
	return b.String()
}

// line returns the first line of the output.
func (r *exclusion) line() string {
	line, _, _ := strings.Cut(r.Output, "\n")
	return strings.TrimSpace(line)
}

// short returns the part of the output that explains the state.
func (r *exclusion) short() string {
	if r.Kind == kindCheck {
		return reason.Summarize(r.Output)
	}
	return r.line()
}
