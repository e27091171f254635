package agent

import (
	"cmp"
	"context"
	"log/slog"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/audit"
	"github.com/ctl-sh/ctl/internal/agent/auth"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/cluster/roster"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/inprocess"
	"github.com/ctl-sh/ctl/internal/server"
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/lifecycle"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// access is the ACL state of this agent: the resolver for the tokens of requests, its own tokens, and the audit log.
type access struct {
	*auth.Resolver
	tokens *auth.Store
	audit  *audit.Log // nil if it is disabled
	// configured is whether the configuration enables access control. Then there are no phases.
	configured bool
}

// newAccess reads the tokens of the agent and the phase of its cluster.
func (a *Agent) newAccess(rt *config.Runtime) (*access, error) {
	dir, tokensDir := rt.DataDir, ""
	if rt.DevMode {
		dir = ""
	}
	// Without acl.enabled, the tokens come from ctl acl init, and are necessary after a restart.
	if rt.ACL.EnableTokenPersistence || !rt.ACL.Enabled {
		tokensDir = dir
	}
	tokens, err := auth.OpenStore(configuredTokens(rt), tokensDir)
	if err != nil {
		return nil, err
	}
	resolver, err := auth.NewResolver(auth.Config{
		Enabled:         rt.ACL.Enabled,
		Dir:             dir,
		Node:            rt.NodeName,
		Datacenter:      rt.Datacenter,
		Primary:         rt.PrimaryDatacenter,
		Allow:           rt.AllowsRequests(),
		ReplicateTokens: rt.ACL.EnableTokenReplication,
		Tokens:          tokens,
		API:             client.New(a.guard.CheckingTransport(a.clientAPI())),
		TTL:             rt.ACL.TokenTTL,
		DownPolicy:      cmp.Or(rt.ACL.DownPolicy, auth.DownExtend),
		Invalidate:      func(changed func(string) bool) { a.views.Forget(changed) },
	})
	return &access{Resolver: resolver, tokens: tokens, configured: rt.ACL.Enabled}, err
}

func configuredTokens(rt *config.Runtime) auth.Tokens {
	t := rt.ACL.Tokens
	return auth.Tokens{
		Default: t.Default, Agent: t.Agent, AgentRecovery: t.AgentRecovery, Replication: t.Replication,
		ConfigFile: t.ConfigFileServiceRegistration, DNS: t.DNS,
	}
}

// ofServer makes a server decide from its state.
func (a *access) ofServer(s *server.Server, lan *gossip.Pool, log *slog.Logger) {
	a.UseState(s.DB(), s.Reader())
	if p := a.Phase(); !a.configured && p != acl.Off { // client agents need it before this server has read its state
		if err := lan.SetACLPhase(p.String()); err != nil {
			log.Warn("could not publish the phase of access control", logging.KeyError, err)
		}
	}
}

// clientAPI is like ownAPI, for requests on behalf of clients: those without a token have the rights of the anonymous
// token, not of this agent.
func (a *Agent) clientAPI() client.Transport {
	return inprocess.Transport(func(ctx context.Context, r *httpapi.WireRequest) *httpapi.WireResponse { return a.mux.Do(ctx, r) })
}

// phasePart returns the part of a server that follows the phase of access control in the state and publishes it.
func (a *access) phasePart(s *server.Server, lan *gossip.Pool, log *slog.Logger) lifecycle.Component {
	return lifecycle.Component{Name: "access control", Run: func(ctx context.Context, ready func()) error {
		ready()
		for s.Reader().AwaitComplete(ctx) != nil { // there may be no leader yet, and an old state could open the server
			if !backoff.Sleep(ctx, time.Second) {
				return ctx.Err()
			}
		}
		for published := a.Phase(); ctx.Err() == nil; {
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

// followServers returns the part of a client agent that follows the ACL phase that the servers report over RPC. If they
// differ, the strictest applies, so that a lagging server cannot open this agent.
func (a *access) followServers(servers *roster.Roster, log *slog.Logger) lifecycle.Component {
	return lifecycle.Component{Name: "access control", Run: func(ctx context.Context, ready func()) error {
		ready()
		for {
			_, changed := servers.Changes().Watch()
			strictest := acl.Off
			for _, s := range servers.Servers() {
				if s.Status == gossip.StatusLeft {
					continue
				}
				var p acl.Phase
				if s.ACLPhase != "" && p.UnmarshalText([]byte(s.ACLPhase)) == nil {
					strictest = max(strictest, p)
				}
			}
			if strictest != acl.Off { // there is no way back: servers that have just started do not know the phase yet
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

// dnsPart returns the part that notices changes of the rights of DNS: its answers come from memory, without a decision.
func (a *access) dnsPart(every time.Duration) lifecycle.Component {
	return lifecycle.Component{Name: "rights of DNS", Run: func(ctx context.Context, ready func()) error {
		ready()
		tick := time.NewTicker(max(every, time.Second))
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				_, _ = a.Rights(ctx, a.tokens.DNS(), false) // the views of an unknown token are deleted, too
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}}
}

func (a *access) setPhase(p acl.Phase, log *slog.Logger) {
	if a.configured || a.Phase() == p {
		return
	}
	log.Info("access control has a new phase", "phase", p.String())
	if err := a.SetPhase(p); err != nil {
		log.Warn("could not store the phase of access control; after a restart the agent learns it from its cluster", logging.KeyError, err)
	}
}
