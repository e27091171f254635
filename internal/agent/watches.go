package agent

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/api/watch"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// watches runs the watches of the configuration files. A watch that a reload does not change keeps
// running, so that its handler is not called again with the same result.
type watches struct {
	log    *slog.Logger
	api    client.Transport
	wanted watchable.Value[[]watched]
}

// watched is one watch; equal keys mean the same watch.
type watched struct {
	key string
	def *watch.Definition
}

// defined parses the watches in the configuration and logs invalid ones.
func (w *watches) defined(rt *config.Runtime) ([]watched, error) {
	var list []watched
	seen := map[string]int{}
	for _, d := range rt.Watches {
		log := w.log.With("watch", d.At.String())
		def, err := watch.Parse([]byte(d.JSON), os.Getenv("SHELL"), func(said string) {
			if said != "" {
				log.Debug("output of a watch's handler", "output", said)
			}
		})
		if err != nil {
			return nil, failure.Newf(failure.Invalid, "%s: watch: %w", d.At, err)
		}
		seen[d.JSON]++
		list = append(list, watched{fmt.Sprintf("%d %s", seen[d.JSON], d.JSON), def})
	}
	return list, nil
}

// Run runs the configured watches until ctx ends.
func (w *watches) Run(ctx context.Context, ready func()) error {
	ready()
	var all sync.WaitGroup
	defer all.Wait()
	running := map[string]context.CancelFunc{}
	for {
		list, changed := w.wanted.Watch()
		keep := map[string]bool{}
		for _, one := range list {
			keep[one.key] = true
			if running[one.key] == nil {
				own, cancel := context.WithCancel(ctx)
				running[one.key] = cancel
				all.Go(func() { w.follow(own, one.def) })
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

// follow calls the watch's handler after changes until ctx ends.
func (w *watches) follow(ctx context.Context, d *watch.Definition) {
	log := w.log.With("type", d.Plan.Type)
	// It only returns the error of ctx, because neither function fails.
	_ = d.Plan.Follow(ctx, w.api, func(ctx context.Context, c watch.Change) error {
		if err := d.Handler.Handle(ctx, c); err != nil && ctx.Err() == nil {
			log.Warn("the handler of a watch failed", logging.KeyError, err)
		}
		return nil
	}, func(err error, pause time.Duration) error {
		log.Warn("the query of a watch failed", logging.KeyError, err, "pause", pause)
		return nil
	})
}
