package topologyapi

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/intention"
	"github.com/ctl-sh/ctl/internal/util/shellquote"
)

// decide sets the result and the steps of a call.
func (r *reader) decide(c *Call) error {
	if c.Peer != "" && c.From == r.service {
		return r.steps(c, nil)
	}
	i := r.rule(c.From, c.Peer, c.To)
	switch {
	case i == nil && r.allow:
		c.Result = Allow
	case i == nil:
		c.Result = Deny
	case len(i.Permissions) > 0:
		c.Result = Permissions
	default:
		c.Result = i.Action
	}
	if i != nil && r.mayReadRule(i) {
		c.Intention = &Rule{Source: i.SourceName, Peer: i.SourcePeer, Destination: i.DestinationName}
	}
	return r.steps(c, i)
}

// steps sets the steps of a call, about which an intention decides, or the default if it is nil.
func (r *reader) steps(c *Call, i *intention.Intention) error {
	c.Steps = []Step{}
	if c.From == All || c.To == All {
		if c.Result != "" {
			c.Steps = append(c.Steps, allowed(c, i, false))
		}
		return nil
	}
	outgoing := c.Peer != "" && c.From == r.service
	to := &side{}
	if !outgoing {
		var err error
		if to, err = r.side(c.To); err != nil {
			return err
		}
	}
	parts := []func(*Call) ([]Step, error){r.caller, r.between, r.reached}
	switch {
	case outgoing:
		parts = []func(*Call) ([]Step, error){r.caller, r.exported}
	case c.Peer != "":
		parts = []func(*Call) ([]Step, error){r.exports, r.reached}
	}
	for n, part := range parts {
		if n == 1 && c.Result != "" {
			c.Steps = append(c.Steps, allowed(c, i, to.native))
		}
		more, err := part(c)
		if err != nil {
			return err
		}
		c.Steps = append(c.Steps, more...)
	}
	return nil
}

// caller checks that the caller takes part in the mesh, and has a way to connect to the other service.
func (r *reader) caller(c *Call) ([]Step, error) {
	from, err := r.side(c.From)
	if err != nil {
		return nil, err
	}
	if from.gateway != "" {
		s, err := r.leads(c, from.gateway)
		return []Step{joins(c, from), s}, err
	}
	if len(from.proxies) == 0 && c.Peer == "" {
		grpc, err := r.grpc(c)
		if grpc || err != nil {
			return []Step{
				{Check: CheckSource, OK: true, Text: c.From + " has no proxy, which only gRPC programs do not need", Command: shellquote.Command("connect grpc", c.From)},
				{Check: CheckUpstream, OK: true, Text: "gRPC programs reach " + cmp.Or(c.Upstream, c.To) + " as xds:///" + cmp.Or(c.Upstream, c.To)},
			}, err
		}
	}
	return []Step{joins(c, from), accepts(c, from)}, nil
}

// joins checks that the caller takes part in the mesh.
func joins(c *Call, from *side) Step {
	s := Step{Check: CheckSource}
	noun := "proxy"
	if from.native || from.gateway != "" {
		noun = "instance"
	}
	switch {
	case !from.registered:
		s.Text, s.Command = c.From+" is not registered", shellquote.Command("why", c.From)
	case len(from.proxies) == 0:
		s.Text = c.From + " has no proxy: add connect { sidecar_service {} } to its registration"
	default:
		s.OK, s.Text = from.healthy > 0, count(from.healthy, len(from.proxies), noun, c.From)
		if !s.OK {
			s.Command = shellquote.Command("why", from.proxies[0].Service.Service)
		}
	}
	return s
}

// count describes how many proxies or instances of a service are healthy.
func count(healthy, all int, noun, service string) string {
	if all == 1 {
		state := "is healthy"
		if healthy == 0 {
			state = "fails its checks"
		}
		return "the " + noun + " of " + service + " " + state
	}
	plural := noun + "s"
	if noun == "proxy" {
		plural = "proxies"
	}
	if healthy == 0 {
		return fmt.Sprintf("all %d %s of %s fail their checks", all, plural, service)
	}
	return fmt.Sprintf("%d of %d %s of %s are healthy", healthy, all, plural, service)
}

// accepts checks that the caller has a way to connect to the other service.
func accepts(c *Call, from *side) Step {
	name := cmp.Or(c.Upstream, c.To)
	s := Step{Check: CheckUpstream, OK: true}
	switch {
	case c.Proxies > 0 && c.Address != "":
		s.Text = c.From + " reaches " + name + " at " + c.Address + ", an upstream of its proxy"
	case c.Proxies > 0:
		s.Text = fmt.Sprintf("%d of %d proxies of %s have the upstream %s", c.Proxies, len(from.proxies), c.From, name)
	case from.native:
		s.Text = c.From + " connects itself, without a proxy"
	case from.transparent:
		s.Text = c.From + " has a transparent proxy, which needs no upstream"
	default:
		s.OK = false
		s.Text = fmt.Sprintf("no proxy of %s has the upstream %s: add it to the registration, with a local_bind_port", c.From, name)
	}
	return s
}

// allowed checks the intentions. native reports whether the called programs check them, instead of a proxy.
func allowed(c *Call, i *intention.Intention, native bool) Step {
	s := Step{Check: CheckIntention, OK: c.Result != Deny}
	by := "the default of the cluster"
	switch {
	case c.Intention != nil:
		by = "the intention " + c.Intention.String()
	case i != nil:
		by = "an intention"
	}
	verb := " allows the calls"
	named := c.From != All && c.To != All && c.Peer == ""
	switch c.Result {
	case Deny:
		verb = " denies the calls"
		if named {
			s.Command = shellquote.Command("intention create", c.From, c.To)
			if i != nil && i.SourceName == c.From && i.DestinationName == c.To {
				s.Command = shellquote.Command("intention create -replace", c.From, c.To)
			}
		}
	case Permissions:
		verb = " decides about each request"
		if named {
			s.Command = shellquote.Command("intention check -path /", c.From, c.To)
		}
	}
	if i != nil && c.Result != Deny && i.IsL7() {
		tokens := intention.JWTProviderNames([]intention.Intention{*i})
		if len(tokens) > 0 && c.Intention != nil {
			verb += ", and requires a JSON Web Token of " + strings.Join(tokens, " or ")
		}
		if !native || len(tokens) > 0 {
			verb += "; only Envoy can check that, and the built-in proxy refuses all connections"
		}
	}
	s.Text = by + verb
	return s
}

// String returns the source and the destination.
func (r *Rule) String() string {
	source := r.Source
	if r.Peer != "" {
		source = r.Peer + "/" + source
	}
	return source + " => " + r.Destination
}

// reached checks that the calls reach a healthy instance.
func (r *reader) reached(c *Call) ([]Step, error) {
	s := Step{Check: CheckDestination}
	plan, err := r.chain(cmp.Or(c.Upstream, c.To), c.Datacenter)
	if err != nil {
		return nil, err
	}
	if plan.Problem != "" {
		s.Text, s.Command = "the configuration entries contradict each other: "+plan.Problem, shellquote.Command("config chain", cmp.Or(c.Upstream, c.To))
		return []Step{s}, nil
	}
	to, err := r.side(c.To)
	if err != nil {
		return nil, err
	}
	healthy, proxy, err := r.judge(c.To, to, plan.reached[c.To])
	if err != nil {
		return nil, err
	}
	instances := len(plan.reached[c.To])
	elsewhere, problem := "", ""
	for _, t := range plan.targets(c.To) {
		elsewhere, problem = cmp.Or(elsewhere, t.Datacenter), cmp.Or(problem, t.Problem)
	}
	switch {
	case len(to.proxies) == 0 && len(to.through) > 0 && elsewhere == "":
		return r.outside(c, to)
	case healthy > 0:
		s.OK, s.Text = true, count(healthy, instances, "instance", c.To)
	case elsewhere != "":
		s.OK, s.Text = true, "the instances of "+c.To+" in datacenter "+elsewhere+" are not checked here"
		s.Command = shellquote.Command("why -datacenter="+shellquote.Quote(elsewhere), c.To)
	case !to.registered:
		s.Text, s.Command = c.To+" is not registered", shellquote.Command("why", c.To)
	case len(to.endpoints) == 0:
		s.Text = c.To + " has no proxy: add connect { sidecar_service {} } to its registration"
	case instances == 0 && problem != "":
		s.Text, s.Command = problem, shellquote.Command("config chain", cmp.Or(c.Upstream, c.To))
	case instances == 0:
		s.Text, s.Command = "configuration entries send the calls to other services", shellquote.Command("config chain", cmp.Or(c.Upstream, c.To))
	case proxy != "":
		s.Text, s.Command = count(0, instances, "proxy", c.To), shellquote.Command("why", proxy)
	default:
		s.Text, s.Command = count(0, instances, "instance", c.To), shellquote.Command("why", c.To)
	}
	return []Step{s}, nil
}

// judge returns the number of reached endpoints that are usable and lead to a healthy instance: a sidecar without an
// alias check passes while its instance fails. proxy is the service name of a proxy whose failure is its own, or "".
func (r *reader) judge(service string, to *side, reached map[*catalog.Health]bool) (working int, proxy string, err error) {
	instances, err := r.instances(catalog.Target{Service: service})
	if err != nil {
		return 0, "", err
	}
	type place struct{ node, id string } // without an ID: any instance on the node
	up := map[place]bool{}
	for i := range instances {
		h := &instances[i]
		for _, p := range []place{{h.Node.Node, h.Service.ID}, {node: h.Node.Node}} {
			up[p] = up[p] || healthy(h)
		}
	}
	for i := range to.endpoints {
		h := &to.endpoints[i]
		usable, isReached := reached[h]
		isProxy := h.Service.Kind == catalog.KindConnectProxy
		instanceUp, registered := up[place{h.Node.Node, settingsOf(h.Service).DestinationServiceID}]
		switch {
		case !isReached, isProxy && registered && !instanceUp:
		case usable:
			working++
		case isProxy && !healthy(h):
			proxy = cmp.Or(proxy, h.Service.Service)
		}
	}
	return working, proxy, nil
}
