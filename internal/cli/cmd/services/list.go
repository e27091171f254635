package services

import (
	"context"
	"maps"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/api/health"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"
)

// maxConcurrentRequests limits the per-service requests: enough to hide the round-trip time without overloading the
// agent.
const maxConcurrentRequests = 16

type listOptions struct {
	conn              *cli.Conn
	out               *cli.Output
	watch             *cli.Watch
	failing           bool
	peer              string
	noSummaryEndpoint bool // the agent has no summaries endpoint
}

func newListCommand(f *cli.Factory) *cobra.Command {
	o := &listOptions{}
	cmd := &cobra.Command{
		Use:     "list [options]",
		Aliases: []string{"ls"},
		Short:   "List services and the health of their instances",
		Long: `List the services in the catalog, with the number of instances that are passing,
warning, critical or in maintenance mode. Node checks count toward an instance's
health.

Use -peer to list the services imported from a cluster peer. This requires the
peering = "read" permission.

With -peer, or when connected to a Consul agent, ctl must send one request per
service to count the instances. With --watch, these requests are repeated every
second.`,
		Example: `ctl services list
ctl services list -failing
ctl services list -peer west
ctl services list -o name`,
		Args: cli.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return o.runList(cmd.Context()) },
	}
	cmd.Flags().BoolVar(&o.failing, "failing", false, "only list services with at least one instance that is not passing")
	cmd.Flags().StringVar(&o.peer, "peer", "", "list the services imported from the cluster peer `NAME`")
	o.out = f.Output(cmd)
	o.conn = f.ConnectServer(cmd)
	o.conn.CompleteFlag(cmd, "peer", agentconn.PeeringNames)
	o.watch = f.Watch(cmd, o.out, o.conn)
	cli.UseDetailedExitCodes(cmd)
	return cmd
}

// serviceSummary is a service with the number of instances per health state, including maintenance mode.
type serviceSummary struct {
	Service     string
	Instances   int
	Passing     int
	Warning     int
	Critical    int
	Maintenance int
	Tags        []string
}

// newCountColumn returns a numeric column; values above zero are shown in tone.
func newCountColumn(name string, tone iostreams.Tone, n func(serviceSummary) int) cli.Column[serviceSummary] {
	return cli.Column[serviceSummary]{
		Name:  name,
		Value: func(s serviceSummary) string { return strconv.Itoa(n(s)) },
		Tone: func(s serviceSummary) iostreams.Tone {
			if n(s) == 0 {
				return iostreams.Plain
			}
			return tone
		},
	}
}

var summaryView = cli.View[serviceSummary]{
	Empty: "No services match.",
	Columns: []cli.Column[serviceSummary]{
		{Name: "Service", Value: func(s serviceSummary) string { return s.Service }},
		newCountColumn("Instances", iostreams.Plain, func(s serviceSummary) int { return s.Instances }),
		newCountColumn("Passing", iostreams.Good, func(s serviceSummary) int { return s.Passing }),
		newCountColumn("Warning", iostreams.Warn, func(s serviceSummary) int { return s.Warning }),
		newCountColumn("Critical", iostreams.Bad, func(s serviceSummary) int { return s.Critical }),
		newCountColumn("Maintenance", iostreams.Warn, func(s serviceSummary) int { return s.Maintenance }),
		{Name: "Tags", Value: func(s serviceSummary) string { return strings.Join(s.Tags, ",") }},
	},
}

func (o *listOptions) runList(ctx context.Context) error {
	client, err := o.conn.Client()
	if err != nil {
		return err
	}
	name := func(s serviceSummary) string { return s.Service }
	_, err = cli.Read(ctx, o.watch, summaryView, name, func(q *api.QueryOptions) ([]serviceSummary, *api.QueryMeta, error) {
		list, meta, err := o.fetchSummaries(client, q)
		if err != nil {
			return nil, nil, cli.Failf("Error listing services: %w", err)
		}
		return slices.DeleteFunc(list, func(s serviceSummary) bool { return o.failing && s.Passing == s.Instances }), meta, nil
	})
	return err
}

// fetchSummaries requests the summaries or, if the agent does not support them, computes them from all services.
func (o *listOptions) fetchSummaries(client *api.Client, q *api.QueryOptions) ([]serviceSummary, *api.QueryMeta, error) {
	if o.peer != "" {
		list, err := fetchImportedHealthCounts(client, o.peer, q)
		return list, nil, err
	}
	if o.noSummaryEndpoint {
		list, err := fetchCatalogHealthCounts(client, q)
		return list, nil, err
	}
	var query url.Values
	if o.failing {
		query = url.Values{"filter": {"Warning != 0 or Critical != 0"}}
	}
	rows, resp, err := o.conn.API().ServiceSummaries(q.Context(), agentconn.ReadOptions(q, query))
	if agentconn.IsNotFound(err) {
		o.noSummaryEndpoint = true
		return o.fetchSummaries(client, q)
	}
	list := make([]serviceSummary, len(rows))
	for i, r := range rows {
		list[i] = serviceSummary{r.Name, r.Instances, r.Passing, r.Warning, r.Critical - r.Maintenance, r.Maintenance, r.Tags}
	}
	return list, &api.QueryMeta{LastIndex: resp.Index}, err
}

// fetchCatalogHealthCounts requests the names and then the instances of every service. Consul's API has no
// endpoint that counts instances including those without checks.
func fetchCatalogHealthCounts(client *api.Client, q *api.QueryOptions) ([]serviceSummary, error) {
	tags, _, err := client.Catalog().Services(q)
	if err != nil {
		return nil, err
	}
	return fetchServiceHealthCounts(client, slices.Sorted(maps.Keys(tags)), q)
}

// fetchImportedHealthCounts requests the services that a peer exports. Catalog listings do not include them.
func fetchImportedHealthCounts(client *api.Client, peer string, q *api.QueryOptions) ([]serviceSummary, error) {
	p, _, err := client.Peerings().Read(q.Context(), peer, q)
	if err != nil {
		return nil, err
	}
	if p == nil {
		return nil, peeringNotFoundError(peer)
	}
	peerQuery := *q
	peerQuery.Peer = peer
	return fetchServiceHealthCounts(client, slices.Sorted(slices.Values(p.StreamStatus.ImportedServices)), &peerQuery)
}

func peeringNotFoundError(name string) error {
	return failure.Newf(failure.NotFound, "peering %q not found; run `ctl peering list` to see the existing peerings", name)
}

// fetchServiceHealthCounts requests the instances of each service.
func fetchServiceHealthCounts(client *api.Client, names []string, q *api.QueryOptions) ([]serviceSummary, error) {
	list := make([]serviceSummary, len(names))
	group, ctx := errgroup.WithContext(q.Context())
	group.SetLimit(maxConcurrentRequests)
	for i, name := range names {
		group.Go(func() error {
			instances, _, err := client.Health().Service(name, "", false, q.WithContext(ctx))
			if err != nil {
				return err
			}
			list[i] = countInstancesByHealth(name, instances)
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	// A service that was deregistered between the two requests has no instances.
	return slices.DeleteFunc(list, func(s serviceSummary) bool { return s.Instances == 0 }), nil
}

func countInstancesByHealth(name string, instances []*api.ServiceEntry) serviceSummary {
	s := serviceSummary{Service: name, Instances: len(instances)}
	for _, i := range instances {
		s.Tags = append(s.Tags, i.Service.Tags...)
		switch i.Checks.AggregatedStatus() {
		case api.HealthPassing:
			s.Passing++
		case api.HealthWarning:
			s.Warning++
		case api.HealthMaint:
			s.Maintenance++
		default:
			s.Critical++
		}
	}
	slices.Sort(s.Tags)
	s.Tags = slices.Compact(s.Tags)
	return s
}

type showOptions struct {
	conn  *cli.Conn
	out   *cli.Output
	watch *cli.Watch
	tag   string
	peer  string
}

func newShowCommand(f *cli.Factory) *cobra.Command {
	o := &showOptions{}
	cmd := &cobra.Command{
		Use:        "show [options] NAME",
		SuggestFor: []string{"describe", "get", "info", "inspect", "read", "status"},
		Short:      "Show a service's instances and failing checks",
		Long: `Show the address and health of each instance of a service, and explain any
service or node check that is not passing. To see the full check output, run
"ctl health service -o wide". The JSON output matches /v1/health/service. Use
-peer to show instances imported from a cluster peer.`,
		Example: `ctl services show web
ctl services show -peer west web
ctl services show -tag v1 web
ctl services show -o json web
ctl services show -watch -once -timeout 10m web`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 || args[0] == "" {
				return cli.Usagef(cmd, "expected exactly one service name, got %d", len(args))
			}
			return o.runShow(cmd.Context(), args[0])
		},
	}
	cmd.Flags().StringVar(&o.tag, "tag", "", "only show instances with this `TAG`")
	cmd.Flags().StringVar(&o.peer, "peer", "", "show the service imported from the cluster peer `NAME`")
	o.out = f.Output(cmd)
	o.conn = f.ConnectServer(cmd)
	o.conn.CompleteFlag(cmd, "peer", agentconn.PeeringNames)
	o.watch = f.Watch(cmd, o.out, o.conn)
	cmd.ValidArgsFunction = o.conn.Complete(agentconn.ServiceNames, 1)
	cli.UseDetailedExitCodes(cmd)
	return cmd
}

func (o *showOptions) runShow(ctx context.Context, name string) error {
	client, err := o.conn.Client()
	if err != nil {
		return err
	}
	key := func(e *api.ServiceEntry) string { return e.Node.Node + "/" + e.Service.ID }
	_, err = cli.Read(ctx, o.watch, instanceView, key, func(q *api.QueryOptions) ([]*api.ServiceEntry, *api.QueryMeta, error) {
		q.Peer = o.peer
		list, meta, err := client.Health().Service(name, o.tag, false, q)
		switch {
		case err != nil:
			return nil, nil, cli.Failf("Error reading service %q: %w", name, err)
		case len(list) == 0 && !o.watch.Enabled():
			return nil, nil, o.noInstancesError(name)
		}
		slices.SortFunc(list, func(a, b *api.ServiceEntry) int { return strings.Compare(key(a), key(b)) })
		return list, meta, nil
	})
	return err
}

func (o *showOptions) noInstancesError(name string) error {
	if o.peer != "" {
		return cli.FailKindf(failure.NotFound, "Peer %q does not export any matching instances of service %q. Run `ctl "+
			"services list -peer %s` to see its services.", o.peer, name, o.peer)
	}
	if o.tag != "" {
		return cli.FailKindf(failure.NotFound, "Service %q has no instances with tag %q. Run `ctl services show %s` to see all instances.", name, o.tag, name)
	}
	return cli.FailKindf(failure.NotFound, "Service %q does not exist. Run `ctl services list` to see the registered services.", name)
}

var instanceView = cli.View[*api.ServiceEntry]{
	Empty: "The service has no instances.",
	Columns: []cli.Column[*api.ServiceEntry]{
		{Name: "Instance", Value: func(e *api.ServiceEntry) string { return e.Service.ID }},
		{Name: "Node", Value: func(e *api.ServiceEntry) string { return e.Node.Node }},
		{Name: "Address", Value: instanceAddress},
		{Name: "Health", Value: func(e *api.ServiceEntry) string { return e.Checks.AggregatedStatus() }, Tone: healthTone},
		{Name: "Tags", Value: func(e *api.ServiceEntry) string { return strings.Join(e.Service.Tags, ",") }},
		{Name: "Meta", Wide: true, Value: formatServiceMeta},
		{Name: "Not passing", Fit: true, Value: formatFailingChecks},
	},
}

// instanceAddress returns the instance's own address, or else its node's.
func instanceAddress(e *api.ServiceEntry) string {
	host := e.Service.Address
	if host == "" {
		host = e.Node.Address
	}
	if e.Service.Port == 0 {
		return host
	}
	return net.JoinHostPort(host, strconv.Itoa(e.Service.Port))
}

func healthTone(e *api.ServiceEntry) iostreams.Tone {
	switch e.Checks.AggregatedStatus() {
	case api.HealthPassing:
		return iostreams.Good
	case api.HealthWarning, api.HealthMaint:
		return iostreams.Warn
	default:
		return iostreams.Bad
	}
}

// formatFailingChecks returns the checks that are not passing, each with its reason.
func formatFailingChecks(e *api.ServiceEntry) string {
	var list []string
	for _, c := range e.Checks {
		if c.Status == api.HealthPassing {
			continue
		}
		text := c.CheckID
		if why := health.ShortCheckReason(c.CheckID, c.Output, c.Notes); why != "" {
			text += ": " + why
		}
		list = append(list, text)
	}
	slices.Sort(list)
	return strings.Join(list, "; ")
}

func formatServiceMeta(e *api.ServiceEntry) string {
	var pairs []string
	for _, k := range slices.Sorted(maps.Keys(e.Service.Meta)) {
		pairs = append(pairs, k+"="+e.Service.Meta[k])
	}
	return strings.Join(pairs, ", ")
}
