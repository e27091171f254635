package agent

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/api/watch"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/inprocess"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// watchRunner runs the watches of the configuration files. A watch that a reload does not change keeps
// running, so that its handler is not called again with the same result.
type watchRunner struct {
	log     *slog.Logger
	api     client.Transport
	desired watchable.Value[[]watchSpec]
}

// watchSpec is one watch; equal keys mean the same watch.
type watchSpec struct {
	key string
	def *watch.Definition
}

// initWatches builds the runner of the watches in the configuration.
func (a *Agent) initWatches(rt *config.Runtime) error {
	a.watches = &watchRunner{log: a.componentLogger("agent.watches"), api: a.apiForWatches()}
	specs, err := a.watches.parseWatches(rt)
	a.watches.desired.Set(specs)
	return err
}

// apiForWatches is like apiWithAgentToken, but watches of a service share the cache entry of its other readers.
func (a *Agent) apiForWatches() client.Transport {
	return inprocess.Transport(func(ctx context.Context, r *httpapi.WireRequest) *httpapi.WireResponse {
		r.Token = cmp.Or(r.Token, a.tokens.AgentToken())
		r.UseCache = strings.HasPrefix(r.Path, "/v1/health/service/")
		return a.ref.serveOwnRequest(ctx, r)
	})
}

// parseWatches parses the watches in the configuration. It fails at the first invalid one.
func (w *watchRunner) parseWatches(rt *config.Runtime) ([]watchSpec, error) {
	var list []watchSpec
	seen := map[string]int{}
	for _, d := range rt.Watches {
		log := w.log.With("watch", d.At.String())
		def, err := watch.Parse([]byte(d.JSON), os.Getenv("SHELL"), func(output string) {
			if output != "" {
				log.Debug("watch handler output", "output", output)
			}
		})
		if err != nil {
			return nil, failure.Newf(failure.Invalid, "%s: watch: %w", d.At, err)
		}
		seen[d.JSON]++
		list = append(list, watchSpec{fmt.Sprintf("%d %s", seen[d.JSON], d.JSON), def})
	}
	return list, nil
}

// Run runs the configured watches until ctx is canceled.
func (w *watchRunner) Run(ctx context.Context, ready func()) error {
	ready()
	var all sync.WaitGroup
	defer all.Wait()
	running := map[string]context.CancelFunc{}
	for {
		list, changed := w.desired.Watch()
		keep := map[string]bool{}
		for _, spec := range list {
			keep[spec.key] = true
			if running[spec.key] == nil {
				watchCtx, cancel := context.WithCancel(ctx)
				running[spec.key] = cancel
				all.Go(func() { w.runWatch(watchCtx, spec.def) })
			}
		}
		for key, cancel := range running {
			if !keep[key] {
				cancel()
				delete(running, key)
			}
		}
		select {
		case <-changed:
		case <-ctx.Done():
			for _, cancel := range running {
				cancel()
			}
			return nil
		}
	}
}

// runWatch calls the watch's handler after each change until ctx is canceled.
func (w *watchRunner) runWatch(ctx context.Context, d *watch.Definition) {
	log := w.log.With("type", d.Plan.Type)
	// The only possible error is that of ctx, because neither callback fails.
	_ = d.Plan.Run(ctx, w.api, func(ctx context.Context, c watch.Change) error {
		if err := d.Handler.Handle(ctx, c); err != nil && ctx.Err() == nil {
			log.Warn("watch handler failed", logging.KeyError, err)
		}
		return nil
	}, func(err error, delay time.Duration) error {
		log.Warn("watch query failed", logging.KeyError, err, "retry_in", delay)
		return nil
	})
}
