package mesh

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math"
	"net/http"
	"net/url"

	cluster "github.com/envoyproxy/go-control-plane/envoy/config/cluster/v3"
	core "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	endpoint "github.com/envoyproxy/go-control-plane/envoy/config/endpoint/v3"
	listener "github.com/envoyproxy/go-control-plane/envoy/config/listener/v3"
	discovery "github.com/envoyproxy/go-control-plane/envoy/service/discovery/v3"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/mesh/xds"
)

// proxy receives the configuration of a proxy like Envoy or the built-in proxy.
type proxy struct {
	mesh *mesh
	// token is "" without ACLs.
	id, token string
	// upstreams are the upstream services by number. For a transparent proxy, upstreamCount also includes the services
	// of all proxies.
	upstreams            []int
	upstreamCount        int
	transparent, builtIn bool
	// ready is closed when the configuration is complete. clusters and listeners are those received before then.
	ready               chan struct{}
	clusters, listeners map[string]bool
}

// run receives the configuration until ctx is done.
func (p *proxy) run(ctx context.Context) error {
	if p.builtIn {
		return p.watchAsBuiltIn(ctx)
	}
	conn, err := grpc.NewClient("passthrough:///"+p.mesh.grpcAddr(), grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32))) // Envoy has no limit
	if err != nil {
		return err
	}
	defer conn.Close() // only read
	if p.token != "" {
		ctx = metadata.AppendToOutgoingContext(ctx, "x-consul-token", p.token)
	}
	stream, err := discovery.NewAggregatedDiscoveryServiceClient(conn).DeltaAggregatedResources(ctx)
	if err != nil {
		return err
	}
	for _, t := range []xds.Type{xds.Clusters, xds.Listeners} {
		if err := stream.Send(&discovery.DeltaDiscoveryRequest{Node: &core.Node{Id: p.id}, TypeUrl: string(t)}); err != nil && !errors.Is(err, io.EOF) {
			return err
		}
	}
	for {
		m, err := stream.Recv()
		if err != nil {
			return err
		}
		requests := []*discovery.DeltaDiscoveryRequest{{TypeUrl: m.GetTypeUrl(), ResponseNonce: m.GetNonce()}}
		if t := xds.Type(m.GetTypeUrl()); t != xds.Endpoints && p.isConfigured() {
			p.mesh.recordUpdate(p, m.GetTypeUrl(), nil)
		} else if t == xds.Clusters {
			names, err := edsClusterNames(m)
			if err != nil {
				return err
			}
			requests = append(requests, &discovery.DeltaDiscoveryRequest{TypeUrl: string(xds.Endpoints), ResourceNamesSubscribe: names})
		} else if err := p.handleResponse(m); err != nil {
			return err
		}
		for _, a := range requests {
			if err := stream.Send(a); err != nil && !errors.Is(err, io.EOF) {
				return err
			}
		}
	}
}

// edsClusterNames returns the names of the clusters in a response whose endpoints are sent through EDS.
func edsClusterNames(m *discovery.DeltaDiscoveryResponse) (names []string, err error) {
	for _, r := range m.GetResources() {
		c := &cluster.Cluster{}
		if err := r.GetResource().UnmarshalTo(c); err != nil {
			return nil, err
		}
		if c.GetEdsClusterConfig() != nil {
			names = append(names, c.GetName())
		}
	}
	return names, nil
}

// handleResponse processes a response with listeners or endpoints.
func (p *proxy) handleResponse(m *discovery.DeltaDiscoveryResponse) error {
	for _, r := range m.GetResources() {
		message, err := r.GetResource().UnmarshalNew()
		if err != nil {
			return err
		}
		switch x := message.(type) {
		case *listener.Listener:
			p.listeners[x.GetName()] = true
			if p.transparent {
				for _, c := range x.GetFilterChains() {
					p.listeners[c.GetFilterChainMatch().String()] = true
				}
			}
		case *endpoint.ClusterLoadAssignment:
			var ports []int
			for _, l := range x.GetEndpoints() {
				for _, e := range l.GetLbEndpoints() {
					ports = append(ports, int(e.GetEndpoint().GetAddress().GetSocketAddress().GetPortValue()))
				}
			}
			if p.isConfigured() {
				p.mesh.recordUpdate(p, x.GetClusterName(), ports)
			} else if len(ports) > 0 {
				p.clusters[x.GetClusterName()] = true
			}
		}
	}
	listeners := p.upstreamCount + 1 // plus the inbound listener
	if p.transparent {
		listeners += 2 // one for the application, and its default
	}
	if !p.isConfigured() && len(p.clusters) == p.upstreamCount && len(p.listeners) == listeners {
		close(p.ready)
	}
	return nil
}

func (p *proxy) isConfigured() bool {
	select {
	case <-p.ready:
		return true
	default:
		return false
	}
}

// watchAsBuiltIn receives the configuration like the built-in proxy.
func (p *proxy) watchAsBuiltIn(ctx context.Context) error {
	w := proxycfg.New(proxycfg.Config{API: client.New(p.mesh), ID: p.id, Token: p.token, L4Only: true})
	done := make(chan error)
	go func() { done <- w.Run(ctx) }()
	var last *proxycfg.Snapshot
	for {
		state, changed := w.State.Watch()
		if s := state.Snapshot; s != nil && s != last {
			p.handleSnapshot(s, last)
			last = s
		}
		select {
		case <-changed:
		case err := <-done:
			return err
		}
	}
}

// handleSnapshot compares a snapshot with the last one.
func (p *proxy) handleSnapshot(s, last *proxycfg.Snapshot) {
	ready, known := p.isConfigured(), 0
	same := true
	for i, u := range s.Upstreams {
		for id, e := range u.Endpoints {
			if len(e.Instances) == instances {
				known++
			}
			if ready && last.Upstreams[i].Endpoints[id] != e {
				var ports []int
				for k := range e.Instances {
					ports = append(ports, e.Instances[k].Port)
				}
				p.mesh.recordUpdate(p, id, ports)
				same = false
			}
		}
	}
	switch {
	case !ready && known == p.upstreamCount && s.Node != "" && s.Peers != nil:
		close(p.ready)
	case ready && same && s.EqualExceptUpstreams(last): // a proxy needs every change to its registration, certificate or intentions
		p.mesh.recordUpdate(p, "a snapshot", nil)
	}
}

// Do implements client.Transport.
func (m *mesh) Do(ctx context.Context, method, path string, query url.Values, body []byte) (int, http.Header, []byte, error) {
	req, err := http.NewRequestWithContext(ctx, method, "http://"+m.agent.Spec.HTTPAddr()+path+"?"+query.Encode(), bytes.NewReader(body))
	if err != nil {
		return 0, nil, nil, err
	}
	resp, err := m.http.Do(req)
	if err != nil {
		return 0, nil, nil, err
	}
	defer resp.Body.Close()
	respBody, err := io.ReadAll(resp.Body)
	return resp.StatusCode, resp.Header, respBody, err
}
