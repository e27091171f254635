package contexts

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/page/pagetest"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/tuitest"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

func TestProblemFilterKeepsOnlyKnownProblems(t *testing.T) {
	t.Parallel()
	env, denied := pagetest.NewEnv(tuitest.LiveState()), &source.Problem{Kind: source.Denied}
	env.Contexts = []page.Context{
		{Name: "healthy", Survey: &source.Overview{Leader: "a"}},
		{Name: "not surveyed"},
		{Name: "leader unknown", Survey: &source.Overview{LeaderProblem: denied}},
		{Name: "no leader", Survey: &source.Overview{}},
		{Name: "unreachable", Survey: &source.Overview{Leader: "a", Problem: &source.Problem{}}},
		{Name: "failing", Survey: &source.Overview{Leader: "a", Failing: 1}},
		{Name: "member down", Survey: &source.Overview{Leader: "a", Members: 1}},
	}
	p := New(nil)
	p.Update(env)
	p.Do(env, ui.Problems)
	want := []string{"no leader", "unreachable", "failing", "member down", "dc2"}
	if diff := cmp.Diff(want, pagetest.Column(env, p, "Name")); diff != "" {
		t.Errorf("rows with problems (-want +got):\n%s", diff)
	}
}

func TestFailingChecksAreSortedAndNameWhatIsMissing(t *testing.T) {
	t.Parallel()
	env := pagetest.NewEnv(tuitest.LiveState())
	survey := func(failing int, status string) *source.Overview {
		return &source.Overview{Failing: failing, Checks: []*source.Check{{Node: "$(n)", Status: status}}}
	}
	env.Contexts = []page.Context{
		{Name: "a", Survey: survey(1, api.Warning)},
		{Name: "b; c", Survey: survey(9, api.Critical)},
		{Name: "denied", Survey: &source.Overview{ChecksProblem: &source.Problem{}}},
		{Name: "slow"},
	}
	p := NewFailing(nil)
	p.Update(env)
	p.Sheet(env).Select(0)
	got := []any{
		pagetest.Column(env, p, "Context"),
		p.Sheet(env).Facts,
		p.Do(env, ui.CopyCtl).Copy,
		p.Do(env, ui.Open).Switch,
	}
	want := []any{
		[]string{"b; c", "a"},
		[]string{"no data from: denied", "loading: slow", "showing only the worst for: b; c (1 of 9)"},
		"ctl dash --context='b; c' 'nodes/$(n)'",
		&page.Switch{Context: "b; c", Path: "nodes/$(n)"},
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("order, notes, copied command and switch (-want +got):\n%s", diff)
	}
}

func TestFailingReplicaIsWorseThanAnyLag(t *testing.T) {
	t.Parallel()
	slow, slower := source.Replication{Lag: time.Minute}, source.Replication{Lag: time.Hour}
	failing := source.Replication{Problem: "denied"}
	for _, c := range []struct {
		replicas []source.Replication
		want     *source.Replication
	}{
		{[]source.Replication{{Lag: time.Second - 1}}, nil},
		{[]source.Replication{slow, slower, slow}, &slower},
		{[]source.Replication{slow, failing, slower}, &failing},
	} {
		if got := worstDatacenterReplication(&source.Datacenter{Replicas: c.replicas}); !cmp.Equal(got, c.want) {
			t.Errorf("worst of %+v: got %+v, want %+v", c.replicas, got, c.want)
		}
	}
}
