package checks

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
)

// Seen is a check that an alias includes: one of the node or of the service.
type Seen struct {
	Name, Status, Output, ServiceID string
}

// Mirror returns the status and output of an alias: the worst status of the checks, and which check
// has it.
func Mirror(checks []Seen) (status, output string) {
	if len(checks) == 0 {
		return Passing, "No checks found."
	}
	status, output = Passing, "All checks passing."
	for _, c := range checks {
		if c.Status == Critical || (c.Status == Warning && status == Passing) {
			status, output = c.Status, fmt.Sprintf("Aliased check %q failing: %s", c.Name, c.Output)
		}
		if status == Critical {
			break
		}
	}
	return status, output
}

// aliasWait is the wait of the blocking queries to the catalog.
const aliasWait = time.Minute

// aliasProbe returns the probe of an alias of another node. Each run waits for a change of the
// checks or, while the catalog does not have the node or its service, of the node.
func (r *Runner) aliasProbe(d *Definition) probe {
	absent, index := false, uint64(0)
	return func(ctx context.Context) (string, string) {
		if r.cfg.API == nil {
			return Critical, "this agent cannot follow other nodes"
		}
		var (
			err      error
			seen     []Seen
			node     *catalogNode
			ofNode   uint64
			ofChecks = index
		)
		if absent {
			ofChecks = 0
			ofNode, err = r.ask(ctx, d, "/v1/catalog/node/", index, &node)
		}
		if err == nil {
			ofChecks, err = r.ask(ctx, d, "/v1/health/node/", ofChecks, &seen)
		}
		if err == nil && !absent {
			ofNode, err = r.ask(ctx, d, "/v1/catalog/node/", ofNode, &node)
		}
		if err != nil {
			absent, index = false, 0
			return Critical, fmt.Sprintf("Failure checking node %q: %s", d.AliasNode, err)
		}
		lack := node.lacks(d)
		if absent = lack != ""; absent {
			index = ofNode
			return Critical, lack
		}
		index = ofChecks
		return Mirror(slices.DeleteFunc(seen, func(c Seen) bool { return c.ServiceID != "" && c.ServiceID != d.AliasService }))
	}
}

// catalogNode has the services in a node's catalog entry. It is nil if the catalog does not have
// the node.
type catalogNode struct {
	Services map[string]struct{}
}

// lacks returns the output of an alias whose node or service does not exist, or "" if both exist.
func (n *catalogNode) lacks(d *Definition) string {
	if n == nil {
		return NodeAbsent(d.AliasNode)
	}
	if _, ok := n.Services[d.AliasService]; !ok && d.AliasService != "" {
		return ServiceAbsent(d.AliasService, d.AliasNode)
	}
	return ""
}

// NodeAbsent returns the output of an alias of a node that does not exist.
func NodeAbsent(node string) string { return fmt.Sprintf("Node %s could not be found", node) }

// ServiceAbsent returns the output of an alias of a service that the node does not have.
func ServiceAbsent(service, node string) string {
	return fmt.Sprintf("Service %s could not be found on node %s", service, node)
}

// ask queries the catalog for the node of an alias. It waits for a change since index, and returns
// the index for the next query.
func (r *Runner) ask(ctx context.Context, d *Definition, path string, index uint64, into any) (uint64, error) {
	o := client.Options{Token: d.Token, Stale: true, Index: index, Wait: aliasWait}
	answer, err := r.cfg.API.Get(ctx, path+url.PathEscape(d.AliasNode), o, into)
	return answer.Index, err
}
