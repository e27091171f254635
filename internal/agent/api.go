package agent

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/agent/agentapi"
	"github.com/ctl-sh/ctl/internal/agent/agentapi/connectapi"
	"github.com/ctl-sh/ctl/internal/agent/agentapi/exporterapi"
	"github.com/ctl-sh/ctl/internal/agent/agentapi/verdictapi"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/openapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint/dnsapi"
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// agentRoutes returns the routes that concern the agent itself.
func (a *Agent) agentRoutes() []httpapi.Route {
	rt := a.rt.Load()
	api := &agentapi.API{
		Agent:       apiAdapter{a.ref},
		Gossip:      a.lan,
		Joins:       a.retryJoinProgress,
		Logs:        a.cfg.Logs,
		Metrics:     a.metrics,
		Authz:       a.acls,
		NodeName:    rt.NodeName,
		DataDir:     rt.DataDir,
		EnableDebug: func() bool { return a.rt.Load().EnableDebug },
	}
	certificates := &connectapi.API{
		Certificates: a.leafCerts,
		Authz:        a.acls,
		Datacenter:   rt.Datacenter,
		DefaultWait:  rt.DefaultQueryTime,
		MaxWait:      rt.MaxQueryTime,
	}
	names := &dnsapi.API{
		Authz:    a.acls,
		DNSToken: a.tokens.DNSToken,
		NodeName: rt.NodeName,
		Domains:  []string{strings.TrimSuffix(rt.Domain, ".")},
	}
	if a.dns != nil {
		names.Server, names.Address = a.dns, rt.DNS[0].LocalDialAddress()
	}
	if rt.AltDomain != "" {
		names.Domains = append(names.Domains, strings.TrimSuffix(rt.AltDomain, "."))
	}
	verdicts := &verdictapi.API{
		Authz:      a.acls,
		Self:       a.apiWithCallerToken(),
		Datacenter: rt.Datacenter,
	}
	return slices.Concat(
		api.Routes(),
		verdicts.Routes(),
		exporterapi.Routes(exporterapi.Config{
			Authz:      a.acls,
			Self:       a.apiWithCallerToken(),
			Datacenter: rt.Datacenter,
			Members:    apiAdapter{a.ref}.Members,
		}),
		certificates.Routes(),
		names.Routes(),
		a.services.events.Routes(),
		a.acls.Routes(),
		a.tokens.Routes(a.acls.Resolver),
		openapi.Routes(),
	)
}

func (a *Agent) retryJoinProgress() []gossip.JoinProgress {
	var list []gossip.JoinProgress
	for _, r := range a.retryJoins {
		list = append(list, r.Progress().Get())
	}
	return list
}

// apiAdapter exposes the agent to its HTTP routes. It implements agentapi.Agent.
type apiAdapter struct{ *backRef }

// Self implements agentapi.Agent.
func (l apiAdapter) Self() agentapi.Self {
	a, rt := l.agent, l.agent.rt.Load()
	s := agentapi.Self{
		Config: agentapi.Config{
			Datacenter:        rt.Datacenter,
			PrimaryDatacenter: rt.PrimaryDatacenter,
			NodeName:          rt.NodeName,
			NodeID:            a.id,
			Server:            rt.Server,
			SessionTTLMin:     rt.SessionTTLMin,
		},
		DebugConfig: rt.Redacted(),
		Member:      a.lan.LocalMember(),
		Meta:        catalogNodeMeta(rt),
		Stats:       a.role.selfStats(),
		XDS:         describeXDSPorts(rt),
	}
	s.DebugConfig["NodeID"] = a.id
	if !rt.DisableCoordinates {
		c := a.lan.Coordinate()
		s.Coord = &c
	}
	s.Stats["serf_lan"] = a.lan.Stats()
	if a.wan != nil {
		s.Stats["serf_wan"] = a.wan.Stats()
	}
	ttls, monitors := a.services.runner.Counts()
	s.Stats["agent"] = map[string]string{
		"check_ttls":     strconv.Itoa(ttls),
		"check_monitors": strconv.Itoa(monitors),
		"checks":         strconv.Itoa(len(a.services.state.Checks())),
		"services":       strconv.Itoa(len(a.services.state.Services())),
	}
	s.Stats["consul"]["blocking_queries"] = strconv.FormatInt(a.mux.BlockingQueryCount(), 10)
	if rt.Server {
		known := wanCoordinates{datacenter: rt.Datacenter, pool: a.wan}.datacenterNamesByDistance()
		s.Stats["consul"]["known_datacenters"] = strconv.Itoa(len(known))
	}
	s.Stats["consul"]["acl"] = aclStatsValue(a.acls.Phase())
	return s
}

// aclStatsValue returns the value of Stats.consul.acl. Scripts that audit an agent compare it with "enabled", so the
// permissive phase, which denies almost nothing, has its own value.
func aclStatsValue(p acl.Phase) string {
	switch p {
	case acl.Enforcing:
		return "enabled"
	case acl.Permissive:
		return "permissive"
	default:
		return "disabled"
	}
}

// Members implements agentapi.Agent.
func (l apiAdapter) Members(wan bool) []gossip.Member {
	if p := l.gossipPool(wan); p != nil {
		return p.Members()
	}
	return nil
}

func (l apiAdapter) gossipPool(wan bool) *gossip.Pool {
	if wan {
		return l.agent.wan
	}
	return l.agent.lan
}

// errNoWAN is the response to WAN requests on an agent that is not in that pool.
var errNoWAN = failure.New(failure.Invalid,
	"this agent is not in the WAN gossip pool; only servers with ports.serf_wan enabled join it")

// Join implements agentapi.Agent.
func (l apiAdapter) Join(ctx context.Context, addrs []string, wan bool) (int, error) {
	p := l.gossipPool(wan)
	if p == nil {
		return 0, errNoWAN
	}
	n, err := p.Join(ctx, addrs)
	var none *gossip.JoinError
	if errors.As(err, &none) && len(none.Failures) == 0 {
		return 0, nil // joining itself succeeds: scripts join a list that contains every agent
	}
	return n, err
}

// ForceLeave implements agentapi.Agent.
func (l apiAdapter) ForceLeave(ctx context.Context, node string, prune, wan bool) error {
	if wan {
		if l.agent.wan == nil {
			return errNoWAN
		}
		return l.agent.wan.ForceLeave(ctx, node, prune)
	}
	err := l.agent.lan.ForceLeave(ctx, node, prune)
	if err != nil || l.agent.wan == nil {
		return err
	}
	// A server is also in the WAN pool, under another name; a client is not.
	wanName := gossip.WANName(node, l.agent.rt.Load().Datacenter)
	for _, m := range l.agent.wan.Members() {
		if m.Name == wanName {
			err = errors.Join(err, l.agent.wan.ForceLeave(ctx, wanName, prune))
		}
	}
	return err
}

// Leave implements agentapi.Agent.
func (l apiAdapter) Leave(ctx context.Context) error {
	err := l.agent.Leave(context.WithoutCancel(ctx))
	if !failure.Is(err, failure.Conflict) {
		l.agent.Stop()
	}
	return err
}

// Reload implements agentapi.Agent.
func (l apiAdapter) Reload(ctx context.Context) ([]string, error) { return l.agent.Reload(ctx) }
