package services

import (
	"context"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/api/reason"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"
)

// atOnce is the number of concurrent requests for services: enough to hide the round-trip time
// without loading the agent.
const atOnce = 16

type listOptions struct {
	conn    *cli.Conn
	out     *cli.Output
	watch   *cli.Watch
	failing bool
	peer    string
	plain   bool // the agent has no summaries endpoint
}

func newList(f *cli.Factory) *cobra.Command {
	o := &listOptions{}
	cmd := &cobra.Command{
		Use:     "list [options]",
		Aliases: []string{"ls"},
		Short:   "List services with the health of their instances",
		Long: `List the services of the catalog and how many instances of each are passing,
warning, critical or in maintenance. The checks of an instance's node count, too.

With -peer, list the services that another cluster exports to this one. This needs
peering = "read".

Agents of Consul have no endpoint that counts instances: they are queried once for each
service, and every second with --watch. So are all agents with -peer.`,
		Example: `ctl services list
ctl services list -failing
ctl services list -peer west
ctl services list -o name`,
		Args: cli.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return o.run(cmd.Context()) },
	}
	cmd.Flags().BoolVar(&o.failing, "failing", false, "only services with an instance that is not passing")
	cmd.Flags().StringVar(&o.peer, "peer", "", "only services of the other cluster `NAME`")
	o.out = f.Output(cmd)
	o.conn = f.ConnectServer(cmd)
	o.conn.CompleteFlag(cmd, "peer", agentconn.LivePeerings)
	o.watch = f.Watch(cmd, o.out, o.conn)
	cli.DetailedExit(cmd)
	return cmd
}

// summary is a service with the number of instances per health state, including maintenance mode.
type summary struct {
	Service     string
	Instances   int
	Passing     int
	Warning     int
	Critical    int
	Maintenance int
	Tags        []string
}

// count returns a column of numbers; those above zero are shown in tone.
func count(name string, tone iostreams.Tone, n func(summary) int) cli.Column[summary] {
	return cli.Column[summary]{
		Name:  name,
		Value: func(s summary) string { return strconv.Itoa(n(s)) },
		Tone: func(s summary) iostreams.Tone {
			if n(s) == 0 {
				return iostreams.Plain
			}
			return tone
		},
	}
}

var summaries = cli.View[summary]{
	Empty: "No services match.",
	Columns: []cli.Column[summary]{
		{Name: "Service", Value: func(s summary) string { return s.Service }},
		count("Instances", iostreams.Plain, func(s summary) int { return s.Instances }),
		count("Passing", iostreams.Good, func(s summary) int { return s.Passing }),
		count("Warning", iostreams.Warn, func(s summary) int { return s.Warning }),
		count("Critical", iostreams.Bad, func(s summary) int { return s.Critical }),
		count("Maintenance", iostreams.Warn, func(s summary) int { return s.Maintenance }),
		{Name: "Tags", Value: func(s summary) string { return strings.Join(s.Tags, ",") }},
	},
}

func (o *listOptions) run(ctx context.Context) error {
	client, err := o.conn.Client()
	if err != nil {
		return err
	}
	name := func(s summary) string { return s.Service }
	_, err = cli.Read(ctx, o.watch, summaries, name, func(q *api.QueryOptions) ([]summary, *api.QueryMeta, error) {
		list, meta, err := o.fetch(client, q)
		if err != nil {
			return nil, nil, cli.Failf("Error listing services: %w", err)
		}
		return slices.DeleteFunc(list, func(s summary) bool { return o.failing && s.Passing == s.Instances }), meta, nil
	})
	return err
}

// fetch requests the summaries or, if the agent does not support them, all services.
func (o *listOptions) fetch(client *api.Client, q *api.QueryOptions) ([]summary, *api.QueryMeta, error) {
	if o.peer != "" {
		list, err := fetchImported(client, o.peer, q)
		return list, nil, err
	}
	if o.plain {
		list, err := fetchEach(client, q)
		return list, nil, err
	}
	var rows []struct {
		Name                                               string
		Tags                                               []string
		Instances, Passing, Warning, Critical, Maintenance int
	}
	meta, err := o.conn.QueryJSON("/v1/ctl/services", q, &rows)
	if agentconn.IsNotFound(err) {
		o.plain = true
		return o.fetch(client, q)
	}
	list := make([]summary, len(rows))
	for i, r := range rows {
		list[i] = summary{r.Name, r.Instances, r.Passing, r.Warning, r.Critical - r.Maintenance, r.Maintenance, r.Tags}
	}
	return list, meta, err
}

// fetchEach requests the names and then the instances of every service. Consul's API has no
// endpoint that counts instances including those without checks.
func fetchEach(client *api.Client, q *api.QueryOptions) ([]summary, error) {
	tags, _, err := client.Catalog().Services(q)
	if err != nil {
		return nil, err
	}
	return summarizeAll(client, slices.Sorted(maps.Keys(tags)), q)
}

// fetchImported requests the services that a peer exports. Lists of the catalog do not contain them.
func fetchImported(client *api.Client, peer string, q *api.QueryOptions) ([]summary, error) {
	p, _, err := client.Peerings().Read(q.Context(), peer, q)
	if err != nil {
		return nil, err
	}
	if p == nil {
		return nil, noPeering(peer)
	}
	of := *q
	of.Peer = peer
	return summarizeAll(client, slices.Sorted(slices.Values(p.StreamStatus.ImportedServices)), &of)
}

func noPeering(name string) error {
	return failure.Newf(failure.NotFound, "there is no peering with the name %q. `ctl peering list` lists all", name)
}

// summarizeAll requests the instances of each service.
func summarizeAll(client *api.Client, names []string, q *api.QueryOptions) ([]summary, error) {
	list := make([]summary, len(names))
	group, ctx := errgroup.WithContext(q.Context())
	group.SetLimit(atOnce)
	for i, name := range names {
		group.Go(func() error {
			instances, _, err := client.Health().Service(name, "", false, q.WithContext(ctx))
			if err != nil {
				return err
			}
			list[i] = summarize(name, instances)
			return nil
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	// A service that was deregistered between the two requests has no instances.
	return slices.DeleteFunc(list, func(s summary) bool { return s.Instances == 0 }), nil
}

func summarize(name string, instances []*api.ServiceEntry) summary {
	s := summary{Service: name, Instances: len(instances)}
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

func newShow(f *cli.Factory) *cobra.Command {
	o := &showOptions{}
	cmd := &cobra.Command{
		Use:   "show [options] NAME",
		Short: "Show the instances of a service and why their checks fail",
		Long: `Show the instances of a service: their addresses, their health, and which checks of the
instance or its node are not passing, each with the reason from its output.
"ctl health service -o wide" shows the whole output. The JSON is that of
/v1/health/service. With -peer, show those that another cluster exports to this one.`,
		Example: `ctl services show web
ctl services show -peer west web
ctl services show -tag v1 web
ctl services show -o json web
ctl services show -watch -once -timeout 10m web`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) != 1 || args[0] == "" {
				return cli.Usagef(cmd, "exactly one service name is required, %d were given", len(args))
			}
			return o.run(cmd.Context(), args[0])
		},
	}
	cmd.Flags().StringVar(&o.tag, "tag", "", "only instances with this `TAG`")
	cmd.Flags().StringVar(&o.peer, "peer", "", "the service of the other cluster `NAME`")
	o.out = f.Output(cmd)
	o.conn = f.ConnectServer(cmd)
	o.conn.CompleteFlag(cmd, "peer", agentconn.LivePeerings)
	o.watch = f.Watch(cmd, o.out, o.conn)
	cmd.ValidArgsFunction = o.conn.Complete(agentconn.LiveServices, 1)
	cli.DetailedExit(cmd)
	return cmd
}

func (o *showOptions) run(ctx context.Context, name string) error {
	client, err := o.conn.Client()
	if err != nil {
		return err
	}
	key := func(e *api.ServiceEntry) string { return e.Node.Node + "/" + e.Service.ID }
	_, err = cli.Read(ctx, o.watch, instances, key, func(q *api.QueryOptions) ([]*api.ServiceEntry, *api.QueryMeta, error) {
		q.Peer = o.peer
		list, meta, err := client.Health().Service(name, o.tag, false, q)
		switch {
		case err != nil:
			return nil, nil, cli.Failf("Error reading service %q: %w", name, err)
		case len(list) == 0 && !o.watch.On():
			return nil, nil, o.nothing(name)
		}
		slices.SortFunc(list, func(a, b *api.ServiceEntry) int { return strings.Compare(key(a), key(b)) })
		return list, meta, nil
	})
	return err
}

func (o *showOptions) nothing(name string) error {
	if o.peer != "" {
		return cli.Fail(failure.NotFound, "The cluster %q exports no such instance of service %q. `ctl services list -peer %s` lists its services.", o.peer, name, o.peer)
	}
	if o.tag != "" {
		return cli.Fail(failure.NotFound, "Service %q has no instance with tag %q. `ctl services show %s` lists all instances.", name, o.tag, name)
	}
	return cli.Fail(failure.NotFound, "Service %q does not exist. `ctl services list` lists all services.", name)
}

var instances = cli.View[*api.ServiceEntry]{
	Empty: "The service has no instances.",
	Columns: []cli.Column[*api.ServiceEntry]{
		{Name: "Instance", Value: func(e *api.ServiceEntry) string { return e.Service.ID }},
		{Name: "Node", Value: func(e *api.ServiceEntry) string { return e.Node.Node }},
		{Name: "Address", Value: address},
		{Name: "Health", Value: func(e *api.ServiceEntry) string { return e.Checks.AggregatedStatus() }, Tone: tone},
		{Name: "Tags", Value: func(e *api.ServiceEntry) string { return strings.Join(e.Service.Tags, ",") }},
		{Name: "Meta", Wide: true, Value: meta},
		{Name: "Not passing", Fit: true, Value: notPassing},
	},
}

// address returns the address of the instance: its own, or its node's.
func address(e *api.ServiceEntry) string {
	host := e.Service.Address
	if host == "" {
		host = e.Node.Address
	}
	if e.Service.Port == 0 {
		return host
	}
	return net.JoinHostPort(host, strconv.Itoa(e.Service.Port))
}

func tone(e *api.ServiceEntry) iostreams.Tone {
	switch e.Checks.AggregatedStatus() {
	case api.HealthPassing:
		return iostreams.Good
	case api.HealthWarning, api.HealthMaint:
		return iostreams.Warn
	default:
		return iostreams.Bad
	}
}

// notPassing returns the checks that are not passing, each with its reason.
func notPassing(e *api.ServiceEntry) string {
	var list []string
	for _, c := range e.Checks {
		if c.Status == api.HealthPassing {
			continue
		}
		text := c.CheckID
		if why := reason.ForCheck(c.CheckID, c.Output, c.Notes); why != "" {
			text += ": " + why
		}
		list = append(list, text)
	}
	slices.Sort(list)
	return strings.Join(list, "; ")
}

func meta(e *api.ServiceEntry) string {
	var pairs []string
	for _, k := range slices.Sorted(maps.Keys(e.Service.Meta)) {
		pairs = append(pairs, k+"="+e.Service.Meta[k])
	}
	return strings.Join(pairs, ", ")
}
