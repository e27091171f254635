package migrate

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/cli/manifest"
)

func TestDecisions(t *testing.T) {
	t.Parallel()
	const a, b, c, none = 1, 2, 3, 0
	for _, test := range []struct {
		name     string
		from, to uint64
		last     *copyRecord
		want     decision
	}{
		{"new object", a, none, nil, decision{change: true}},
		{"equal", a, a, nil, decision{}},
		{"the new cluster has its own one", none, a, nil, decision{}},
		{"another one with the same name", a, b, nil, decision{reason: reasonNameConflict}},
		{"changed in the old cluster", b, a, &copyRecord{none, a}, decision{change: true}},
		{"deleted in the old cluster", none, a, &copyRecord{none, a}, decision{change: true}},
		{"changed in the new cluster", a, b, &copyRecord{none, a}, decision{}},
		{"changed in both", b, c, &copyRecord{none, a}, decision{reason: reasonChangedInBoth}},
		{"changed in the new cluster, deleted in the old one", none, b, &copyRecord{none, a}, decision{reason: reasonDeleted}},
		{"interrupted before the object was created", a, none, &copyRecord{none, a}, decision{change: true}},
		{"interrupted before the update, and changed again", c, a, &copyRecord{a, b}, decision{change: true}},
		{"interrupted after the update, and changed again", c, b, &copyRecord{a, b}, decision{change: true}},
	} {
		var last copyRecord
		if test.last != nil {
			last = *test.last
		}
		if got := decideChange(test.from, test.to, last, test.last != nil); got != test.want {
			t.Errorf("%s: %+v, want %+v", test.name, got, test.want)
		}
	}
}

// newNodeDocument returns the document of a node with services of two checks each.
func newNodeDocument(t *testing.T, services ...string) *manifest.Document {
	t.Helper()
	n := manifest.ExternalNode{Address: "10.0.0.1"}
	for _, s := range services {
		id, port, _ := strings.Cut(s, ":")
		one := manifest.ExternalService{ID: id, Service: "web", Port: len(port)}
		for i := range 2 {
			one.Checks = append(one.Checks, manifest.ExternalCheck{CheckID: fmt.Sprint(id, i), Status: "passing"})
		}
		n.Services = append(n.Services, one)
	}
	text, err := json.Marshal(n)
	if err != nil {
		t.Fatal(err)
	}
	spec, err := manifest.FindKind(manifest.KindExternalNode).Canonicalize("n", text)
	if err != nil {
		t.Fatal(err)
	}
	return &manifest.Document{Kind: manifest.KindExternalNode, Name: "n", Spec: spec}
}

// TestSplitNodeUpdate checks that no step of a node with many services exceeds the operations that an agent accepts.
func TestSplitNodeUpdate(t *testing.T) {
	t.Parallel()
	var many, others []string
	for i := range 100 {
		many = append(many, fmt.Sprint("s", i))
		others = append(others, fmt.Sprint("s", i+50, ":x"))
	}
	servicesOf := func(d *manifest.Document) map[string]string {
		all := map[string]string{}
		var n manifest.ExternalNode
		if d == nil {
			return all
		}
		if err := json.Unmarshal(d.Spec, &n); err != nil {
			t.Fatal(err)
		}
		for _, s := range n.Services {
			all[s.ID] = fmt.Sprint(s.Port)
		}
		return all
	}
	for _, test := range []struct {
		name       string
		want, have *manifest.Document
		steps      int
	}{
		{"a small node", newNodeDocument(t, "a"), nil, 1},
		{"many new services", newNodeDocument(t, many...), nil, 7},
		{"other services", newNodeDocument(t, others...), newNodeDocument(t, many...), 8},
		{"many services end", newNodeDocument(t), newNodeDocument(t, many...), 2},
		{"one of many changes", newNodeDocument(t, append(slices.Clone(many[1:]), "s0:x")...), newNodeDocument(t, many...), 1},
	} {
		list, err := splitNodeUpdate(*test.want, test.have)
		if err != nil {
			t.Fatal(err)
		}
		if len(list) != test.steps || string(list[len(list)-1].Spec) != string(test.want.Spec) {
			t.Errorf("%s: %d steps, want %d that end in the wanted state", test.name, len(list), test.steps)
		}
		before := servicesOf(test.have)
		for i := range list {
			after := servicesOf(&list[i])
			operations := 1
			for id, port := range after {
				if before[id] != port {
					operations += 3
				}
			}
			for id := range before {
				if after[id] == "" {
					operations++
				}
			}
			if operations > 64 {
				t.Errorf("%s: step %d has %d operations", test.name, i, operations)
			}
			before = after
		}
	}
}
