package xds

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"time"
)

// parseResources returns resources from a text such as "cluster a=1>a b=1, route r=2": types, names, versions and
// children.
func parseResources(text string) Resources {
	all := Resources{}
	for part := range strings.SplitSeq(text, ", ") {
		words := strings.Fields(part)
		for _, w := range words[1:] {
			w, child, _ := strings.Cut(w, ">")
			name, version, _ := strings.Cut(w, "=")
			r := &Resource{Name: name, Version: version}
			if child != "" {
				r.Children = []string{child}
			}
			all.Add(typeNames[words[0]], r)
		}
	}
	return all
}

var typeNames = map[string]Type{"cluster": Clusters, "endpoint": Endpoints, "listener": Listeners, "route": Routes}

// String formats a response like the input of parseResources, with a minus before removed names.
func (r *response) String() string {
	if r == nil {
		return ""
	}
	var b strings.Builder
	for name, t := range typeNames {
		if t == r.typ {
			b.WriteString(name)
		}
	}
	for _, x := range r.resources {
		_, _ = fmt.Fprintf(&b, " %s=%s", x.Name, x.Version)
	}
	for _, name := range r.removed {
		b.WriteString(" -" + name)
	}
	return b.String()
}

// client is one side of a test.
type client struct {
	*testing.T
	d   *streamState
	now time.Time
}

func (c *client) send(kind string, r request) {
	r.typ = typeNames[kind]
	c.d.updateSubscriptions(&r)
}

// expectResponses checks the next messages, and that none follows them.
func (c *client) expectResponses(all Resources, want ...string) {
	c.Helper()
	for _, w := range append(want, "") {
		r, _ := c.d.nextResponse(all, c.now)
		if got := r.String(); got != w {
			c.Fatalf("next message %q, want %q", got, w)
		}
	}
}

// ack ACKs the last response of a type.
func (c *client) ack(kind string) {
	c.send(kind, request{nonce: c.d.subscriptions[typeNames[kind]].nonce})
}

func newClient(t *testing.T) *client { return &client{t, newStreamState(true), time.Unix(1000, 0)} }

func TestOrderOfAChange(t *testing.T) {
	c := newClient(t)
	c.send("cluster", request{})
	c.send("listener", request{})
	c.send("endpoint", request{subscribe: []string{"a"}})
	c.send("route", request{subscribe: []string{"r"}})
	c.expectResponses(parseResources("cluster a=1>a, endpoint a=1, listener l=1>r, route r=1"),
		"cluster a=1", "endpoint a=1", "listener l=1", "route r=1")
	c.ack("cluster")

	// Requests move from a to b: b must be usable first, and a must remain until no route leads to it.
	next := parseResources("cluster b=1>b, endpoint b=1, listener l=1>r, route r=2")
	c.expectResponses(next, "cluster b=1")
	c.send("endpoint", request{subscribe: []string{"b"}})
	c.expectResponses(next, "endpoint b=1")
	c.ack("cluster")
	c.expectResponses(next, "route r=2", "cluster -a", "endpoint -a")
}

func TestRoutesDoNotWaitForeverForClusters(t *testing.T) {
	c := newClient(t)
	c.send("cluster", request{})
	c.send("listener", request{})
	c.expectResponses(parseResources("cluster a=1, listener l=1"), "cluster a=1", "listener l=1")
	next := parseResources("cluster a=2, listener l=2")
	c.expectResponses(next, "cluster a=2")
	if _, wait := c.d.nextResponse(next, c.now); wait != warmingTimeout {
		t.Fatalf("wait of %v, want %v", wait, warmingTimeout)
	}
	c.now = c.now.Add(warmingTimeout)
	c.expectResponses(next, "listener l=2")
}

func TestChildrenAreSentAgainAfterTheirParent(t *testing.T) {
	c := newClient(t)
	c.send("cluster", request{})
	c.send("endpoint", request{subscribe: []string{"a"}})
	c.expectResponses(parseResources("cluster a=1>a, endpoint a=1"), "cluster a=1", "endpoint a=1")
	c.expectResponses(parseResources("cluster a=2>a, endpoint a=1"), "cluster a=2", "endpoint a=1")
}

func TestRejectedResourceIsNotResent(t *testing.T) {
	c := newClient(t)
	c.send("cluster", request{})
	all := parseResources("cluster a=1 b=1")
	c.expectResponses(all, "cluster a=1 b=1")
	rejected := c.d.updateSubscriptions(&request{typ: Clusters, nonce: c.d.subscriptions[Clusters].nonce, nackReason: "bad"})
	if got := strings.Join(rejected, " "); got != "a b" {
		t.Errorf("refused names %q, want those of the response", got)
	}
	c.expectResponses(all)
	c.expectResponses(parseResources("cluster a=2 b=1"), "cluster a=2")
}

func TestReconnection(t *testing.T) {
	has := map[string]string{"a": "1", "b": "1", "gone": "1"}
	all := parseResources("cluster a=1 b=2 c=1")
	for name, names := range map[string][]string{
		"current versions of Envoy": nil,
		"with the explicit name":    {"*"},
		"old versions of Envoy":     {"a", "b", "gone"},
	} {
		t.Run(name, func(t *testing.T) {
			c := newClient(t)
			c.send("cluster", request{subscribe: names, versions: has})
			c.expectResponses(all, "cluster b=2 c=1", "cluster -gone")
		})
	}
}

func TestNamedResources(t *testing.T) {
	c := newClient(t)
	c.send("route", request{subscribe: []string{"r", "unknown"}})
	all := parseResources("route r=1 other=1")
	c.expectResponses(all, "route r=1", "route -unknown")
	c.send("route", request{subscribe: []string{"r"}}) // it has forgotten it
	c.expectResponses(all, "route r=1")
	c.send("route", request{unsubscribe: []string{"r"}})
	c.expectResponses(parseResources("route r=2 other=1"))
	c.expectResponses(parseResources("route r=2 unknown=1"), "route unknown=1")
}

func TestFirstListMayBeEmpty(t *testing.T) {
	c := newClient(t)
	c.send("listener", request{})
	c.expectResponses(Resources{}, "listener")
	c.send("endpoint", request{subscribe: []string{}})
	c.expectResponses(Resources{})
}

func TestUnknownTypesGetNoResponse(t *testing.T) {
	c := newClient(t)
	c.d.updateSubscriptions(&request{typ: "type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.Secret", subscribe: []string{"x"}})
	c.expectResponses(parseResources("cluster a=1"))
}

func TestStateOfTheWorld(t *testing.T) {
	c := &client{t, newStreamState(false), time.Unix(1000, 0)}
	all := parseResources("listener l=1 m=1 n=1, cluster a=1")
	c.send("listener", request{subscribe: []string{"l", "missing"}})
	c.expectResponses(all, "listener l=1")
	old := c.d.subscriptions[Listeners].nonce
	c.send("listener", request{subscribe: []string{"l", "m"}, nonce: old})
	c.expectResponses(all, "listener l=1 m=1")
	c.send("listener", request{subscribe: []string{"l", "m", "n"}, nonce: old})
	c.expectResponses(all) // the client has not seen the last response when it sent this
	c.send("listener", request{subscribe: []string{"l", "m"}, nonce: c.d.subscriptions[Listeners].nonce})
	c.expectResponses(parseResources("listener l=1"), "listener l=1") // m is not in the list any more
	c.expectResponses(parseResources("cluster a=1"), "listener")

	c.send("cluster", request{})
	c.expectResponses(parseResources("cluster a=1 b=1"), "cluster a=1 b=1")
	c.ack("cluster")
	c.expectResponses(parseResources("cluster b=1"), "cluster b=1")
}

// TestRandomChanges changes resources and requested names at random. At the end of each exchange, the client must have
// the newest version of everything that it requests.
func TestRandomChanges(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	for _, delta := range []bool{true, false} {
		c := &client{t, newStreamState(delta), time.Unix(1000, 0)}
		c.send("cluster", request{})
		has := map[Type]map[string]string{Clusters: {}, Endpoints: {}}
		named := map[string]bool{}
		all := Resources{Clusters: {}, Endpoints: {}}
		for n := range 5000 {
			typ, name := []Type{Clusters, Endpoints}[random.IntN(2)], string(rune('a'+random.IntN(100)))
			changed := &Resource{Name: name, Version: strconv.Itoa(n)}
			if all.Find(typ, name) != nil && random.IntN(4) > 0 {
				all = all.Replace(typ, map[string]*Resource{name: changed})
			} else {
				next := Resources{Clusters: all.allOfType(Clusters), Endpoints: all.allOfType(Endpoints)}
				next[typ] = maps.Clone(next[typ])
				if next[typ][name] = changed; random.IntN(3) == 0 {
					delete(next[typ], name)
				}
				all = next
			}
			if random.IntN(4) == 0 {
				r := request{subscribe: []string{name}}
				if named[name] {
					r = request{unsubscribe: []string{name}}
					delete(has[Endpoints], name)
				}
				if named[name] = !named[name]; !delta {
					r = request{}
					for name, ok := range named {
						if ok {
							r.subscribe = append(r.subscribe, name)
						}
					}
				}
				c.send("endpoint", r)
			}
			for r, _ := c.d.nextResponse(all, c.now); r != nil; r, _ = c.d.nextResponse(all, c.now) {
				if !delta && r.typ.dependentType() != "" {
					clear(has[r.typ])
				}
				for _, x := range r.resources {
					has[r.typ][x.Name] = x.Version
				}
				for _, name := range r.removed {
					delete(has[r.typ], name)
				}
			}
			for typ := range has {
				resources := all.allOfType(typ)
				for name, r := range resources {
					if got := has[typ][name]; got != r.Version && (typ == Clusters || named[name]) {
						t.Fatalf("delta %v, change %d: the client has the version %q of %s %s, want %q", delta, n, got, typ, name, r.Version)
					}
				}
				for name := range has[typ] {
					if resources[name] == nil && (delta || typ == Clusters) {
						t.Fatalf("delta %v, change %d: the client has %s %s, which does not exist", delta, n, typ, name)
					}
				}
			}
		}
	}
}
