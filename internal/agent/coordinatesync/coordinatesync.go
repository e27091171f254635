// Package coordinatesync sends the network coordinate of this node to the servers.
//
// Gossip changes a node's coordinate slightly with every probe. If each change were written, the
// log of an idle cluster would grow forever. So the agent periodically compares its coordinate with
// the stored one, all agents of a cluster together at most Config.RateTarget times per second, and
// sends it only if
//
//   - the servers have none, for example after the node was deregistered, or after a leader lost an
//     update; or
//   - its distance from the stored one exceeds a threshold. The threshold is low while the
//     coordinate of a new agent settles. Later it doubles with every update and halves with every
//     hour without one, so that a node with noisy measurements soon stops sending updates, while a
//     node that really moved still sends one.
//
// A coordinate without any measurement never replaces a stored one.
//
// It measures nothing itself and makes changes only through the HTTP API of its own agent. Decision
// docs/decisions/0014 explains the rule.
package coordinatesync

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net/http"
	"net/url"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/state/coordinate"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// Config contains the dependencies of a Syncer. All fields except Logger are required.
type Config struct {
	// Node is the name of this node.
	Node string
	// Current returns the current coordinate of this node. It must not block.
	Current func() coordinate.Coordinate
	// Nodes returns the number of nodes in the cluster. It must not block.
	Nodes func() int
	// RateTarget is the number of comparisons per second by all agents of the cluster together;
	// MinInterval is the minimum interval of one agent.
	RateTarget  float64
	MinInterval time.Duration
	// Logger receives the log; nil discards it.
	Logger *slog.Logger
}

// Syncer sends the coordinate to the servers. Create it with New and start it with Run.
type Syncer struct {
	cfg Config
	api *client.Client
	log *slog.Logger
}

// New returns a Syncer that sends its requests to api.
func New(cfg Config, api *client.Client) *Syncer {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	return &Syncer{cfg: cfg, api: api, log: cfg.Logger}
}

// errDisabled is returned if the servers do not accept coordinates.
var errDisabled = errors.New("the servers do not accept network coordinates because they have disable_coordinates set; set " +
	"disable_coordinates on this agent as well")

// Run compares and sends the coordinate until ctx is canceled.
func (s *Syncer) Run(ctx context.Context, ready func()) error {
	ready()
	limit := newThreshold(time.Now())
	// The first probes take some time, and all agents of a cluster may start at once.
	first := s.syncInterval() / 5
	timer := time.NewTimer(first + randomJitter(first))
	defer timer.Stop()
	loggedDisabled := false
	for {
		select {
		case <-timer.C:
		case <-ctx.Done():
			return nil
		}
		err := s.syncCoordinate(ctx, limit)
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, errDisabled):
			if !loggedDisabled {
				s.log.Info(err.Error())
			}
			loggedDisabled = true
		case err != nil:
			s.log.Debug("failed to send network coordinate to the servers, will retry", logging.KeyError, err)
		}
		interval := s.syncInterval()
		timer.Reset(interval + randomJitter(interval))
	}
}

// syncInterval returns the time until the next comparison, without jitter.
func (s *Syncer) syncInterval() time.Duration {
	scaled := time.Duration(float64(s.cfg.Nodes()) / s.cfg.RateTarget * float64(time.Second))
	return max(s.cfg.MinInterval, scaled)
}

func randomJitter(d time.Duration) time.Duration { return rand.N(max(d, 1)) }

// syncCoordinate compares the coordinate with the stored one, and sends it if necessary.
func (s *Syncer) syncCoordinate(ctx context.Context, t *threshold) error {
	stored, err := s.fetchStoredCoordinate(ctx)
	if err != nil {
		return err
	}
	current := s.cfg.Current()
	if stored != nil && !t.isExceeded(time.Now(), stored, &current) {
		return nil
	}
	update := struct {
		Node  string
		Coord coordinate.Coordinate
	}{s.cfg.Node, current}
	if _, err := s.api.Put(ctx, "/v1/coordinate/update", client.Options{}, update, nil); err != nil {
		return fmt.Errorf("update this node's coordinate: %w", translateDisabledError(err))
	}
	t.recordUpdate(time.Now())
	return nil
}

// fetchStoredCoordinate returns the stored coordinate, or nil if there is none. It accepts a stale read.
func (s *Syncer) fetchStoredCoordinate(ctx context.Context) (*coordinate.Coordinate, error) {
	var entries []struct{ Coord *coordinate.Coordinate }
	_, err := s.api.Get(ctx, "/v1/coordinate/node/"+url.PathEscape(s.cfg.Node), client.Options{Stale: true}, &entries)
	switch {
	case failure.Is(err, failure.NotFound):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("read this node's coordinate: %w", translateDisabledError(err))
	case len(entries) == 0:
		return nil, nil
	}
	return entries[0].Coord, nil
}

// translateDisabledError returns errDisabled if err says that the servers do not accept coordinates, and otherwise err.
func translateDisabledError(err error) error {
	if resp, ok := errors.AsType[*client.StatusError](err); ok && resp.Status == http.StatusUnauthorized {
		return errDisabled
	}
	return err
}
