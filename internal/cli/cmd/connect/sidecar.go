package connect

import (
	"cmp"
	"slices"
	"strings"

	"github.com/hashicorp/consul/api"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// fetchProxy returns the registration of a sidecar proxy or gateway, merged with the config entries: the agent's or, if
// node is set, the catalog's. Its Proxy is never nil.
func fetchProxy(client *api.Client, node, id string, q *api.QueryOptions) (service *api.AgentService, err error) {
	if node == "" {
		if service, _, err = client.Agent().Service(id, q); err != nil {
			return nil, cli.Failf("failed fetch proxy config from local agent: %w", err)
		}
	} else {
		q.MergeCentralConfig = true
		list, _, err := client.Catalog().NodeServiceList(node, q)
		if err != nil {
			return nil, cli.Failf("Error reading the services of node %s: %w", node, err)
		}
		i := -1
		if list != nil && list.Node != nil {
			i = slices.IndexFunc(list.Services, func(s *api.AgentService) bool { return s.ID == id })
		}
		if i < 0 {
			return nil, cli.FailKindf(failure.NotFound, "Proxy service with ID %q not found on node %s", id, node)
		}
		service = list.Services[i]
		service.Datacenter = list.Node.Datacenter
	}
	if service.Kind == api.ServiceKindTypical {
		return nil, cli.FailKindf(failure.Invalid, "%s is not a sidecar proxy or a gateway", id)
	}
	service.Proxy = cmp.Or(service.Proxy, &api.AgentServiceConnectProxyConfig{})
	return service, nil
}

// findSidecarID returns the ID of the sidecar proxy registered for a service instance.
func findSidecarID(client *api.Client, serviceID string) (string, error) {
	all, err := client.Agent().Services()
	if err != nil {
		return "", cli.Failf("Error looking up the sidecar proxy of %s: %w", serviceID, err)
	}
	var ids []string
	for id, s := range all {
		if s.Kind == api.ServiceKindConnectProxy && s.Proxy != nil && strings.EqualFold(s.Proxy.DestinationServiceID, serviceID) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	switch len(ids) {
	case 0:
		return "", cli.FailKindf(failure.NotFound, `No sidecar proxy registered for %s on this agent, or the token is not allowed to read it. To register one, add "connect": {"sidecar_service": {}} to the service definition`, serviceID)
	case 1:
		return ids[0], nil
	default:
		return "", cli.Failf("More than one sidecar proxy registered for %s. Start the proxy with -proxy-id and one of the following IDs: %s", serviceID, strings.Join(ids, ", "))
	}
}
