package apigateway

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ctl-sh/ctl/internal/api/entry"
)

// state is a Source: entries by kind and name.
type state map[[2]string]entry.Entry

func (s state) Entry(kind, name string) entry.Entry { return s[[2]string{kind, name}] }

func (s state) List(kind string) []entry.Entry {
	var all []entry.Entry
	for key, e := range s {
		if key[0] == kind {
			all = append(all, e)
		}
	}
	slices.SortFunc(all, func(a, b entry.Entry) int {
		_, first := a.Key()
		_, second := b.Key()
		return strings.Compare(first, second)
	})
	return all
}

// apply writes changes as the state does, and returns how many there were.
func (s state) apply(t testing.TB, changes []Change) int {
	t.Helper()
	for _, c := range changes {
		if c.Entry == nil {
			delete(s, [2]string{c.Kind, c.Name})
			continue
		}
		stored, err := entry.Encode(c.Entry)
		if err != nil {
			t.Fatal(err)
		}
		if s[[2]string{c.Kind, c.Name}], err = entry.Restore(c.Kind, stored); err != nil {
			t.Fatal(err)
		}
	}
	return len(changes)
}

// write writes an entry without a status. Certificates need no content here.
func (s state) write(t testing.TB, text string) {
	t.Helper()
	e, err := entry.Parse([]byte(text))
	if err != nil {
		t.Fatal(err)
	}
	kind, name := e.Key()
	if kind != entry.KindInlineCertificate {
		if err := entry.NormalizeAndValidate(e); err != nil {
			t.Fatal(err)
		}
	}
	s[[2]string{kind, name}] = e
}

// formatStatus returns the status of all gateways and routes, and the bound gateways.
func (s state) formatStatus(t *testing.T) string {
	t.Helper()
	var b strings.Builder
	for _, kind := range []string{entry.KindAPIGateway, entry.KindHTTPRoute, entry.KindTCPRoute} {
		for _, e := range s.List(kind) {
			var status entry.Status
			switch e := e.(type) {
			case *entry.APIGateway:
				status = e.Status
			case *entry.HTTPRoute:
				status = e.Status
			case *entry.TCPRoute:
				status = e.Status
			}
			_, name := e.Key()
			for _, c := range status.Conditions {
				resource := strings.TrimRight(strings.Join([]string{c.Resource.Kind, c.Resource.Name, c.Resource.SectionName}, "/"), "/")
				fmt.Fprintf(&b, "%s/%s: %s=%s %s: %s [%s]\n", kind, name, c.Type, c.Status, c.Reason, c.Message, resource)
			}
		}
	}
	for _, e := range s.List(entry.KindBoundAPIGateway) {
		text, err := json.Marshal(e)
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(&b, "%s\n", text)
	}
	return b.String()
}

var start = time.Date(2026, 1, 2, 3, 4, 5, 6, time.UTC)

// TestRecordedStatus writes the entries of each recorded situation in several orders, and compares what
// the servers compute.
func TestRecordedStatus(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("testdata/status.txt")
	if err != nil {
		t.Fatal(err)
	}
	situations := strings.Split(string(text), "\n## ")[1:]
	if len(situations) < 17 {
		t.Fatalf("only %d situations found", len(situations))
	}
	for _, situation := range situations {
		name, lines, _ := strings.Cut(situation, "\n")
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var entries []string
			var want strings.Builder
			for line := range strings.Lines(lines) {
				if text, ok := strings.CutPrefix(line, "> "); ok {
					entries = append(entries, text)
				} else if text, ok := strings.CutPrefix(line, "< "); ok {
					want.WriteString(text)
				}
			}
			for range entries {
				s := state{}
				for _, e := range entries {
					s.write(t, e)
					s.apply(t, Reconcile(s, "dc1", start))
				}
				if d := cmp.Diff(want.String(), s.formatStatus(t)); d != "" {
					t.Errorf("the first entry is %s (- want, + got):\n%s", entries[0], d)
				}
				if n := len(Reconcile(s, "dc1", start.Add(time.Hour))); n != 0 {
					t.Errorf("%d entries change again without a reason", n)
				}
				entries = append(entries[1:], entries[0])
			}
		})
	}
}

func TestConditionTransitionTimes(t *testing.T) {
	t.Parallel()
	s := state{}
	s.write(t, `{"Kind":"api-gateway","Name":"ag","Listeners":[{"Name":"t","Port":1,"Protocol":"tcp"}]}`)
	s.write(t, `{"Kind":"tcp-route","Name":"tr","Parents":[{"Name":"ag"}],"Services":[{"Name":"db"}]}`)
	s.apply(t, Reconcile(s, "dc1", start))
	s.write(t, `{"Kind":"service-defaults","Name":"db","Protocol":"http"}`)
	later := start.Add(time.Minute)
	if n := s.apply(t, Reconcile(s, "dc1", later)); n != 2 {
		t.Errorf("%d entries change with the protocol of a service, want the route and the bound gateway", n)
	}
	for _, c := range s.Entry(entry.KindTCPRoute, "tr").(*entry.TCPRoute).Status.Conditions {
		if !c.LastTransitionTime.Equal(later) {
			t.Errorf("condition %s changed at %v, want %v", c.Type, c.LastTransitionTime, later)
		}
	}
	for _, c := range s.Entry(entry.KindAPIGateway, "ag").(*entry.APIGateway).Status.Conditions {
		if !c.LastTransitionTime.Equal(start) {
			t.Errorf("condition %s of the gateway changed at %v, want %v", c.Type, c.LastTransitionTime, start)
		}
	}
	delete(s, [2]string{entry.KindAPIGateway, "ag"})
	s.apply(t, Reconcile(s, "dc1", later))
	if s.Entry(entry.KindBoundAPIGateway, "ag") != nil {
		t.Error("the bound gateway is still there after its gateway")
	}
}

func TestMissingJWTProviders(t *testing.T) {
	t.Parallel()
	s := state{}
	s.write(t, `{"Kind":"service-defaults","Name":"web","Protocol":"http"}`)
	s.write(t, `{"Kind":"api-gateway","Name":"ag","Listeners":[{"Name":"l","Port":1,"Protocol":"http","Default":{"JWT":{"Providers":[{"Name":"okta"}]}}}]}`)
	s.write(t, `{"Kind":"api-gateway","Name":"open","Listeners":[{"Name":"l","Port":1,"Protocol":"http"}]}`)
	s.write(t, `{"Kind":"http-route","Name":"hr","Parents":[{"Name":"open"}],"Rules":[{"Filters":{"JWT":{"Providers":[{"Name":"okta"}]}},"Services":[{"Name":"web"}]}]}`)
	s.apply(t, Reconcile(s, "dc1", start))
	for _, want := range []string{
		"api-gateway/ag: Accepted=False InvalidJWTProviders: ", "api-gateway/ag: ResolvedRefs=False InvalidJWTProviderRef: ",
		"http-route/hr: Bound=False JWTProvidersNotFound: ",
	} {
		if got := s.formatStatus(t); !strings.Contains(got, want) {
			t.Errorf("no line %q in\n%s", want, got)
		}
	}
	s.write(t, `{"Kind":"jwt-provider","Name":"okta","JSONWebKeySet":{"Local":{"JWKS":"e30="}}}`)
	s.apply(t, Reconcile(s, "dc1", start))
	if got := s.formatStatus(t); strings.Contains(got, "Accepted=False") || strings.Contains(got, "Bound=False") {
		t.Errorf("refused though the provider exists:\n%s", got)
	}
}
