package envoy

import (
	"context"
	"fmt"
	"log/slog"
	"net/url"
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

// Proxies makes the resources of the proxies that are registered at an agent. It implements xds.Source.
type Proxies struct {
	// API sends requests to the agent.
	API *client.Client
	// Updates limits how often resources are made, for all proxies together. nil means no limit.
	Updates *rate.Limiter
	Logger  *slog.Logger

	cache proxycfg.Cache
}

// checkInterval is the time after which a proxy whose token has been deleted is disconnected.
const checkInterval = 10 * time.Second

// Follow implements xds.Source. The ID of the client's node is that of the proxy's registration. While it is not registered,
// the client waits.
func (p *Proxies) Follow(ctx context.Context, c *xds.Client, to *watchable.Value[xds.Resources]) error {
	w := proxycfg.New(proxycfg.Config{API: p.API, Token: c.Token, ID: c.Node.GetId(), Cache: &p.cache, Logger: p.Logger})
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return w.Run(ctx) })
	group.Go(func() error {
		check := time.NewTicker(checkInterval)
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
				if p.Updates != nil {
					if p.Updates.Wait(ctx) != nil {
						return nil // the client has left
					}
					if newer := w.State.Get().Snapshot; newer != nil {
						s = newer
					}
				}
				if current == nil {
					// The cache may contain what another stream has read before the token lost its rights.
					if err := p.authorize(ctx, c.Token, s); err != nil {
						return err
					}
				}
				if s.Virtual != nil && (current == nil || current.Virtual != s.Virtual) {
					for _, name := range s.Virtual.Services { // Envoy cannot ask for one when its application calls it
						w.RequestService(name)
					}
				}
				current = s
				resources, errs := x.Translate(s)
				if text := fmt.Sprint(errs); text != problems && len(errs) > 0 {
					p.Logger.Warn("a part of a proxy's configuration cannot be sent to it", "proxy", c.Node.GetId(), logging.KeyError, text)
					problems = text
				}
				to.Set(resources)
			}
			select {
			case <-changed:
			case <-check.C:
				if err := p.authorize(ctx, c.Token, current); err != nil {
					return err
				}
			case <-ctx.Done():
				return nil
			}
		}
	})
	return group.Wait()
}

// authorize fails if the token does not permit, or not any more, to act as the service of the proxy. A snapshot remains valid if its
// token loses its rights, so that it does not show this.
func (p *Proxies) authorize(ctx context.Context, token string, s *proxycfg.Snapshot) error {
	if s == nil {
		return nil // without the right there will be none
	}
	service := s.Registration.Service
	if s.Registration.Kind == proxycfg.Sidecar {
		service = s.Registration.Proxy.DestinationServiceName
	}
	_, err := p.API.Get(ctx, "/v1/agent/connect/ca/leaf/"+url.PathEscape(service), client.Options{Token: token}, nil)
	if failure.Is(err, failure.PermissionDenied) {
		return client.StripStatus(err)
	}
	return nil // the agent keeps working while it cannot reach a server
}
