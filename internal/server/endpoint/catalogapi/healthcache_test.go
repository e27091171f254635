package catalogapi

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/state/catalog"
)

func TestHealthCacheIsBounded(t *testing.T) {
	for _, c := range []struct {
		name  string
		bytes int // size of each target
		kept  int
	}{
		{"many", 1, maxCachedTargets},
		{"large", maxCachedBytes / 4, 4},
		{"too large", maxCachedBytes + 1, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			var b healthCache
			for i := range maxCachedTargets + 10 {
				b.put(healthCacheKey{Target: catalog.Target{Service: fmt.Sprint(i)}}, &HealthResult{head: &catalog.Head{}, bytes: c.bytes})
			}
			if len(b.entries) != c.kept || b.bytes != c.kept*c.bytes {
				t.Errorf("%d targets of %d bytes are kept, want %d", len(b.entries), b.bytes, c.kept)
			}
		})
	}
}

func TestOnlyChangedRowsAreReencoded(t *testing.T) {
	var b healthCache
	target := healthCacheKey{Target: catalog.Target{Service: "Web"}}
	row := func(node string) catalog.Health {
		return catalog.Health{Instance: catalog.Instance{Node: &catalog.Node{Node: node}, Service: &catalog.Service{Node: node}}, Checks: []*catalog.Check{{Node: node}}}
	}
	rows := []catalog.Health{row("n1"), row("n2"), row("n3")}
	get := func(head *catalog.Head, rows ...catalog.Health) *HealthResult {
		t.Helper()
		h, err := b.getOrLoad(target, head, func() ([]catalog.Health, error) { return rows, nil })
		if err != nil {
			t.Fatal(err)
		}
		return h
	}
	head := &catalog.Head{Index: 1}
	first := get(head, rows...)
	if get(head) != first {
		t.Error("the same head was read again")
	}
	changed := rows[2]
	changed.Checks = []*catalog.Check{{Node: "n3", Status: api.Critical}}
	second := get(&catalog.Head{Index: 1}, rows[1], changed)
	if &second.health.json[0][0] != &first.health.json[1][0] {
		t.Error("a row that is as it was was encoded again")
	}
	if string(second.health.json[1]) == string(first.health.json[2]) {
		t.Error("a changed row was not")
	}
	if missing := get(nil); len(missing.rows) != 0 || len(b.entries) != 0 || b.bytes != 0 {
		t.Errorf("%d targets of %d bytes are kept of what is gone", len(b.entries), b.bytes)
	}
}

func TestRowsWithoutChecksAreEncodedOnlyIfChanged(t *testing.T) {
	node := &catalog.Node{Node: "n1"}
	instance := func(id string) catalog.Health {
		return catalog.Health{Instance: catalog.Instance{Node: node, Service: &catalog.Service{ID: id}}}
	}
	old := &HealthResult{rows: []catalog.Health{instance("a"), instance("b")}}
	next := &HealthResult{rows: []catalog.Health{instance("new"), old.rows[1]}}
	next.rows[1].Checks = []*catalog.Check{{CheckID: "added"}}
	err := errors.Join(old.encodeRows(nil), old.encodeRowsWithoutChecks(), next.encodeRows(old), next.encodeRowsWithoutChecks())
	if err != nil {
		t.Fatal(err)
	}
	if got := string(next.flat.json[0]); !strings.Contains(got, `"ServiceID":"new"`) {
		t.Errorf("new row = %s, want the instance \"new\"", got)
	}
	if &next.flat.json[1][0] != &old.flat.json[1][0] {
		t.Error("an instance whose checks changed was encoded again")
	}
}
