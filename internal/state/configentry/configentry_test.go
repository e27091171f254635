package configentry_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/state/configentry"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// state is a state with the log that led to it.
type state struct {
	t   testing.TB
	db  *store.DB
	log []store.Entry
}

func newState(t testing.TB) *state {
	return &state{t: t, db: storetest.Open(t, configentry.Module())}
}

// parseProposal parses "KIND NAME {fields}" to write an entry, or "delete KIND NAME" to delete it.
func parseProposal(t testing.TB, text string) *configentry.Proposal {
	t.Helper()
	if rest, ok := strings.CutPrefix(text, "delete "); ok {
		kind, name, _ := strings.Cut(rest, " ")
		return &configentry.Proposal{Kind: kind, Name: name, Datacenter: "dc1"}
	}
	parts := strings.SplitN(text, " ", 3)
	fields := strings.TrimPrefix(parts[2], "{")
	if fields != "}" {
		fields = "," + fields
	}
	e, err := entry.Restore(parts[0], []byte(fmt.Sprintf(`{"Kind":%q,"Name":%q%s`, parts[0], parts[1], fields)))
	if err != nil {
		t.Fatalf("%s: %v", text, err)
	}
	return &configentry.Proposal{Kind: parts[0], Name: parts[1], Entry: e, Datacenter: "dc1"}
}

// apply applies a change to the state and returns whether it had an effect.
func (s *state) apply(c *configentry.Change) bool {
	s.t.Helper()
	body, err := codec.Encode(c)
	if err != nil {
		s.t.Fatal(err)
	}
	s.log = append(s.log, store.Entry{Index: uint64(len(s.log)) + 10, Type: configentry.TypeChange, Body: body})
	r := s.db.Apply(s.log[len(s.log)-1:])[0]
	if r.Err != nil {
		s.t.Fatal(r.Err)
	}
	return r.Value.(bool)
}

// write prepares and applies a proposal.
func (s *state) write(p *configentry.Proposal) (bool, error) {
	s.t.Helper()
	tx, _ := s.db.Read()
	c, ok, err := configentry.Prepare(tx, p)
	if c == nil || err != nil {
		return ok, err
	}
	if !s.apply(c) {
		s.t.Fatal("a change for the newest state had no effect")
	}
	return ok, nil
}

// mustWrite writes entries that are valid.
func (s *state) mustWrite(texts ...string) {
	s.t.Helper()
	for _, text := range texts {
		if ok, err := s.write(parseProposal(s.t, text)); err != nil || !ok {
			s.t.Fatalf("%s: %t, %v", text, ok, err)
		}
	}
}

func TestAChangeMustNotBreakOtherEntries(t *testing.T) {
	t.Parallel()
	const (
		http      = `proxy-defaults global {"Config":{"protocol":"http"}}`
		split     = `service-splitter web {"Splits":[{"Weight":50},{"Weight":50,"Service":"b"}]}`
		advanced  = ` uses a protocol "tcp" that does not permit advanced routing or splitting behavior`
		webIsHTTP = `service-defaults web {"Protocol":"http"}`
		export    = `exported-services default {"Services":[{"Name":"web","Consumers":[{"Peer":"p"}]}]}`
		exportAll = `exported-services default {"Services":[{"Name":"*","Consumers":[{"Peer":"p"}]}]}`
		toDC2     = `service-resolver web {"Redirect":{"Datacenter":"dc2"}}`
		exported  = `peer exported service "web" `
	)
	// The messages are Consul's, which may start a cycle at another node.
	for _, c := range []struct {
		name  string
		state []string
		write string
		want  string // "" for no error
	}{
		{"a splitter for tcp", nil, split, `discovery chain "web" uses a protocol "tcp" that does not permit advanced routing or splitting behavior`},
		{"a default protocol in upper case", []string{`proxy-defaults global {"Config":{"Protocol":"HTTP"}}`, webIsHTTP}, split, ""},
		{"a redirect of an exported service", []string{export}, toDC2, exported + "contains cross-datacenter resolver redirect"},
		{"an export of a redirected service", []string{toDC2}, export, exported + "contains cross-datacenter resolver redirect"},
		{"an export of all services", []string{toDC2}, exportAll, exported + "contains cross-datacenter resolver redirect"},
		{"an export to a partition", []string{toDC2}, strings.Replace(export, "Peer", "Partition", 1), ""},
		{"failover behind an exported splitter", []string{http, split, export}, `service-resolver b {"Failover":{"*":{"Datacenters":["dc2"]}}}`,
			exported + "contains cross-datacenter failover"},
		{"a redirect of an exported service to a peer", []string{exportAll}, `service-resolver web {"Redirect":{"Service":"b","Peer":"q"}}`,
			exported + "contains cross-peer resolver redirect"},
		{"failover of an exported service to a peer", []string{export}, `service-resolver web {"Failover":{"*":{"Targets":[{"Peer":"q"}]}}}`, ""},
		{"another target for an exported tcp service", []string{export}, `service-resolver web {"Redirect":{"Service":"b"}}`,
			exported + `uses protocol="tcp" and cannot introduce new discovery chain targets like "b.default.default.dc1"`},
		{"another target for an exported http service", []string{http, export}, `service-resolver web {"Redirect":{"Service":"b"}}`, ""},
		{"a router for tcp", nil, `service-router web {}`, `discovery chain "web"` + advanced},
		{"no protocol for a router", []string{http, `service-router web {}`}, `delete proxy-defaults global`, `discovery chain "web"` + advanced},
		{"another protocol in the service's own defaults", []string{http, webIsHTTP, `service-router web {}`}, `delete proxy-defaults global`, ""},
		{"other settings of all proxies", []string{http, `service-router web {}`}, `proxy-defaults global {"Config":{"protocol":"http","x":1}}`, ""},
		{"another protocol for one part", []string{http, split}, `service-defaults b {"Protocol":"grpc"}`, `discovery chain "web" uses inconsistent protocols; service "b" has "grpc" which is not "http"`},
		{"another protocol for the whole", []string{http, split}, `service-defaults web {"Protocol":"tcp"}`, `discovery chain "web" uses inconsistent protocols; service "b" has "http" which is not "tcp"`},
		{"no protocol for a part", []string{`service-defaults x {"Protocol":"http"}`, `service-defaults y {"Protocol":"http"}`, `service-router x {"Routes":[{"Destination":{"Service":"y"}}]}`},
			`delete service-defaults y`, `discovery chain "x" uses inconsistent protocols; service "y" has "tcp" which is not "http"`},
		{"another protocol behind a redirect", []string{`service-resolver rd {"Redirect":{"Service":"api"}}`}, `service-defaults api {"Protocol":"http"}`,
			`discovery chain "rd" uses inconsistent protocols; service "api" has "http" which is not "tcp"`},
		{"a circle of redirects", []string{`service-resolver b {"Redirect":{"Service":"web"}}`}, `service-resolver web {"Redirect":{"Service":"b"}}`,
			`detected circular resolver redirect: [web.default.default.dc1 -> b.default.default.dc1 -> web.default.default.dc1]`},
		{"a circle of splitters", []string{http, `service-splitter s1 {"Splits":[{"Weight":100,"Service":"s2"}]}`}, `service-splitter s2 {"Splits":[{"Weight":100,"Service":"s1"}]}`,
			`detected circular reference: [splitter:s2.default.default -> splitter:s1.default.default -> splitter:s2.default.default]`},
		{"a subset that does not exist", nil, `service-resolver web {"Redirect":{"Service":"b","ServiceSubset":"v9"}}`, `service "b" does not have a subset named "v9"`},
		{"the end of a used subset", []string{http, `service-resolver rs {"Subsets":{"v1":{}}}`, `service-splitter rs {"Splits":[{"Weight":100,"ServiceSubset":"v1"}]}`},
			`delete service-resolver rs`, `service "rs" does not have a subset named "v1"`},
		{"the end of a subset that a far service uses", []string{`service-resolver c {"Subsets":{"v1":{}}}`, `service-resolver b {"Redirect":{"Service":"c","ServiceSubset":"v1"}}`, `service-resolver a {"Redirect":{"Service":"b"}}`},
			`service-resolver C {}`, `service "c" does not have a subset named "v1"`},
		{"another protocol behind a gateway", []string{webIsHTTP, `ingress-gateway gw {"Listeners":[{"Port":1,"Protocol":"http","Services":[{"Name":"web"}]}]}`}, `service-defaults web {"Protocol":"tcp"}`,
			`service "web" has protocol "tcp", which does not match defined listener protocol "http"`},
		{"http behind a port for tcp", []string{`ingress-gateway gw {"Listeners":[{"Port":1,"Protocol":"tcp","Services":[{"Name":"web"}]}]}`}, webIsHTTP, ""},
		{"a router behind a port for tcp", []string{`ingress-gateway gw {"Listeners":[{"Port":1,"Protocol":"tcp","Services":[{"Name":"web"}]}]}`, webIsHTTP}, `service-router web {}`,
			`service "web" has protocol "http", which does not match defined listener protocol "tcp"`},
		{"a port for tcp before an http service", []string{webIsHTTP}, `ingress-gateway gw {"Listeners":[{"Port":1,"Protocol":"tcp","Services":[{"Name":"web"}]}]}`,
			`service "web" has protocol "http", which does not match defined listener protocol "tcp"`},
		{"a gateway with another protocol", nil, `ingress-gateway gw {"Listeners":[{"Port":1,"Protocol":"http","Services":[{"Name":"*"},{"Name":"web"}]}]}`,
			`service "web" has protocol "tcp", which does not match defined listener protocol "http"`},
		{"a gateway with the name of another one", []string{`ingress-gateway gw {}`}, `terminating-gateway GW {}`,
			`cannot create a "terminating-gateway" config entry with name "GW", a "ingress-gateway" config entry with that name already exists`},
		{"rules for requests to a tcp service", nil, `service-intentions db {"Sources":[{"Name":"a","Permissions":[{"Action":"allow"}]}]}`,
			`service "db" has protocol "tcp", which is incompatible with L7 intentions permissions`},
		{"no protocol for rules for requests", []string{http, `service-intentions db {"Sources":[{"Name":"a","Permissions":[{"Action":"allow"}]}]}`}, `delete proxy-defaults global`,
			`service "db" has protocol "tcp", which is incompatible with L7 intentions permissions`},
		{"an unknown provider of tokens", nil, `service-intentions db {"Sources":[{"Name":"a","Action":"allow"}],"JWT":{"Providers":[{"Name":"okta"}]}}`,
			"1 error occurred:\n\t* Referenced JWT Provider does not exist. Provider Name: okta\n\n"},
		{"two unknown providers of tokens", nil, `service-intentions db {"Sources":[{"Name":"a","Action":"allow"}],"JWT":{"Providers":[{"Name":"a"},{"Name":"b"}]}}`,
			"2 errors occurred:\n\t* Referenced JWT Provider does not exist. Provider Name: a\n\t* Referenced JWT Provider does not exist. Provider Name: b\n\n"},
		{"the end of a used provider of tokens", []string{`jwt-provider okta {}`, `service-intentions db {"Sources":[{"Name":"a","Action":"allow"}],"JWT":{"Providers":[{"Name":"okta"}]}}`},
			`delete jwt-provider okta`, `cannot delete jwt provider config entry referenced by an intention. Provider name: okta, intention name: db`},
		{"proxies that accept connections without TLS", nil, `service-defaults web {"MutualTLSMode":"permissive"}`,
			`cannot set MutualTLSMode=permissive because AllowEnablingPermissiveMutualTLS=false in the mesh config entry`},
		{"proxies that may accept connections without TLS", []string{`mesh mesh {"AllowEnablingPermissiveMutualTLS":true}`}, `service-defaults web {"MutualTLSMode":"permissive"}`, ""},
		{"proxies that already accept connections without TLS", []string{`mesh mesh {"AllowEnablingPermissiveMutualTLS":true}`, `service-defaults web {"MutualTLSMode":"permissive"}`, `mesh mesh {}`},
			`service-defaults web {"MutualTLSMode":"permissive","Protocol":"http"}`, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := newState(t)
			s.mustWrite(c.state...)
			before := storetest.Dump(t, s.db)
			_, err := s.write(parseProposal(t, c.write))
			if c.want == "" {
				if err != nil {
					t.Error(err)
				}
				return
			}
			if !failure.Is(err, failure.Invalid) || err.Error() != c.want {
				t.Errorf("got  %v\nwant %s", err, c.want)
			}
			if string(storetest.Dump(t, s.db)) != string(before) {
				t.Error("a refused change had an effect")
			}
			storetest.CheckDeterminism(t, s.log, configentry.Module())
		})
	}
}

// TestBrokenStateCanBeRepaired restores entries that contradict each other, as a newer version may have written them.
func TestBrokenStateCanBeRepaired(t *testing.T) {
	t.Parallel()
	s := newState(t)
	s.apply(&configentry.Change{Entries: []configentry.Content{
		{Kind: entry.KindServiceRouter, Name: "web", JSON: []byte(`{"Kind":"service-router","Name":"web","Routes":[{"Destination":{"Service":"b","ServiceSubset":"v1"}}]}`)},
	}})
	s.mustWrite(`service-resolver b {"Subsets":{"v1":{}}}`, `service-defaults web {"Protocol":"http"}`, `service-defaults b {"Protocol":"http"}`)
	if _, err := s.write(parseProposal(t, `delete service-resolver b`)); err == nil {
		t.Error("a mended router can be broken again")
	}
}

func TestRequiredIndexes(t *testing.T) {
	t.Parallel()
	const written = `service-defaults web {"Protocol":"http"}`
	index := func(i uint64) *uint64 { return &i }
	for _, c := range []struct {
		name     string
		exists   bool // at index 10
		proposal string
		index    *uint64
		want     bool
		last     uint64 // index of the table afterwards
	}{
		{"create", false, written, index(0), true, 10},
		{"create with an index", false, written, index(9), false, 0},
		{"create what exists", true, `service-defaults web {}`, index(0), false, 10},
		{"change", true, `service-defaults web {}`, index(10), true, 11},
		{"change with an old index", true, `service-defaults web {}`, index(9), false, 10},
		{"change without an index", true, `service-defaults web {}`, nil, true, 11},
		{"change only the spelling", true, `service-defaults WEB {"Protocol":"http"}`, nil, true, 11},
		{"write the same", true, written, nil, true, 10},
		{"write the same with an old index", true, written, index(3), true, 10},
		{"delete", true, `delete service-defaults Web`, index(10), true, 11},
		{"delete with an old index", true, `delete service-defaults web`, index(0), false, 10},
		{"delete nothing", false, `delete service-defaults web`, index(7), true, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			s := newState(t)
			if c.exists {
				s.mustWrite(written)
			}
			p := parseProposal(t, c.proposal)
			p.Index = c.index
			if ok, err := s.write(p); ok != c.want || err != nil {
				t.Errorf("got %t, %v", ok, err)
			}
			tx, _ := s.db.Read()
			if got := store.MaxIndex(tx, configentry.TableEntries); got != c.last {
				t.Errorf("index of the table %d, want %d", got, c.last)
			}
		})
	}
}

// TestAChangeIsForOneState applies two changes that were checked for the same state, together and one after the other.
func TestAChangeIsForOneState(t *testing.T) {
	t.Parallel()
	s := newState(t)
	tx, _ := s.db.Read()
	var changes []*configentry.Change
	for _, text := range []string{`service-resolver a {"Redirect":{"Service":"b"}}`, `service-resolver b {"Redirect":{"Service":"a"}}`} {
		c, _, err := configentry.Prepare(tx, parseProposal(t, text))
		if err != nil {
			t.Fatal(err)
		}
		changes = append(changes, c)
	}
	if first, second := s.apply(changes[0]), s.apply(changes[1]); !first || second {
		t.Errorf("effect of the first change: %t, of the second: %t", first, second)
	}
	storetest.CheckDeterminism(t, s.log, configentry.Module())
}

func BenchmarkPrepare(b *testing.B) {
	for _, services := range []int{1, 5000} {
		b.Run(fmt.Sprintf("services=%d", services), func(b *testing.B) {
			s := newState(b)
			all := &configentry.Change{}
			for i := range services {
				name := fmt.Sprintf("s%d", i)
				all.Entries = append(all.Entries, configentry.Content{
					Kind: entry.KindServiceResolver, Name: name, JSON: []byte(`{"Kind":"service-resolver","Name":"` + name + `","Subsets":{"v1":{}}}`),
				})
			}
			s.apply(all)
			p := parseProposal(b, `service-resolver new {"Redirect":{"Service":"s0"}}`)
			tx, _ := s.db.Read()
			for b.Loop() {
				if c, _, err := configentry.Prepare(tx, p); err != nil || c == nil {
					b.Fatal(c, err)
				}
			}
		})
	}
	for _, splitters := range []int{130, 360} {
		b.Run(fmt.Sprintf("splitters=%d", splitters), func(b *testing.B) {
			s := newState(b)
			s.mustWrite(`proxy-defaults global {"Config":{"protocol":"http"}}`)
			row := &configentry.Change{State: 10}
			for i := range splitters {
				row.Entries = append(row.Entries, configentry.Content{
					Kind: entry.KindServiceSplitter, Name: fmt.Sprintf("s%d", i),
					JSON: fmt.Appendf(nil, `{"Kind":"service-splitter","Name":"s%d","Splits":[{"Weight":50},{"Weight":50,"Service":"s%d"}]}`, i, i+1),
				})
			}
			if !s.apply(row) {
				b.Fatal("the splitters were not written")
			}
			p := parseProposal(b, fmt.Sprintf(`service-defaults s%d {"Protocol":"http"}`, splitters))
			tx, _ := s.db.Read()
			for b.Loop() {
				if c, _, err := configentry.Prepare(tx, p); err != nil || c == nil {
					b.Fatal(c, err)
				}
			}
		})
	}
}
