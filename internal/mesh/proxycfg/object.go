package proxycfg

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"maps"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/discochain"
	"github.com/ctl-sh/ctl/internal/state/intention"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// objectKind is the kind of an API object.
type objectKind uint8

const (
	kindRegistration        objectKind = iota // *registrationResponse
	kindAgent                                 // *agentSelfResponse
	kindRoots                                 // *Roots
	kindLeaf                                  // *Leaf
	kindIntentions                            // *intention.Rules
	kindVirtualAddresses                      // *VirtualAddresses
	kindConfigEntry                           // *optionalEntry
	kindGatewayServices                       // *gatewayServices
	kindChain                                 // *discochain.Chain
	kindInstances                             // *Endpoints
	kindPreparedQuery                         // *Endpoints
	kindMeshGateways                          // *Endpoints, the mesh gateways of a datacenter
	kindDatacenters                           // *sortedNames
	kindServices                              // *sortedNames
	kindResolvers                             // *[]entry.ServiceResolver
	kindPeers                                 // *Peers
	kindPeeringServers                        // *serverAddresses
	kindCatalogRegistration                   // *registrationResponse
)

// objectKey identifies an object, as a token sees it.
type objectKey struct {
	api        *client.Client
	token      string
	kind       objectKind
	datacenter string
	name       string
	// node is for registrations in the catalog.
	node string
	// overrides are for chains.
	overrides discochain.Overrides
	// peer, filter and onlyPassing are for instances. nonMesh selects those that do not use the mesh.
	peer, filter         string
	onlyPassing, nonMesh bool
}

type registrationResponse struct {
	Registration
	Datacenter string
}

type agentSelfResponse struct {
	Config struct{ NodeName, Datacenter string }
	Member struct{ Addr string }
}

// optionalEntry holds a config entry, which is nil if it does not exist.
type optionalEntry struct{ entry entry.Entry }

type sortedNames []string

// serverAddresses maps SNI to the addresses of a cluster's servers.
type serverAddresses map[string][]string

// gatewayServices lists the services linked to a gateway.
type gatewayServices struct{ services []linkedService }

type linkedService struct {
	Service               struct{ Name string }
	Port                  int
	Hosts                 []string
	CAFile, CertFile, SNI string
	KeyFile               string
}

// requestPathAndOptions returns the object's percent-encoded path and the options for reading it.
func (k *objectKey) requestPathAndOptions() (path string, o client.Options) {
	name := url.PathEscape(k.name)
	o = client.Options{Token: k.token, Datacenter: k.datacenter, Wait: blockingQueryWait, Query: url.Values{}}
	set := func(param, value string) {
		if value != "" {
			o.Query.Set(param, value)
		}
	}
	switch k.kind {
	case kindRegistration:
		path = "/v1/agent/service/" + name
		set("exposed-checks", "true")
	case kindCatalogRegistration:
		path = "/v1/catalog/node-services/" + url.PathEscape(k.node)
		set("merge-central-config", "true")
	case kindAgent:
		path = "/v1/agent/self"
	case kindRoots:
		path = "/v1/agent/connect/ca/roots"
	case kindLeaf:
		path = "/v1/agent/connect/ca/leaf/" + name
	case kindIntentions:
		// No stale reads: a lagging server could allow traffic that is now denied.
		path = intention.RulesPath + name
	case kindVirtualAddresses:
		path, o.Stale = intention.CallablePath+name, true
	case kindConfigEntry: // the name is KIND/NAME
		kind, name, _ := strings.Cut(k.name, "/")
		path, o.Stale = "/v1/config/"+kind+"/"+url.PathEscape(name), true
	case kindGatewayServices:
		path, o.Stale = "/v1/catalog/gateway-services/"+name, true
	case kindChain:
		path, o.Datacenter, o.Stale = "/v1/discovery-chain/"+name, "", true
		set("compile-dc", k.datacenter)
	case kindInstances:
		path, o.Stale = "/v1/health/connect/"+name, true
		if k.nonMesh {
			path = "/v1/health/service/" + name
		}
		set("peer", k.peer)
		set("filter", k.filter)
	case kindPreparedQuery:
		path, o.Stale = "/v1/query/"+name+"/execute", true
		set("connect", "true")
	case kindPeers:
		path = "/v1/ctl/peers/" + name // no stale reads, as for intentions
	case kindPeeringServers:
		path = "/v1/ctl/peering-servers"
	case kindMeshGateways:
		path, o.Stale = "/v1/ctl/mesh-gateways", true
	case kindDatacenters:
		path = "/v1/catalog/datacenters"
	case kindServices:
		path, o.Stale = "/v1/catalog/services", true
	case kindResolvers:
		path, o.Stale = "/v1/config/"+entry.KindServiceResolver, true
	}
	return path, o
}

// newFetchFunc returns a function that reads the object for client.Watch.
func (k *objectKey) newFetchFunc() func(ctx context.Context, index uint64) (any, uint64, error) {
	path, o := k.requestPathAndOptions()
	return func(ctx context.Context, index uint64) (any, uint64, error) {
		o.Index = index
		if k.kind == kindRegistration { // it has a hash instead of an index
			if o.Index = 0; index == 0 {
				o.Hash = ""
			}
		}
		resp, err := k.sendRequest(ctx, path, o)
		at := resp.Index
		switch k.kind {
		case kindRegistration:
			o.Hash, at = resp.Hash, 1
		case kindPreparedQuery, kindDatacenters, kindPeeringServers:
			at = 0
		default:
		}
		if k.kind == kindConfigEntry && failure.Is(err, failure.NotFound) {
			return &optionalEntry{}, at, nil
		}
		if err != nil {
			return nil, at, client.StripStatus(err)
		}
		value, err := k.decodeResponse(resp.Body)
		return value, at, err
	}
}

func (k *objectKey) sendRequest(ctx context.Context, path string, o client.Options) (client.Response, error) {
	if k.overrides == (discochain.Overrides{}) {
		return k.api.Get(ctx, path, o, nil)
	}
	var body struct {
		OverrideMeshGateway    api.MeshGateway
		OverrideProtocol       string        `json:",omitempty"`
		OverrideConnectTimeout time.Duration `json:",omitempty"`
	}
	body.OverrideMeshGateway.Mode = k.overrides.MeshGateway.Mode
	body.OverrideProtocol, body.OverrideConnectTimeout = k.overrides.Protocol, k.overrides.ConnectTimeout
	return k.api.Post(ctx, path, o, body, nil)
}

func (k *objectKey) decodeResponse(body []byte) (any, error) {
	switch k.kind {
	case kindRegistration:
		return decodeJSON(body, &registrationResponse{})
	case kindCatalogRegistration:
		return decodeCatalogRegistration(body, k.name)
	case kindPeeringServers:
		return decodeJSON(body, &serverAddresses{})
	case kindAgent:
		return decodeJSON(body, &agentSelfResponse{})
	case kindRoots:
		return decodeRoots(body)
	case kindLeaf:
		return decodeLeaf(body)
	case kindIntentions:
		return decodeJSON(body, &intention.Rules{})
	case kindVirtualAddresses:
		return decodeJSON(body, &VirtualAddresses{})
	case kindConfigEntry:
		kind, _, _ := strings.Cut(k.name, "/")
		e, err := entry.New(kind)
		if err == nil {
			_, err = decodeJSON(body, e)
		}
		return &optionalEntry{e}, err
	case kindGatewayServices:
		l := &gatewayServices{}
		_, err := decodeJSON(body, &l.services)
		return l, err
	case kindChain:
		var resp struct{ Chain *discochain.Chain }
		if _, err := decodeJSON(body, &resp); err != nil || resp.Chain == nil {
			return nil, cmp.Or(err, failure.New(failure.Internal, "missing discovery chain in the response"))
		}
		return resp.Chain, nil
	case kindPeers:
		return decodePeers(body)
	case kindDatacenters:
		all, err := decodeJSON(body, &sortedNames{})
		slices.Sort(*all)
		return all, err
	case kindServices:
		var tags map[string][]string
		_, err := decodeJSON(body, &tags)
		all := sortedNames(slices.Sorted(maps.Keys(tags)))
		return &all, err
	case kindResolvers:
		return decodeJSON(body, &[]entry.ServiceResolver{})
	case kindInstances, kindMeshGateways:
		var rows []serviceEntry
		_, err := decodeJSON(body, &rows)
		return k.toEndpoints(toHealthRows(rows)), err
	default: // queries
		var resp struct {
			Nodes      []serviceEntry
			Datacenter string
		}
		_, err := decodeJSON(body, &resp)
		e := k.toEndpoints(toHealthRows(resp.Nodes))
		e.Datacenter = resp.Datacenter
		return e, err
	}
}

// decodeJSON unmarshals body into the pointer value and returns it.
func decodeJSON[T any](body []byte, value T) (T, error) {
	if err := json.Unmarshal(body, value); err != nil {
		return value, failure.Newf(failure.Internal, "decode the response: %w", err)
	}
	return value, nil
}

func decodePeers(body []byte) (*Peers, error) {
	var resp []struct {
		Name, Datacenter, TrustDomain string
		Roots                         []string
		Gateways                      []struct {
			Host string
			Port int
		}
		Exported bool
	}
	if _, err := decodeJSON(body, &resp); err != nil {
		return nil, err
	}
	all := &Peers{ByName: map[string]*Peer{}, text: string(body)}
	for _, a := range resp {
		p := &Peer{Name: a.Name, Datacenter: a.Datacenter, Exported: a.Exported, Gateways: &Endpoints{}}
		p.Roots = &Roots{Pool: x509.NewCertPool(), TrustDomain: a.TrustDomain}
		for _, text := range a.Roots {
			p.Roots.PEM += strings.TrimSpace(text) + "\n"
		}
		p.Roots.Pool.AppendCertsFromPEM([]byte(p.Roots.PEM))
		for _, g := range a.Gateways {
			p.Gateways.Instances = append(p.Gateways.Instances, Endpoint{Address: g.Host, Port: g.Port, Gateway: true, Passing: true, Weight: 1})
		}
		all.ByName[strings.ToLower(a.Name)] = p
	}
	return all, nil
}

func decodeRoots(body []byte) (*Roots, error) {
	var resp struct {
		ActiveRootID, TrustDomain string
		Roots                     []struct{ ID, RootCert string }
	}
	if _, err := decodeJSON(body, &resp); err != nil {
		return nil, err
	}
	r := &Roots{TrustDomain: resp.TrustDomain, Pool: x509.NewCertPool()}
	for _, root := range resp.Roots {
		text := strings.TrimSpace(root.RootCert) + "\n"
		if !r.Pool.AppendCertsFromPEM([]byte(text)) {
			return nil, failure.Newf(failure.Internal, "cannot decode root certificate %s", root.ID)
		}
		if root.ID == resp.ActiveRootID {
			r.PEM = text + r.PEM
		} else {
			r.PEM += text
		}
	}
	if r.PEM == "" {
		return nil, failure.New(failure.Unavailable, "the cluster CA has no root certificate yet")
	}
	return r, nil
}

func decodeLeaf(body []byte) (*Leaf, error) {
	var resp struct{ CertPEM, PrivateKeyPEM, ServiceURI string }
	if _, err := decodeJSON(body, &resp); err != nil {
		return nil, err
	}
	pair, err := tls.X509KeyPair([]byte(resp.CertPEM), []byte(resp.PrivateKeyPEM))
	if err != nil {
		return nil, failure.Newf(failure.Internal, "decode the certificate: %w", err)
	}
	return &Leaf{Certificate: pair, CertPEM: resp.CertPEM, KeyPEM: resp.PrivateKeyPEM, URI: resp.ServiceURI}, nil
}

// serviceEntry is an instance in an API response, reduced to the fields that proxies need.
type serviceEntry struct {
	Node    catalog.Node
	Service struct {
		catalog.Service
		Proxy   struct{ DestinationServiceName string }
		Connect api.ConnectNative
	}
	Checks []struct{ CheckID, Status string }
}

// toHealthRows converts the instances of a response to the form in which a Cache provides them.
func toHealthRows(entries []serviceEntry) []catalog.Health {
	rows := make([]catalog.Health, len(entries))
	for i := range entries {
		e := &entries[i]
		s := &e.Service.Service
		s.Destination, s.ConnectNative = e.Service.Proxy.DestinationServiceName, e.Service.Connect.Native
		rows[i].Node, rows[i].Service = &e.Node, s
		for _, c := range e.Checks {
			rows[i].Checks = append(rows[i].Checks, &catalog.Check{CheckID: c.CheckID, Status: c.Status})
		}
	}
	return rows
}

// setGatewayAddress sets e to the gateway's LAN address, or to its WAN address for other datacenters. Source: the
// public documentation of mesh gateways.
func setGatewayAddress(e *Endpoint, r *catalog.Health, wan bool) {
	tag := "lan"
	if wan {
		tag = "wan"
	}
	if a := r.Service.TaggedAddresses[tag]; a.Address != "" {
		e.Address, e.Port = a.Address, cmp.Or(a.Port, e.Port)
		return
	}
	e.Address = cmp.Or(r.Service.Address, r.Node.TaggedAddresses[tag], r.Node.Address)
}

func (k *objectKey) toEndpoints(rows []catalog.Health) *Endpoints {
	e := &Endpoints{Instances: make([]Endpoint, 0, len(rows))}
	for i := range rows {
		r := &rows[i]
		if k.nonMesh && (r.Service.Kind != "" || r.Service.ConnectNative) {
			continue
		}
		health, lost := api.Passing, false // the worst status, ignoring serfHealth
		for _, c := range r.Checks {
			if c.CheckID == api.SerfHealthCheckID && c.Status == api.Critical {
				lost = true
			} else if c.Status != api.Passing && health != api.Critical {
				health = c.Status
			}
		}
		usable := health == api.Passing || health == api.Warning && !k.onlyPassing
		one := Endpoint{
			Address:   cmp.Or(r.Service.Address, r.Node.Address),
			Port:      r.Service.Port,
			Service:   r.Service.Service,
			Passing:   usable && !lost,
			AgentDown: usable && lost,
			Weight:    r.Service.Weights.Passing,
			Node:      r.Node.Node,
			ID:        r.Service.ID,
		}
		switch r.Service.Kind {
		case "": // a mesh-native service
		case api.KindConnectProxy:
			one.Service = r.Service.Destination
		default: // a gateway has the certificates of the services behind it
			one.Service, one.Gateway = k.name, true
		}
		if k.kind == kindInstances {
			// The catalog is case-insensitive, but ACLs and certificates are not: a token for DB must not receive db's
			// traffic.
			one.Service = k.name
		}
		if k.peer != "" {
			one.Gateway = true
		}
		if k.kind == kindMeshGateways {
			setGatewayAddress(&one, r, k.datacenter != "")
		}
		if health == api.Warning {
			one.Weight = r.Service.Weights.Warning
		}
		one.Weight = max(one.Weight, 1)
		e.Instances = append(e.Instances, one)
	}
	return e
}
