package agent

import (
	"cmp"
	"context"
	"log/slog"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/acl"
	"github.com/ctl-sh/ctl/internal/acl/aclapi"
	"github.com/ctl-sh/ctl/internal/agentacl"
	"github.com/ctl-sh/ctl/internal/audit"
	"github.com/ctl-sh/ctl/internal/authz"
	"github.com/ctl-sh/ctl/internal/backoff"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/gossip"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/lifecycle"
	"github.com/ctl-sh/ctl/internal/logging"
	"github.com/ctl-sh/ctl/internal/selfapi"
	"github.com/ctl-sh/ctl/internal/server"
	"github.com/ctl-sh/ctl/internal/store"
)

// access decides about the tokens of requests to this agent. The resolver behind its gate is set while the agent is created,
// because that of a server needs the state; parts that are created earlier already receive the access.
type access struct {
	resolver authz.Resolver
	gate     *agentacl.Gate
	tokens   *agentacl.Store
	audit    *audit.Log // nil if it is disabled
	// configured is whether the configuration enables access control. Then there are no phases.
	configured bool
	// forget deletes what was read with a token.
	forget func(token string)
	// expire makes a client agent ask for rules again. It is nil on a server.
	expire func()
	// state decides from the state of a server, and primary with the rules of the primary datacenter. state is nil on a client
	// agent, and primary in that datacenter.
	state   *aclapi.Resolver
	primary *agentacl.Resolver
}

// Resolve implements authz.Resolver.
func (a *access) Resolve(ctx context.Context, token string) (authz.Authorizer, error) {
	return a.gate.Resolve(ctx, token)
}

// newAccess reads the tokens of the agent and the phase of its cluster.
func newAccess(rt *config.Runtime) (*access, error) {
	dir, tokensDir := rt.DataDir, ""
	if rt.DevMode {
		dir = ""
	}
	// Without acl.enabled, the tokens come from ctl acl init, and are necessary after a restart.
	if rt.ACL.EnableTokenPersistence || !rt.ACL.Enabled {
		tokensDir = dir
	}
	a := &access{configured: rt.ACL.Enabled}
	var err error
	if a.tokens, err = agentacl.OpenStore(configuredTokens(rt), tokensDir); err != nil {
		return nil, err
	}
	a.gate, err = agentacl.OpenGate(behind{a}, rt.ACL.Enabled, dir)
	return a, err
}

// behind is the resolver of an access, without its gate.
type behind struct{ a *access }

// Resolve implements authz.Resolver.
func (b behind) Resolve(ctx context.Context, token string) (authz.Authorizer, error) {
	return b.a.resolver.Resolve(ctx, token)
}

func configuredTokens(rt *config.Runtime) agentacl.Tokens {
	t := rt.ACL.Tokens
	return agentacl.Tokens{
		Default: t.Default, Agent: t.Agent, AgentRecovery: t.AgentRecovery, Replication: t.Replication,
		ConfigFile: t.ConfigFileServiceRegistration, DNS: t.DNS,
	}
}

// ofServer makes a server decide from its state.
func (a *access) ofServer(rt *config.Runtime, s *server.Server, lan *gossip.Pool, api selfapi.Transport, log *slog.Logger) {
	if p := a.gate.Phase(); !a.configured && p != acl.Off { // client agents need it before this server has read its state
		if err := lan.SetACLPhase(p.String()); err != nil {
			log.Warn("could not publish the phase of access control", logging.KeyError, err)
		}
	}
	a.state = &aclapi.Resolver{
		DB: s.DB(), Reader: s.Reader(), Datacenter: rt.Datacenter, Allow: rt.AllowsRequests(), CopyTokens: rt.ACL.EnableTokenReplication, Changed: a.changed,
	}
	if a.configured && rt.PrimaryDatacenter != rt.Datacenter {
		c := fromServers(rt, api, a.changed)
		c.Primary, c.Datacenter = rt.PrimaryDatacenter, rt.Datacenter
		a.primary = agentacl.NewResolver(c)
		a.state.Primary = a.primary
	}
	a.resolver = a.tokens.WithRecovery(a.state, rt.NodeName)
}

// fromServers returns the settings of a resolver with rules that it gets from servers.
func fromServers(rt *config.Runtime, api selfapi.Transport, changed func(token string)) agentacl.ResolverConfig {
	return agentacl.ResolverConfig{
		API: selfapi.New(api), TTL: rt.ACL.TokenTTL, DownPolicy: cmp.Or(rt.ACL.DownPolicy, agentacl.DownExtend), Allow: rt.AllowsRequests(), Changed: changed,
	}
}

// elsewhere returns the rules of a token that only the primary datacenter knows, and nil for others.
func (a *access) elsewhere(ctx context.Context, token string) (*aclapi.Rules, error) {
	if a.primary == nil {
		return nil, nil
	}
	if known, err := a.state.Knows(token); known || err != nil {
		return nil, err
	}
	return a.primary.Rules(ctx, token)
}

// abroad returns the token with which a client is known in other datacenters. Local tokens do not leave theirs, so that the
// client is anonymous there.
func (a *access) abroad(token string) string {
	if a.state == nil || token == "" {
		return token
	}
	tx, _ := a.state.DB.Read()
	if t, _, err := acl.TokenBySecret(nil, tx, token); err != nil || t != nil && t.Local {
		return ""
	}
	return token
}

// ofClient makes a client agent decide with the rules that it gets from servers.
func (a *access) ofClient(rt *config.Runtime, api selfapi.Transport) {
	servers := agentacl.NewResolver(fromServers(rt, api, a.changed))
	a.resolver, a.expire = a.tokens.WithRecovery(servers, rt.NodeName), servers.Expire
}

// clientAPI is like ownAPI, for requests on behalf of clients: those without a token have the rights of the anonymous
// token, not of this agent.
func (a *Agent) clientAPI() selfapi.Transport {
	return selfapi.InProcess(func(ctx context.Context, r *httpapi.WireRequest) *httpapi.WireResponse { return a.mux.Do(ctx, r) })
}

// phasePart returns the part of a server that follows the phase of access control in the state and publishes it.
func (a *access) phasePart(s *server.Server, lan *gossip.Pool, log *slog.Logger) lifecycle.Part {
	return lifecycle.Part{Name: "access control", Run: func(ctx context.Context, ready func()) error {
		ready()
		for s.Reader().AwaitComplete(ctx) != nil { // there may be no leader yet, and an old state could open the server
			if !backoff.Pause(ctx, time.Second) {
				return ctx.Err()
			}
		}
		for published := a.gate.Phase(); ctx.Err() == nil; {
			tx, abandoned := s.DB().Read()
			ws := store.WatchSet{}
			ws.Add(abandoned)
			current, _, err := acl.CurrentPhase(ws, tx)
			if err != nil {
				return err
			}
			a.setPhase(current, log)
			if published != current {
				if err := lan.SetACLPhase(strings.TrimPrefix(current.String(), acl.Off.String())); err != nil {
					log.Warn("the phase of access control has not reached another agent yet", logging.KeyError, err)
				}
				published = current
			}
			_ = ws.WatchCtx(ctx) // the loop checks ctx
		}
		return ctx.Err()
	}}
}

// followServers returns the part of a client agent that follows the phase that the servers publish. If they differ, the
// strictest has effect: an agent that pretends to be a server cannot open this one.
func (a *access) followServers(lan *gossip.Pool, datacenter string, log *slog.Logger) lifecycle.Part {
	return lifecycle.Part{Name: "access control", Run: func(ctx context.Context, ready func()) error {
		ready()
		for {
			_, changed := lan.Changes().Watch()
			known, strictest := false, acl.Off
			for _, s := range lan.Servers() {
				if s.Datacenter != datacenter || s.Status == gossip.StatusLeft {
					continue
				}
				known = true
				var p acl.Phase
				if s.ACLPhase != "" && p.UnmarshalText([]byte(s.ACLPhase)) == nil {
					strictest = max(strictest, p)
				}
			}
			if known && strictest != acl.Off { // there is no way back: servers that have just started do not know the phase yet
				a.setPhase(strictest, log)
			}
			select {
			case <-changed:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}}
}

// changed is called after the rights of a token have changed.
func (a *access) changed(token string) {
	if a.forget != nil {
		a.forget(token)
	}
}

// dnsPart returns the part that notices changes of the rights of DNS: its answers come from memory, without a decision.
func (a *access) dnsPart(every time.Duration) lifecycle.Part {
	return lifecycle.Part{Name: "rights of DNS", Run: func(ctx context.Context, ready func()) error {
		ready()
		tick := time.NewTicker(max(every, time.Second))
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				_, _ = a.gate.Rights(ctx, a.tokens.DNS(), false) // the views of an unknown token are deleted, too
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}}
}

func (a *access) setPhase(p acl.Phase, log *slog.Logger) {
	if a.configured || a.gate.Phase() == p {
		return
	}
	log.Info("access control has a new phase", "phase", p.String())
	if a.expire != nil {
		a.expire() // rights that were given a moment ago count now
	}
	if err := a.gate.SetPhase(p); err != nil {
		log.Warn("could not store the phase of access control; after a restart the agent learns it from its cluster", logging.KeyError, err)
	}
}
