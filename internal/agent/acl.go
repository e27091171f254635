package agent

import (
	"cmp"
	"context"
	"log/slog"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/auth"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/cluster/roster"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/server"
	"github.com/ctl-sh/ctl/internal/server/endpoint/tokenuseapi"
	"github.com/ctl-sh/ctl/internal/state/acl"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/lifecycle"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// aclManager is the ACL state of this agent: the resolver for request tokens, and the agent's own tokens.
type aclManager struct {
	*auth.Resolver
	tokens *auth.Store
	uses   *tokenuseapi.Recorder // nil on clients
	// enabledInConfig is whether the configuration enables ACLs. In that case there are no phases.
	enabledInConfig bool
}

// loadAgentTokens loads the agent's own tokens.
func (a *Agent) loadAgentTokens(rt *config.Runtime) (err error) {
	dir := ""
	// Without acl.enabled, the tokens come from ctl acl init and must survive a restart.
	if rt.ACL.EnableTokenPersistence || !rt.ACL.Enabled {
		dir = persistentDir(rt)
	}
	a.tokens, err = auth.OpenStore(configuredTokens(rt), dir, a.ref.requestCatalogSync)
	return err
}

// initACLs builds the token resolver, with the cluster's last known ACL phase.
func (a *Agent) initACLs(rt *config.Runtime) error {
	c := auth.Config{
		Enabled:         rt.ACL.Enabled,
		Dir:             persistentDir(rt),
		Node:            rt.NodeName,
		Datacenter:      rt.Datacenter,
		Primary:         rt.PrimaryDatacenter,
		Allow:           rt.ACLDefaultAllow(),
		ReplicateTokens: rt.ACL.EnableTokenReplication,
		Tokens:          a.tokens,
		API:             client.New(a.guard.CheckingTransport(a.apiWithCallerToken())),
		TTL:             rt.ACL.TokenTTL,
		DownPolicy:      cmp.Or(rt.ACL.DownPolicy, auth.DownExtend),
		Invalidate:      a.cache.InvalidateTokens,
		ObserveResolve:  a.metrics.Sample("acl.ResolveToken").Since,
	}
	var uses *tokenuseapi.Recorder
	if rt.Server {
		uses = tokenuseapi.NewRecorder(a.server.DB(), client.New(a.apiWithCallerToken()),
			rt.Datacenter, rt.PrimaryDatacenter, a.log)
		c.DB, c.Reader, c.RecordUse = a.server.DB(), a.server.Reader(), uses.Record
	}
	resolver, err := auth.NewResolver(c)
	if err != nil {
		return err
	}
	a.acls = &aclManager{
		Resolver:        resolver,
		tokens:          a.tokens,
		uses:            uses,
		enabledInConfig: rt.ACL.Enabled,
	}
	// Client agents need the phase before this server has read its state.
	if p := resolver.Phase(); rt.Server && !rt.ACL.Enabled && p != acl.Off {
		if err := a.lan.SetACLPhase(p.String()); err != nil {
			a.log.Warn("failed to publish the ACL phase", logging.KeyError, err)
		}
	}
	return nil
}

// tokensInPrimary reports whether only the primary datacenter, which is another one, stores tokens.
func tokensInPrimary(rt *config.Runtime) bool {
	return rt.ACL.Enabled && !rt.ACL.EnableTokenReplication && rt.PrimaryDatacenter != rt.Datacenter
}

func configuredTokens(rt *config.Runtime) auth.Tokens {
	t := rt.ACL.Tokens
	return auth.Tokens{
		Default:       t.Default,
		Agent:         t.Agent,
		AgentRecovery: t.AgentRecovery,
		Replication:   t.Replication,
		ConfigFile:    t.ConfigFileServiceRegistration,
		DNS:           t.DNS,
	}
}

// phasePublisherComponent returns the server component that watches the ACL phase in the state and publishes it.
func (a *aclManager) phasePublisherComponent(s *server.Server, lan *gossip.Pool, log *slog.Logger) lifecycle.Component {
	return lifecycle.Component{Name: "ACL phase publisher", Run: func(ctx context.Context, ready func()) error {
		ready()
		// There may be no leader yet, and stale state could turn off enforcement.
		for s.Reader().AwaitComplete(ctx) != nil {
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
			a.adoptClusterPhase(current, log)
			if published != current {
				if err := lan.SetACLPhase(strings.TrimPrefix(current.String(), acl.Off.String())); err != nil {
					log.Warn("ACL phase has not propagated to other agents yet", logging.KeyError, err)
				}
				published = current
			}
			_ = ws.WatchCtx(ctx) // the loop checks ctx
		}
		return ctx.Err()
	}}
}

// phaseWatcherComponent returns the client agent component that watches the ACL phase that the servers report over RPC.
// If they differ, the strictest applies, so that a lagging server cannot turn off enforcement on this agent.
func (a *aclManager) phaseWatcherComponent(servers *roster.Roster, log *slog.Logger) lifecycle.Component {
	return lifecycle.Component{Name: "ACL phase watcher", Run: func(ctx context.Context, ready func()) error {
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
			if strictest != acl.Off { // never go back to Off: servers that have just started do not know the phase yet
				a.adoptClusterPhase(strictest, log)
			}
			select {
			case <-changed:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}}
}

// dnsTokenRefreshComponent returns the component that detects changes to the DNS token's permissions. DNS answers come
// from the cache without an ACL check.
func (a *aclManager) dnsTokenRefreshComponent(interval time.Duration) lifecycle.Component {
	return lifecycle.Component{Name: "DNS token refresh", Run: func(ctx context.Context, ready func()) error {
		ready()
		tick := time.NewTicker(max(interval, time.Second))
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
				// This also evicts the cache entries of an unknown token.
				_, _ = a.PermissionsVersion(ctx, a.tokens.DNSToken(), false)
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}}
}

func (a *aclManager) adoptClusterPhase(p acl.Phase, log *slog.Logger) {
	if a.enabledInConfig || a.Phase() == p {
		return
	}
	log.Info("ACL phase changed", "phase", p.String())
	if err := a.SetPhase(p); err != nil {
		log.Warn("failed to persist the ACL phase; the agent will fetch it from the cluster after a restart",
			logging.KeyError, err)
	}
}
