package envoy

import (
	"context"
	"fmt"
	"log/slog"
	"net/url"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/time/rate"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/mesh/xds"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// Source generates the resources for the proxies registered at an agent. It implements xds.Source.
type Source struct {
	// API sends requests to the agent.
	API *client.Client
	// Cache is the agent's cache.
	Cache proxycfg.Cache
	// Node is the name of the agent's node.
	Node string
	// GatewayToken is passed on as proxycfg.Config.GatewayToken.
	GatewayToken func(id, service string) string
	// UpdateLimiter limits how often resources are generated, across all proxies. nil means no limit.
	UpdateLimiter *rate.Limiter
	Logger        *slog.Logger
}

// tokenCheckInterval is the time after which a proxy whose token has been deleted is disconnected.
const tokenCheckInterval = 10 * time.Second

// WatchResources implements xds.Source. The client's node ID is the proxy's service ID. The client waits while the
// proxy is not registered. If its metadata has another node's node_name, the proxy is looked up in the catalog.
func (p *Source) WatchResources(ctx context.Context, c *xds.Client, out *watchable.Value[xds.Resources]) error {
	config := proxycfg.Config{
		API:          p.API,
		Token:        c.Token,
		GatewayToken: p.GatewayToken,
		ID:           c.Node.ID,
		Cache:        p.Cache,
		Logger:       p.Logger,
	}
	if node := c.Node.CatalogNode; node != "" && !strings.EqualFold(node, p.Node) {
		config.Node, config.GatewayToken = node, nil // the agent's tokens belong to its own registrations
	}
	w := proxycfg.New(config)
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return w.Run(ctx) })
	group.Go(func() error {
		check := time.NewTicker(tokenCheckInterval)
		defer check.Stop()
		var (
			x        Translator
			current  *proxycfg.Snapshot
			problems string
		)
		for {
			state, changed := w.State.Watch()
			switch s := state.Snapshot; {
			case s == nil && failure.Is(state.Err, failure.PermissionDenied):
				return state.Err
			case s != nil && s != current:
				if p.UpdateLimiter != nil {
					if p.UpdateLimiter.Wait(ctx) != nil {
						return nil // the client has disconnected
					}
					if newer := w.State.Get().Snapshot; newer != nil {
						s = newer
					}
				}
				if current == nil {
					// The cache may hold what another stream read before the token lost its permissions.
					if err := p.checkTokenCanProxyService(ctx, c.Token, s); err != nil {
						return err
					}
				}
				if s.Virtual != nil && (current == nil || current.Virtual != s.Virtual) {
					for _, name := range s.Virtual.Services { // Envoy cannot request them on demand
						w.RequestService(name)
					}
				}
				current = s
				resources, errs := x.Translate(s)
				if text := fmt.Sprint(errs); text != problems && len(errs) > 0 {
					p.Logger.Warn("some of the proxy configuration could not be sent to Envoy", "proxy", c.Node.ID, logging.KeyError, text)
					problems = text
				}
				out.Set(resources)
			}
			select {
			case <-changed:
			case <-check.C:
				if err := p.checkTokenCanProxyService(ctx, c.Token, current); err != nil {
					return err
				}
			case <-ctx.Done():
				return nil
			}
		}
	})
	return group.Wait()
}

// checkTokenCanProxyService returns an error if the token is not, or no longer, allowed to act as the proxy's service.
// The snapshot cannot tell, because it remains valid when its token loses permissions.
func (p *Source) checkTokenCanProxyService(ctx context.Context, token string, s *proxycfg.Snapshot) error {
	if s == nil {
		return nil // without permission, there will be no snapshot
	}
	service := s.Registration.MeshService()
	_, err := p.API.Get(ctx, "/v1/agent/connect/ca/leaf/"+url.PathEscape(service), client.Options{Token: token}, nil)
	if failure.Is(err, failure.PermissionDenied) {
		return client.StripStatus(err)
	}
	return nil // the agent keeps working while it cannot reach a server
}
