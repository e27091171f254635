package connect

import (
	"encoding/pem"
	"errors"
	"fmt"
	"net"
	"net/http"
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
	gateway             gatewayOptions
	bootstrap           bool
	binary              string
	adminBind           string
	adminLog            string
	grpcAddr            string
	grpcCA, grpcCADir   string
	readyHost           string
	readyPort           int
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

Ingress and API gateways listen on the ports in their config entry. They use
-address only for readiness checks.`,
		Example: `ctl connect envoy -sidecar-for web
ctl connect envoy -sidecar-for web -- --log-level debug
ctl connect envoy -gateway=mesh -register -address 10.0.0.7:8443
ctl connect envoy -sidecar-for web -bootstrap > web.json && envoy -c web.json`,
		RunE: func(cmd *cobra.Command, args []string) error { return o.run(cmd, args) },
	}
	flags := cmd.Flags()
	flags.StringVar(&o.sidecarFor, "sidecar-for", "", "run the sidecar proxy for the service with this `ID`; default $"+sidecarForEnv)
	flags.StringVar(&o.proxyID, "proxy-id", "", "run the registered proxy with this `ID`; default $"+proxyIDEnv)
	o.gateway.addFlags(cmd)
	flags.BoolVar(&o.gateway.register, "register", false, "with -gateway: register the gateway with the agent")
	flags.StringVar(&o.gateway.service, "service", "", "with -gateway -register: service `NAME` of the gateway; default "+
		"mesh-gateway, ingress-gateway and so on")
	flags.BoolVar(&o.bootstrap, "bootstrap", false, "print the bootstrap configuration instead of running Envoy")
	flags.StringVar(&o.binary, "envoy-binary", "", "`PATH` to the Envoy binary; by default, envoy is looked up in $PATH")
	flags.StringVar(&o.adminBind, "admin-bind", "localhost:19000", "`ADDRESS:PORT` for the Envoy admin interface")
	flags.StringVar(&o.adminLog, "admin-access-log-path", os.DevNull, "`FILE` for the access log of the Envoy admin interface")
	flags.StringVar(&o.grpcAddr, "grpc-addr", "", "`ADDRESS:PORT` or unix:// path of the agent's xDS server; default "+
		"$CONSUL_GRPC_ADDR, then the agent's ports.grpc")
	flags.StringVar(&o.grpcCA, "grpc-ca-file", "", "CA certificate `FILE` for verifying the xDS server; enables TLS; default "+
		"$CONSUL_GRPC_CACERT")
	flags.StringVar(&o.grpcCADir, "grpc-ca-path", "", "`DIR` of CA certificates for verifying the xDS server, instead of "+
		"-grpc-ca-file; default $CONSUL_GRPC_CAPATH")
	flags.StringVar(&o.readyHost, "envoy-ready-bind-address", "", "`ADDRESS` for the /ready endpoint, which returns 200 once "+
		"Envoy is configured; default 127.0.0.1 if the port is set")
	flags.IntVar(&o.readyPort, "envoy-ready-bind-port", 0, "`PORT` for the /ready endpoint; 0 disables it")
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
	switch {
	case o.gateway.kind != "":
	case o.gateway.register || o.gateway.service != "":
		return cli.Usagef(cmd, "-register and -service require -gateway")
	case o.sidecarFor == "" && o.proxyID == "":
		return cli.Failf("No proxy ID specified. One of -proxy-id, -sidecar-for, or -gateway is required")
	}
	if err := o.gateway.validateFlags(cmd); err != nil {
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

// registerOrFindProxyID returns the proxy's ID, first registering the gateway if -register is set.
func (o *envoyOptions) registerOrFindProxyID(cmd *cobra.Command, client *api.Client) (string, error) {
	g := &o.gateway
	switch {
	case g.register:
		if err := g.checkExposeServersSupport(client); err != nil {
			return "", err
		}
		r, err := g.buildRegistration(o.proxyID)
		if err != nil {
			return "", err
		}
		r.Check = g.newTCPCheck(r)
		if err := client.Agent().ServiceRegisterOpts(r, api.ServiceRegisterOpts{}.WithContext(cmd.Context())); err != nil {
			return "", cli.Failf("Error registering the gateway: %w", err)
		}
		return r.ID, nil
	case o.proxyID != "":
		return o.proxyID, nil
	case g.kind != "":
		return g.findRegisteredID(client)
	default:
		return findSidecarID(client, o.sidecarFor)
	}
}

// buildBootstrapConfig collects and validates the inputs of the proxy's bootstrap configuration.
func (o *envoyOptions) buildBootstrapConfig(cmd *cobra.Command, client *api.Client) (*bootstrapConfig, error) {
	id, err := o.registerOrFindProxyID(cmd, client)
	if err != nil {
		return nil, err
	}
	service, _, err := client.Agent().Service(id, o.conn.QueryOptions(cmd.Context()))
	if err != nil {
		return nil, cli.Failf("failed fetch proxy config from local agent: %w", err)
	}
	b := &bootstrapConfig{
		id: id, service: service.Service, datacenter: service.Datacenter, token: o.conn.Token(), adminLog: o.adminLog, lookupEnv: o.f.LookupEnv,
	}
	if service.Proxy != nil {
		b.settings = service.Proxy.Config
	}
	switch service.Kind {
	case api.ServiceKindMeshGateway, api.ServiceKindIngressGateway, api.ServiceKindTerminatingGateway, api.ServiceKindAPIGateway:
	case api.ServiceKindConnectProxy:
		b.service = service.Proxy.DestinationServiceName
	default:
		return nil, cli.FailKindf(failure.Invalid, "%s is not a sidecar proxy or a gateway", id)
	}
	switch {
	case o.readyPort != 0:
		b.readyAddr = net.JoinHostPort(o.readyHost, strconv.Itoa(o.readyPort))
		if _, _, err := resolveToIPAndPort(b.readyAddr); err != nil {
			return nil, cli.Failf("-envoy-ready-bind-address, -envoy-ready-bind-port: %w", err)
		}
	case o.readyHost != "":
		return nil, cli.Failf("-envoy-ready-bind-address requires -envoy-ready-bind-port")
	default:
		if b.readyAddr, err = o.gateway.readinessAddress(); err != nil {
			return nil, err
		}
	}
	if b.adminHost, b.adminPort, err = resolveToIPAndPort(o.adminBind); err != nil {
		return nil, cli.Failf("-admin-bind: %w", err)
	}
	if err := o.configureXDSConnection(b, client); err != nil {
		return nil, err
	}
	return b, b.validate()
}

// readGRPCCACerts returns the PEM certificates from -grpc-ca-file or -grpc-ca-path.
func (o *envoyOptions) readGRPCCACerts() (string, error) {
	files := []string{o.grpcCA}
	flag := "-grpc-ca-file"
	if o.grpcCA == "" && o.grpcCADir != "" {
		flag = "-grpc-ca-path"
		entries, err := os.ReadDir(o.grpcCADir)
		if err != nil {
			return "", cli.Failf("%s: %w", flag, err)
		}
		files = nil
		for _, e := range entries {
			if !e.IsDir() {
				files = append(files, filepath.Join(o.grpcCADir, e.Name()))
			}
		}
	}
	all := ""
	for _, name := range files {
		if name == "" {
			continue
		}
		text, err := os.ReadFile(name)
		if err != nil {
			return "", cli.Failf("%s: %w", flag, err)
		}
		if block, _ := pem.Decode(text); block == nil || block.Type != "CERTIFICATE" {
			return "", cli.Failf("%s: no PEM certificate found in %s", flag, name)
		}
		all += strings.TrimSpace(string(text)) + "\n"
	}
	if all == "" && o.grpcCADir != "" {
		return "", cli.Failf("%s: %s contains no files", flag, o.grpcCADir)
	}
	return all, nil
}

// configureXDSConnection sets the agent's xDS address in b, and how Envoy verifies the agent's certificate.
func (o *envoyOptions) configureXDSConnection(b *bootstrapConfig, client *api.Client) error {
	var err error
	if b.caPEM, err = o.readGRPCCACerts(); err != nil {
		return err
	}
	settings, err := o.conn.Explain()
	if err != nil {
		return err
	}
	httpCAFile := "" // both ports usually have the same CA
	for _, s := range settings {
		switch s.Setting {
		case "ca-file":
			httpCAFile = s.Value
		case "tls-server-name":
			b.agentServerName = s.Value
		case "client-cert":
			b.clientCert = s.Value
		case "client-key":
			b.clientKey = s.Value
		}
	}
	address := o.grpcAddr
	if address == "" {
		self, err := client.Agent().Self()
		if statusErr, ok := errors.AsType[api.StatusError](err); ok && statusErr.Code == http.StatusForbidden {
			return cli.Failf("The token is not allowed to read the agent's ports; specify the gRPC address, such as "+
				"-grpc-addr 127.0.0.1:8502: %w", err)
		}
		if err != nil {
			return cli.Failf("Error reading the agent's ports: %w", err)
		}
		port, encrypted := selectGRPCPort(self["xDS"], b.caPEM != "")
		if port == 0 {
			return cli.FailKindf(failure.Unsupported, "the agent's xDS server is disabled; set ports.grpc in the agent "+
				"configuration (usually to 8502) and restart the agent")
		}
		if encrypted && b.caPEM == "" && httpCAFile != "" {
			text, err := os.ReadFile(httpCAFile)
			if err != nil {
				return cli.Failf("-ca-file: %w", err)
			}
			b.caPEM = string(text)
		}
		if encrypted && b.caPEM == "" {
			// Without a CA, Envoy would send the token to an unverified agent. This CA also signs service certificates,
			// so require an agent's SPIFFE ID.
			roots, _, err := client.Agent().ConnectCARoots(nil)
			if err != nil {
				return cli.Failf("Error reading the CA roots from the agent: %w", err)
			}
			b.agentSPIFFEPrefix = "spiffe://" + roots.TrustDomain + "/agent/"
			for _, r := range roots.Roots {
				b.caPEM += strings.TrimSpace(r.RootCertPEM) + "\n"
			}
		}
		address = net.JoinHostPort(agentHostFromAddress(o.conn.Address()), strconv.Itoa(port))
	}
	if rest, ok := strings.CutPrefix(address, "https://"); ok {
		if address = rest; b.caPEM == "" {
			return cli.Failf("-grpc-addr: https:// requires -grpc-ca-file")
		}
	}
	address = strings.TrimPrefix(address, "http://")
	if path, ok := strings.CutPrefix(address, "unix://"); ok {
		b.agentSocket = path
		return nil
	}
	if b.agentHost, b.agentPort, err = resolveToIPAndPort(address); err != nil {
		return cli.Failf("-grpc-addr: %w", err)
	}
	return nil
}

// selectGRPCPort picks a port from the agent's xDS info: the plaintext port, unless it is disabled or a CA is
// configured. It returns 0 if there is none.
func selectGRPCPort(xds map[string]any, haveCA bool) (port int, encrypted bool) {
	number := func(m map[string]any, name string) int {
		n, _ := m[name].(float64)
		return max(int(n), 0)
	}
	ports, ok := xds["Ports"].(map[string]any)
	if !ok {
		return number(xds, "Port"), haveCA
	}
	plain, encryptedPort := number(ports, "Plaintext"), number(ports, "TLS")
	if encryptedPort > 0 && (haveCA || plain == 0) {
		return encryptedPort, true
	}
	return plain, haveCA
}

// agentHostFromAddress returns the host in an agent's address, or the loopback address for a Unix socket.
func agentHostFromAddress(address string) string {
	_, address = splitSchemeAndHost(address)
	host, _, err := net.SplitHostPort(address)
	if err != nil || host == "" || strings.Contains(address, "/") && !strings.Contains(address, ":") {
		return "127.0.0.1"
	}
	return host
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
	host, text, err := net.SplitHostPort(address)
	if err != nil {
		return "", 0, err
	}
	if port, err = strconv.Atoi(text); err != nil || port < 1 || port > 65535 {
		return "", 0, fmt.Errorf("invalid port %q", text)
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
