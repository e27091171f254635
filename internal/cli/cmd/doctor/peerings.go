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
		f := finding{Check: "peering", Subject: p.Name, Evidence: []string{"the peering state is " + string(p.State)}}
		switch p.State {
		case api.PeeringStateFailing:
			f.Severity, f.Summary = warning, fmt.Sprintf("The connection to peer cluster %s is down.", p.Name)
			if n := len(p.StreamStatus.ImportedServices); n > 0 {
				f.Evidence = append(f.Evidence, fmt.Sprintf("services imported from this peer (%d) are served from their last known state", n))
			}
			f.Fix = "The peer's servers connect to ports.grpc_tls on this cluster's servers. Check that both clusters are " +
				"running and that the port is open."
			if len(p.PeerServerAddresses) > 0 {
				f.Fix = "This cluster's servers connect to " + strings.Join(p.PeerServerAddresses, ", ") + ". Check that the peer's servers are running and that the port is open."
			}
			f.Fix += " Run `ctl monitor` on the leader to see the error."
		case api.PeeringStateTerminated:
			f.Severity, f.Summary = note, fmt.Sprintf("Peer cluster %s has terminated the peering. Its services can no longer "+
				"be discovered from this cluster.", p.Name)
			f.Fix = fmt.Sprintf("If this is intended, run `ctl peering delete -name %s`. Otherwise, establish the peering "+
				"again with a new peering token from that cluster.", p.Name)
		default:
			continue
		}
		list = append(list, f)
	}
	return list
}
