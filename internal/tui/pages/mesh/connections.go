package mesh

import (
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/tui/format"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// connection is the authorization result for traffic from one service to another.
type connection struct {
	// From and To are services; source.AllServices stands for those that no other connection in the list names.
	From, To string
	// Peer is the cluster of From, or "" for the local cluster.
	Peer string `json:",omitempty"`
	// Result is "allow", "deny", or "" if L7 permissions decide per HTTP request or the result is unknown.
	Result string
	// Intention is the matching intention, or nil if the cluster's default applies.
	Intention *source.MeshObject `json:",omitempty"`
	others    bool               // From or To are all other services, and there are some
	// reported is the connection in the agent's topology, or nil if the agent only knows the intentions.
	reported *source.Flow
}

// inboundConnections returns the results for traffic to service. The last element is the result for all other local
// services, unless intentions for peer services come after it.
func inboundConnections(m *source.Mesh, service string) []*connection {
	return evaluateIntentions(m, connection{From: source.AllServices, To: service}, func(i *source.Intention) (c connection, ok bool) {
		return connection{From: i.Source, To: service, Peer: i.Peer}, matchesService(i.Destination, service)
	})
}

// outboundConnections returns the results for traffic from service to other services.
func outboundConnections(m *source.Mesh, service string) []*connection {
	return evaluateIntentions(m, connection{From: service, To: source.AllServices}, func(i *source.Intention) (c connection, ok bool) {
		return connection{From: service, To: i.Destination}, i.Peer == "" && matchesService(i.Source, service) && i.Destination != service
	})
}

// matchesService reports whether a name in an intention matches service.
func matchesService(pattern, service string) bool {
	return pattern == source.AllServices || pattern == service
}

// evaluateIntentions returns the results for the connections that intentions match, and for fallback. applies returns
// an intention's connection. Lower-precedence intentions have no effect on connections that another intention has
// already decided.
func evaluateIntentions(m *source.Mesh, fallback connection, applies func(*source.Intention) (c connection, ok bool)) []*connection {
	var out []*connection
	type pair struct{ from, to, peer string }
	seen := map[pair]bool{}
	add := func(c connection) {
		all := pair{fallback.From, fallback.To, c.Peer}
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
	fallback.Result = m.Default
	add(fallback)
	return out
}

// describeDecision describes the result in a sentence.
func (c *connection) describeDecision() string {
	services := "services"
	if c.others {
		services = "other services"
	}
	of := ""
	if c.Peer != "" {
		of = " in peer " + c.Peer
	}
	from, to, verb := c.From+of, c.To, " can connect to "
	if c.Result == api.IntentionDeny {
		verb = " cannot connect to "
	}
	if c.From == source.AllServices {
		from = "All " + services + of
		if c.Result == api.IntentionDeny {
			from, verb = "No "+strings.TrimSuffix(services, "s")+of, " can connect to "
		}
	}
	if c.To == source.AllServices {
		to = "all " + services
		if c.Result == api.IntentionDeny {
			to, verb = "any "+strings.TrimSuffix(services, "s"), " cannot connect to "
		}
	}
	switch {
	case c.Result != "":
		return from + verb + to + "."
	case c.Intention == nil:
		return from + verb + to + " if the cluster's default policy allows it."
	}
	return from + verb + to + ", subject to the intention's L7 permissions."
}

// decidedBy returns the name of the matching intention, or "default".
func (c *connection) decidedBy() string {
	if c.Intention == nil {
		return "default"
	}
	return c.Intention.Name
}

// decisionCell returns the cell for an intention's action or the default action.
func decisionCell(action string, numL7Permissions int) ui.Cell {
	switch {
	case action == api.IntentionAllow:
		return ui.Cell{Text: "allowed", Level: ui.Passing, Glyph: true}
	case action == api.IntentionDeny:
		return ui.Cell{Text: "denied", Level: ui.Critical, Glyph: true}
	case numL7Permissions > 0:
		return ui.Cell{Text: format.Plural(numL7Permissions, "permission"), Level: ui.Warning, Glyph: true}
	}
	return ui.Cell{Text: "unknown", Level: ui.Unknown, Glyph: true}
}

func (c *connection) resultCell() ui.Cell {
	if c.Intention == nil {
		return decisionCell(c.Result, 0)
	}
	return decisionCell(c.Result, c.Intention.Intention.Permissions)
}
