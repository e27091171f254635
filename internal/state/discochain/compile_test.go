package discochain

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/api/entry"
)

// entries is a Source for tests, by kind and lower-case name.
type entries map[[2]string]entry.Entry

func (s entries) Entry(kind, name string) entry.Entry {
	return s[[2]string{kind, strings.ToLower(name)}]
}

// put adds the entries in a text such as `service-router web {"Routes":[]}, service-defaults web {}`.
func (s entries) put(t testing.TB, text string) {
	t.Helper()
	for _, m := range entryHead.FindAllStringSubmatchIndex(text, -1) {
		kind, name := text[m[2]:m[3]], text[m[4]:m[5]]
		var body json.RawMessage
		if err := json.NewDecoder(strings.NewReader(text[m[5]:])).Decode(&body); err != nil {
			t.Fatalf("JSON of %s %s: %v", kind, name, err)
		}
		e, err := entry.Restore(kind, []byte(`{"Name":"`+name+`",`+strings.TrimPrefix(string(body), "{")))
		if string(body) == "{}" {
			e, err = entry.Restore(kind, []byte(`{"Name":"`+name+`"}`))
		}
		if err != nil {
			t.Fatalf("%s %s: %v", kind, name, err)
		}
		s[[2]string{kind, strings.ToLower(name)}] = e
	}
}

var entryHead = regexp.MustCompile(`((?:service|proxy)-\w+) (\S+) \{`)

const allHTTP = `proxy-defaults global {"Config":{"protocol":"http"}}`

// TestRecordedChains compares chains with those of a Consul agent.
func TestRecordedChains(t *testing.T) {
	recorded, err := os.ReadFile("testdata/chains.txt")
	if err != nil {
		t.Fatal(err)
	}
	sections := strings.Split(string(recorded), "\n## ")[1:]
	setUp := make([]string, 7)
	for n, c := range []struct {
		service string
		with    []int // sections whose entries exist, too
		more    string
	}{
		{"web", nil, ""},
		{"web", nil, ""},
		{"fo", nil, ""},
		{"old", []int{2}, ""},
		{"outer", []int{2}, allHTTP},
		{"web", []int{2, 5}, allHTTP},
	} {
		number := n + 1
		title, body, _ := strings.Cut(sections[n], "\n")
		start := strings.Index(body, "\n{\n")
		text := body[start+1:]
		if start < 0 {
			start, text = 0, body
		}
		setUp[number] = body[:start]
		t.Run(title, func(t *testing.T) {
			src := entries{}
			for _, other := range c.with {
				src.put(t, setUp[other])
			}
			src.put(t, setUp[number]+c.more)
			chain, err := Compile(src, Request{Service: c.service, Datacenter: "dc1", TrustDomain: "TD"})
			if err != nil {
				t.Fatal(err)
			}
			var want map[string]any
			if err := json.Unmarshal([]byte(text), &want); err != nil {
				t.Fatal(err)
			}
			got := trimToRecorded(t, chain, want)
			if !reflect.DeepEqual(got, want) {
				t.Errorf("got\n%s\nwant\n%s", indentJSON(t, got), indentJSON(t, want))
			}
		})
	}
}

// trimToRecorded returns a chain's JSON without the fields that the recorded chain omits.
func trimToRecorded(t *testing.T, chain *Chain, want map[string]any) map[string]any {
	t.Helper()
	got := toJSONMap(t, chain)
	for name := range got {
		if _, ok := want[name]; !ok {
			delete(got, name)
		}
	}
	for _, group := range []string{"Nodes", "Targets"} {
		for key, object := range got[group].(map[string]any) {
			recorded, ok := want[group].(map[string]any)[key].(map[string]any)
			if !ok {
				continue
			}
			for _, name := range []string{"Type", "Name", "ID", "Service", "ServiceSubset", "Namespace", "Partition", "Datacenter", "MeshGateway", "TransparentProxy", "Peer", "SNI"} {
				if _, ok := recorded[name]; !ok {
					delete(object.(map[string]any), name)
				}
			}
		}
	}
	// Virtual addresses are not part of the computation.
	for _, name := range []string{"AutoVirtualIPs", "ManualVirtualIPs"} {
		got[name] = want[name]
	}
	return got
}

func toJSONMap(t *testing.T, v any) map[string]any {
	t.Helper()
	text, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	var m map[string]any
	if err := json.Unmarshal(text, &m); err != nil {
		t.Fatal(err)
	}
	return m
}

func indentJSON(t *testing.T, v any) []byte {
	t.Helper()
	text, err := json.MarshalIndent(v, "", " ")
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// TestRecordedOverrides compares the hashes of chains with overrides with those of a Consul agent.
func TestRecordedOverrides(t *testing.T) {
	recorded, err := os.ReadFile("testdata/chains.txt")
	if err != nil {
		t.Fatal(err)
	}
	_, text, _ := strings.Cut(string(recorded), "\n## overrides")
	src := entries{}
	src.put(t, `service-defaults h {"Protocol":"http"}, service-resolver r3 {"ConnectTimeout":"3s"},
		service-defaults web {"Protocol":"http"}, service-router web {"Routes":[]}`)
	lines := regexp.MustCompile(`(?m)^(\w+) .*?(\{.*\}|\w+, \w+, \w+) (?:.*?\s)?(none|[0-9a-f]{8})\b`).FindAllStringSubmatch(text, -1)
	if len(lines) != 12 {
		t.Fatalf("%d recorded hashes, want 12", len(lines))
	}
	for _, m := range lines {
		service, overrides, want := m[1], m[2], m[3]
		t.Run(service+" "+overrides, func(t *testing.T) {
			chain, err := Compile(src, Request{Service: service, Datacenter: "dc1", Overrides: parseOverrides(t, overrides)})
			if err != nil {
				t.Fatal(err)
			}
			if got := cmp.Or(chain.CustomizationHash, "none"); got != want {
				t.Errorf("CustomizationHash = %s, want %s", got, want)
			}
		})
	}
}

func parseOverrides(t *testing.T, text string) Overrides {
	t.Helper()
	var o struct {
		OverrideMeshGateway    MeshGatewayConfig
		OverrideProtocol       string
		OverrideConnectTimeout string
	}
	if !strings.HasPrefix(text, "{") {
		fields := strings.Split(text, ", ")
		o.OverrideMeshGateway.Mode, o.OverrideProtocol, o.OverrideConnectTimeout = fields[0], fields[1], fields[2]
	} else if err := json.Unmarshal([]byte(text), &o); err != nil {
		t.Fatal(err)
	}
	timeout, err := time.ParseDuration(cmp.Or(o.OverrideConnectTimeout, "0s"))
	if err != nil {
		t.Fatal(err)
	}
	return Overrides{MeshGateway: o.OverrideMeshGateway, Protocol: o.OverrideProtocol, ConnectTimeout: timeout}
}

func TestContradictions(t *testing.T) {
	const splitToB = `service-splitter web {"Splits":[{"Weight":50},{"Weight":50,"Service":"b"}]}`
	for _, c := range []struct{ name, entries, service, want string }{
		{
			"router of a TCP service", `service-router web {}`, "web",
			`discovery chain "web" uses a protocol "tcp" that does not permit advanced routing or splitting behavior`,
		},
		{
			"splitter of a TCP service", splitToB, "web",
			`discovery chain "web" uses a protocol "tcp" that does not permit advanced routing or splitting behavior`,
		},
		{
			"split to gRPC", allHTTP + splitToB + `service-defaults b {"Protocol":"grpc"}`, "web",
			`discovery chain "web" uses inconsistent protocols; service "b" has "grpc" which is not "http"`,
		},
		{
			"split from TCP", allHTTP + splitToB + `service-defaults web {"Protocol":"tcp"}`, "web",
			`discovery chain "web" uses inconsistent protocols; service "b" has "http" which is not "tcp"`,
		},
		{
			"route to TCP", `service-router x {"Routes":[{"Destination":{"Service":"y"}}]} service-defaults x {"Protocol":"http"}`, "x",
			`discovery chain "x" uses inconsistent protocols; service "y" has "tcp" which is not "http"`,
		},
		{
			"redirect to HTTP", `service-resolver rd {"Redirect":{"Service":"api"}} service-defaults api {"Protocol":"http"}`, "rd",
			`discovery chain "rd" uses inconsistent protocols; service "api" has "http" which is not "tcp"`,
		},
		{
			"redirects in a circle", `service-resolver b {"Redirect":{"Service":"web"}} service-resolver web {"Redirect":{"Service":"b"}}`, "web",
			`detected circular resolver redirect: [web.default.default.dc1 -> b.default.default.dc1 -> web.default.default.dc1]`,
		},
		{
			"splitters in a circle", allHTTP + `service-splitter s1 {"Splits":[{"Weight":100,"Service":"s2"}]}
				service-splitter s2 {"Splits":[{"Weight":100,"Service":"s1"}]}`, "s1",
			`detected circular reference: [splitter:s1.default.default -> splitter:s2.default.default -> splitter:s1.default.default]`,
		},
		{
			"redirect to a missing subset", `service-resolver a {"Redirect":{"Service":"b","ServiceSubset":"v9"}}`, "a",
			`service "b" does not have a subset named "v9"`,
		},
		{
			"failover to a missing subset", `service-resolver a {"Failover":{"*":{"Service":"b","ServiceSubset":"v9"}}}`, "a",
			`service "b" does not have a subset named "v9"`,
		},
		{
			"split to a missing subset", allHTTP + `service-splitter a {"Splits":[{"Weight":100,"Service":"b","ServiceSubset":"v9"}]}`, "a",
			`service "b" does not have a subset named "v9"`,
		},
		{
			"route to a missing subset", allHTTP + `service-router a {"Routes":[{"Destination":{"Service":"b","ServiceSubset":"v9"}}]}`, "a",
			`service "b" does not have a subset named "v9"`,
		},
		{
			"own subset without a resolver", allHTTP + `service-splitter rs {"Splits":[{"Weight":100,"ServiceSubset":"v1"}]}`, "rs",
			`service "rs" does not have a subset named "v1"`,
		},
		{
			"own subset that is not in the resolver", allHTTP + `service-splitter rs {"Splits":[{"Weight":100,"ServiceSubset":"v1"}]} service-resolver rs {}`, "rs",
			`service "rs" does not have a subset named "v1"`,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			src := entries{}
			src.put(t, c.entries)
			chain, err := Compile(src, Request{Service: c.service, Datacenter: "dc1"})
			if err == nil {
				t.Fatalf("compiled to %s, want error %s", indentJSON(t, toJSONMap(t, chain)), c.want)
			}
			if err.Error() != c.want {
				t.Errorf("error\n%s, want\n%s", err, c.want)
			}
		})
	}
}

// TestHeaderChanges sets and adds headers in two splitters, one of which leads to the other. Some of these writes crash
// a Consul 1.16 server.
func TestHeaderChanges(t *testing.T) {
	src := entries{}
	src.put(t, allHTTP+`
		service-splitter a {"Splits":[{"Weight":100,
			"RequestHeaders":{"Add":{"x":"inner"},"Remove":["z","m"]},"ResponseHeaders":{"Set":{"x":"inner","y":"inner"}}}]}
		service-splitter b {"Splits":[{"Weight":100,"Service":"a",
			"RequestHeaders":{"Add":{"x":"outer"},"Set":{"y":"outer"},"Remove":["b","m"]},"ResponseHeaders":{"Set":{"x":"outer"}}}]}`)
	chain, err := Compile(src, Request{Service: "b", Datacenter: "dc1"})
	if err != nil {
		t.Fatal(err)
	}
	got := chain.Nodes[chain.StartNode].Splits[0].Definition
	want := &entry.Split{
		Weight:          100,
		RequestHeaders:  &entry.HeaderChanges{Add: map[string]string{"x": "inner"}, Set: map[string]string{"y": "outer"}, Remove: []string{"b", "m", "z"}},
		ResponseHeaders: &entry.HeaderChanges{Set: map[string]string{"x": "outer", "y": "inner"}},
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("split %s, want %s", indentJSON(t, got), indentJSON(t, want))
	}
}

// TestLetterCase spells the names of services in other ways than their entries.
func TestLetterCase(t *testing.T) {
	src := entries{}
	src.put(t, allHTTP+`service-router web {"Routes":[{"Destination":{"Service":"Web"}},{"Destination":{"Service":"B"}}]}
		service-splitter web {"Splits":[{"Weight":50,"Service":"WEB"},{"Weight":50,"Service":"b"}]}
		service-resolver b {"Redirect":{"Service":"B"}}`)
	var chains []map[string]any
	for _, service := range []string{"web", "Web"} {
		chain, err := Compile(src, Request{Service: service, Datacenter: "dc1"})
		if err != nil {
			t.Fatal(err)
		}
		if n := len(chain.Targets); n != 2 {
			t.Errorf("%d targets for %s, want 2: %s", n, service, indentJSON(t, chain))
		}
		var lower map[string]any
		if err := json.Unmarshal(bytes.ToLower(indentJSON(t, chain)), &lower); err != nil {
			t.Fatal(err)
		}
		chains = append(chains, lower)
	}
	if !reflect.DeepEqual(chains[0], chains[1]) {
		t.Errorf("chain of web\n%s\nof Web\n%s", indentJSON(t, chains[0]), indentJSON(t, chains[1]))
	}
}

// TestLimitOfSplits compiles splitters that lead to two others each, 30 times: 2^30 splits.
func TestLimitOfSplits(t *testing.T) {
	src := entries{}
	src.put(t, allHTTP)
	for i := range 30 {
		for _, side := range []string{"a", "b"} {
			src.put(t, fmt.Sprintf(`service-splitter %s%d {"Splits":[{"Weight":50,"Service":"a%d"},{"Weight":50,"Service":"b%d"}]}`, side, i, i+1, i+1))
		}
	}
	_, err := Compile(src, Request{Service: "a0", Datacenter: "dc1"})
	if want := `discovery chain "a0" has more than 65536 splits; use fewer nested splitters`; err == nil || err.Error() != want {
		t.Errorf("error %v, want %s", err, want)
	}
	checker, valid := NewChecker(src, "dc1"), 0
	for i := 18; i >= 12; i-- {
		service := fmt.Sprintf("a%d", i)
		_, err := Compile(src, Request{Service: service, Datacenter: "dc1"})
		if _, _, got := checker.Check(service); fmt.Sprint(got) != fmt.Sprint(err) {
			t.Errorf("check of %s: %v, but its chain: %v", service, got, err)
		}
		if err == nil {
			valid++
		}
	}
	if valid == 0 || valid == 7 {
		t.Errorf("%d of 7 chains are valid, want some on both sides of the limit", valid)
	}
}

// TestRandomChains compares the chains of random entries with those of a Consul agent. Virtual addresses are left out.
func TestRandomChains(t *testing.T) {
	recorded, err := os.ReadFile("testdata/random.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	for line := range bytes.Lines(recorded) {
		var set struct {
			Entries []json.RawMessage
			Chains  []struct {
				Service, Protocol, Error string
				Chain                    map[string]any
			}
		}
		if err := json.Unmarshal(line, &set); err != nil {
			t.Fatal(err)
		}
		src := entries{}
		for _, text := range set.Entries {
			var head entry.Head
			if err := json.Unmarshal(text, &head); err != nil {
				t.Fatal(err)
			}
			e, err := entry.Restore(head.Kind, text)
			if err != nil {
				t.Fatal(err)
			}
			src[[2]string{head.Kind, head.Name}] = e
		}
		for _, want := range set.Chains {
			chain, err := Compile(src, Request{Service: want.Service, Datacenter: "dc1", TrustDomain: "TD", Overrides: Overrides{Protocol: want.Protocol}})
			if err != nil {
				if err.Error() != want.Error {
					t.Errorf("chain of %s: error %v, want %q, with entries %s", want.Service, err, want.Error, set.Entries)
				}
				continue
			}
			got := toJSONMap(t, chain)
			delete(got, "AutoVirtualIPs")
			delete(got, "ManualVirtualIPs")
			if !reflect.DeepEqual(got, want.Chain) {
				t.Errorf("chain of %s: got\n%s\nwant\n%s\nwith entries %s", want.Service, indentJSON(t, got), indentJSON(t, want.Chain), set.Entries)
			}
		}
	}
}

func TestReferences(t *testing.T) {
	src := entries{}
	src.put(t, `service-router web {"Routes":[{},{"Destination":{"Service":"B"}},{"Destination":{"Service":"Web"}},{"Destination":{"Service":"a"}}]}
		service-splitter web {"Splits":[{"Weight":1},{"Weight":1,"Service":"b"},{"Weight":1,"Service":"b"}]}
		service-resolver web {"Redirect":{"Service":"c"},"Failover":{"*":{"Service":"d"},"v1":{"Targets":[{"Datacenter":"dc2"},{"Service":"e"}]}}}
		service-defaults web {}`)
	for kind, want := range map[string][]string{
		entry.KindServiceRouter:   {"a", "b"},
		entry.KindServiceSplitter: {"b"},
		entry.KindServiceResolver: {"c", "d", "e"},
		entry.KindServiceDefaults: nil,
	} {
		if got := References(src.Entry(kind, "web")); !slices.Equal(got, want) {
			t.Errorf("References(%s) = %q, want %q", kind, got, want)
		}
	}
}

// TestRecordedSettings compares the targets of services with settings, and of another datacenter, with those of a
// Consul agent: the section "settings of the target service" of testdata/chains.txt.
func TestRecordedSettings(t *testing.T) {
	const common = `"ConnectTimeout":"5s","ID":"b.default.default.dc1","Service":"b","Namespace":"default","Partition":"default","Datacenter":"dc1","Subset":{},"Name":"b.default.dc1.internal.TD",`
	for _, c := range []struct{ defaults, datacenter, want string }{
		{`{"ExternalSNI":"b.example.com"}`, "dc1", common + `"MeshGateway":{},"TransparentProxy":{},"External":true,"SNI":"b.example.com"`},
		{`{"MeshGateway":{"Mode":"local"}}`, "dc1", common + `"MeshGateway":{"Mode":"local"},"TransparentProxy":{},"SNI":"b.default.dc1.internal.TD"`},
		{`{"TransparentProxy":{"DialedDirectly":true}}`, "dc1", common + `"MeshGateway":{},"TransparentProxy":{"DialedDirectly":true},"SNI":"b.default.dc1.internal.TD"`},
		{`{}`, "dc9", strings.ReplaceAll(common, "dc1", "dc9") + `"MeshGateway":{},"TransparentProxy":{},"SNI":"b.default.dc9.internal.TD"`},
	} {
		src := entries{}
		src.put(t, `service-defaults b `+c.defaults)
		chain, err := Compile(src, Request{Service: "b", Datacenter: c.datacenter, TrustDomain: "TD"})
		if err != nil {
			t.Fatal(err)
		}
		var want map[string]any
		if err := json.Unmarshal([]byte("{"+c.want+"}"), &want); err != nil {
			t.Fatal(err)
		}
		if got := toJSONMap(t, chain.Targets["b.default.default."+c.datacenter]); !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got\n%s\nwant\n%s", c.defaults, indentJSON(t, got), indentJSON(t, want))
		}
	}
}

// TestRouteToNamespace checks that a route's namespace and partition are part of its target's names.
func TestRouteToNamespace(t *testing.T) {
	src := entries{}
	src.put(t, allHTTP+`, service-router web {"Routes":[{"Destination":{"Service":"a","Namespace":"x","Partition":"y"}},
		{"Destination":{"Namespace":"default","Partition":"default"}}]}`)
	chain, err := Compile(src, Request{Service: "web", Datacenter: "dc1", TrustDomain: "TD"})
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]string{}
	for id, target := range chain.Targets {
		got[id] = target.SNI
	}
	want := map[string]string{"a.x.y.dc1": "a.x.y.dc1.internal-v1.TD", "web.default.default.dc1": "web.default.dc1.internal.TD"}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("SNI by target: got %v, want %v", got, want)
	}
}

// TestSettingsWithoutEffect checks the settings that a chain only repeats from its entries.
func TestSettingsWithoutEffect(t *testing.T) {
	src := entries{}
	src.put(t, `proxy-defaults global {"EnvoyExtensions":[{"Name":"a"}],"FailoverPolicy":{"Mode":"sequential"},"PrioritizeByLocality":{}},
		service-defaults web {"EnvoyExtensions":[{"Name":"b"}]}, service-resolver web {"Failover":{"*":{"Service":"db"}}}`)
	chain, err := Compile(src, Request{Service: "web", Datacenter: "dc1"})
	if err != nil {
		t.Fatal(err)
	}
	got, err := json.Marshal(chain)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{`"EnvoyExtensions":[{"Name":"a"`, `},{"Name":"b"`, `"Policy":{"Mode":"sequential"}`, `"PrioritizeByLocality":{}`} {
		if !bytes.Contains(got, []byte(want)) {
			t.Errorf("got %s, want it to contain %s", got, want)
		}
	}
}
