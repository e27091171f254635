package doctor

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
	"github.com/hashicorp/consul/api"
)

// readPeerings reads the cluster peerings through the first agent that reaches a server.
func (o *options) readPeerings(ctx context.Context, views []*agentView) (list []*api.Peering, err error) {
	i := slices.IndexFunc(views, func(v *agentView) bool { return !v.isClientCutOffFromServers() && v.leader != "" })
	if i < 0 {
		return nil, nil // other findings report that there is no leader
	}
	_, err = o.clientFor(views[i], nil).Get(ctx, "/v1/peerings", client.Options{}, &list)
	if agentconn.IsNotFound(err) {
		return nil, nil // an older version
	}
	return list, err
}

// checkPeerings reports peerings that are failing or that the peer has terminated.
func checkPeerings(c *clusterState) []finding {
	var list []finding
	for _, p := range c.peerings {
		f := finding{Check: "peering", Subject: p.Name, Evidence: []string{"its state is " + string(p.State)}}
		switch p.State {
		case api.PeeringStateFailing:
			f.Severity, f.Summary = warning, fmt.Sprintf("There is no connection to the cluster %s.", p.Name)
			if n := len(p.StreamStatus.ImportedServices); n > 0 {
				f.Evidence = append(f.Evidence, fmt.Sprintf("the last known state of its services (%d) stays in use", n))
			}
			f.Fix = "The servers of that cluster connect to ports.grpc_tls of the servers here: check that both clusters run, and that the port is open."
			if len(p.PeerServerAddresses) > 0 {
				f.Fix = "The servers here connect to " + strings.Join(p.PeerServerAddresses, ", ") + ": check that its servers run, and that the port is open."
			}
			f.Fix += " The log of the leader contains the reason (`ctl monitor`)."
		case api.PeeringStateTerminated:
			f.Severity, f.Summary = note, fmt.Sprintf("The cluster %s has ended the connection; its services are no longer found here.", p.Name)
			f.Fix = fmt.Sprintf("If this is intended: `ctl peering delete -name %s`. Otherwise connect again with a new token of that cluster.", p.Name)
		default:
			continue
		}
		list = append(list, f)
	}
	return list
}
