package agent

import (
	"context"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint/streamapi"
)

// backRef is the only way for a component to reach one that New builds after it. It breaks the assembly's cycles:
//
//   - Components send requests to the mux, which routes requests to them.
//   - The routes below /v1/agent operate on the whole agent, including the mux; see apiAdapter.
//   - Gossip events and token changes wake the services, which use gossip and the tokens.
//   - A client's RPC pool names the cluster that the roster knows, and the roster uses the pool.
//   - The cluster port favors the servers that the forwarder knows, and the forwarder needs the server on that port.
//
// New sets agent last. No component runs before that, so the methods need no lock, and must not be called during New.
type backRef struct{ agent *Agent }

// serveOwnRequest serves a request of this agent; see [httpapi.Mux.Do].
func (r *backRef) serveOwnRequest(ctx context.Context, req *httpapi.WireRequest) *httpapi.WireResponse {
	return r.agent.mux.Do(ctx, req)
}

// serveForwardedRequest serves a request that another agent has forwarded; see [httpapi.Mux.ServeWire].
func (r *backRef) serveForwardedRequest(ctx context.Context, req *httpapi.WireRequest) *httpapi.WireResponse {
	return r.agent.mux.ServeWire(ctx, req)
}

// subscribe is a [streamapi.SubscribeFunc] for this agent's cache.
func (r *backRef) subscribe(ctx context.Context, req *streamapi.SubscribeRequest, receive func(*streamapi.Update) error) error {
	return r.agent.role.subscribe(ctx, req, receive)
}

// awaitServer blocks until a server can serve this agent's cache again.
func (r *backRef) awaitServer(ctx context.Context, dc string, need httpapi.Need) {
	r.agent.role.forwarder.Await(ctx, dc, need)
}

func (r *backRef) handleUserEvent(e gossip.UserEvent) { r.agent.handleUserEvent(e) }

// requestCatalogSync makes anti-entropy repeat the writes that were rejected.
func (r *backRef) requestCatalogSync() { r.agent.services.sync.Recheck() }

// rosterClusterID returns the ID of the cluster that the servers report, or "".
func (r *backRef) rosterClusterID() string { return r.agent.roster.ClusterID() }

// serverAddresses returns the addresses of this datacenter's servers, without iterating over all members. After a
// restart, Raft knows them before gossip does.
func (r *backRef) serverAddresses() (addrs []string) {
	for _, s := range r.agent.role.forwarder.Servers() {
		addrs = append(addrs, s.Addr)
	}
	peers, _, _ := r.agent.server.Raft().Configuration() // none while Raft does not run
	for _, p := range peers {
		addrs = append(addrs, p.Address)
	}
	return addrs
}
