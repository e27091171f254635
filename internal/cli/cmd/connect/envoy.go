package connect

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// envoyOptions are the flags of connect envoy.
type envoyOptions struct {
	f    *cli.Factory
	conn *cli.Conn

	sidecarFor, proxyID string
	nodeName            string
	gateway             gatewayOptions
	meshGateway         bool
	bootstrap           bool
	binary              string
	adminBind           string
	adminLog            string
	grpcAddr            string
	grpcCA, grpcCADir   string
	readyHost           string
	readyPort           int
	prometheus          prometheusOptions
	noCentralConfig     bool
	omitDeprecatedTags  bool
	debug               bool
}

// Environment variables that provide flag defaults.
const (
	sidecarForEnv = "CONNECT_SIDECAR_FOR"
	proxyIDEnv    = "CONNECT_PROXY_ID"
)

func newEnvoyCommand(f *cli.Factory) *cobra.Command {
	o := &envoyOptions{f: f}
	cmd := &cobra.Command{
		Use:   "envoy [options] [-- ENVOY-OPTIONS]",
		Short: "Run Envoy as a sidecar proxy or gateway",
		Long: `Run Envoy as a service's registered sidecar proxy or, with -gateway, as a mesh,
ingress, terminating or API gateway. Envoy receives its configuration and all
updates from the agent, which must have ports.grpc set. Any Envoy version that
implements the v3 API is supported.

With -bootstrap, the command prints the bootstrap configuration instead of
running Envoy. The output contains the ACL token, so keep it secret.

With -gateway -register, the gateway is first registered with the agent. The
gateway stays registered after Envoy exits, unless you set
-deregister-after-critical.

Ingress and API gateways listen on the ports in their config entry. An ingress
gateway serves its readiness endpoint on -address.`,
		Example: `ctl connect envoy -sidecar-for web
ctl connect envoy -sidecar-for web -- --log-level debug
ctl connect envoy -gateway=mesh -register -address 10.0.0.7:8443
ctl connect envoy -sidecar-for web -bootstrap > web.json && envoy -c web.json`,
		RunE: func(cmd *cobra.Command, args []string) error { return o.run(cmd, args) },
	}
	flags := cmd.Flags()
	flags.StringVar(&o.sidecarFor, "sidecar-for", "", "run the sidecar proxy for the service with this `ID`; default $"+sidecarForEnv)
	flags.StringVar(&o.proxyID, "proxy-id", "", "run the registered proxy with this `ID`; default $"+proxyIDEnv)
	flags.StringVar(&o.nodeName, "node-name", "", "with -proxy-id: look up the proxy on this catalog `NODE` instead of at the agent")
	o.gateway.addFlags(cmd)
	flags.BoolVar(&o.meshGateway, "mesh-gateway", false, "deprecated; use -gateway=mesh")
	flags.BoolVar(&o.gateway.register, "register", false, "with -gateway: register the gateway with the agent")
	flags.StringVar(&o.gateway.service, "service", "", "with -gateway -register: service `NAME` of the gateway; default "+
		"mesh-gateway, ingress-gateway and so on")
	flags.BoolVar(&o.bootstrap, "bootstrap", false, "print the bootstrap configuration instead of running Envoy")
	flags.StringVar(&o.binary, "envoy-binary", "", "`PATH` to the Envoy binary; by default, envoy is looked up in $PATH")
	flags.StringVar(&o.adminBind, "admin-bind", "localhost:19000", "`ADDRESS:PORT` for the Envoy admin interface")
	flags.StringVar(&o.adminLog, "admin-access-log-path", os.DevNull, "`FILE` for the access log of the Envoy admin interface")
	flags.StringVar(&o.grpcAddr, "grpc-addr", "", "`ADDRESS:PORT` or unix:// path of the agent's xDS server; prefix "+
		"the address with https:// for TLS; default "+
		"$CONSUL_GRPC_ADDR, then the agent's ports.grpc")
	flags.StringVar(&o.grpcCA, "grpc-ca-file", "", "CA certificate `FILE` for verifying the xDS server; default "+
		"$CONSUL_GRPC_CACERT")
	flags.StringVar(&o.grpcCADir, "grpc-ca-path", "", "`DIR` of CA certificates for verifying the xDS server, instead of "+
		"-grpc-ca-file; default $CONSUL_GRPC_CAPATH")
	flags.StringVar(&o.readyHost, "envoy-ready-bind-address", "", "`ADDRESS` for the /ready endpoint, which returns 200 once "+
		"Envoy is configured; requires -envoy-ready-bind-port")
	flags.IntVar(&o.readyPort, "envoy-ready-bind-port", 0, "`PORT` for the /ready endpoint; requires -envoy-ready-bind-address")
	o.prometheus.addFlags(cmd)
	flags.BoolVar(&o.noCentralConfig, "no-central-config", false, "ignore the bootstrap settings in the proxy's config")
	flags.BoolVar(&o.omitDeprecatedTags, "omit-deprecated-tags", false, "omit the older metric tags, such as consul.service, "+
		"that duplicate consul.destination.*")
	flags.BoolVar(&o.debug, "enable-config-gen-logging", false, "log the steps of generating the configuration to stderr")
	flags.String("envoy-version", "", "ignored, because the configuration is the same for every Envoy `VERSION`")
	flags.Bool("ignore-envoy-compatibility", false, "ignored, because the Envoy version is never checked")
	_ = cmd.MarkFlagDirname("grpc-ca-path")
	_ = cmd.MarkFlagFilename("envoy-binary")
	_ = cmd.MarkFlagFilename("grpc-ca-file")
	o.conn = f.Connect(cmd)
	return cmd
}

func (o *envoyOptions) run(cmd *cobra.Command, args []string) error {
	for value, name := range map[*string]string{
		&o.sidecarFor: sidecarForEnv, &o.proxyID: proxyIDEnv, &o.grpcAddr: "CONSUL_GRPC_ADDR", &o.grpcCA: "CONSUL_GRPC_CACERT", &o.grpcCADir: "CONSUL_GRPC_CAPATH",
	} {
		if *value == "" {
			*value, _ = o.f.LookupEnv(name)
		}
	}
	if err := o.validateFlags(cmd); err != nil {
		return err
	}
	client, err := o.conn.Client()
	if err != nil {
		return err
	}
	b, err := o.buildBootstrapConfig(cmd, client)
	if err != nil {
		return err
	}
	text, err := b.renderJSON()
	if err != nil {
		return err
	}
	if o.bootstrap {
		_, err := fmt.Fprintln(o.f.Streams.Out, strings.TrimSpace(string(text)))
		return err
	}
	binary := o.binary
	if binary == "" {
		if binary, err = exec.LookPath("envoy"); err != nil {
			return cli.Failf("Couldn't find envoy binary: %w. Install Envoy, or specify its path with -envoy-binary", err)
		}
	}
	return execEnvoy(binary, text, args)
}

// validateFlags returns an error if the flags conflict. It also translates -mesh-gateway to -gateway.
func (o *envoyOptions) validateFlags(cmd *cobra.Command) error {
	if o.meshGateway {
		if o.gateway.kind != "" {
			return cli.Usagef(cmd, "-mesh-gateway and -gateway are mutually exclusive")
		}
		o.gateway.kind = "mesh"
	}
	switch {
	case o.nodeName != "" && o.proxyID == "":
		return cli.Usagef(cmd, "-node-name requires -proxy-id")
	case o.nodeName != "" && o.gateway.register:
		return cli.Usagef(cmd, "-register and -node-name are mutually exclusive")
	case o.gateway.kind != "":
	case o.gateway.register:
		return cli.Usagef(cmd, "-register requires -gateway")
	case o.sidecarFor == "" && o.proxyID == "":
		return cli.Failf("No proxy ID specified. One of -proxy-id, -sidecar-for, or -gateway is required")
	}
	return cmp.Or(o.gateway.validateFlags(cmd), o.prometheus.validateFlags(cmd))
}

// registerOrFindProxyID returns the proxy's ID, first registering the gateway if -register is set.
func (o *envoyOptions) registerOrFindProxyID(cmd *cobra.Command, client *api.Client) (string, error) {
	g := &o.gateway
	switch {
	case g.register:
		if err := g.checkAddressIsLocal(); err != nil {
			return "", err
		}
		g.warnIfServersCannotBeExposed(cmd, client)
		r := g.buildRegistration(o.proxyID)
		if r.Kind != api.ServiceKindAPIGateway { // it has no port that is always open
			r.Check = g.newTCPCheck(r)
		}
		if err := client.Agent().ServiceRegisterOpts(r, api.ServiceRegisterOpts{}.WithContext(cmd.Context())); err != nil {
			return "", cli.Failf("Error registering the gateway: %w", err)
		}
		return r.ID, nil
	case o.proxyID != "":
		return o.proxyID, nil
	case o.sidecarFor != "":
		return findSidecarID(client, o.sidecarFor)
	default:
		return g.findRegisteredID(client)
	}
}

// buildBootstrapConfig collects and validates the inputs of the proxy's bootstrap configuration.
func (o *envoyOptions) buildBootstrapConfig(cmd *cobra.Command, client *api.Client) (*bootstrapConfig, error) {
	log := slog.New(slog.DiscardHandler)
	if o.debug {
		log = slog.New(slog.NewTextHandler(o.f.Streams.Err, &slog.HandlerOptions{Level: slog.LevelDebug}))
	}
	id, err := o.registerOrFindProxyID(cmd, client)
	if err != nil {
		return nil, err
	}
	log.Debug("reading proxy registration", "proxy", id)
	service, err := fetchProxy(client, o.nodeName, id, o.conn.QueryOptions(cmd.Context()))
	if err != nil {
		return nil, err
	}
	b := &bootstrapConfig{
		id:                 id,
		cluster:            o.envoyClusterName(service),
		service:            cmp.Or(service.Proxy.DestinationServiceName, service.Service),
		nodeName:           o.nodeName,
		datacenter:         service.Datacenter,
		token:              o.conn.Token(),
		adminLog:           cmp.Or(o.adminLog, os.DevNull),
		readyAddr:          o.readinessAddress(cmd),
		prometheus:         o.prometheus,
		omitDeprecatedTags: o.omitDeprecatedTags,
		lookupEnv:          o.f.LookupEnv,
	}
	if !o.noCentralConfig {
		b.settings = service.Proxy.Config
	}
	if b.stringSetting(telemetryCollectorKey) != "" {
		cli.Warnf(cmd, "%s is not supported and was ignored", telemetryCollectorKey)
	}
	if b.adminHost, b.adminPort, err = resolveToIPAndPort(o.adminBind); err != nil {
		return nil, cli.Failf("-admin-bind: %w", err)
	}
	log.Debug("determining xDS address", "flag", o.grpcAddr)
	if err := o.configureXDSConnection(cmd, b, client); err != nil {
		return nil, err
	}
	log.Debug("generating bootstrap configuration", "service", b.service, "xds_tls", b.caPEM != "")
	return b, b.validate()
}

// envoyClusterName returns the name of the cluster that Envoy itself belongs to, which appears in metrics and traces.
func (o *envoyOptions) envoyClusterName(proxy *api.AgentService) string {
	switch g := &o.gateway; {
	case proxy.Kind == api.ServiceKindConnectProxy:
		return proxy.Proxy.DestinationServiceName
	case g.kind == "":
		return cmp.Or(o.sidecarFor, proxy.ID)
	case o.proxyID == "":
		return proxy.Service
	default:
		return cmp.Or(g.service, string(gatewayKinds[g.kind]))
	}
}

// readinessAddress returns the address of the readiness endpoint, or "". An ingress gateway always has one for its
// health check, because traffic arrives on other ports.
func (o *envoyOptions) readinessAddress(cmd *cobra.Command) string {
	if o.readyHost != "" && o.readyPort != 0 {
		return net.JoinHostPort(o.readyHost, strconv.Itoa(o.readyPort))
	}
	if o.readyHost != "" || o.readyPort != 0 {
		cli.Warnf(cmd, "-envoy-ready-bind-address and -envoy-ready-bind-port have no effect unless both are set")
	}
	if o.gateway.kind == "ingress" {
		return o.gateway.dialAddress()
	}
	return ""
}

// readCACerts returns the contents of file or, if that is "", of all files in dir. Both may be "".
func readCACerts(file, dir string) (string, error) {
	var files []string
	switch {
	case file != "":
		files = []string{file}
	case dir != "":
		entries, err := os.ReadDir(dir)
		if err != nil {
			return "", err
		}
		for _, e := range entries {
			path := filepath.Join(dir, e.Name())
			if info, err := os.Stat(path); err == nil && !info.IsDir() {
				files = append(files, path)
			}
		}
	}
	var all []byte
	for _, name := range files {
		text, err := os.ReadFile(name)
		if err != nil {
			return "", err
		}
		if len(all) > 0 && all[len(all)-1] != '\n' {
			all = append(all, '\n')
		}
		all = append(all, text...)
	}
	return string(all), nil
}

// configureXDSConnection sets the agent's xDS address in b and, for TLS, how Envoy verifies the agent's certificate.
func (o *envoyOptions) configureXDSConnection(cmd *cobra.Command, b *bootstrapConfig, client *api.Client) error {
	explained, err := o.conn.Explain()
	if err != nil {
		return err
	}
	settings := map[string]string{}
	for _, s := range explained {
		settings[s.Setting] = s.Value
	}
	// The HTTPS and gRPC ports usually have the same CA.
	caPEM, err := readCACerts(cmp.Or(o.grpcCA, settings["ca-file"]), cmp.Or(o.grpcCADir, settings["ca-path"]))
	if err != nil {
		return cli.Failf("Error reading the CA certificates for xDS: %w", err)
	}
	address := o.grpcAddr
	if address == "" {
		if address, err = o.discoverXDSAddress(cmd, client, caPEM != ""); err != nil {
			return err
		}
	}
	haveGRPCCA := o.grpcCA != "" || o.grpcCADir != ""
	address, useTLS := strings.CutPrefix(address, "https://")
	if path, ok := strings.CutPrefix(address, "unix://"); ok {
		b.agentSocket, useTLS = path, haveGRPCCA
	} else if b.agentHost, b.agentPort, err = resolveToIPAndPort(strings.TrimPrefix(address, "http://")); err != nil {
		return cli.Failf("-grpc-addr: %w", err)
	}
	if !useTLS {
		if haveGRPCCA {
			cli.Warnf(cmd, "Envoy connects to %s without TLS; to use the gRPC CA, set -grpc-addr to an https:// address", address)
		}
		return nil
	}
	b.caPEM, b.agentServerName = caPEM, settings["tls-server-name"]
	b.clientCert, b.clientKey = settings["client-cert"], settings["client-key"]
	if b.caPEM != "" {
		return nil
	}
	// Without a CA, Envoy would send the token to an unverified agent. The mesh CA also signs service certificates, so
	// require an agent's SPIFFE ID.
	roots, _, err := client.Agent().ConnectCARoots(nil)
	if err != nil {
		return cli.Failf("Error reading the CA roots from the agent: %w", err)
	}
	b.agentSPIFFEPrefix = "spiffe://" + roots.TrustDomain + "/agent/"
	for _, r := range roots.Roots {
		b.caPEM += strings.TrimSpace(r.RootCertPEM) + "\n"
	}
	if b.caPEM == "" {
		return cli.FailKindf(failure.Unavailable, "the mesh CA has no root certificate yet; try again, or set -grpc-ca-file")
	}
	return nil
}

// defaultGRPCPort is assumed if the agent does not report a gRPC port.
const defaultGRPCPort = "8502"

// discoverXDSAddress returns the agent's xDS address in the form of -grpc-addr. It prefers the plaintext port unless a
// CA is configured.
func (o *envoyOptions) discoverXDSAddress(cmd *cobra.Command, client *api.Client, haveCA bool) (string, error) {
	host := localAgentHost(o.conn.Address())
	fallback := net.JoinHostPort(host, defaultGRPCPort)
	self, err := client.Agent().Self()
	if statusErr, ok := errors.AsType[api.StatusError](err); ok && statusErr.Code == http.StatusForbidden {
		cli.Warnf(cmd, "assuming xDS address %s; set -grpc-addr, or grant the token agent:read to discover the port", fallback)
		return fallback, nil
	}
	if err != nil {
		return "", cli.Failf("Error reading the agent's ports: %w", err)
	}
	ports, ok := self["xDS"]["Ports"].(map[string]any)
	if !ok {
		ports = map[string]any{"Plaintext": self["xDS"]["Port"]}
	}
	plain, _ := ports["Plaintext"].(float64)
	encrypted, _ := ports["TLS"].(float64)
	switch {
	case encrypted > 0 && (haveCA || plain <= 0):
		return "https://" + net.JoinHostPort(host, strconv.Itoa(int(encrypted))), nil
	case plain > 0:
		return net.JoinHostPort(host, strconv.Itoa(int(plain))), nil
	}
	cli.Warnf(cmd, "assuming xDS address %s, but the agent's xDS server is disabled; set ports.grpc and restart the agent", fallback)
	return fallback, nil
}

// localAgentHost returns the host in an agent's HTTP address if it is a loopback address, and otherwise 127.0.0.1.
func localAgentHost(address string) string {
	_, address = splitSchemeAndHost(address)
	if a, err := netip.ParseAddrPort(address); err == nil && a.Addr().IsLoopback() {
		return a.Addr().String()
	}
	return "127.0.0.1"
}

func splitSchemeAndHost(address string) (scheme, rest string) {
	scheme, rest, ok := strings.Cut(address, "://")
	if !ok {
		return "", address
	}
	rest, _, _ = strings.Cut(rest, "/")
	return scheme, rest
}

// resolveToIPAndPort splits an address and resolves its host, because Envoy needs an IP address here.
func resolveToIPAndPort(address string) (ip string, port int, err error) {
	host, port, err := parseListenAddress(address)
	if err != nil {
		return "", 0, err
	}
	if host == "" || strings.EqualFold(host, "localhost") {
		return "127.0.0.1", port, nil
	}
	if net.ParseIP(host) != nil {
		return host, port, nil
	}
	all, err := net.LookupIP(host)
	if err != nil {
		return "", 0, err
	}
	if len(all) == 0 {
		return "", 0, errors.New(host + " does not resolve to an IP address")
	}
	if i := slices.IndexFunc(all, func(ip net.IP) bool { return ip.To4() != nil }); i >= 0 {
		return all[i].String(), port, nil
	}
	return all[0].String(), port, nil
}
