package discochain

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/api/entry"
)

// entryGenerator builds entries from fuzz input: each byte makes one choice.
type entryGenerator []byte

// intN returns a number from 0 to n-1, and 0 after the last byte.
func (d *entryGenerator) intN(n int) int {
	if len(*d) == 0 {
		return 0
	}
	b := (*d)[0]
	*d = (*d)[1:]
	return int(b) % n
}

func (d *entryGenerator) nextService() string {
	return []string{"", "a", "b", "c", "d", "A"}[d.intN(6)]
}
func (d *entryGenerator) nextSubset() string     { return []string{"", "", "v1", "v2"}[d.intN(4)] }
func (d *entryGenerator) nextDatacenter() string { return []string{"", "", "dc1", "dc2"}[d.intN(4)] }
func (d *entryGenerator) nextPeer() string       { return []string{"", "", "", "p"}[d.intN(4)] }

func (d *entryGenerator) nextHeaders() *entry.HeaderChanges {
	return []*entry.HeaderChanges{nil, {Set: map[string]string{"x": "1"}}, {Add: map[string]string{"x": "2"}, Remove: []string{"y"}}}[d.intN(3)]
}

// nextEntry returns an entry for one of a few services. Entries refer to each other without regard to what exists.
func (d *entryGenerator) nextEntry() entry.Entry {
	head := entry.Head{Name: []string{"a", "b", "c", "d"}[d.intN(4)]}
	switch head.Kind = []string{entry.KindServiceRouter, entry.KindServiceSplitter, entry.KindServiceResolver, entry.KindServiceDefaults, entry.KindProxyDefaults}[d.intN(5)]; head.Kind {
	case entry.KindServiceRouter:
		e := &entry.ServiceRouter{Head: head}
		for range d.intN(3) {
			e.Routes = append(e.Routes, entry.Route{Destination: &entry.RouteDestination{Service: d.nextService(), ServiceSubset: d.nextSubset()}})
		}
		return e
	case entry.KindServiceSplitter:
		e := &entry.ServiceSplitter{Head: head}
		for range d.intN(4) {
			e.Splits = append(e.Splits, entry.Split{Weight: float32(d.intN(101)), Service: d.nextService(), ServiceSubset: d.nextSubset(), RequestHeaders: d.nextHeaders()})
		}
		return e
	case entry.KindServiceResolver:
		e := &entry.ServiceResolver{Head: head, DefaultSubset: d.nextSubset()}
		if d.intN(2) == 0 {
			e.Subsets = map[string]entry.Subset{"v1": {OnlyPassing: true}, "v2": {}}
		}
		if d.intN(2) == 0 {
			e.Redirect = &entry.Redirect{Service: d.nextService(), ServiceSubset: d.nextSubset(), Datacenter: d.nextDatacenter(), Peer: d.nextPeer()}
		}
		if d.intN(2) == 0 {
			f := entry.Failover{Service: d.nextService(), ServiceSubset: d.nextSubset()}
			for range d.intN(3) {
				f.Datacenters = append(f.Datacenters, d.nextDatacenter())
			}
			for range d.intN(3) {
				f.Targets = append(f.Targets, entry.FailoverTarget{Service: d.nextService(), ServiceSubset: d.nextSubset(), Datacenter: d.nextDatacenter(), Peer: d.nextPeer()})
			}
			e.Failover = map[string]entry.Failover{[]string{entry.Wildcard, "v1", ""}[d.intN(3)]: f}
		}
		return e
	case entry.KindServiceDefaults:
		return &entry.ServiceDefaults{Head: head, Protocol: []string{"", "http", "tcp", "x"}[d.intN(4)]}
	default:
		head.Name = entry.GlobalName
		return &entry.ProxyDefaults{Head: head, Config: map[string]any{"protocol": []any{"http", "grpc", 7}[d.intN(3)]}}
	}
}

// FuzzCompile compiles chains of arbitrary entries. A chain must be complete, and depend only on the entries that
// References names.
func FuzzCompile(f *testing.F) {
	f.Add([]byte{})
	for seed := range 8 {
		b := make([]byte, 200)
		for i := range b {
			b[i] = byte((i*i*31 + i*seed*7 + seed) >> 2)
		}
		f.Add(b)
	}
	f.Fuzz(func(t *testing.T, input []byte) {
		d := entryGenerator(input)
		request := Request{Service: []string{"a", "b", "A"}[d.intN(3)], Datacenter: "dc1", Overrides: Overrides{Protocol: []string{"", "", "http", "tcp"}[d.intN(4)]}}
		src := entries{{entry.KindProxyDefaults, entry.GlobalName}: &entry.ProxyDefaults{Config: map[string]any{"protocol": "http"}}}
		for len(d) > 0 {
			e := d.nextEntry()
			kind, name := e.Key()
			src[[2]string{kind, name}] = e
		}
		got := compileToString(t, src, request)
		if again := compileToString(t, src, request); again != got {
			t.Fatalf("first\n%s\nthen\n%s", got, again)
		}
		if part := compileToString(t, reachableEntries(src, request.Service), request); part != got {
			t.Fatalf("with the entries of referenced services\n%s\nwith all\n%s", part, got)
		}
		checker := NewChecker(src, "dc1")
		for _, service := range []string{"a", "B", "c", "d", "A", "b", "C", "D"} {
			var want string
			chain, err := Compile(src, Request{Service: service, Datacenter: "dc1"})
			if err == nil {
				want = fmt.Sprint(chain.Protocol, chain.Nodes[chain.StartNode].Type, nil)
			} else {
				want = fmt.Sprint("", "", err)
			}
			if got := fmt.Sprint(checker.Check(service)); got != want {
				t.Fatalf("check of %s: %s, but its chain: %s", service, got, want)
			}
		}
	})
}

// compileToString returns the chain or the error as text, after it has checked the chain.
func compileToString(t *testing.T, src Source, r Request) string {
	chain, err := Compile(src, r)
	if err != nil {
		return err.Error()
	}
	text, err := json.Marshal(chain)
	if err != nil {
		t.Fatal(err)
	}
	if problem := findDanglingKey(chain); problem != "" {
		t.Fatalf("%s in %s", problem, text)
	}
	return string(text)
}

// findDanglingKey returns the first key in a chain that leads nowhere, or "".
func findDanglingKey(c *Chain) string {
	next := []string{c.StartNode}
	var targets []string
	for _, n := range c.Nodes {
		for _, r := range n.Routes {
			next = append(next, r.NextNode)
		}
		for _, s := range n.Splits {
			if !strings.HasPrefix(s.NextNode, TypeResolver) {
				return "split to " + s.NextNode
			}
			next = append(next, s.NextNode)
		}
		if n.Resolver != nil {
			targets = append(targets, n.Resolver.Target)
			if n.Resolver.Failover != nil {
				targets = append(targets, n.Resolver.Failover.Targets...)
			}
		}
	}
	for _, key := range next {
		if c.Nodes[key] == nil {
			return fmt.Sprintf("missing node %q", key)
		}
	}
	for _, key := range targets {
		if c.Targets[key] == nil {
			return fmt.Sprintf("missing target %q", key)
		}
	}
	return ""
}

// reachableEntries returns the entries of a service, of those that its entries reference, and so on.
func reachableEntries(src entries, service string) entries {
	part := entries{}
	next, seen := []string{strings.ToLower(service)}, []string{entry.GlobalName}
	for len(next) > 0 {
		name := next[0]
		next = next[1:]
		if slices.Contains(seen, name) {
			continue
		}
		seen = append(seen, name)
		for _, kind := range []string{entry.KindServiceRouter, entry.KindServiceSplitter, entry.KindServiceResolver, entry.KindServiceDefaults} {
			if e := src.Entry(kind, name); e != nil {
				part[[2]string{kind, name}] = e
				next = append(next, References(e)...)
			}
		}
	}
	if e := src.Entry(entry.KindProxyDefaults, entry.GlobalName); e != nil {
		part[[2]string{entry.KindProxyDefaults, entry.GlobalName}] = e
	}
	return part
}

// BenchmarkCompile compiles the chain of a router over a splitter with failover, and that of a service without entries.
func BenchmarkCompile(b *testing.B) {
	src := entries{}
	src.put(b, allHTTP+`service-router web {"Routes":[{"Destination":{"Service":"admin"}},{"Destination":{"ServiceSubset":"v2"}}]}
		service-splitter web {"Splits":[{"Weight":90,"ServiceSubset":"v1"},{"Weight":10,"ServiceSubset":"v2"}]}
		service-resolver web {"Subsets":{"v1":{},"v2":{}},"Failover":{"*":{"Datacenters":["dc2","dc3"]}}}`)
	for _, service := range []string{"web", "plain"} {
		b.Run(service, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if _, err := Compile(src, Request{Service: service, Datacenter: "dc1"}); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
