package model

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

// checkWorst compares the worst checks of all rows with a search through the problems.
func checkWorst(t *testing.T, st *source.State) {
	t.Helper()
	search := func(match func(*source.Check) bool) (found *source.Check) {
		for _, c := range st.Problems.Rows {
			if c.Status != api.Maintenance && match(c) && (found == nil || source.CompareProblems(c, found) < 0) {
				found = c
			}
		}
		return found
	}
	for _, r := range st.Services.Rows {
		want := search(func(c *source.Check) bool {
			return c.ServiceName == r.Name || c.ServiceName == "" && c.Node == r.FailingNode
		})
		if r.Worst != want {
			t.Fatalf("service %s with the failing node %q: %+v, want %+v", r.Name, r.FailingNode, r.Worst, want)
		}
	}
	for _, r := range st.Nodes.Rows {
		want := search(func(c *source.Check) bool { return c.Node == r.Name && c.ServiceID == "" })
		if failing := r.Health() == api.Warning || r.Health() == api.Critical; failing != (want != nil) {
			t.Fatalf("node %s is %q, although its own worst check is %+v", r.Name, r.Health(), want)
		}
		if want == nil {
			want = search(func(c *source.Check) bool { return c.Node == r.Name })
		}
		if r.Worst != want {
			t.Fatalf("node %s: %+v, want %+v", r.Name, r.Worst, want)
		}
	}
}

func TestWorstCheckOfServicesAndNodes(t *testing.T) {
	now := time.Unix(1000, 0)
	m := New(func() time.Time { return now })
	m.SetInterest(source.Interest{Sections: source.SectionProblems | source.SectionServices | source.SectionNodes})
	r := rand.New(rand.NewPCG(1, 2))
	index := uint64(0)
	check := func() *source.Check {
		index++
		c := &source.Check{Node: fmt.Sprint("n", r.IntN(3)), ID: fmt.Sprint("c", r.IntN(9)), Index: index,
			Status: []string{api.Warning, api.Critical, api.Maintenance}[r.IntN(3)]}
		if r.IntN(3) > 0 {
			c.ServiceName = fmt.Sprint("s", r.IntN(3))
			c.ServiceID = c.ServiceName
		}
		return c
	}
	service := func() *source.Service {
		return &source.Service{Name: fmt.Sprint("s", r.IntN(3)), FailingNode: []string{"", "n0", "n1"}[r.IntN(3)], Instances: r.IntN(9)}
	}
	node := func() *source.Node { return &source.Node{Name: fmt.Sprint("n", r.IntN(3)), Services: r.IntN(9)} }
	m.problems.set(nil, false)
	m.services.set(nil, false)
	m.nodes.set(nil, false)
	for range 1000 {
		now = now.Add(100 * time.Millisecond)
		switch r.IntN(16) {
		case 0:
			m.problems.set([]*source.Check{check(), check(), check()}, false)
		case 1:
			m.services.set([]*source.Service{service(), service()}, false)
		case 2:
			m.nodes.set([]*source.Node{node(), node()}, false)
		case 3, 4:
			m.services.put(service())
		case 5:
			m.nodes.put(node())
		case 6, 7, 8, 9:
			m.problems.remove(checkKey(check()))
		default:
			m.problems.put(check())
		}
		if r.IntN(3) > 0 {
			continue // several changes between two states
		}
		before := m.Version
		st := m.Current()
		checkWorst(t, st)
		if again := m.Current(); again != st || before > st.Version {
			t.Fatalf("version %d after %d, %d without a change", st.Version, before, again.Version)
		}
		if r.IntN(20) == 0 {
			checkWorst(t, m.Recording(now).StateAt(now.Add(-time.Duration(r.IntN(20))*time.Second)))
			checkWorst(t, m.Current())
		}
	}
}
