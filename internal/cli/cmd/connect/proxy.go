package connect

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	consulapi "github.com/hashicorp/consul/api"
	"github.com/spf13/cobra"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/mesh/proxy"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

type proxyOptions struct {
	f    *cli.Factory
	conn *cli.Conn

	sidecarFor, proxyID string
	gateway             gatewayOptions
	// The following flags configure an unregistered proxy.
	service, serviceAddr, listen string
	upstreams                    []string
	register                     bool
	registerID                   string

	logLevel  string
	logJSON   bool
	pprofAddr string
}

func newProxyCommand(f *cli.Factory) *cobra.Command {
	o := &proxyOptions{f: f}
	cmd := &cobra.Command{
		Use:   "proxy [options]",
		Short: "Run the built-in sidecar proxy or gateway",
		Long: `Run the built-in proxy until interrupted. The proxy connects a service to the
mesh over mTLS. It reads its configuration from its service registration,
and picks up changes to the registration, intentions, certificates and upstream
instances. If the agent is unreachable, the proxy keeps running with its last
known configuration.

With -gateway or -proxy-id, the proxy can also run as a mesh gateway, a
terminating gateway or a TCP ingress gateway. For HTTP ingress, use "ctl connect
envoy". With -register, the gateway is registered with the agent until the
command exits.

With -service, the proxy runs without a registration. This is useful for
reaching a service from a workstation.

-datacenter applies to upstreams that do not specify one. Upstream instances are
always read from any server, as with -stale.`,
		Example: `ctl connect proxy -sidecar-for web
ctl connect proxy -service me -upstream db:5432   # db at 127.0.0.1:5432
ctl connect proxy -service db -service-addr 127.0.0.1:5432 -listen :21000
ctl connect proxy -gateway=mesh -register -address 10.0.0.7:8443`,
		Args: cli.NoArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return o.run(cmd) },
	}
	flags := cmd.Flags()
	flags.StringVar(&o.sidecarFor, "sidecar-for", "", "run the sidecar proxy for the service with this `ID`; default $"+sidecarForEnv)
	flags.StringVar(&o.proxyID, "proxy-id", "", "run the registered proxy with this `ID`; default $"+proxyIDEnv)
	flags.StringVar(&o.service, "service", "", "`NAME` of the service to run an unregistered proxy for, or of "+
		"the gateway to register with -gateway -register")
	flags.StringArrayVar(&o.upstreams, "upstream", nil, "with -service: expose an upstream on a local port, as `NAME:PORT`; use "+
		"NAME.query for a prepared query; can be repeated")
	flags.StringVar(&o.listen, "listen", "", "with -service: listen for inbound mesh connections on `ADDRESS:PORT`")
	flags.StringVar(&o.serviceAddr, "service-addr", "", "with -listen: forward inbound connections to the application at `ADDRESS:PORT`")
	flags.BoolVar(&o.register, "register", false, "with -listen or -gateway: register the proxy with the agent until the command exits")
	flags.StringVar(&o.registerID, "register-id", "", "with -register: `SUFFIX` for the service ID, to distinguish multiple "+
		"proxies on one agent")
	o.gateway.addFlags(cmd)
	flags.StringVar(&o.logLevel, "log-level", "INFO", "log `LEVEL`: trace, debug, info, warn or error")
	flags.BoolVar(&o.logJSON, "log-json", false, "write logs as JSON")
	flags.StringVar(&o.pprofAddr, "pprof-addr", "", "serve pprof profiles on `ADDRESS:PORT`")
	o.conn = f.ConnectServer(cmd)
	return cmd
}

func (o *proxyOptions) run(cmd *cobra.Command) error {
	o.applyEnvDefaults()
	registration, err := o.adHocProxyFromFlags(cmd)
	if err != nil {
		return err
	}
	consul, err := o.conn.Client()
	if err != nil {
		return err
	}
	id, service, err := o.resolveProxyRegistration(cmd, consul, registration)
	if err != nil {
		return err
	}
	logs, err := logging.Open(logging.Config{Level: o.logLevel, JSON: o.logJSON, Console: o.f.Streams.Out})
	if err != nil {
		return cli.Failf("Error setting up logging: %w", err)
	}
	log := logs.Logger().With(logging.KeyComponent, "proxy")
	ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	if o.pprofAddr != "" {
		wait, err := startPprofServer(ctx, o.pprofAddr)
		if err != nil {
			return errors.Join(cli.Failf("Error listening on -pprof-addr: %w", err), logs.Close())
		}
		defer wait()
	}
	var running sync.WaitGroup
	if service != nil {
		r := registrar{consul.Agent(), service, log}
		if err := r.register(ctx); err != nil {
			return errors.Join(cli.Failf("Error registering the proxy: %w", err), logs.Close())
		}
		running.Go(func() { r.heartbeatThenDeregister(ctx) })
	}
	w := proxycfg.New(proxycfg.Config{
		API:                client.New(o.conn.LocalTransport()),
		ID:                 id,
		Registration:       registration,
		UpstreamDatacenter: o.conn.QueryOptions(ctx).Datacenter,
		L4Only:             true,
		Logger:             log,
	})
	running.Go(func() { _ = w.Run(ctx) }) // never fails
	err = proxy.New(proxy.Config{State: &w.State, RequestService: w.RequestService, Logger: log}).Run(ctx)
	running.Wait()
	return errors.Join(err, logs.Close())
}

func (o *proxyOptions) applyEnvDefaults() {
	o.gateway.register, o.gateway.service = o.register, o.service
	if o.proxyID == "" {
		o.proxyID, _ = o.f.LookupEnv(proxyIDEnv)
	}
	if o.sidecarFor == "" {
		o.sidecarFor, _ = o.f.LookupEnv(sidecarForEnv)
	}
}

// resolveProxyRegistration returns the proxy's ID and, with -register, the registration to maintain while the command
// runs.
func (o *proxyOptions) resolveProxyRegistration(
	cmd *cobra.Command, consul *consulapi.Client, unregistered *proxycfg.Registration,
) (id string, service *consulapi.AgentServiceRegistration, err error) {
	switch {
	case o.gateway.kind != "" && o.register:
		o.gateway.warnIfServersCannotBeExposed(cmd, consul)
		service = o.gateway.buildRegistration(o.proxyID)
	case o.register:
		service = &consulapi.AgentServiceRegistration{
			Kind:    consulapi.ServiceKindConnectProxy,
			ID:      unregistered.ID,
			Name:    unregistered.Service,
			Address: unregistered.Address,
			Port:    unregistered.Port,
			Proxy:   &consulapi.AgentServiceConnectProxyConfig{DestinationServiceName: unregistered.Proxy.DestinationServiceName},
		}
	case o.proxyID != "" || unregistered != nil:
		return o.proxyID, nil, nil
	case o.gateway.kind != "":
		id, err = o.gateway.findRegisteredID(consul)
		return id, nil, err
	default:
		id, err = findSidecarID(consul, o.sidecarFor)
		return id, nil, err
	}
	service.Check = &consulapi.AgentServiceCheck{
		CheckID:                        ttlCheckID(service.ID),
		Name:                           "proxy heartbeat",
		TTL:                            heartbeatTTL.String(),
		Status:                         api.Passing,
		Notes:                          "The proxy that ctl connect proxy runs",
		DeregisterCriticalServiceAfter: o.gateway.deregisterAfter,
	}
	return service.ID, service, nil
}

// adHocProxyFromFlags validates the flags and returns the settings of an unregistered proxy, or nil for a registered
// one.
func (o *proxyOptions) adHocProxyFromFlags(cmd *cobra.Command) (*proxycfg.Registration, error) {
	others := o.listen != "" || o.serviceAddr != "" || len(o.upstreams) > 0 || o.registerID != ""
	if err := o.gateway.validateFlags(cmd); err != nil {
		return nil, err
	}
	switch {
	case o.gateway.kind == "":
	case others:
		return nil, cli.Usagef(cmd, "-upstream, -listen, -service-addr and -register-id cannot be used with -gateway; use "+
			"-address to set the gateway address")
	case o.gateway.kind == "api":
		return nil, cli.Usagef(cmd, "the built-in proxy cannot run as an API gateway; use `ctl connect envoy -gateway=api`")
	default:
		return nil, nil
	}
	registered := o.sidecarFor != "" || o.proxyID != ""
	switch {
	case !registered && o.service == "":
		return nil, cli.Usagef(cmd, "one of -sidecar-for, -proxy-id, -service or -gateway is required")
	case o.register && (registered || o.listen == ""):
		return nil, cli.Usagef(cmd, "-register requires -service and -listen, without -sidecar-for or -proxy-id")
	case registered:
		if others || o.service != "" {
			cli.Warnf(cmd, "-service, -upstream, -listen and -service-addr are ignored for the registered proxy %s",
				cmp.Or(o.proxyID, "of "+o.sidecarFor))
		}
		return nil, nil
	case o.listen != "" && o.serviceAddr == "":
		return nil, cli.Usagef(cmd, "-listen requires -service-addr")
	}
	name := o.service + "-proxy"
	r := &proxycfg.Registration{ID: name, Service: name, Kind: api.KindConnectProxy}
	if o.registerID != "" {
		r.ID += "-" + o.registerID
	}
	r.Proxy = proxycfg.Settings{DestinationServiceName: o.service, Config: map[string]any{}}
	if o.listen != "" {
		host, port, err := parseListenAddress(o.listen)
		if err != nil {
			return nil, cli.Usagef(cmd, "-listen %s: %v", o.listen, err)
		}
		r.Address, r.Port = host, port
		r.Proxy.Config["local_service_address"] = o.serviceAddr
	}
	for _, text := range o.upstreams {
		u, ok := parseUpstreamFlag(text)
		if !ok {
			return nil, cli.Usagef(cmd, "-upstream %s: expected NAME[.service|.query]:[ADDRESS:]PORT, such as db:5432", text)
		}
		r.Proxy.Upstreams = append(r.Proxy.Upstreams, u)
	}
	return r, nil
}

// parseUpstreamFlag parses a value of -upstream.
func parseUpstreamFlag(text string) (u proxycfg.UpstreamSettings, ok bool) {
	name, address, _ := strings.Cut(text, ":")
	if !strings.Contains(address, ":") {
		address = ":" + address
	}
	name, kind, _ := strings.Cut(name, ".")
	switch kind {
	case "", "service":
	case "query":
		u.DestinationType = api.UpstreamTypePreparedQuery
	default:
		return u, false
	}
	var err error
	u.DestinationName = name
	u.LocalBindAddress, u.LocalBindPort, err = parseListenAddress(address)
	return u, err == nil && name != ""
}

// parseListenAddress parses ADDRESS:PORT, where ADDRESS may be empty and PORT may be 0.
func parseListenAddress(text string) (host string, port int, err error) {
	host, number, err := net.SplitHostPort(text)
	if err != nil {
		return "", 0, errors.New("expected ADDRESS:PORT")
	}
	if port, err = strconv.Atoi(number); err != nil || port < 0 || port > 65535 {
		return "", 0, errors.New("the port must be a number from 0 to 65535")
	}
	return host, port, nil
}

// Timing of a registered proxy's TTL check.
const (
	heartbeatTTL      = 30 * time.Second
	heartbeatInterval = 10 * time.Second
	// deregisterTimeout limits how long shutdown waits for an unresponsive agent.
	deregisterTimeout = 5 * time.Second
)

// registrar keeps a proxy registered with the agent while the command runs.
type registrar struct {
	agent   *consulapi.Agent
	service *consulapi.AgentServiceRegistration
	log     *slog.Logger
}

func (r *registrar) register(ctx context.Context) error {
	return r.agent.ServiceRegisterOpts(r.service, consulapi.ServiceRegisterOpts{}.WithContext(ctx))
}

func ttlCheckID(serviceID string) string { return serviceID + "-ttl" }

// heartbeatThenDeregister renews the TTL check until ctx is done, then deregisters the proxy. It registers the proxy
// again if the agent has lost it.
func (r *registrar) heartbeatThenDeregister(ctx context.Context) {
	t := time.NewTicker(heartbeatInterval)
	defer t.Stop()
	for failing := false; ; {
		select {
		case <-t.C:
		case <-ctx.Done():
			ctx, stop := context.WithTimeout(context.WithoutCancel(ctx), deregisterTimeout)
			defer stop()
			if err := r.agent.ServiceDeregisterOpts(r.service.ID, new(consulapi.QueryOptions).WithContext(ctx)); err != nil {
				r.log.Warn("failed to deregister proxy; its health check will fail soon", logging.KeyError, err)
			}
			return
		}
		err := r.agent.UpdateTTLOpts(ttlCheckID(r.service.ID), "", api.Passing, new(consulapi.QueryOptions).WithContext(ctx))
		if err != nil {
			err = r.register(ctx)
		}
		if err != nil && !failing && ctx.Err() == nil {
			r.log.Warn("failed to update proxy health check, will retry", logging.KeyError, err)
		}
		failing = err != nil
	}
}
