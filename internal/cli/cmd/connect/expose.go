package connect

import (
	"context"
	"slices"
	"strings"

	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
)

// exposeOptions are the flags of connect expose.
type exposeOptions struct {
	conn   *cli.Conn
	change *cli.Change

	service, gateway string
	port             int
	protocol         string
	hosts            []string
}

func newExposeCommand(f *cli.Factory) *cobra.Command {
	o := &exposeOptions{}
	cmd := &cobra.Command{
		Use:   "expose [options]",
		Short: "Expose a service through an ingress gateway",
		Long: `Add a service to a listener in an ingress gateway's config entry, and create an
intention that allows traffic from the gateway to the service. The config entry
and the listener are created if they do not exist.

An existing intention that denies this traffic is changed to allow it. An
intention with L7 permissions is left unchanged.

For an HTTP or gRPC listener, first set the same protocol in the service's
service-defaults config entry.

With ACLs, this requires mesh:write, service:read on the gateway and on every
service in its entry, and intentions = "write" on the exposed service.`,
		Example: "ctl connect expose -service mysql -ingress-gateway front -port 3306",
		Args:    cli.IgnoreArguments,
		RunE:    func(cmd *cobra.Command, _ []string) error { return o.run(cmd) },
	}
	flags := cmd.Flags()
	flags.StringVar(&o.service, "service", "", "`NAME` of the service to expose (required)")
	flags.StringVar(&o.gateway, "ingress-gateway", "", "service `NAME` of the ingress gateway (required)")
	flags.IntVar(&o.port, "port", 0, "`PORT` of the gateway's listener (required)")
	flags.StringVar(&o.protocol, "protocol", "tcp", "`PROTOCOL` of the listener: tcp, http, http2 or grpc")
	flags.StringArrayVar(&o.hosts, "host", nil, "route requests for this `HOSTNAME` to the service; can be repeated")
	o.conn = f.ConnectServer(cmd)
	o.conn.CompleteFlag(cmd, "service", agentconn.ServiceNames)
	o.change = f.Change(cmd, o.conn)
	return cmd
}

func (o *exposeOptions) run(cmd *cobra.Command) error {
	for _, name := range []*string{&o.service, &o.gateway} {
		// The name may be prefixed with the partition and the namespace.
		if *name = strings.TrimPrefix(strings.TrimPrefix(*name, "default/"), "default/"); strings.Contains(*name, "/") {
			return cli.Usagef(cmd, "invalid name %q: only the default partition and namespace are supported", *name)
		}
	}
	if o.service == "" || o.gateway == "" || o.port == 0 {
		return cli.Usagef(cmd, "-service, -ingress-gateway and -port are required")
	}
	client, err := o.conn.Client()
	if err != nil {
		return err
	}
	if ok, err := o.change.Begin("expose service %s on port %d of %s", o.service, o.port, o.gateway); !ok || err != nil {
		return err
	}
	if err := o.updateGateway(cmd.Context(), client); err != nil {
		return err
	}
	if err := o.allowTraffic(cmd, client); err != nil {
		cli.Warnf(cmd, "the listener was added without its intention; fix the error and run the command again")
		return err
	}
	return nil
}

// updateGateway adds the service to the gateway's config entry. It retries if the entry changes concurrently.
func (o *exposeOptions) updateGateway(ctx context.Context, client *api.Client) error {
	var existed bool
	for done := false; !done; {
		found, _, err := client.ConfigEntries().Get(api.IngressGateway, o.gateway, o.conn.QueryOptions(ctx))
		if err != nil && !agentconn.IsNotFound(err) {
			return cli.Failf("Error fetching existing ingress gateway configuration: %w", err)
		}
		entry, ok := found.(*api.IngressGatewayConfigEntry)
		if !ok {
			entry = &api.IngressGatewayConfigEntry{Kind: api.IngressGateway, Name: o.gateway}
		}
		if existed, err = o.addService(entry); err != nil {
			return err
		}
		if done, _, err = client.ConfigEntries().CAS(entry, entry.ModifyIndex, o.conn.WriteOptions(ctx)); err != nil {
			return cli.Failf("Error writing ingress config entry: %w", err)
		}
	}
	if existed {
		if err := o.change.Printf("Updating service definition for %q on listener with port %d", o.service, o.port); err != nil {
			return err
		}
	}
	return o.change.Record(o.gateway, "Successfully updated config entry for ingress service %q", o.gateway)
}

// addService adds the service to its listener in entry. If the service already existed, it replaces only the hosts.
func (o *exposeOptions) addService(entry *api.IngressGatewayConfigEntry) (existed bool, err error) {
	i := slices.IndexFunc(entry.Listeners, func(l api.IngressListener) bool { return l.Port == o.port })
	if i < 0 {
		i = len(entry.Listeners)
		entry.Listeners = append(entry.Listeners, api.IngressListener{Port: o.port, Protocol: o.protocol})
	}
	l := &entry.Listeners[i]
	if l.Protocol != o.protocol {
		return false, cli.Failf("Listener on port %d already configured with conflicting protocol %q", o.port, l.Protocol)
	}
	if j := slices.IndexFunc(l.Services, func(s api.IngressService) bool { return s.Name == o.service }); j >= 0 {
		l.Services[j].Hosts = o.hosts
		return true, nil
	}
	l.Services = append(l.Services, api.IngressService{Name: o.service, Hosts: o.hosts})
	return false, nil
}

// allowTraffic makes sure that an intention allows traffic from the gateway to the service.
func (o *exposeOptions) allowTraffic(cmd *cobra.Command, client *api.Client) error {
	ctx := cmd.Context()
	old, _, err := client.Connect().IntentionGetExact(o.gateway, o.service, o.conn.QueryOptions(ctx))
	if err != nil {
		return cli.Failf("Error looking up existing intention: %w", err)
	}
	if old != nil && old.Action != api.IntentionActionDeny {
		return o.change.Printf("Intention already exists for %q -> %q", o.gateway, o.service)
	}
	allow := &api.Intention{
		SourceName:      o.gateway,
		DestinationName: o.service,
		SourceType:      api.IntentionSourceConsul,
		Action:          api.IntentionActionAllow,
	}
	if _, err := client.Connect().IntentionUpsert(allow, o.conn.WriteOptions(ctx)); err != nil {
		return cli.Failf("Error upserting intention: %w", err)
	}
	if old != nil {
		cli.Warnf(cmd, "replaced an intention that denied traffic from %s to %s", o.gateway, o.service)
	}
	return o.change.Printf("Successfully set up intention for %q -> %q", o.gateway, o.service)
}
