package connect

import (
	"cmp"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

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
	deregisterAfter     time.Duration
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
	flags.BoolVar(&g.exposeServers, "expose-servers", false, "with -gateway=mesh -register: route WAN federation "+
		"through this gateway (not supported by ctl servers)")
	flags.DurationVar(&g.deregisterAfter, "deregister-after-critical", 0, "with -gateway -register: deregister the gateway once its "+
		"health check has been critical for `DURATION`, such as 6h; minimum 1m")
	_ = cmd.RegisterFlagCompletionFunc("gateway", cobra.FixedCompletions(slices.Sorted(maps.Keys(gatewayKinds)), cobra.ShellCompDirectiveNoFileComp))
}

// validateFlags returns an error if the flags conflict.
func (g *gatewayOptions) validateFlags(cmd *cobra.Command) error {
	kind, known := gatewayKinds[g.kind]
	switch {
	case g.kind == "" && (g.address != "" || g.wanAddress != "" || len(g.bindAddresses) > 0 || g.exposeServers || g.deregisterAfter != 0):
		return cli.Usagef(cmd, "-address, -wan-address, -bind-address, -expose-servers and -deregister-after-critical require -gateway")
	case g.kind == "":
		return nil
	case cmd.Flags().Changed("sidecar-for"):
		return cli.Usagef(cmd, "-gateway and -sidecar-for are mutually exclusive")
	case !known:
		return cli.Usagef(cmd, "invalid -gateway %q: must be mesh, ingress, terminating or api", g.kind)
	case !g.register && (g.service != "" || g.wanAddress != "" || len(g.bindAddresses) > 0 || g.exposeServers || g.deregisterAfter != 0):
		return cli.Usagef(cmd, "-service, -wan-address, -bind-address, -expose-servers and -deregister-after-critical require "+
			"-register; without it, these settings come from the existing registration")
	case g.exposeServers && kind != api.ServiceKindMeshGateway:
		return cli.Usagef(cmd, "-expose-servers requires -gateway=mesh")
	case len(g.bindAddresses) > 0 && g.usesConfigEntryPorts():
		return cli.Usagef(cmd, "-bind-address requires -gateway=mesh or -gateway=terminating; other gateways listen on the "+
			"ports in their config entry")
	}
	return nil
}

// usesConfigEntryPorts reports whether the gateway's ports come from a config entry rather than its registration.
func (g *gatewayOptions) usesConfigEntryPorts() bool { return g.kind == "ingress" || g.kind == "api" }

// buildRegistration returns the gateway's registration, without a check.
func (g *gatewayOptions) buildRegistration(id string) (*api.AgentServiceRegistration, error) {
	kind := gatewayKinds[g.kind]
	r := &api.AgentServiceRegistration{Kind: kind, Name: cmp.Or(g.service, string(kind)), Port: defaultGatewayPort}
	r.ID = cmp.Or(id, r.Name)
	var err error
	if g.address != "" {
		if r.Address, r.Port, err = expandAddressTemplate(g.address); err != nil {
			return nil, cli.Failf("-address %s: %w", g.address, err)
		}
	}
	if g.wanAddress != "" {
		host, port, err := expandAddressTemplate(g.wanAddress)
		if err != nil {
			return nil, cli.Failf("-wan-address %s: %w", g.wanAddress, err)
		}
		if host == "" {
			return nil, cli.Failf("-wan-address %s: specify an address that other datacenters can reach", g.wanAddress)
		}
		r.TaggedAddresses = map[string]api.ServiceAddress{"wan": {Address: host, Port: port}}
	}
	if len(g.bindAddresses) > 0 {
		binds := map[string]api.ServiceAddress{}
		for _, text := range g.bindAddresses {
			name, address, ok := strings.Cut(text, "=")
			if !ok || name == "" {
				return nil, cli.Failf("-bind-address %s: expected NAME=ADDRESS:PORT", text)
			}
			host, port, err := expandAddressTemplate(address)
			if err != nil {
				return nil, cli.Failf("-bind-address %s: %w", text, err)
			}
			binds[name] = api.ServiceAddress{Address: host, Port: port}
		}
		r.Proxy = &api.AgentServiceConnectProxyConfig{Config: map[string]any{
			"envoy_gateway_no_default_bind": true, "envoy_gateway_bind_addresses": binds,
		}}
	}
	if g.exposeServers {
		r.Meta = map[string]string{"consul-wan-federation": "1"}
	}
	return r, nil
}

// checkExposeServersSupport returns an error if the agent does not support one of the flags.
func (g *gatewayOptions) checkExposeServersSupport(client *api.Client) error {
	if !g.exposeServers {
		return nil
	}
	self, err := client.Agent().Self()
	if err != nil {
		return cli.Failf("Error checking whether the agent supports -expose-servers: %w", err)
	}
	if self["Config"]["CtlVersion"] != nil {
		return cli.FailKindf(failure.Unsupported, "-expose-servers: WAN federation through mesh gateways requires Consul "+
			"servers. Connect the ctl servers to each other directly, or run separate clusters with cluster peering")
	}
	return nil
}

// expandAddressTemplate expands a go-sockaddr template and splits the result. The host or the port may be omitted.
func expandAddressTemplate(text string) (host string, port int, err error) {
	if text, err = netutil.ExpandTemplate(netutil.SystemHost{}, text); err != nil {
		return "", 0, err
	}
	if _, err := netip.ParseAddr(text); err == nil {
		return text, defaultGatewayPort, nil
	}
	return parseListenAddress(text)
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

// readinessAddress returns the address of an ingress or API gateway's readiness endpoint, or "". The gateway's check
// uses it, because traffic arrives on other ports.
func (g *gatewayOptions) readinessAddress() (string, error) {
	if !g.usesConfigEntryPorts() || !g.register && g.address == "" {
		return "", nil
	}
	r, err := g.buildRegistration("")
	if err != nil {
		return "", err
	}
	return net.JoinHostPort(r.Address, strconv.Itoa(r.Port)), nil
}

// formatDeregisterAfter formats -deregister-after-critical for the agent API, or returns "" if it is unset.
func (g *gatewayOptions) formatDeregisterAfter() string {
	if g.deregisterAfter == 0 {
		return ""
	}
	return g.deregisterAfter.String()
}

// newTCPCheck returns a check of the gateway's port, for gateways whose process the agent cannot monitor.
func (g *gatewayOptions) newTCPCheck(r *api.AgentServiceRegistration) *api.AgentServiceCheck {
	return &api.AgentServiceCheck{
		Name:                           string(r.Kind) + " listening",
		TCP:                            net.JoinHostPort(cmp.Or(r.Address, "127.0.0.1"), strconv.Itoa(r.Port)),
		Interval:                       "10s",
		DeregisterCriticalServiceAfter: g.formatDeregisterAfter(),
	}
}
