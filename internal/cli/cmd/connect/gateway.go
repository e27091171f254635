package connect

import (
	"cmp"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/netutil"
)

// gatewayOptions holds the flags that select a gateway and register it with the agent.
type gatewayOptions struct {
	kind string
	// service and register come from flags that mean something else for sidecars.
	service  string
	register bool

	address, wanAddress string
	bindAddresses       []string
	exposeServers       bool
	deregisterAfter     string

	// validateFlags parses the addresses into these fields.
	lan, wan api.ServiceAddress
	binds    map[string]api.ServiceAddress
}

// gatewayKinds are the values of -gateway.
var gatewayKinds = map[string]api.ServiceKind{
	"mesh":        api.ServiceKindMeshGateway,
	"ingress":     api.ServiceKindIngressGateway,
	"terminating": api.ServiceKindTerminatingGateway,
	"api":         api.ServiceKindAPIGateway,
}

// defaultGatewayPort is used for gateways registered without a port. Source: Consul 1.16.
const defaultGatewayPort = 8443

func (g *gatewayOptions) addFlags(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&g.kind, "gateway", "", "run a gateway of this `KIND`: mesh, ingress, terminating or api")
	flags.StringVar(&g.address, "address", "", "with -gateway -register: `ADDRESS:PORT` to advertise for the gateway; accepts "+
		"a go-sockaddr template")
	flags.StringVar(&g.wanAddress, "wan-address", "", "with -gateway -register: `ADDRESS:PORT` to advertise to other datacenters")
	flags.StringArrayVar(&g.bindAddresses, "bind-address", nil, "with -gateway -register: listen on `NAME=ADDRESS:PORT` "+
		"instead of -address; can be repeated")
	flags.BoolVar(&g.exposeServers, "expose-servers", false, "with -gateway=mesh -register: mark the gateway for WAN "+
		"federation; has no effect with ctl servers")
	flags.StringVar(&g.deregisterAfter, "deregister-after-critical", "", "with -gateway -register: deregister the gateway once its "+
		"health check has been critical for `DURATION`, such as 6h; minimum 1m")
	_ = cmd.RegisterFlagCompletionFunc("gateway", cobra.FixedCompletions(slices.Sorted(maps.Keys(gatewayKinds)), cobra.ShellCompDirectiveNoFileComp))
}

// validateFlags parses the addresses, and returns an error if one is invalid or the flags conflict. Flags that do not
// apply are ignored, because schedulers such as Nomad pass -address to every proxy.
func (g *gatewayOptions) validateFlags(cmd *cobra.Command) (err error) {
	_, known := gatewayKinds[g.kind]
	switch {
	case g.kind != "" && !known:
		return cli.Usagef(cmd, "invalid -gateway %q: must be mesh, ingress, terminating or api", g.kind)
	case g.exposeServers && (g.kind != "mesh" || !g.register):
		return cli.Usagef(cmd, "-expose-servers requires -gateway=mesh and -register")
	}
	if g.lan, err = parseGatewayAddress(g.address); err != nil {
		return cli.Failf("-address %s: %w", g.address, err)
	}
	if g.wan, err = parseGatewayAddress(g.wanAddress); err != nil {
		return cli.Failf("-wan-address %s: %w", g.wanAddress, err)
	}
	g.binds = map[string]api.ServiceAddress{}
	for _, text := range g.bindAddresses {
		name, address, ok := strings.Cut(text, "=")
		if !ok {
			return cli.Failf("-bind-address %s: expected NAME=ADDRESS:PORT", text)
		}
		if g.binds[name], err = parseGatewayAddress(address); err != nil {
			return cli.Failf("-bind-address %s: %w", text, err)
		}
	}
	return nil
}

// parseGatewayAddress expands a go-sockaddr template and splits the result. The host or the port may be omitted.
func parseGatewayAddress(text string) (a api.ServiceAddress, err error) {
	if text, err = netutil.ExpandTemplate(netutil.SystemHost{}, text); err != nil {
		return a, err
	}
	if _, err := netip.ParseAddr(text); err == nil || text == "" {
		return api.ServiceAddress{Address: text, Port: defaultGatewayPort}, nil
	}
	if a.Address, a.Port, err = parseListenAddress(text); a == (api.ServiceAddress{}) {
		a.Port = defaultGatewayPort
	}
	return a, err
}

// checkAddressIsLocal returns an error if the gateway would listen on -address, but this host does not have it.
func (g *gatewayOptions) checkAddressIsLocal() error {
	if g.lan.Address == "" || len(g.binds) > 0 {
		return nil
	}
	if ip, err := netip.ParseAddr(g.lan.Address); err == nil && !ip.IsUnspecified() {
		if socket, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(netip.AddrPortFrom(ip, 0))); err == nil {
			return socket.Close()
		}
	}
	return cli.Failf("-address %s is not an IP address of this host; use a local address, or set -bind-address", g.address)
}

// buildRegistration returns the gateway's registration, without a check.
func (g *gatewayOptions) buildRegistration(id string) *api.AgentServiceRegistration {
	kind := gatewayKinds[g.kind]
	name := cmp.Or(g.service, string(kind))
	r := &api.AgentServiceRegistration{
		Kind:            kind,
		ID:              cmp.Or(id, name),
		Name:            name,
		Address:         g.lan.Address,
		Port:            g.lan.Port,
		TaggedAddresses: map[string]api.ServiceAddress{},
	}
	for tag, a := range map[string]api.ServiceAddress{"lan": g.lan, "wan": g.wan} {
		if a.Address != "" {
			r.TaggedAddresses[tag] = a
		}
	}
	if len(g.binds) > 0 {
		r.Proxy = &api.AgentServiceConnectProxyConfig{Config: map[string]any{
			"envoy_gateway_no_default_bind": true, "envoy_gateway_bind_addresses": g.binds,
		}}
	}
	if g.exposeServers {
		r.Meta = map[string]string{"consul-wan-federation": "1"}
	}
	return r
}

// warnIfServersCannotBeExposed warns about -expose-servers, unless the agent is known to be Consul.
func (g *gatewayOptions) warnIfServersCannotBeExposed(cmd *cobra.Command, client *api.Client) {
	if !g.exposeServers {
		return
	}
	if self, err := client.Agent().Self(); err != nil || self["Config"]["CtlVersion"] != nil {
		cli.Warnf(cmd, "-expose-servers has no effect with ctl servers; connect the servers directly, or use cluster peering")
	}
}

// findRegisteredID returns the ID of the one gateway of this kind that is registered with the agent.
func (g *gatewayOptions) findRegisteredID(client *api.Client) (string, error) {
	all, err := client.Agent().Services()
	if err != nil {
		return "", cli.Failf("Error looking up the gateway: %w", err)
	}
	var ids []string
	for id, s := range all {
		if s.Kind == gatewayKinds[g.kind] {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	switch len(ids) {
	case 0:
		return "", cli.FailKindf(failure.NotFound, "No %s is registered with this agent, or the token is not allowed to read "+
			"it. Use -register to register one", gatewayKinds[g.kind])
	case 1:
		return ids[0], nil
	default:
		return "", cli.Failf("More than one %s is registered with this agent. Start the proxy with -proxy-id and one of the following IDs: %s", gatewayKinds[g.kind], strings.Join(ids, ", "))
	}
}

// dialAddress returns the address at which the agent reaches the gateway.
func (g *gatewayOptions) dialAddress() string {
	return net.JoinHostPort(cmp.Or(g.lan.Address, "127.0.0.1"), strconv.Itoa(g.lan.Port))
}

// newTCPCheck returns a check of the gateway's port, for gateways whose process the agent cannot monitor.
func (g *gatewayOptions) newTCPCheck(r *api.AgentServiceRegistration) *api.AgentServiceCheck {
	return &api.AgentServiceCheck{
		Name:                           string(r.Kind) + " listening",
		TCP:                            g.dialAddress(),
		Interval:                       "10s",
		DeregisterCriticalServiceAfter: g.deregisterAfter,
	}
}
