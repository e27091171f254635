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
	// Here returns the current coordinate of this node. It must not block.
	Here func() coordinate.Coordinate
	// Nodes returns the number of nodes in the cluster. It must not block.
	Nodes func() int
	// RateTarget is the number of comparisons per second by all agents of the cluster together;
	// MinInterval is the minimum interval of one agent.
	RateTarget  float64
	MinInterval time.Duration
	// Logger; nil discards.
	Logger *slog.Logger
}

// Syncer sends the coordinate to the servers. Create it with New and start it with Run.
type Syncer struct {
	cfg Config
	api *client.Client
	log *slog.Logger
}

// New returns a Syncer that asks api.
func New(cfg Config, api *client.Client) *Syncer {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	return &Syncer{cfg: cfg, api: api, log: cfg.Logger}
}

// errDisabled is returned if the servers do not accept coordinates.
var errDisabled = errors.New("the servers do not accept coordinates because disable_coordinates is set on them; set it on this agent, too")

// Run compares and sends the coordinate until ctx ends.
func (s *Syncer) Run(ctx context.Context, ready func()) error {
	ready()
	limit := newThreshold(time.Now())
	// The first probes take some time, and all agents of a cluster may start at once.
	first := s.interval() / 5
	timer := time.NewTimer(first + jitter(first))
	defer timer.Stop()
	saidDisabled := false
	for {
		select {
		case <-timer.C:
		case <-ctx.Done():
			return nil
		}
		err := s.sync(ctx, limit)
		switch {
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, errDisabled):
			if !saidDisabled {
				s.log.Info(err.Error())
			}
			saidDisabled = true
		case err != nil:
			s.log.Debug("could not send the network coordinate to the servers; will retry", logging.KeyError, err)
		}
		interval := s.interval()
		timer.Reset(interval + jitter(interval))
	}
}

// interval returns the time until the next comparison, without jitter.
func (s *Syncer) interval() time.Duration {
	scaled := time.Duration(float64(s.cfg.Nodes()) / s.cfg.RateTarget * float64(time.Second))
	return max(s.cfg.MinInterval, scaled)
}

func jitter(d time.Duration) time.Duration { return rand.N(max(d, 1)) }

// sync compares the coordinate with the stored one, and sends it if necessary.
func (s *Syncer) sync(ctx context.Context, t *threshold) error {
	known, err := s.known(ctx)
	if err != nil {
		return err
	}
	here := s.cfg.Here()
	if known != nil && !t.exceeded(time.Now(), known, &here) {
		return nil
	}
	update := struct {
		Node  string
		Coord coordinate.Coordinate
	}{s.cfg.Node, here}
	if _, err := s.api.Put(ctx, "/v1/coordinate/update", client.Options{}, update, nil); err != nil {
		return fmt.Errorf("send the coordinate of this node: %w", refusal(err))
	}
	t.sent(time.Now())
	return nil
}

// known returns the stored coordinate, or nil if there is none. It accepts a stale read.
func (s *Syncer) known(ctx context.Context) (*coordinate.Coordinate, error) {
	var entries []struct{ Coord *coordinate.Coordinate }
	_, err := s.api.Get(ctx, "/v1/coordinate/node/"+url.PathEscape(s.cfg.Node), client.Options{Stale: true}, &entries)
	switch {
	case failure.Is(err, failure.NotFound):
		return nil, nil
	case err != nil:
		return nil, fmt.Errorf("get the coordinate of this node: %w", refusal(err))
	case len(entries) == 0:
		return nil, nil
	}
	return entries[0].Coord, nil
}

// refusal returns errDisabled for the answer of servers that take no coordinates, and any other err as it is.
func refusal(err error) error {
	if answer, ok := errors.AsType[*client.StatusError](err); ok && answer.Status == http.StatusUnauthorized {
		return errDisabled
	}
	return err
}
