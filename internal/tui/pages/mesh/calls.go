package mesh

import (
	"strings"

	"github.com/ctl-sh/ctl/internal/tui/format"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// call is the result for calls from one service to another.
type call struct {
	// From and To are services; hclfile.AllServices stands for those that no other call of the list names.
	From, To string
	// Peer is the cluster of From, or "" for this one.
	Peer string `json:",omitempty"`
	// Result is hclfile.Allow, hclfile.Deny, or "" if permissions decide about each HTTP request, or if it is unknown.
	Result string
	// Intention is the one that decides, or nil if the default of the cluster does.
	Intention *source.MeshObject `json:",omitempty"`
	others    bool               // From or To are all other services, and there are some
	// known is nil if the agent only knows the intentions.
	known *source.Flow
}

// callsTo returns who may call a service. The last element is the result for all other services of this cluster, unless
// intentions for services of peers follow.
func callsTo(m *source.Mesh, service string) []*call {
	return decide(m, call{From: source.AllServices, To: service}, func(i *source.Intention) (c call, ok bool) {
		return call{From: i.Source, To: service, Peer: i.Peer}, covers(i.Destination, service)
	})
}

// callsFrom returns which other services a service may call.
func callsFrom(m *source.Mesh, service string) []*call {
	return decide(m, call{From: service, To: source.AllServices}, func(i *source.Intention) (c call, ok bool) {
		return call{From: service, To: i.Destination}, i.Peer == "" && covers(i.Source, service) && i.Destination != service
	})
}

// covers reports whether a name in an intention stands for a service.
func covers(name, service string) bool { return name == source.AllServices || name == service }

// decide returns the results for the calls to which intentions apply, and for rest. applies returns the calls of an
// intention. Intentions of lower precedence have no effect on calls that others decide about.
func decide(m *source.Mesh, rest call, applies func(*source.Intention) (c call, ok bool)) []*call {
	var out []*call
	type pair struct{ from, to, peer string }
	seen := map[pair]bool{}
	add := func(c call) {
		all := pair{rest.From, rest.To, c.Peer}
		if one := (pair{c.From, c.To, c.Peer}); !seen[one] && !seen[all] {
			c.others = one == all && len(out) > 0
			seen[one] = true
			out = append(out, &c)
		}
	}
	for _, o := range m.Intentions {
		if c, ok := applies(o.Intention); ok {
			c.Intention, c.Result = o, o.Intention.Action
			add(c)
		}
	}
	rest.Result = m.Default
	add(rest)
	return out
}

// sentence describes the result.
func (c *call) sentence() string {
	services := "services"
	if c.others {
		services = "other services"
	}
	of := ""
	if c.Peer != "" {
		of = " of the cluster " + c.Peer
	}
	from, to, may := c.From+of, c.To, " may call "
	if c.Result == source.Deny {
		may = " may not call "
	}
	if c.From == source.AllServices {
		from = "All " + services + of
		if c.Result == source.Deny {
			from, may = "No "+strings.TrimSuffix(services, "s")+of, " may call "
		}
	}
	if c.To == source.AllServices {
		to = "all " + services
		if c.Result == source.Deny {
			to, may = "any "+strings.TrimSuffix(services, "s"), " may not call "
		}
	}
	switch {
	case c.Result != "":
		return from + may + to + "."
	case c.Intention == nil:
		return from + may + to + " if the default of the cluster allows it."
	}
	return from + may + to + " with the requests that the permissions of the intention allow."
}

// reason returns what decides.
func (c *call) reason() string {
	if c.Intention == nil {
		return "default"
	}
	return c.Intention.Name
}

// result describes the action of an intention, or of the default.
func result(action string, permissions int) ui.Cell {
	switch {
	case action == source.Allow:
		return ui.Cell{Text: "allowed", Level: ui.Passing, Glyph: true}
	case action == source.Deny:
		return ui.Cell{Text: "denied", Level: ui.Critical, Glyph: true}
	case permissions > 0:
		return ui.Cell{Text: format.Plural(permissions, "permission"), Level: ui.Warning, Glyph: true}
	}
	return ui.Cell{Text: "unknown", Level: ui.Unknown, Glyph: true}
}

func (c *call) cell() ui.Cell {
	if c.Intention == nil {
		return result(c.Result, 0)
	}
	return result(c.Result, c.Intention.Intention.Permissions)
}
