package mesh

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/state/intention"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

// newIntention returns an intention such as "web => db" or, for a source in another cluster, "web@east => db".
func newIntention(text, action string, precedence int) *source.MeshObject {
	from, to, _ := strings.Cut(text, " => ")
	from, peer, _ := strings.Cut(from, "@")
	i := &source.Intention{Source: from, Peer: peer, Destination: to, Action: action, Precedence: precedence}
	if action == "" {
		i.Permissions = 2
	}
	return &source.MeshObject{Kind: source.KindIntention, Name: text, Intention: i}
}

func TestConnectionDecisions(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		name      string
		rules     []*source.MeshObject
		byDefault string
		want      []string
	}{
		{"only a default", nil, api.IntentionAllow, []string{"All services can connect to db.", "db can connect to all services."}},
		{"default deny", nil, api.IntentionDeny, []string{"No service can connect to db.", "db cannot connect to any service."}},
		{"unknown default", nil, "", []string{"All services can connect to db if the cluster's default policy allows it.", "db can connect to all services if the cluster's default policy allows it."}},
		{
			"an intention for all sources hides those of lower precedence",
			[]*source.MeshObject{newIntention("web => db", api.IntentionAllow, 9), newIntention("* => db", api.IntentionDeny, 8), newIntention("api => *", api.IntentionAllow, 6), newIntention("* => *", api.IntentionAllow, 5)},
			api.IntentionDeny,
			[]string{"web can connect to db.", "No other service can connect to db.", "db can connect to all services."},
		},
		{
			"permissions",
			[]*source.MeshObject{newIntention("web => db", "", 9), newIntention("db => api", api.IntentionDeny, 9)},
			api.IntentionAllow,
			[]string{
				"web can connect to db, subject to the intention's L7 permissions.", "All other services can connect to db.",
				"db cannot connect to api.", "db can connect to all other services.",
			},
		},
		{
			"services of another cluster",
			[]*source.MeshObject{newIntention("web@east => db", api.IntentionAllow, 9), newIntention("*@east => db", api.IntentionDeny, 8), newIntention("db@east => api", api.IntentionDeny, 9)},
			api.IntentionDeny,
			[]string{"web in peer east can connect to db.", "No other service in peer east can connect to db.", "No other service can connect to db.", "db cannot connect to any service."},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			m := &source.Mesh{Intentions: c.rules, Default: c.byDefault}
			var got []string
			for _, conn := range append(inboundConnections(m, "db"), outboundConnections(m, "db")...) {
				got = append(got, conn.describeDecision())
			}
			if g, w := strings.Join(got, "\n"), strings.Join(c.want, "\n"); g != w {
				t.Errorf("got:\n%s\nwant:\n%s", g, w)
			}
		})
	}
}

// TestDecisionsMatchServers compares the results for random intentions with the servers' decisions, for each pair of
// services.
func TestDecisionsMatchServers(t *testing.T) {
	t.Parallel()
	random := rand.New(rand.NewPCG(1, 2)) // the same cases in each run
	names := []string{"a", "b", "c", "d", source.AllServices}
	for range 2000 {
		rules := &intention.Rules{Allow: random.IntN(2) == 0}
		m := &source.Mesh{Default: map[bool]string{true: api.IntentionAllow, false: api.IntentionDeny}[rules.Allow]}
		for _, from := range names {
			for _, to := range names {
				if random.IntN(3) == 0 {
					precedence := 9
					if from == source.AllServices {
						precedence--
					}
					if to == source.AllServices {
						precedence -= 3
					}
					rules.Intentions = append(rules.Intentions, intention.Intention{
						SourceName: from, DestinationName: to, Precedence: precedence,
						Action: []string{api.IntentionAllow, api.IntentionDeny}[random.IntN(2)],
					})
				}
			}
		}
		intention.Sort(rules.Intentions)
		for _, i := range rules.Intentions {
			m.Intentions = append(m.Intentions, newIntention(i.SourceName+" => "+i.DestinationName, i.Action, i.Precedence))
		}
		for _, from := range names[:4] {
			for _, to := range names[:4] {
				want := api.IntentionDeny
				if relevant := (&intention.Rules{Allow: rules.Allow, Intentions: intentionsForDestination(rules.Intentions, to)}); relevant.AuthorizeConnection(from).Allow {
					want = api.IntentionAllow
				}
				if got := resultFor(inboundConnections(m, to), from, to); got != want {
					t.Fatalf("calls to %s from %s: got %s, want %s with %+v", to, from, got, want, rules)
				}
				if got := resultFor(outboundConnections(m, from), from, to); from != to && got != want {
					t.Fatalf("calls from %s to %s: got %s, want %s with %+v", from, to, got, want, rules)
				}
			}
		}
	}
}

func intentionsForDestination(all []intention.Intention, service string) (out []intention.Intention) {
	for _, i := range all {
		if intention.NameMatches(i.DestinationName, service) {
			out = append(out, i)
		}
	}
	return out
}

// resultFor returns the result for the pair of services in a list, or else the result for all others.
func resultFor(connections []*connection, from, to string) string {
	for _, c := range connections {
		if c.From == from && c.To == to {
			return c.Result
		}
	}
	return connections[len(connections)-1].Result
}
