package checks

import (
	"context"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
)

// AliasedCheck is a node or service check whose status an alias mirrors.
type AliasedCheck struct {
	Name, Status, Output, ServiceID string
}

// AliasStatus returns the status and output of an alias: the worst status among checks, and which check has it.
func AliasStatus(checks []AliasedCheck) (status, output string) {
	if len(checks) == 0 {
		return api.Passing, "No checks found."
	}
	status, output = api.Passing, "All checks passing."
	for _, c := range checks {
		if c.Status == api.Critical || (c.Status == api.Warning && status == api.Passing) {
			status, output = c.Status, fmt.Sprintf("Aliased check %q failing: %s", c.Name, c.Output)
		}
		if status == api.Critical {
			break
		}
	}
	return status, output
}

// aliasWait is the wait time of blocking queries to the catalog.
const aliasWait = time.Minute

// newRemoteAliasProbe returns the probe for an alias of another node. Each run blocks until the node's checks change
// or, while the node or service is not in the catalog, until the node changes.
func (r *Runner) newRemoteAliasProbe(d *Definition) probe {
	absent, index := false, uint64(0)
	return func(ctx context.Context) (string, string) {
		if r.cfg.API == nil {
			return api.Critical, "this agent cannot watch checks on other nodes"
		}
		var (
			err         error
			aliased     []AliasedCheck
			node        *catalogNode
			nodeIndex   uint64
			checksIndex = index
		)
		if absent {
			checksIndex = 0
			nodeIndex, err = r.queryAliasNode(ctx, d, "/v1/catalog/node/", index, &node)
		}
		if err == nil {
			checksIndex, err = r.queryAliasNode(ctx, d, "/v1/health/node/", checksIndex, &aliased)
		}
		if err == nil && !absent {
			nodeIndex, err = r.queryAliasNode(ctx, d, "/v1/catalog/node/", nodeIndex, &node)
		}
		if err != nil {
			absent, index = false, 0
			return api.Critical, fmt.Sprintf("Failure checking node %q: %s", d.AliasNode, err)
		}
		notFound := node.notFoundOutput(d)
		if absent = notFound != ""; absent {
			index = nodeIndex
			return api.Critical, notFound
		}
		index = checksIndex
		return AliasStatus(slices.DeleteFunc(aliased, func(c AliasedCheck) bool { return c.ServiceID != "" && c.ServiceID != d.AliasService }))
	}
}

// catalogNode holds the services in a node's catalog entry. It is nil if the node is not in the catalog.
type catalogNode struct {
	Node     struct{ Node string }
	Services map[string]struct{}
}

// notFoundOutput returns the output of an alias whose node or service does not exist, or "" if both exist.
func (n *catalogNode) notFoundOutput(d *Definition) string {
	if n == nil || !strings.EqualFold(n.Node.Node, d.AliasNode) { // the catalog also finds nodes by ID prefix
		return NodeNotFoundOutput(d.AliasNode)
	}
	if _, ok := n.Services[d.AliasService]; !ok && d.AliasService != "" {
		return ServiceNotFoundOutput(d.AliasService, d.AliasNode)
	}
	return ""
}

// NodeNotFoundOutput returns the output of an alias of a node that does not exist.
func NodeNotFoundOutput(node string) string { return fmt.Sprintf("Node %s could not be found", node) }

// ServiceNotFoundOutput returns the output of an alias of a service that the node does not have.
func ServiceNotFoundOutput(service, node string) string {
	return fmt.Sprintf("Service %s could not be found on node %s", service, node)
}

// queryAliasNode runs a blocking query for the aliased node. It waits for a change after waitIndex, and returns the
// index for the next query.
func (r *Runner) queryAliasNode(ctx context.Context, d *Definition, path string, waitIndex uint64, result any) (uint64, error) {
	o := client.Options{Token: d.Token, Stale: true, Index: waitIndex, Wait: aliasWait}
	meta, err := r.cfg.API.Get(ctx, path+url.PathEscape(d.AliasNode), o, result)
	return meta.Index, err
}
