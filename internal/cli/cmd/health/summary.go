package health

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api/clusterhealth"
	"github.com/ctl-sh/ctl/internal/api/health"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/hashicorp/consul/api"
)

// group counts the members of one role.
type group struct {
	Alive  int
	Failed []string
	Left   int // leaving or left
}

// summary is the health of the cluster.
type summary struct {
	// Healthy means that no check is critical, no member has failed, and there is a leader. Clients in
	// maintenance may have failed. It is false if that is unknown.
	Healthy bool
	// Status is OK, CRITICAL or UNKNOWN.
	Status health.Level
	// Unknown lists the reasons why the other fields may be incomplete or wrong.
	Unknown    []string `json:",omitempty"`
	Leader     string   // address; empty if there is no leader
	LeaderName string   // node name; empty if unknown
	Servers    group
	Clients    group
	Services   counts
	Checks     counts
	// NotPassing are the checks that are not passing, in descending order of severity.
	NotPassing []check

	gaps health.Gaps
}

// cluster shows the summary of the cluster.
func (o *options) cluster(ctx context.Context) error {
	client, err := o.conn.Client()
	if err != nil {
		return err
	}
	verdict := health.OK
	_, err = cli.ReadDocument(ctx, o.watch, checkView, check.key, func(q *api.QueryOptions) (cli.Document[check], *api.QueryMeta, error) {
		s, meta, err := readSummary(client, o.send(), q)
		if err != nil {
			return cli.Document[check]{}, nil, err
		}
		verdict = s.Status
		return cli.Document[check]{JSON: s, Head: s.head(), Rows: s.NotPassing, Text: func(w io.Writer) error { return s.write(w, o.out) }}, meta, nil
	})
	return cmp.Or(err, exitError(verdict, cli.ExitAs(cli.ExitUnknown, nil)))
}

// head returns the summary without the checks, whose changes a watch reports separately.
func (s summary) head() any {
	s.NotPassing = nil
	return struct {
		summary
		NotPassing any `json:",omitempty"`
	}{summary: s}
}

// lookTime is the time after which a watch checks the leader and the members, which have no index,
// even if no check has changed.
const lookTime = 2 * time.Second

// readSummary reads the summary. With an index it first waits until checks have changed or lookTime
// has passed.
func readSummary(client *api.Client, send clusterhealth.SendFunc, q *api.QueryOptions) (*summary, *api.QueryMeta, error) {
	s := &summary{
		Servers: group{Failed: []string{}}, Clients: group{Failed: []string{}}, NotPassing: []check{},
	}
	now := *q
	now.WaitIndex = 0
	var err error
	if s.Leader, err = client.Status().LeaderWithQueryOptions(&now); err != nil {
		return nil, nil, cli.Failf("Error reading the leader: %w", err)
	}
	wait := now
	if q.WaitIndex > 0 {
		wait.WaitIndex, wait.WaitTime = q.WaitIndex, lookTime
	}
	if s.Leader == "" {
		// Without a leader, use the state of a single server.
		now.AllowStale, wait.AllowStale = true, true
	}
	all, meta, err := client.Health().State(api.HealthAny, &wait)
	if err != nil {
		return nil, nil, cli.Failf("Error reading checks: %w", err)
	}
	if q.WaitIndex > 0 { // lookTime has passed
		if s.Leader, err = client.Status().LeaderWithQueryOptions(&now); err != nil {
			return nil, nil, cli.Failf("Error reading the leader: %w", err)
		}
	}
	if err := s.readMembers(client, &now); err != nil {
		return nil, nil, cli.Failf("Error reading members: %w", err)
	}
	s.gaps = clusterhealth.ReadGaps(q.Context(), send, clusterhealth.Scope{Datacenter: q.Datacenter}, s.Leader != "")
	checks := judge(all, s.gaps)
	for _, c := range checks {
		s.Checks.add(c.state)
	}
	s.NotPassing = notPassing(checks)
	if err := s.readServices(client, &now, checks); err != nil {
		return nil, nil, cli.Failf("Error reading services: %w", err)
	}
	missing := slices.ContainsFunc(s.Clients.Failed, func(node string) bool {
		return !slices.ContainsFunc(checks, func(c check) bool { return c.Node == node && c.CheckID == api.NodeMaint })
	})
	seen := health.OK
	if s.Leader == "" || s.Checks.Critical > 0 || len(s.Servers.Failed) > 0 || missing {
		seen = health.Critical
	}
	s.Status, s.Unknown = s.gaps.Verdict(seen), s.gaps.Causes()
	s.Healthy = s.Status == health.OK
	return s, meta, nil
}

func notPassing(checks []check) []check {
	list := []check{}
	for _, c := range checks {
		if c.state != api.HealthPassing && c.state != stateUnknown {
			list = append(list, c)
		}
	}
	slices.SortFunc(list, worstFirst)
	return list
}

// Status of members, as numbered by Serf.
const (
	statusAlive  = 1
	statusFailed = 4
)

func (s *summary) readMembers(client *api.Client, q *api.QueryOptions) error {
	members, err := clusterhealth.ListMembers(client, q)
	if err != nil {
		return err
	}
	for _, m := range members {
		g := &s.Clients
		if m.Tags["role"] == "consul" {
			g = &s.Servers
			if net.JoinHostPort(m.Addr, m.Tags["port"]) == s.Leader {
				s.LeaderName = m.Name
			}
		}
		switch m.Status {
		case statusAlive:
			g.Alive++
		case statusFailed:
			g.Failed = append(g.Failed, m.Name)
		default:
			g.Left++
		}
	}
	slices.Sort(s.Servers.Failed)
	slices.Sort(s.Clients.Failed)
	return nil
}

// readServices counts services by the worst state of their instances; a service is in maintenance if
// all of them are. A check of a node applies to
// all services on it. Checks do not list services that have no check of their own, so the services
// of nodes with failing checks are queried.
func (s *summary) readServices(client *api.Client, q *api.QueryOptions, checks []check) error {
	names, _, err := client.Catalog().Services(q)
	if err != nil {
		return err
	}
	worst := map[string][]check{} // by service
	ofNode := map[string][]check{}
	for _, c := range checks {
		switch {
		case c.ServiceName != "":
			worst[c.ServiceName] = append(worst[c.ServiceName], c)
		case c.state != api.HealthPassing && c.state != stateUnknown:
			ofNode[c.Node] = append(ofNode[c.Node], c)
		}
	}
	for name, list := range ofNode {
		node, _, err := client.Catalog().Node(name, q)
		if err != nil {
			return err
		}
		if node == nil {
			continue // deregistered in the meantime
		}
		for _, service := range node.Services {
			worst[service.Service] = append(worst[service.Service], list...)
		}
	}
	for name := range names {
		state := worstState(worst[name])
		if state == api.HealthMaint {
			instances, _, err := client.Health().Service(name, "", false, q)
			if err != nil {
				return err
			}
			// The other instances are passing.
			if slices.ContainsFunc(instances, func(i *api.ServiceEntry) bool { return i.Checks.AggregatedStatus() != api.HealthMaint }) {
				state = api.HealthPassing
			}
		}
		if (state == api.HealthPassing || state == api.HealthMaint) && s.gaps.ForService(name).Any() {
			state = stateUnknown
		}
		s.Services.add(state)
	}
	return nil
}

// worstState returns the worst state of checks, or passing if there are none.
func worstState(checks []check) string {
	if len(checks) == 0 {
		return api.HealthPassing
	}
	return slices.MinFunc(checks, worstFirst).state
}

func (s *summary) write(w io.Writer, out *cli.Output) error {
	switch {
	case s.Leader == "":
		fmt.Fprintf(w, "%-10s none: nothing can be written, and what follows may be old\n", "Leader")
	case s.LeaderName == "":
		fmt.Fprintf(w, "%-10s %s\n", "Leader", s.Leader)
	default:
		fmt.Fprintf(w, "%-10s %s (%s)\n", "Leader", s.LeaderName, s.Leader)
	}
	s.Servers.write(w, "Servers", s.gaps.NodesHidden)
	s.Clients.write(w, "Clients", s.gaps.NodesHidden)
	s.Services.write(w, "Services", s.gaps.ServicesHidden)
	s.Checks.write(w, "Checks", s.gaps.IsFiltered())
	fmt.Fprintln(w)
	for _, cause := range s.Unknown {
		fmt.Fprintf(w, "Unknown: %s.\n", cause)
	}
	switch {
	case len(s.NotPassing) == 0 && s.gaps.Any():
		return nil
	case len(s.NotPassing) == 0:
		_, err := fmt.Fprintln(w, "All checks pass.")
		return err
	case s.gaps.Any():
		fmt.Fprintln(w)
	}
	return cli.WriteTable(w, out, checkView, s.NotPassing)
}

func (g group) write(w io.Writer, label string, filtered bool) {
	if filtered && g.Alive+len(g.Failed)+g.Left == 0 {
		fmt.Fprintf(w, "%-10s unknown\n", label)
		return
	}
	fmt.Fprintf(w, "%-10s %d alive", label, g.Alive)
	if len(g.Failed) > 0 {
		fmt.Fprintf(w, ", %d failed (%s)", len(g.Failed), strings.Join(g.Failed, ", "))
	}
	if g.Left > 0 {
		fmt.Fprintf(w, ", %d left", g.Left)
	}
	fmt.Fprintln(w)
}
