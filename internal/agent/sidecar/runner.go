// Package sidecar supports the proxies that are registered at an agent. [Runner] runs the built-in proxy inside the
// agent, and [DefaultsWatcher] watches the config entries that complete the proxies' settings.
package sidecar

import (
	"context"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/local"
	"github.com/ctl-sh/ctl/internal/mesh/proxy"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// Runner runs the built-in proxies. Create it with NewRunner and call Run.
//
// The proxies read their configuration from the agent's own API, each with its registration's token. They exit with the
// agent; a proxy that must outlive it runs as a separate process, with `ctl connect proxy`.
type Runner struct {
	enabled bool
	proxies *watchable.Value[map[string]local.RegisteredProxy]
	config  proxycfg.Config
	// drainTimeout is the time that a stopped proxy drains its connections.
	drainTimeout time.Duration
}

// NewRunner returns a Runner for the proxies of a local.State. If it is not enabled, it runs none. c holds the
// settings that are the same for all proxies, and must have a Logger.
func NewRunner(enabled bool, proxies *watchable.Value[map[string]local.RegisteredProxy], c proxycfg.Config) *Runner {
	return &Runner{enabled: enabled, proxies: proxies, config: c, drainTimeout: proxy.DefaultDrainTimeout}
}

type runningProxy struct {
	registered local.RegisteredProxy
	stop       context.CancelFunc
	// closed is closed when the proxy has closed its ports.
	closed chan struct{}
}

// Run runs a proxy for each registered sidecar and gateway that the built-in proxy supports, until ctx is canceled.
func (k *Runner) Run(ctx context.Context, ready func()) error {
	ready()
	if !k.enabled {
		return nil
	}
	var all sync.WaitGroup
	defer all.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	current := map[string]*runningProxy{}
	for {
		registered, changed := k.proxies.Watch()
		for id, r := range current {
			if registered[id] != r.registered {
				r.stop()
				delete(current, id)
				if _, again := registered[id]; again {
					<-r.closed // the new one needs the same ports
				}
			}
		}
		for id, p := range registered {
			if current[id] != nil || !proxy.SupportsKind(p.Kind) {
				continue
			}
			childCtx, stop := context.WithCancel(ctx)
			r := &runningProxy{registered: p, stop: stop, closed: make(chan struct{})}
			current[id] = r
			all.Go(func() { k.runProxy(childCtx, id, p.Token, func() { close(r.closed) }) })
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}

// runProxy runs a proxy until ctx is canceled. It calls onClosed when the ports are closed.
func (k *Runner) runProxy(ctx context.Context, id, token string, onClosed func()) {
	log := k.config.Logger.With("proxy", id)
	c := k.config
	c.ID, c.Token, c.L4Only, c.Logger = id, token, true, log
	w := proxycfg.New(c)
	var watching sync.WaitGroup
	watching.Go(func() { _ = w.Run(ctx) }) // never fails
	defer watching.Wait()
	_ = proxy.New(proxy.Config{State: &w.State, RequestService: w.RequestService, OnListenersClosed: onClosed, DrainTimeout: k.drainTimeout, Logger: log}).Run(ctx) // never fails
	log.Info("stopped proxy")
}
