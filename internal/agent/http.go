package agent

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/agent/audit"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/httpserver"
)

// initHTTPMux builds the HTTP API's mux from the routes of the agent and of its role.
func (a *Agent) initHTTPMux(rt *config.Runtime) error {
	allow, err := parseCIDRs("http_config.allow_write_http_from", rt.Config.HTTP.AllowWriteHTTPFrom)
	if err != nil {
		return err
	}
	var auditing *httpapi.Audit
	if a.auditLog != nil {
		auditing = &httpapi.Audit{Reads: rt.Audit.Reads, Begin: a.auditLog.Begin}
	}
	log := a.componentLogger("agent.http")
	mounts, home := webUIMounts(rt)
	a.limits = newRequestLimits(rt.Limits.RequestLimits, a.metrics, log)
	a.mux, err = httpapi.NewMux(httpapi.Config{
		Routes:   slices.Concat(a.agentRoutes(), a.services.newServiceAPI(rt, a.cfg.Logs).Routes(), a.role.routes),
		Mounts:   mounts,
		Home:     home,
		NodeName: rt.NodeName,
		Logger:   log,
		Metrics:  routeMetrics{a.metrics},
		Count:    a.usage.Count,

		ACLs:               a.acls,
		DefaultACLPolicy:   rt.ACL.DefaultPolicy,
		DefaultToken:       a.tokens.DefaultToken,
		Context:            a.acls.WithClientAddress,
		PermissionsVersion: a.acls.PermissionsVersion,
		Audit:              auditing,
		Describe:           audit.Describe,

		Admit:            a.limits.admitRequest,
		Charge:           a.callerLimits.Charge,
		BlockEndpoints:   rt.Config.HTTP.BlockEndpoints,
		AllowWriteFrom:   allow,
		AllowedHosts:     allowedBrowserHosts(rt),
		AllowUnprintable: rt.DisableHTTPUnprintableCharFilter,
		MaxUnreadBytes:   int64(rt.Limits.HTTPMaxUnreadBytes),

		Cache:             a.cache,
		NoCache:           !rt.Config.HTTP.UseCache,
		DiscoveryMaxStale: rt.DiscoveryMaxStale,

		Dispatcher:     a.role.forwarder,
		Primary:        a.role.forwardToPrimary,
		Lineage:        a.role.checkLineage,
		ClusterID:      a.clusterID,
		RetryTimeout:   rt.Performance.RPCHoldTimeout,
		Await:          a.role.forwarder.Await,
		ForwardTimeout: rt.Limits.RPCClientTimeout,
		MaxWait:        rt.MaxQueryTime,
		DefaultWait:    rt.DefaultQueryTime,

		ResponseHeaders:  rt.Config.HTTP.ResponseHeaders,
		Pretty:           rt.DevMode,
		TranslateOutside: addressTranslationDatacenter(rt),
	})
	if err != nil {
		return fmt.Errorf("set up the HTTP API: %w", err)
	}
	return nil
}

// initHTTPServer builds the server for the HTTP and HTTPS ports.
func (a *Agent) initHTTPServer(rt *config.Runtime) error {
	a.http = httpserver.New(httpserver.Config{
		Listeners:        a.ports.http,
		Secure:           a.ports.https,
		TLS:              a.tls.HTTPSConfig(),
		HandshakeTimeout: rt.Limits.HTTPSHandshakeTimeout,
		OnTLSError: func(peer string, err error) {
			a.tls.FailureLog().Log("rejected HTTP API connection", peer, err)
		},
		Handler:           a.credentials.Handler(a.mux),
		Logger:            a.componentLogger("agent.http"),
		MaxConnsPerClient: rt.Limits.HTTPMaxConnsPerClient,
		MaxHeaderBytes:    rt.Config.HTTP.MaxHeaderBytes,
		ReadHeaderTimeout: rt.Config.HTTP.ReadHeaderTimeout,
		IdleTimeout:       rt.Config.HTTP.IdleTimeout,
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

// allowedBrowserHosts returns the host names that browsers may use for this agent: those in the
// configuration and all names that its own DNS resolves to it.
func allowedBrowserHosts(rt *config.Runtime) []string {
	hosts := slices.Clone(rt.Config.HTTP.AllowedHosts)
	for _, domain := range []string{rt.Domain, rt.AltDomain} {
		if domain = strings.Trim(domain, "."); domain != "" {
			hosts = append(hosts, "."+domain)
		}
	}
	return hosts
}

func parseCIDRs(settingName string, cidrs []string) ([]netip.Prefix, error) {
	var out []netip.Prefix
	for _, c := range cidrs {
		p, err := netip.ParsePrefix(c)
		if err != nil {
			return nil, fmt.Errorf("%s %q: %w", settingName, c, err)
		}
		out = append(out, p)
	}
	return out, nil
}
