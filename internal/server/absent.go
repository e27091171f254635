package server

import (
	"context"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// Gossip never reports the failure of a node that died while all servers were down, or that exists only in a restored
// snapshot. Such a node looks like a running one that has not rejoined yet, so the leader probes them itself.
const (
	// A node fails after maxMisses consecutive probes, probeInterval apart, got no response. That takes about as long
	// as gossip's failure detection in a small cluster. Less would invalidate the sessions of nodes after a short
	// packet loss.
	maxMisses     = 3
	probeInterval = 2 * time.Second
	// maxProbes limits the concurrent probes, each of which opens a connection.
	maxProbes = 1024
)

// absentNode is a node that was healthy in the catalog when the reconciler started, and has had no gossip member since.
type absentNode struct {
	node      *catalog.Node
	misses    int
	nextProbe time.Time
}

// absentNodeCandidates returns the nodes whose serfHealth check is not critical, by lowercase name.
func (r *reconciler) absentNodeCandidates() (map[string]*absentNode, error) {
	tx, _ := r.db.Read()
	checks, err := catalog.SerfHealthChecks(tx)
	if err != nil {
		return nil, err
	}
	nodes := map[string]*absentNode{}
	for _, c := range checks {
		if c.Status == api.Critical {
			continue
		}
		node, err := catalog.NodeByName(tx, c.Node)
		if err != nil {
			return nil, err
		}
		nodes[strings.ToLower(c.Node)] = &absentNode{node: node}
	}
	return nodes, nil
}

// failAbsentNodes probes the absent nodes that are due, and marks serfHealth critical for those that keep missing
// probes. It returns the time until the next pass is needed. It blocks for the probes, at most a second.
func (r *reconciler) failAbsentNodes(ctx context.Context, members []gossip.Member) (nextPassIn time.Duration, err error) {
	for _, m := range members {
		// A member with another ID at another address merely shares the node's name.
		name := strings.ToLower(m.Name)
		if a := r.absent[name]; a != nil && m.Tags["dc"] == r.dc && (a.node.Address == m.Addr || !hasOtherNodeID(a.node, &m)) {
			delete(r.absent, name)
		}
	}
	r.probeAbsentNodes(ctx)
	nextPassIn = reconcileInterval
	for name, a := range r.absent {
		tx, _ := r.db.Read()
		node, err := catalog.NodeByName(tx, name)
		switch {
		case err != nil:
			return 0, err
		case node == nil || node.ID != a.node.ID || node.Address != a.node.Address: // deregistered or replaced
		case a.misses < maxMisses:
			nextPassIn = min(nextPassIn, max(0, time.Until(a.nextProbe)))
			continue
		default:
			if _, err := r.apply(ctx, catalog.TypeRegister, &catalog.Registration{
				Node:           *node,
				SkipNodeUpdate: true,
				Checks:         []*catalog.Check{newSerfCheck(api.Critical, outputFailed)},
				At:             time.Now().Unix(),
			}); err != nil {
				return 0, err
			}
			r.log.Info("marked node as failed: it is not a gossip member and is not responding",
				logging.KeyNode, node.Node, logging.KeyAddress, node.Address)
			for member, f := range r.failures {
				if strings.EqualFold(member, name) { // it was waiting for the name
					f.nextRetry, nextPassIn = time.Now(), 0
				}
			}
		}
		delete(r.absent, name)
	}
	return nextPassIn, nil
}

// probeAbsentNodes concurrently probes the nodes that have been due the longest.
func (r *reconciler) probeAbsentNodes(ctx context.Context) {
	now := time.Now()
	due := slices.DeleteFunc(slices.Collect(maps.Values(r.absent)), func(a *absentNode) bool { return a.nextProbe.After(now) })
	slices.SortFunc(due, func(a, b *absentNode) int { return a.nextProbe.Compare(b.nextProbe) })
	var probes sync.WaitGroup
	for _, a := range due[:min(len(due), maxProbes)] {
		probes.Go(func() {
			a.misses, a.nextProbe = a.misses+1, now.Add(probeInterval)
			if r.responds(ctx, a.node.Node, a.node.Address) {
				a.misses = 0
			}
		})
	}
	probes.Wait()
}
