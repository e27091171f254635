package topologyapi

import (
	"cmp"
	"encoding/json"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/api/reason"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/configentry"
	"github.com/ctl-sh/ctl/internal/state/gateway"
	"github.com/ctl-sh/ctl/internal/state/intention"
	"github.com/ctl-sh/ctl/internal/state/proxydefaults"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// reader reads the topology of a service in one transaction.
type reader struct {
	ws         store.WatchSet
	tx         *store.Txn
	index      store.Index // of the last change of the data that was read
	service    string
	datacenter string
	allow      bool // result for calls without an intention
	mayRead    func(of authz.Resource, name string) bool
	// mayReadRule reports whether the token may read an intention.
	mayReadRule func(*intention.Intention) bool

	rules  map[string][]intention.Intention // by destination, sorted by precedence
	chains map[chainID]*chain
	sides  map[string]*side
	calls  map[callID]*Call
}

// callID identifies a call by its other service, which is the source or the destination.
type callID struct{ from, to, peer, upstream, datacenter string }

// read returns the topology. If to is not "", it contains the calls to that service.
func (r *reader) read(to string) (*Topology, error) {
	r.rules, r.chains, r.sides, r.calls = map[string][]intention.Intention{}, map[chainID]*chain{}, map[string]*side{}, map[callID]*Call{}
	t := &Topology{Service: r.service, Proxies: []Proxy{}, Chains: map[string]*Chain{}}
	if err := r.readRules(); err != nil {
		return nil, err
	}
	if err := r.readUpstreams(); err != nil {
		return nil, err
	}
	if to != "" && to != r.service {
		if err := r.addUpstream(upstream{DestinationName: to}, nil); err != nil {
			return nil, err
		}
	}
	r.addRules()
	for _, c := range r.calls {
		if err := r.decide(c); err != nil {
			return nil, err
		}
		t.Calls = append(t.Calls, c)
	}
	slices.SortFunc(t.Calls, func(a, b *Call) int {
		return cmp.Or(r.rank(a)-r.rank(b), strings.Compare(a.From, b.From), strings.Compare(a.To, b.To), strings.Compare(a.Peer, b.Peer), strings.Compare(a.Upstream, b.Upstream))
	})
	for _, name := range r.chainNames(t.Calls) {
		if !r.mayRead(authz.Service, name) {
			continue // an upstream may have the name of a hidden service that leads to another one
		}
		c, err := r.chain(name, "")
		if err != nil {
			return nil, err
		}
		t.Chains[name] = &c.Chain
	}
	own, err := r.side(r.service)
	if err != nil {
		return nil, err
	}
	for i := range own.proxies {
		if h := &own.proxies[i]; r.mayRead(authz.Node, h.Node.Node) && r.mayRead(authz.Service, h.Service.Service) {
			t.Proxies = append(t.Proxies, proxyOf(h))
		}
	}
	return t, nil
}

// rank returns the position of a call in the result.
func (r *reader) rank(c *Call) int {
	rank := 0
	if c.To != r.service {
		rank = 3
	}
	switch {
	case c.Proxies > 0:
		return rank
	case c.From == All || c.To == All:
		return rank + 2
	}
	return rank + 1
}

// chainNames returns the names of the chains that belong to the calls.
func (r *reader) chainNames(calls []*Call) []string {
	names := []string{r.service}
	for _, c := range calls {
		if c.Peer != "" || c.From == All || c.To == All {
			continue
		}
		names = append(names, cmp.Or(c.Upstream, c.To))
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// readRules reads all intentions. It also waits for changes of all other configuration entries.
func (r *reader) readRules() error {
	rows, res, err := configentry.List(r.ws, r.tx, "")
	if err != nil {
		return err
	}
	r.index = max(r.index, res.Index)
	for _, row := range rows {
		if row.Kind != entry.KindServiceIntentions {
			continue
		}
		e, err := row.Entry()
		if i, ok := e.(*entry.ServiceIntentions); ok && err == nil { // a newer version may have written the entry
			list := intention.FromEntry(i, row.CreateIndex, row.ModifyIndex)
			intention.Sort(list)
			r.rules[i.Name] = list
		}
	}
	return nil
}

// upstream is a service that a proxy calls, as in its registration.
type upstream struct {
	DestinationType  string
	DestinationName  string
	DestinationPeer  string
	Datacenter       string
	LocalBindAddress string
	LocalBindPort    int
	LocalBindSocket  string `json:"LocalBindSocketPath"`
	MeshGateway      entry.MeshGateway
}

// address returns where the service of the proxy connects.
func (u *upstream) address() string {
	switch {
	case u.LocalBindSocket != "":
		return u.LocalBindSocket
	case u.LocalBindPort == 0:
		return ""
	}
	return net.JoinHostPort(cmp.Or(u.LocalBindAddress, "127.0.0.1"), strconv.Itoa(u.LocalBindPort))
}

// settings are those parts of a proxy's configuration that matter here.
type settings struct {
	DestinationServiceID string
	Mode                 string
	Upstreams            []upstream
}

func settingsOf(s *catalog.Service) (p settings) {
	if len(s.Proxy) > 0 {
		_ = json.Unmarshal(s.Proxy, &p) // was checked when it was registered
	}
	return p
}

// typePreparedQuery is the type of upstreams whose service is only known when the query runs. They are left out.
const typePreparedQuery = "prepared_query"

// readUpstreams adds the calls for which proxies have upstreams: those of the service, and those that lead to it.
func (r *reader) readUpstreams() error {
	services, res, err := catalog.Services(r.ws, r.tx)
	if err != nil {
		return err
	}
	r.index = max(r.index, res.Index)
	leading, err := configentry.ServicesRoutingTo(r.tx, r.service)
	if err != nil {
		return err
	}
	for _, s := range services {
		if s.Kind != catalog.KindConnectProxy {
			continue
		}
		own := strings.EqualFold(s.Destination, r.service)
		for _, u := range settingsOf(s).Upstreams {
			leads := slices.ContainsFunc(leading, func(name string) bool { return strings.EqualFold(name, u.DestinationName) })
			if u.DestinationType == typePreparedQuery || u.DestinationName == All || !own && (!leads || u.DestinationPeer != "") {
				continue
			}
			if err := r.addUpstream(u, s); err != nil {
				return err
			}
		}
	}
	return nil
}

// addUpstream adds the calls to an upstream of a proxy: one for each service to which they go. Without a proxy, the calls are
// those that the service could make. Calls between other services are left out.
func (r *reader) addUpstream(u upstream, proxy *catalog.Service) error {
	from := r.service
	if proxy != nil && !strings.EqualFold(proxy.Destination, r.service) {
		from = proxy.Destination
	}
	call := Call{From: from, Upstream: u.DestinationName, Datacenter: u.Datacenter, Address: u.address(), mode: u.MeshGateway.Mode}
	if u.DestinationPeer != "" {
		call.To, call.Peer = u.DestinationName, u.DestinationPeer
		r.add(call, proxy)
		return nil
	}
	c, err := r.chain(u.DestinationName, u.Datacenter)
	if err != nil {
		return err
	}
	for _, to := range c.services {
		if from == r.service || strings.EqualFold(to, r.service) {
			call.To = to
			r.add(call, proxy)
		}
	}
	if from == r.service {
		for _, t := range c.peers {
			call.To, call.Peer = t.Service, t.Peer
			r.add(call, proxy)
		}
	}
	return nil
}

// add adds a call, or counts one more proxy for it. proxy is nil for a call that no upstream wants.
func (r *reader) add(c Call, proxy *catalog.Service) {
	if strings.EqualFold(c.To, r.service) {
		c.To = r.service
	}
	id := callID{c.From, c.To, c.Peer, c.Upstream, c.Datacenter}
	known := r.calls[id]
	if known == nil {
		other := c.From
		if other == r.service {
			other = c.To
		}
		if other != All && !r.mayRead(authz.Service, other) {
			return
		}
		known = &c
		r.calls[id] = known
	}
	if proxy == nil {
		return
	}
	if known.Proxies++; known.Address != c.Address {
		known.Address = "" // the proxies differ
	}
}

// addRules adds the calls for which there are intentions, and those for all other services.
func (r *reader) addRules() {
	type pair struct{ from, to, peer string }
	seen := map[pair]bool{}
	for _, c := range r.calls {
		seen[pair{c.From, c.To, c.Peer}] = true
	}
	add := func(from, to, peer string) {
		if p := (pair{from, to, peer}); !seen[p] {
			seen[p] = true
			r.add(Call{From: from, To: to, Peer: peer}, nil)
		}
	}
	for _, name := range []string{r.service, All} {
		for n := range r.rules[name] {
			i := &r.rules[name][n]
			if i.SourcePeer != "" && !r.mayReadRule(i) {
				continue // only the intention names the other cluster
			}
			add(i.SourceName, r.service, i.SourcePeer)
		}
	}
	for to, list := range r.rules {
		for _, i := range list {
			if to != r.service && i.SourcePeer == "" && intention.NameMatches(i.SourceName, r.service) {
				add(r.service, to, "")
			}
		}
	}
	add(All, r.service, "")
	add(r.service, All, "")
}

// rule returns the intention for calls, or nil if the default decides.
func (r *reader) rule(from, peer, to string) *intention.Intention {
	names := []string{to, All}
	if to == All {
		names = names[1:]
	}
	for _, name := range names { // those for one service precede those for all
		list := r.rules[name]
		for n := range list {
			if i := &list[n]; i.SourcePeer == peer && intention.NameMatches(i.SourceName, from) {
				return i
			}
		}
	}
	return nil
}

// side contains the instances of a service that take part in calls.
type side struct {
	// proxies make the calls of the service: its proxies and native instances.
	proxies []catalog.Health
	healthy int // number of healthy proxies
	// endpoints accept the calls to the service: the proxies, and the terminating gateways that lead to it.
	endpoints []catalog.Health
	// through contains the names of these gateways, also of those without instances.
	through []string
	// plain contains the instances outside the mesh. It is nil if there are proxies.
	plain []catalog.Health
	// gateway is the kind of a gateway for clients outside the mesh, whose instances are proxies. It is "" for other services.
	gateway     string
	native      bool
	transparent bool
	registered  bool // there are instances, in the mesh or not
}

// side returns the instances of a service.
func (r *reader) side(name string) (*side, error) {
	key := strings.ToLower(name)
	if s := r.sides[key]; s != nil {
		return s, nil
	}
	s := &side{}
	r.sides[key] = s
	var err error
	if s.proxies, err = r.instances(catalog.Target{Service: name, Connect: true}); err != nil {
		return nil, err
	}
	for i := range s.proxies {
		h := &s.proxies[i]
		if healthy(h) {
			s.healthy++
		}
		s.native = s.native || h.Service.ConnectNative
		s.transparent = s.transparent || settingsOf(h.Service).Mode == proxydefaults.ModeTransparent
	}
	gateways, err := r.throughGateways(name, s)
	if err != nil {
		return nil, err
	}
	s.endpoints = slices.Concat(s.proxies, gateways)
	if s.registered = len(s.proxies) > 0; s.registered {
		return s, nil
	}
	s.plain, err = r.instances(catalog.Target{Service: name})
	if s.registered = len(s.plain) > 0; !s.registered {
		return s, err
	}
	if kind := s.plain[0].Service.Kind; kind == entry.KindIngressGateway || kind == entry.KindAPIGateway {
		s.gateway, s.proxies, s.plain = kind, s.plain, nil
		for i := range s.proxies {
			if healthy(&s.proxies[i]) {
				s.healthy++
			}
		}
	}
	return s, err
}

// throughGateways returns the instances of the terminating gateways that lead to a service, and adds their names to s.
func (r *reader) throughGateways(service string, s *side) (all []catalog.Health, err error) {
	names, index, err := gateway.GatewaysForService(r.ws, r.tx, entry.KindTerminatingGateway, service)
	r.index, s.through = max(r.index, index), names
	for _, name := range names {
		found, err := r.instances(catalog.Target{Service: name})
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	return all, err
}

// instances reads the instances of a target with their checks.
func (r *reader) instances(t catalog.Target) ([]catalog.Health, error) {
	_, res, err := catalog.Watch(r.ws, r.tx, t)
	if err != nil {
		return nil, err
	}
	r.index = max(r.index, res.Index)
	return catalog.InstanceHealths(r.tx, t)
}

// proxyOf describes a proxy with its worst check.
func proxyOf(h *catalog.Health) Proxy {
	s := h.Service
	p := Proxy{
		Node: h.Node.Node, ID: s.ID, Service: s.Service, Address: cmp.Or(s.Address, h.Node.Address), Port: s.Port,
		Native: s.ConnectNative, Transparent: settingsOf(s).Mode == proxydefaults.ModeTransparent, Status: catalog.Passing,
	}
	for _, c := range h.Checks {
		if c.Status == catalog.Passing || p.Status != catalog.Passing && c.Status == catalog.Warning {
			continue
		}
		if p.Status == catalog.Passing || p.Status == catalog.Warning {
			p.Status, p.Reason = c.Status, reason.ForCheck(c.CheckID, c.Output, c.Notes)
		}
	}
	return p
}
