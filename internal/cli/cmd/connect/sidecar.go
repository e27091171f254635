package connect

import (
	"slices"
	"strings"

	"github.com/hashicorp/consul/api"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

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
