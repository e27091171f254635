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

// through reports whether mesh gateways pass the connections on.
func (a *api) through() bool {
	tx, _ := a.DB.Read()
	return peering.ThroughGateways(nil, tx)
}

// reachable returns the addresses at which other clusters reach the servers of this one, the leader first, and that of the leader
// alone. Behind mesh gateways, the addresses are those of the gateways, which choose the leader.
func (a *api) reachable() (addresses []string, leader string) {
	if !a.through() {
		return a.Servers()
	}
	tx, _ := a.DB.Read()
	all, err := peering.Gateways(nil, tx)
	if err != nil {
		a.Logger.Warn("cannot read the mesh gateways", "error", err)
	}
	return hostPorts(all), ""
}

func hostPorts(all []peering.Gateway) (list []string) {
	for _, g := range all {
		list = append(list, net.JoinHostPort(g.Host, strconv.Itoa(g.Port)))
	}
	return list
}

var errNoGateway = failure.New(failure.Unavailable, "the configuration entry mesh contains PeerThroughMeshGateways, but no mesh gateway of this datacenter is healthy: run one with `ctl connect proxy -gateway=mesh -register`")

// dialer returns the function that connects to the servers of a peer.
func (a *api) dialer(p *peering.Peering) peerlink.Dialer {
	return func(ctx context.Context, address string) (net.Conn, error) {
		if a.through() {
			return a.dialGateway(ctx)
		}
		filter, err := newAddressFilter(a)
		if err != nil {
			return nil, err
		}
		return filter.dialServer(ctx, a.Dial, p, address)
	}
}

// dialGateway connects to a mesh gateway of this cluster, which selects the server by the name in the TLS handshake.
func (a *api) dialGateway(ctx context.Context) (net.Conn, error) {
	tx, _ := a.DB.Read()
	all, err := peering.OwnGateways(nil, tx)
	if err != nil {
		return nil, err
	}
	if len(all) == 0 {
		return nil, errNoGateway
	}
	gateways := hostPorts(all)
	rand.Shuffle(len(gateways), func(i, j int) { gateways[i], gateways[j] = gateways[j], gateways[i] })
	var reasons []error
	for _, gateway := range gateways {
		c, err := a.Dial(ctx, gateway)
		if err == nil {
			return c, nil
		}
		reasons = append(reasons, err)
	}
	return nil, errors.Join(reasons...)
}

// targetOf returns the cluster that a peering connects to.
func (a *api) targetOf(p *peering.Peering) peerlink.Target {
	// A gateway selects one of the addresses, as a load balancer does.
	return peerlink.Target{Cluster: p.Remote, Addresses: p.Addresses, Given: p.Given || a.through()}
}

// gatewayTime is how long the first connection to a cluster waits until the mesh gateways know the addresses of its servers, and
// gatewayPause the time between attempts.
const (
	gatewayTime  = 10 * time.Second
	gatewayPause = 500 * time.Millisecond
)

// introduce sends the first message to the cluster whose token is used.
func (a *api) introduce(ctx context.Context, p *peering.Peering, h peerlink.Hello) (*peerlink.Conn, *peerlink.Welcome, error) {
	if a.through() {
		a.introduced.Store(p.Remote.ServerName, p.Addresses)
		defer a.introduced.Delete(p.Remote.ServerName)
	}
	for began := time.Now(); ; {
		conn, welcome, err := peerlink.Connect(ctx, a.dialer(p), a.identity, a.targetOf(p), h)
		if !failure.Is(err, failure.Unavailable) || !a.through() || time.Since(began) > gatewayTime || !backoff.Sleep(ctx, gatewayPause) {
			return conn, welcome, err
		}
	}
}

// servers returns the addresses to which mesh gateways pass connections between the servers of clusters, by the server name of the
// TLS handshake. There are none unless the mesh is configured so.
func (a *api) servers(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	if err := a.permit(ctx, r, authz.Read); err != nil {
		return nil, err
	}
	all := map[string][]string{}
	if !a.through() {
		return &httpapi.Response{Body: all}, nil
	}
	own, err := a.identity.Cluster(nil)
	if err != nil {
		return nil, err
	}
	addresses, leader := a.Servers()
	if leader != "" {
		addresses = []string{leader}
	}
	all[strings.ToLower(own.ServerName)] = addresses
	tx, _ := a.DB.Read()
	filter, err := newAddressFilter(a)
	if err != nil {
		return nil, err
	}
	// Other clusters choose their names and addresses, and any client can connect to a gateway. So a name belongs to the first
	// cluster that has it, in any letter case, and never leads into this one.
	add := func(name string, addresses []string) {
		if name = strings.ToLower(name); all[name] == nil && !strings.EqualFold(name, own.ServerName) {
			all[name] = append([]string{}, filter.allowedServerAddresses(ctx, addresses)...)
		}
	}
	a.introduced.Range(func(name, addresses any) bool { // a new token may replace the addresses of a peering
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
