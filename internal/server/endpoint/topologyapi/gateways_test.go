package topologyapi_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/server/endpoint/topologyapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/peering"
)

// addPeering adds the peering west, which exports mysql. gateway and proxies describe what is known about it.
func (s *server) addPeering(gateway bool, proxies string) {
	s.t.Helper()
	row := &peering.Peering{Name: "west", ID: "1", State: peering.Active}
	if gateway {
		row.Remote.Gateways = []peering.Gateway{{Host: "192.0.2.1", Port: 8443}}
	}
	if _, err := s.Apply(s.t.Context(), peering.TypeChange, &peering.Change{Name: "west", Peering: row}); err != nil {
		s.t.Fatal(err)
	}
	if proxies == "" {
		return
	}
	imported := &peering.Import{Peering: "1", Peer: "west", Services: []*peering.Update{{Name: "mysql", Proxies: proxies}}}
	if _, err := s.Apply(s.t.Context(), peering.TypeImport, imported); err != nil {
		s.t.Fatal(err)
	}
}

// TestGateways lists the steps of connections through gateways, to peers, and from gRPC applications. A failed step
// begins with "no".
func TestGateways(t *testing.T) {
	t.Parallel()
	const (
		front  = `{"Kind":"ingress-gateway","Name":"front","Listeners":[{"Port":3306,"Services":[{"Name":"db"}]}]}`
		behind = `{"Kind":"terminating-gateway","Name":"outside","Services":[{"Name":"db"}]}`
		far    = `{"Kind":"service-resolver","Name":"db","Redirect":{"Datacenter":"dc2"}}`
		local  = `{"Kind":"proxy-defaults","Name":"global","MeshGateway":{"Mode":"local"}}`
		west   = `sidecar web {"DestinationName":"mysql","DestinationPeer":"west","LocalBindPort":9191}`
		access = "yes the default intention policy allows this traffic"
		caller = "yes the sidecar proxy for web is healthy"
		to     = caller + "\nyes web reaches db at 127.0.0.1:9191 through a proxy upstream\n" + access
		toWest = caller + "\nyes web reaches mysql at 127.0.0.1:9191 through a proxy upstream\n"
	)
	for _, c := range []struct {
		name, call string
		writes     []string
		// peer has the settings of the other cluster, if there is one.
		peer func(*server)
		want string
	}{
		{
			name: "an ingress gateway", call: "front db", writes: []string{"gateway front ingress-gateway", front, "sidecar db"},
			want: "yes the front instance is healthy\nyes clients reach db on port 3306 of front\n" + access + "\nyes the db instance is healthy",
		},
		{
			name: "an ingress gateway without the service", call: "front web", writes: []string{"gateway front ingress-gateway", "failing front", front, "sidecar web"},
			want: "no the front instance is failing health checks; ctl why front\n" +
				"no no listener on front routes to web: add the service to a listener in the gateway's ingress-gateway config entry\n" + access + "\nyes the web instance is healthy",
		},
		{
			name: "an API gateway without a route", call: "gw db", writes: []string{"gateway gw api-gateway", "sidecar db"},
			want: "yes the gw instance is healthy\nno no route from gw to db: create an http-route or tcp-route config entry whose parent is gw\n" +
				access + "\nyes the db instance is healthy",
		},
		{
			name: "a terminating gateway", call: "web db", writes: []string{"sidecar web " + toDB, "service db", "failing db", behind, "gateway outside terminating-gateway"},
			want: to + "\nyes the terminating gateway for db is healthy\nno the db instance is failing health checks; ctl why db",
		},
		{
			name: "a terminating gateway that does not run", call: "web db", writes: []string{"sidecar web " + toDB, "service db", behind},
			want: to + "\nno terminating gateway outside for db is not registered; ctl connect proxy -gateway=terminating -register -service=outside",
		},
		{
			name: "another datacenter without gateways here", call: "web db", writes: []string{"sidecar web " + toDB, far, local},
			want: to + "\nno this traffic requires a mesh gateway, but datacenter dc1 has none; ctl connect proxy -gateway=mesh -register\n" +
				"yes the db instances in datacenter dc2 are not checked here; ctl why -datacenter=dc2 db",
		},
		{
			name: "another datacenter with a gateway here", call: "web db", writes: []string{"sidecar web " + toDB, far, local, "gateway mg mesh-gateway"},
			want: to + "\nyes the mesh gateway for datacenter dc1 is healthy\nyes the db instances in datacenter dc2 are not checked here; ctl why -datacenter=dc2 db",
		},
		{
			name: "gateways that only the upstream selects", call: "web db",
			writes: []string{`sidecar web {"DestinationName":"db","LocalBindPort":9191,"MeshGateway":{"Mode":"local"}}`, far, "gateway mg mesh-gateway", "failing mg"},
			want: to + "\nno the mesh gateway for datacenter dc1 is failing health checks; ctl why mg\n" +
				"yes the db instances in datacenter dc2 are not checked here; ctl why -datacenter=dc2 db",
		},
		{
			name: "another cluster", call: "web mysql", writes: []string{west}, peer: func(s *server) { s.addPeering(true, "passing") },
			want: toWest + "yes mysql is healthy in peer west; that cluster's intentions apply to this traffic",
		},
		{
			name: "another cluster without a gateway", call: "web mysql", writes: []string{west}, peer: func(s *server) { s.addPeering(false, "passing") },
			want: toWest + "no peer west has no healthy mesh gateway to accept the traffic",
		},
		{
			name: "another cluster that does not export the service", call: "web mysql", writes: []string{west}, peer: func(s *server) { s.addPeering(true, "") },
			want: toWest + "no peer west does not export mysql, or has not connected yet; ctl peering read -name=west",
		},
		{
			name: "an unknown cluster", call: "web mysql", writes: []string{west},
			want: toWest + "no no peering named west; ctl peering list",
		},
		{
			name: "a redirect to another cluster", call: "web db", peer: func(s *server) { s.addPeering(true, "critical") },
			writes: []string{"sidecar web " + toDB, `{"Kind":"service-resolver","Name":"db","Redirect":{"Service":"mysql","Peer":"west"}}`},
			want:   strings.TrimSuffix(to, access) + "no mysql has no healthy sidecar proxy in peer west",
		},
		{
			name: "a caller of another cluster", call: "x web", writes: []string{"sidecar web", `{"Kind":"service-intentions","Name":"web","Sources":[{"Name":"x","Peer":"west","Action":"allow"}]}`},
			want: "no web is not exported to peer west; ctl services export -name=web -consumer-peers=west\n" +
				"no this traffic requires a mesh gateway, but datacenter dc1 has none; ctl connect proxy -gateway=mesh -register\n" +
				"yes intention west/x => web allows this traffic\nyes the web instance is healthy",
		},
		{
			name: "a gRPC program", call: "web api", writes: []string{"native api"},
			want: "yes web has no sidecar proxy, so it can connect only as a proxyless gRPC client; ctl connect grpc web\nyes gRPC clients reach api as xds:///api\n" + access + "\nyes the api instance is healthy",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := newServer(t, authz.Open{}, topologyapi.Config{DefaultAllow: true})
			if c.peer != nil {
				c.peer(s)
			}
			s.applyWrites(c.writes...)
			from, to, _ := strings.Cut(c.call, " ")
			service, other := from, to
			if from == "x" {
				service, other = to, ""
			}
			var got []string
			calls := s.getTopology(service+"&to="+other, "").Connections
			wanted := slices.ContainsFunc(calls, func(c *topologyapi.Connection) bool { return c.Proxies > 0 })
			for _, call := range calls {
				if call.From != from || call.To != to && call.Upstream != to || wanted && call.Proxies == 0 {
					continue // as ctl why does
				}
				for _, step := range call.Steps {
					line := "no "
					if step.OK {
						line = "yes "
					}
					got = append(got, strings.TrimSuffix(line+step.Text+"; "+step.Command, "; "))
				}
			}
			if text := strings.Join(got, "\n"); text != c.want {
				t.Errorf("steps of %s\n%s\nwant\n%s", c.call, text, c.want)
			}
		})
	}
}
