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

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/state/discochain"
	"github.com/ctl-sh/ctl/internal/state/intention"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// kind is the kind of an object in the API.
type kind uint8

const (
	registrations kind = iota // *registered
	agents                    // *agent
	roots                     // *Roots
	leaves                    // *Leaf
	rules                     // *intention.Rules
	virtuals                  // *Virtual
	entries                   // *configured
	links                     // *linked
	chains                    // *discochain.Chain
	instances                 // *Endpoints
	queries                   // *Endpoints
	gateways                  // *Endpoints, the mesh gateways of a datacenter
	datacenters               // *names
	services                  // *names
	resolvers                 // *[]entry.ServiceResolver
	peers                     // *Peers
	servers                   // *serverAddresses
)

// key identifies an object, as a token sees it.
type key struct {
	api        *client.Client
	token      string
	kind       kind
	datacenter string
	name       string
	// overrides are for chains.
	overrides discochain.Overrides
	// peer, filter and onlyPassing are for instances. outside selects those that do not use the mesh.
	peer, filter         string
	onlyPassing, outside bool
}

// registered is the response for a registration.
type registered struct {
	Registration
	Datacenter string
}

// agent is the response for an agent.
type agent struct {
	Config struct{ NodeName, Datacenter string }
	Member struct{ Addr string }
}

// configured is a configuration entry, or nil if it does not exist.
type configured struct{ entry entry.Entry }

// names are sorted.
type names []string

// serverAddresses contains the addresses of the servers of clusters by the server name in their TLS handshakes.
type serverAddresses map[string][]string

// linked contains the services that a gateway leads to.
type linked struct{ services []link }

type link struct {
	Service               struct{ Name string }
	Port                  int
	Hosts                 []string
	CAFile, CertFile, SNI string
	KeyFile               string
}

// target returns the percent-encoded path of the object, and the options of a read.
func (k *key) target() (path string, o client.Options) {
	name := url.PathEscape(k.name)
	o = client.Options{Token: k.token, Datacenter: k.datacenter, Wait: wait, Query: url.Values{}}
	set := func(param, value string) {
		if value != "" {
			o.Query.Set(param, value)
		}
	}
	switch k.kind {
	case registrations:
		path = "/v1/agent/service/" + name
		set("exposed-checks", "true")
	case agents:
		path = "/v1/agent/self"
	case roots:
		path = "/v1/agent/connect/ca/roots"
	case leaves:
		path = "/v1/agent/connect/ca/leaf/" + name
	case rules:
		// Not stale: a server that lags behind could allow calls that are denied by now.
		path = intention.RulesPath + name
	case virtuals:
		path, o.Stale = intention.CallablePath+name, true
	case entries: // the name is KIND/NAME
		kind, name, _ := strings.Cut(k.name, "/")
		path, o.Stale = "/v1/config/"+kind+"/"+url.PathEscape(name), true
	case links:
		path, o.Stale = "/v1/catalog/gateway-services/"+name, true
	case chains:
		path, o.Datacenter, o.Stale = "/v1/discovery-chain/"+name, "", true
		set("compile-dc", k.datacenter)
	case instances:
		path, o.Stale = "/v1/health/connect/"+name, true
		if k.outside {
			path = "/v1/health/service/" + name
		}
		set("peer", k.peer)
		set("filter", k.filter)
	case queries:
		path, o.Stale = "/v1/query/"+name+"/execute", true
		set("connect", "true")
	case peers:
		path = "/v1/ctl/peers/" + name // not stale, for the same reason as the rules
	case servers:
		path = "/v1/ctl/peering-servers"
	case gateways:
		path, o.Stale = "/v1/ctl/mesh-gateways", true
	case datacenters:
		path = "/v1/catalog/datacenters"
	case services:
		path, o.Stale = "/v1/catalog/services", true
	case resolvers:
		path, o.Stale = "/v1/config/"+entry.KindServiceResolver, true
	}
	return path, o
}

// reader returns a function that reads the object for client.Watch.
func (k *key) reader() func(ctx context.Context, index uint64) (any, uint64, error) {
	path, o := k.target()
	return func(ctx context.Context, index uint64) (any, uint64, error) {
		o.Index = index
		if k.kind == registrations { // it has a hash instead of an index
			if o.Index = 0; index == 0 {
				o.Hash = ""
			}
		}
		answer, err := k.read(ctx, path, o)
		at := answer.Index
		switch k.kind {
		case registrations:
			o.Hash, at = answer.Hash, 1
		case queries, datacenters, servers:
			at = 0
		}
		if k.kind == entries && failure.Is(err, failure.NotFound) {
			return &configured{}, at, nil
		}
		if err != nil {
			return nil, at, client.StripStatus(err)
		}
		value, err := k.decode(answer.Body)
		return value, at, err
	}
}

func (k *key) read(ctx context.Context, path string, o client.Options) (client.Response, error) {
	if k.overrides == (discochain.Overrides{}) {
		return k.api.Get(ctx, path, o, nil)
	}
	var body struct {
		OverrideMeshGateway    entry.MeshGateway
		OverrideProtocol       string        `json:",omitempty"`
		OverrideConnectTimeout time.Duration `json:",omitempty"`
	}
	body.OverrideMeshGateway.Mode = k.overrides.MeshGateway.Mode
	body.OverrideProtocol, body.OverrideConnectTimeout = k.overrides.Protocol, k.overrides.ConnectTimeout
	return k.api.Post(ctx, path, o, body, nil)
}

// decode parses a response.
func (k *key) decode(body []byte) (any, error) {
	switch k.kind {
	case registrations:
		return into(body, &registered{})
	case servers:
		return into(body, &serverAddresses{})
	case agents:
		return into(body, &agent{})
	case roots:
		return decodeRoots(body)
	case leaves:
		return decodeLeaf(body)
	case rules:
		return into(body, &intention.Rules{})
	case virtuals:
		return into(body, &Virtual{})
	case entries:
		kind, _, _ := strings.Cut(k.name, "/")
		e, err := entry.New(kind)
		if err == nil {
			_, err = into(body, e)
		}
		return &configured{e}, err
	case links:
		l := &linked{}
		_, err := into(body, &l.services)
		return l, err
	case chains:
		var answer struct{ Chain *discochain.Chain }
		if _, err := into(body, &answer); err != nil || answer.Chain == nil {
			return nil, cmp.Or(err, failure.New(failure.Internal, "the response contains no discovery chain"))
		}
		return answer.Chain, nil
	case peers:
		return decodePeers(body)
	case datacenters:
		all, err := into(body, &names{})
		slices.Sort(*all)
		return all, err
	case services:
		var tags map[string][]string
		_, err := into(body, &tags)
		all := names(slices.Sorted(maps.Keys(tags)))
		return &all, err
	case resolvers:
		return into(body, &[]entry.ServiceResolver{})
	case instances, gateways:
		var rows []row
		_, err := into(body, &rows)
		return k.endpoints(rows), err
	default: // queries
		var answer struct{ Nodes []row }
		_, err := into(body, &answer)
		return k.endpoints(answer.Nodes), err
	}
}

// into decodes JSON and returns value, which points to the result.
func into[T any](body []byte, value T) (T, error) {
	if err := json.Unmarshal(body, value); err != nil {
		return value, failure.Newf(failure.Internal, "decode the response: %w", err)
	}
	return value, nil
}

func decodePeers(body []byte) (*Peers, error) {
	var answer []struct {
		Name, Datacenter, TrustDomain string
		Roots                         []string
		Gateways                      []struct {
			Host string
			Port int
		}
		Exported bool
	}
	if _, err := into(body, &answer); err != nil {
		return nil, err
	}
	all := &Peers{ByName: map[string]*Peer{}, text: string(body)}
	for _, a := range answer {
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
	var answer struct {
		ActiveRootID, TrustDomain string
		Roots                     []struct{ ID, RootCert string }
	}
	if _, err := into(body, &answer); err != nil {
		return nil, err
	}
	r := &Roots{TrustDomain: answer.TrustDomain, Pool: x509.NewCertPool()}
	for _, root := range answer.Roots {
		text := strings.TrimSpace(root.RootCert) + "\n"
		if !r.Pool.AppendCertsFromPEM([]byte(text)) {
			return nil, failure.Newf(failure.Internal, "the root certificate %s cannot be decoded", root.ID)
		}
		if root.ID == answer.ActiveRootID {
			r.PEM = text + r.PEM
		} else {
			r.PEM += text
		}
	}
	if r.PEM == "" {
		return nil, failure.New(failure.Unavailable, "the certificate authority has no root yet")
	}
	return r, nil
}

func decodeLeaf(body []byte) (*Leaf, error) {
	var answer struct{ CertPEM, PrivateKeyPEM, ServiceURI string }
	if _, err := into(body, &answer); err != nil {
		return nil, err
	}
	pair, err := tls.X509KeyPair([]byte(answer.CertPEM), []byte(answer.PrivateKeyPEM))
	if err != nil {
		return nil, failure.Newf(failure.Internal, "decode the certificate: %w", err)
	}
	return &Leaf{Certificate: pair, CertPEM: answer.CertPEM, KeyPEM: answer.PrivateKeyPEM, URI: answer.ServiceURI}, nil
}

// row is an instance in responses of the API, without what proxies do not need.
type row struct {
	Node struct {
		Node, Address   string
		TaggedAddresses map[string]string
	}
	Service struct {
		ID, Service, Kind, Address string
		TaggedAddresses            map[string]TaggedAddress
		Port                       int
		Weights                    struct{ Passing, Warning int }
		Proxy                      struct{ DestinationServiceName string }
		Connect                    struct{ Native bool }
	}
	Checks []struct{ CheckID, Status string }
}

// nodeHealth is the check with which the cluster reports whether a node's agent responds.
const nodeHealth = "serfHealth"

// Status of a check.
const (
	passing  = "passing"
	warning  = "warning"
	critical = "critical"
)

// choose sets the address at which a gateway accepts connections: that for its own datacenter, or with outside that for all
// others. Source: the public documentation of mesh gateways.
func (r *row) choose(e *Endpoint, outside bool) {
	tag := "lan"
	if outside {
		tag = "wan"
	}
	if a := r.Service.TaggedAddresses[tag]; a.Address != "" {
		e.Address, e.Port = a.Address, cmp.Or(a.Port, e.Port)
		return
	}
	e.Address = cmp.Or(r.Service.Address, r.Node.TaggedAddresses[tag], r.Node.Address)
}

// endpoints converts instances.
func (k *key) endpoints(rows []row) *Endpoints {
	e := &Endpoints{Instances: make([]Endpoint, 0, len(rows))}
	for i := range rows {
		r := &rows[i]
		if k.outside && (r.Service.Kind != "" || r.Service.Connect.Native) {
			continue
		}
		health, lost := passing, false // the worst status, except for a lost agent
		for _, c := range r.Checks {
			if c.CheckID == nodeHealth && c.Status == critical {
				lost = true
			} else if c.Status != passing && health != critical {
				health = c.Status
			}
		}
		usable := health == passing || health == warning && !k.onlyPassing
		one := Endpoint{
			Address: cmp.Or(r.Service.Address, r.Node.Address),
			Port:    r.Service.Port,
			Service: r.Service.Service,
			Passing: usable && !lost,
			Lost:    usable && lost,
			Weight:  r.Service.Weights.Passing,
			Node:    r.Node.Node,
			ID:      r.Service.ID,
		}
		switch r.Service.Kind {
		case "": // it supports the mesh itself
		case Sidecar:
			one.Service = r.Service.Proxy.DestinationServiceName
		default: // a gateway has the certificates of the services behind it
			one.Service, one.Gateway = k.name, true
		}
		if k.kind == instances {
			// The catalog ignores letter case, but rights and certificates do not: a token for DB must not receive the calls to db.
			one.Service = k.name
		}
		if k.peer != "" {
			one.Gateway = true
		}
		if k.kind == gateways {
			r.choose(&one, k.datacenter != "")
		}
		if health == warning {
			one.Weight = r.Service.Weights.Warning
		}
		one.Weight = max(one.Weight, 1)
		e.Instances = append(e.Instances, one)
	}
	return e
}
