package gateway_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/configentry"
	"github.com/ctl-sh/ctl/internal/state/gateway"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/google/go-cmp/cmp"
)

type state struct {
	t     *testing.T
	db    *store.DB
	index uint64
}

func newState(t *testing.T) *state {
	return &state{t: t, db: storetest.Open(t, catalog.Module(), configentry.Module())}
}

// write applies "plain NAME", "native NAME", "proxy NAME", "remove NAME" or the config entry "KIND NAME FIELDS".
func (s *state) write(text string) {
	s.t.Helper()
	s.index++
	words := strings.SplitN(text, " ", 3)
	kind, name := words[0], words[1]
	if len(words) == 3 {
		tx, _ := s.db.Read()
		body := fmt.Appendf(nil, `{"Kind":%q,"Name":%q,%s}`, kind, name, words[2])
		storetest.Apply(s.t, s.db, s.index, configentry.TypeChange, &configentry.Change{
			State:   store.MaxIndex(tx, configentry.TableEntries),
			Entries: []configentry.Content{{Kind: kind, Name: name, JSON: body}},
		})
		return
	}
	service := &catalog.Service{ID: name, Service: name, ConnectNative: kind == "native"}
	switch kind {
	case "remove":
		storetest.Apply(s.t, s.db, s.index, catalog.TypeDeregister, &catalog.Removal{Node: "n", ServiceID: name})
		return
	case "proxy":
		service.Kind, service.Service, service.Destination = "connect-proxy", name+"-proxy", name
	}
	node := catalog.Node{Node: "n", Address: "10.0.0.1"}
	storetest.Apply(s.t, s.db, s.index, catalog.TypeRegister, &catalog.Registration{Node: node, Service: service})
}

// readLinks returns the links of the gateway gw as "SERVICE:PORT", with "*" if they come from a wildcard.
func (s *state) readLinks() (links []string, index uint64) {
	s.t.Helper()
	tx, _ := s.db.Read()
	all, result, err := gateway.LinkedServices(nil, tx, "gw")
	if err != nil {
		s.t.Fatal(err)
	}
	for _, l := range all {
		text := fmt.Sprint(l.Service, ":", l.Port)
		if l.FromWildcard {
			text += "*"
		}
		links = append(links, text)
	}
	return links, result.Index
}

const (
	terminateAll = `terminating-gateway gw "Services":[{"Name":"*"}]`
	ingressAll   = `ingress-gateway gw "Listeners":[{"Port":80,"Protocol":"http","Services":[{"Name":"*"}]}]`
	defaultHTTP  = `proxy-defaults global "Config":{"protocol":"http"}`
	destination  = `"Destination":{"Addresses":["a.example.com"],"Port":443}`
)

func TestLinkedServices(t *testing.T) {
	t.Parallel()
	for rule, c := range map[string]struct{ writes, want []string }{
		"a terminating wildcard matches only services outside the mesh": {
			[]string{terminateAll, "plain b", "plain a", "native c", "proxy d", "plain consul"},
			[]string{"a:0*", "b:0*"},
		},
		"a terminating wildcard matches each destination once": {
			[]string{
				terminateAll, "service-defaults b " + destination, "service-defaults a " + destination, "plain a",
				`service-defaults c "Protocol":"http"`, "service-defaults consul " + destination,
			},
			[]string{"a:0*", "b:0*"},
		},
		"an ingress wildcard matches no destination": {
			[]string{ingressAll, defaultHTTP, "service-defaults a " + destination}, nil,
		},
		"a name overrides the wildcard, in any case, and needs no instance": {
			[]string{`terminating-gateway gw "Services":[{"Name":"*"},{"Name":"z"},{"Name":"A"}]`, "plain a"},
			[]string{"A:0", "z:0"},
		},
		"an ingress wildcard matches only mesh services with the listener's protocol": {
			[]string{
				ingressAll, defaultHTTP, `service-defaults d "Protocol":"tcp"`,
				"plain a", "native b", "proxy c", "proxy d",
			},
			[]string{"b:80*", "c:80*"},
		},
		"an entry that this version cannot decode exposes nothing": {
			[]string{`terminating-gateway gw "Services":7`, "plain a"}, nil,
		},
	} {
		s := newState(t)
		for _, w := range c.writes {
			s.write(w)
		}
		if got, _ := s.readLinks(); !cmp.Equal(got, c.want) {
			t.Errorf("%s: after %q: got %q, want %q", rule, c.writes, got, c.want)
		}
	}
}

// The two lookups have separate implementations, and blocking queries miss a change that does not raise the index.
func TestBothDirectionsAgreeAndChangesRaiseTheIndex(t *testing.T) {
	t.Parallel()
	for kind, wildcard := range map[string]string{
		entry.KindIngressGateway:     ingressAll,
		entry.KindTerminatingGateway: terminateAll,
	} {
		s, random := newState(t), rand.New(rand.NewPCG(1, 2))
		writes := []string{wildcard, strings.Replace(wildcard, "*", "a", 1), defaultHTTP}
		writes = append(writes, `proxy-defaults global "Config":{"protocol":"tcp"}`,
			`service-defaults b "Protocol":"http"`, "service-defaults b "+destination)
		for _, verb := range []string{"plain", "native", "proxy", "remove"} {
			writes = append(writes, verb+" a", verb+" b", verb+" c")
		}
		for step := range 500 {
			before, oldIndex := s.readLinks()
			write := writes[random.IntN(len(writes))]
			s.write(write)
			links, index := s.readLinks()
			if !slices.Equal(links, before) && index <= oldIndex {
				t.Fatalf("step %d, %s: %q became %q, but index %d became %d",
					step, write, before, links, oldIndex, index)
			}
			for _, service := range []string{"a", "b", "c"} {
				tx, _ := s.db.Read()
				got, _, err := gateway.GatewaysForService(nil, tx, kind, service)
				linked := slices.ContainsFunc(links, func(l string) bool { return strings.HasPrefix(l, service+":") })
				if err != nil || slices.Contains(got, "gw") != linked {
					t.Fatalf("step %d, %s: %s has the %ss %q, %v, but gw links %q",
						step, write, service, kind, got, err, links)
				}
			}
		}
	}
}

func TestWildcardUsesTheSpellingOfTheFirstInstance(t *testing.T) {
	s := newState(t)
	s.write(terminateAll)
	for _, c := range []struct{ node, name, want string }{
		{"n2", "Web", "Web:0*"},
		{"n1", "web", "web:0*"},
		{"n0", "Web", "Web:0*"},
	} {
		tx, _ := s.db.Read()
		ws := store.WatchSet{}
		if _, _, err := gateway.LinkedServices(ws, tx, "gw"); err != nil {
			t.Fatal(err)
		}
		s.index++
		storetest.Apply(t, s.db, s.index, catalog.TypeRegister, &catalog.Registration{
			Node:    catalog.Node{Node: c.node, Address: "10.0.0.1"},
			Service: &catalog.Service{Service: c.name},
		})
		woken := false
		for changed := range ws {
			select {
			case <-changed:
				woken = true
			default:
			}
		}
		if got, _ := s.readLinks(); !slices.Equal(got, []string{c.want}) || !woken {
			t.Errorf("after registering %s on %s: links = %q, watcher woken = %v; want %s, true", c.name, c.node, got, woken, c.want)
		}
	}
}
