package agent

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/agent/audit"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/httpserver"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// initHTTPServer builds the HTTP API's mux and server.
func (a *Agent) initHTTPServer(rt *config.Runtime, listeners, secure []net.Listener) (err error) {
	allow, err := parseCIDRs("http_config.allow_write_http_from", rt.Config.HTTP.AllowWriteHTTPFrom)
	if err != nil {
		return err
	}
	auditLog, err := a.acls.openAuditLog(rt, a.metrics.Counter("audit.lost"), a.log)
	if err != nil {
		return err
	}
	mounts, home := webUIMounts(rt)
	a.limits = newRequestLimits(rt.Limits.RequestLimits, a.metrics, a.log.With(logging.KeyComponent, "agent.http"))
	a.mux, err = httpapi.NewMux(httpapi.Config{
		Routes: slices.Concat(a.agentRoutes(), a.services.newServiceAPI(rt, a.cfg.Logs).Routes(), a.backend.httpRoutes()), Dispatcher: a.backend, Logger: a.log.With(logging.KeyComponent, "agent.http"),
		NodeName: rt.NodeName, Admit: a.limits.admitRequest, Primary: a.backend.primaryForwarder(), Lineage: a.backend.lineageChecker(), Audit: auditLog, Describe: audit.Describe, DefaultToken: a.acls.tokens.DefaultToken, Context: a.acls.WithClientAddress, PermissionsVersion: a.acls.PermissionsVersion, ACLs: a.acls, DefaultACLPolicy: rt.ACL.DefaultPolicy,
		Metrics: routeMetrics{a.metrics}, ResponseHeaders: rt.Config.HTTP.ResponseHeaders, Pretty: rt.DevMode,
		TranslateOutside: addressTranslationDatacenter(rt),
		BlockEndpoints:   rt.Config.HTTP.BlockEndpoints, AllowWriteFrom: allow,
		AllowedHosts:     allowedHosts(rt),
		MaxUnreadBytes:   int64(rt.Limits.HTTPMaxUnreadBytes),
		AllowUnprintable: rt.DisableHTTPUnprintableCharFilter,
		Cache:            a.cache, NoCache: !rt.Config.HTTP.UseCache, DiscoveryMaxStale: rt.DiscoveryMaxStale,
		Mounts: mounts, Home: home,
		ClusterID:    a.clusterID,
		RetryTimeout: rt.Performance.RPCHoldTimeout, ForwardTimeout: rt.Limits.RPCClientTimeout,
		MaxWait: rt.MaxQueryTime, DefaultWait: rt.DefaultQueryTime,
	})
	if err != nil {
		return fmt.Errorf("prepare the HTTP API: %w", err)
	}
	a.http = httpserver.New(httpserver.Config{
		Listeners: listeners, Secure: secure, TLS: a.tls.HTTPSConfig(), HandshakeTimeout: rt.Limits.HTTPSHandshakeTimeout,
		OnTLSError: func(peer string, err error) {
			a.tls.FailureLog().Log("a connection to the HTTP API was refused", peer, err)
		},
		Handler: a.newDelegationAgent(rt).Handler(a.mux), Logger: a.log.With(logging.KeyComponent, "agent.http"),
		MaxConnsPerClient: rt.Limits.HTTPMaxConnsPerClient, MaxHeaderBytes: rt.Config.HTTP.MaxHeaderBytes,
	})
	return nil
}

// addressTranslationDatacenter returns the agent's datacenter if it translates WAN addresses, or "".
func addressTranslationDatacenter(rt *config.Runtime) string {
	if rt.TranslateWANAddrs {
		return rt.Datacenter
	}
	return ""
}

// allowedHosts returns the host names that browsers may use for this agent: those in the
// configuration and all names that its own DNS resolves to it.
func allowedHosts(rt *config.Runtime) []string {
	hosts := slices.Clone(rt.Config.HTTP.AllowedHosts)
	for _, domain := range []string{rt.Domain, rt.AltDomain} {
		if domain = strings.Trim(domain, "."); domain != "" {
			hosts = append(hosts, "."+domain)
		}
	}
	return hosts
}

func parseCIDRs(key string, cidrs []string) ([]netip.Prefix, error) {
	var out []netip.Prefix
	for _, c := range cidrs {
		p, err := netip.ParsePrefix(c)
		if err != nil {
			return nil, fmt.Errorf("%s %q: %w", key, c, err)
		}
		out = append(out, p)
	}
	return out, nil
}
