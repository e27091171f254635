package connect

import (
	"cmp"
	"maps"
	"net"
	"slices"
	"strconv"

	"github.com/hashicorp/consul/api"
	"github.com/hashicorp/consul/sdk/iptables"
	"github.com/spf13/cobra"

	"github.com/ctl-sh/ctl/internal/cli"
)

// redirectOptions are the flags of connect redirect-traffic.
type redirectOptions struct {
	conn   *cli.Conn
	change *cli.Change

	proxyID, nodeName string
	rules             iptables.Config
}

func newRedirectTrafficCommand(f *cli.Factory) *cobra.Command {
	o := &redirectOptions{}
	cmd := &cobra.Command{
		Use:   "redirect-traffic [options]",
		Short: "Redirect TCP traffic to a transparent proxy",
		Long: `Add iptables rules that redirect all inbound and outbound IPv4 TCP connections
in a network namespace to a sidecar proxy in transparent mode. Connections from
the proxy's user and connections to 127.0.0.1 are not redirected.

With -proxy-id, the ports come from the proxy's registration, and the ports for
its metrics, exposed paths and exposed checks stay reachable.

The command requires Linux, iptables and root. It fails if the rules already
exist. Exclude ports such as SSH before you run it on a host.`,
		Example: `ctl connect redirect-traffic -proxy-uid 1234 -proxy-id web-sidecar-proxy`,
		Args:    cli.IgnoreArguments,
		RunE:    func(cmd *cobra.Command, _ []string) error { return o.run(cmd) },
	}
	flags, r := cmd.Flags(), &o.rules
	flags.StringVar(&r.ProxyUserID, "proxy-uid", "", "user `ID` that the proxy runs as (required)")
	flags.StringVar(&o.proxyID, "proxy-id", "", "read the ports from the registered proxy with this `ID`")
	flags.StringVar(&o.nodeName, "node-name", "", "with -proxy-id: look up the proxy on this catalog `NODE` instead of at the agent")
	flags.IntVar(&r.ProxyInboundPort, "proxy-inbound-port", 0, "`PORT` of the proxy's inbound listener, instead of -proxy-id")
	flags.IntVar(&r.ProxyOutboundPort, "proxy-outbound-port", iptables.DefaultTProxyOutboundPort,
		"`PORT` of the proxy's outbound listener, instead of -proxy-id")
	flags.StringArrayVar(&r.ExcludeInboundPorts, "exclude-inbound-port", nil, "do not redirect inbound connections to this `PORT`; can be repeated")
	flags.StringArrayVar(&r.ExcludeOutboundPorts, "exclude-outbound-port", nil, "do not redirect outbound connections to this `PORT`; can be repeated")
	flags.StringArrayVar(&r.ExcludeOutboundCIDRs, "exclude-outbound-cidr", nil, "do not redirect outbound connections to this `CIDR`; can be repeated")
	flags.StringArrayVar(&r.ExcludeUIDs, "exclude-uid", nil, "do not redirect connections from this user `ID`; can be repeated")
	flags.StringVar(&r.ConsulDNSIP, "consul-dns-ip", "", "redirect DNS queries to the agent at this IP `ADDRESS`")
	flags.IntVar(&r.ConsulDNSPort, "consul-dns-port", 0, "redirect DNS queries for -consul-dns-ip (default 127.0.0.1) to this `PORT`")
	flags.StringVar(&r.NetNS, "netns", "", "`PATH` of the network namespace to change, such as /run/netns/web; requires nsenter")
	o.conn = f.Connect(cmd)
	o.change = f.FileChange(cmd)
	return cmd
}

func (o *redirectOptions) run(cmd *cobra.Command) error {
	r := &o.rules
	switch {
	case r.ProxyUserID == "":
		return cli.Usagef(cmd, "-proxy-uid is required")
	case o.proxyID == "" && r.ProxyInboundPort == 0:
		return cli.Usagef(cmd, "either -proxy-id or -proxy-inbound-port is required")
	case o.proxyID != "" && (r.ProxyInboundPort != 0 || r.ProxyOutboundPort != iptables.DefaultTProxyOutboundPort):
		return cli.Usagef(cmd, "-proxy-inbound-port and -proxy-outbound-port cannot be used with -proxy-id")
	case o.proxyID != "":
		if err := o.readProxyPorts(cmd); err != nil {
			return err
		}
	}
	ok, err := o.change.Begin("redirect inbound traffic to port %d and outbound traffic to port %d, excluding inbound ports %v",
		r.ProxyInboundPort, r.ProxyOutboundPort, r.ExcludeInboundPorts)
	if !ok || err != nil {
		return err
	}
	if err := iptables.Setup(*r, false); err != nil {
		return cli.Failf("Error setting up traffic redirection rules: %w", err)
	}
	return o.change.Printf("Successfully applied traffic redirection rules")
}

// readProxyPorts sets the ports in o.rules from the proxy's registration, and excludes the proxy's other listeners.
func (o *redirectOptions) readProxyPorts(cmd *cobra.Command) error {
	client, err := o.conn.Client()
	if err != nil {
		return err
	}
	service, err := fetchProxy(client, o.nodeName, o.proxyID, o.conn.QueryOptions(cmd.Context()))
	if err != nil {
		return err
	}
	r, proxy := &o.rules, service.Proxy
	setting := func(name string) string {
		text, _ := scalarToString(lookupSetting(proxy.Config, name))
		return text
	}
	port, err := strconv.Atoi(cmp.Or(setting("bind_port"), "0"))
	if err != nil {
		return cli.Failf("bind_port for proxy %s: %w", o.proxyID, err)
	}
	r.ProxyInboundPort = cmp.Or(port, service.Port)
	if t := proxy.TransparentProxy; t != nil {
		r.ProxyOutboundPort = cmp.Or(t.OutboundListenerPort, r.ProxyOutboundPort)
	}
	for _, name := range []string{prometheusAddrKey, statsAddrKey} {
		if addr := setting(name); addr != "" {
			_, port, err := net.SplitHostPort(addr)
			if err != nil {
				return cli.Failf("%s for proxy %s: %w", name, o.proxyID, err)
			}
			r.ExcludeInboundPorts = append(r.ExcludeInboundPorts, port)
		}
	}
	for _, p := range proxy.Expose.Paths {
		if p.ListenerPort != 0 {
			r.ExcludeInboundPorts = append(r.ExcludeInboundPorts, strconv.Itoa(p.ListenerPort))
		}
	}
	if !proxy.Expose.Checks || o.nodeName != "" { // the catalog does not have the ports of exposed checks
		return nil
	}
	return o.excludeExposedChecks(client, proxy.DestinationServiceName)
}

// excludeExposedChecks excludes the ports on which proxies expose a service's health checks.
func (o *redirectOptions) excludeExposedChecks(client *api.Client, service string) error {
	checks, err := client.Agent().Checks()
	if err != nil {
		return cli.Failf("Error reading the exposed checks: %w", err)
	}
	for _, id := range slices.Sorted(maps.Keys(checks)) {
		if c := checks[id]; c.ServiceName == service && c.ExposedPort != 0 {
			o.rules.ExcludeInboundPorts = append(o.rules.ExcludeInboundPorts, strconv.Itoa(c.ExposedPort))
		}
	}
	return nil
}
