package peeringapi

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/peerlink"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/peering"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// usesMeshGateways reports whether peering connections go through mesh gateways.
func (a *peeringAPI) usesMeshGateways() bool {
	tx, _ := a.DB.Read()
	return peering.PeersThroughGateways(nil, tx)
}

// advertisedAddresses returns the addresses at which peers reach this cluster's servers, the leader first, and the
// leader's address. Behind mesh gateways, it returns the gateways' addresses; the gateways route to the leader.
func (a *peeringAPI) advertisedAddresses() (addresses []string, leader string) {
	if !a.usesMeshGateways() {
		return a.Servers()
	}
	tx, _ := a.DB.Read()
	all, err := peering.WANGateways(nil, tx)
	if err != nil {
		a.Logger.Warn("failed to list mesh gateways", "error", err)
	}
	return gatewayAddresses(all), ""
}

func gatewayAddresses(all []peering.Gateway) (list []string) {
	for _, g := range all {
		list = append(list, net.JoinHostPort(g.Host, strconv.Itoa(g.Port)))
	}
	return list
}

var errNoGateway = failure.New(failure.Unavailable, "the mesh config entry sets PeerThroughMeshGateways, but this datacenter "+
	"has no healthy mesh gateway; start one with `ctl connect proxy -gateway=mesh -register`")

// newPeerDialer returns the function that connects to the servers of a peer.
func (a *peeringAPI) newPeerDialer(p *peering.Peering) peerlink.Dialer {
	return func(ctx context.Context, address string) (net.Conn, error) {
		if a.usesMeshGateways() {
			return a.dialLocalMeshGateway(ctx)
		}
		filter, err := newPeerAddressFilter(a)
		if err != nil {
			return nil, err
		}
		return filter.dialServer(ctx, a.Dial, p, address)
	}
}

// dialLocalMeshGateway connects to a mesh gateway of this cluster, which selects the server by the name in the TLS
// handshake.
func (a *peeringAPI) dialLocalMeshGateway(ctx context.Context) (net.Conn, error) {
	tx, _ := a.DB.Read()
	all, err := peering.LANGateways(nil, tx)
	if err != nil {
		return nil, err
	}
	if len(all) == 0 {
		return nil, errNoGateway
	}
	gateways := gatewayAddresses(all)
	rand.Shuffle(len(gateways), func(i, j int) { gateways[i], gateways[j] = gateways[j], gateways[i] })
	var errs []error
	for _, gateway := range gateways {
		c, err := a.Dial(ctx, gateway)
		if err == nil {
			return c, nil
		}
		errs = append(errs, err)
	}
	return nil, errors.Join(errs...)
}

// targetForPeering returns the cluster that a peering connects to.
func (a *peeringAPI) targetForPeering(p *peering.Peering) peerlink.Target {
	// A gateway selects one of the addresses, as a load balancer does.
	return peerlink.Target{Cluster: p.Remote, Addresses: p.Addresses, Explicit: p.Given || a.usesMeshGateways()}
}

// gatewayTimeout is how long the first connection to a cluster waits for the mesh gateways to learn its server
// addresses, and gatewayRetryInterval is the time between attempts.
const (
	gatewayTimeout       = 10 * time.Second
	gatewayRetryInterval = 500 * time.Millisecond
)

// dialWithToken connects to the cluster whose token is being redeemed, and sends h.
func (a *peeringAPI) dialWithToken(ctx context.Context, p *peering.Peering, h peerlink.Hello) (*peerlink.Conn, *peerlink.Welcome, error) {
	if a.usesMeshGateways() {
		a.establishing.Store(p.Remote.ServerName, p.Addresses)
		defer a.establishing.Delete(p.Remote.ServerName)
	}
	for start := time.Now(); ; {
		conn, welcome, err := peerlink.Connect(ctx, a.newPeerDialer(p), a.identity, a.targetForPeering(p), h)
		if !failure.Is(err, failure.Unavailable) || !a.usesMeshGateways() || time.Since(start) > gatewayTimeout || !backoff.Sleep(ctx, gatewayRetryInterval) {
			return conn, welcome, err
		}
	}
}

// handleListGatewayForwardTargets returns the addresses to which mesh gateways forward peering connections, by TLS
// server name. There are none unless the mesh is configured to peer through gateways.
func (a *peeringAPI) handleListGatewayForwardTargets(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := a.requirePeeringAccess(ctx, r, authz.Read); err != nil {
		return nil, err
	}
	all := map[string][]string{}
	if !a.usesMeshGateways() {
		return &httpapi.Response{Body: all}, nil
	}
	localCluster, err := a.identity.Cluster(nil)
	if err != nil {
		return nil, err
	}
	addresses, leader := a.Servers()
	if leader != "" {
		addresses = []string{leader}
	}
	all[strings.ToLower(localCluster.ServerName)] = addresses
	tx, _ := a.DB.Read()
	filter, err := newPeerAddressFilter(a)
	if err != nil {
		return nil, err
	}
	// Other clusters choose their names and addresses, and any client can connect to a gateway. So a name belongs to
	// the first cluster that has it, in any letter case, and never leads into this one.
	add := func(name string, addresses []string) {
		if name = strings.ToLower(name); all[name] == nil && !strings.EqualFold(name, localCluster.ServerName) {
			all[name] = append([]string{}, filter.resolveAllowedServers(ctx, addresses)...)
		}
	}
	a.establishing.Range(func(name, addresses any) bool { // a new token may replace the addresses of a peering
		add(name.(string), addresses.([]string))
		return true
	})
	peers, _, err := peering.List(nil, tx)
	slices.SortStableFunc(peers, func(a, b *peering.Peering) int { return cmp.Compare(a.CreateIndex, b.CreateIndex) })
	for _, p := range peers {
		if p.PeerID != "" && p.State != peering.Deleting && p.State != peering.Terminated {
			add(p.Remote.ServerName, p.Addresses)
		}
	}
	return &httpapi.Response{Body: all}, err
}
