package peerings

import (
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/page/pagetest"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/tuitest"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

func TestInstancesOfAnotherServiceAreNeverShown(t *testing.T) {
	t.Parallel()
	env := pagetest.NewEnv(tuitest.LiveState()) // contains the instances of east/billing
	for path, want := range map[string]int{"east/billing": 2, "east/search": 0, "partner/billing": 0} {
		p := New(path, nil)
		p.Update(env)
		if got, ready := len(p.Sheet(env).Rows), p.Ready(env.State); got != want || ready != (want > 0) {
			t.Errorf("%s: got %d instances, ready = %t; want %d, and loading if there are none", path, got, ready, want)
		}
	}
}

// A local instance can have the same node name and ID.
func TestImportedInstancesHaveNoLocalActions(t *testing.T) {
	t.Parallel()
	env, p := pagetest.NewEnv(tuitest.LiveState()), New("east/billing", nil)
	p.Update(env)
	p.Sheet(env).Select(0)
	if o, ok := p.(page.ObjectSelector).SelectedObject(); ok {
		t.Errorf("user-defined commands get the object %+v, want none", o)
	}
	if e := p.Do(env, ui.Delete); e.Dialog != nil || e.Actions != nil {
		t.Errorf("delete: got %+v, want no effect", e)
	}
}

func TestServiceSharedInBothDirections(t *testing.T) {
	t.Parallel()
	const name = "$(reboot)" // the peer chooses the names
	env := pagetest.NewEnv(tuitest.LiveState())
	env.State.Peerings.Rows[0].Imported, env.State.Peerings.Rows[0].Exported = []string{name}, []string{name}
	p := New("east", func(path string) (page.Page, error) { return page.NewOutput("local "+path, ""), nil })
	p.Update(env)
	var got []string
	for i := range p.Sheet(env).Rows {
		p.Sheet(env).Select(i)
		got = append(got, p.Do(env, ui.Open).Open.Title())
		if command := p.Do(env, ui.CopyCtl).Copy; !strings.HasSuffix(command, " '"+name+"'") {
			t.Errorf("row %d: copied %q, want the name in quotes", i, command)
		}
	}
	if diff := cmp.Diff([]string{name + " in east", "local services/" + name}, got); diff != "" {
		t.Errorf("opened pages (-want +got):\n%s", diff)
	}
}

func TestOnlyActivePeeringsLookHealthy(t *testing.T) {
	t.Parallel()
	for state, want := range map[string]ui.Level{
		"ACTIVE":     ui.Passing,
		"FAILING":    ui.Critical,
		"TERMINATED": ui.Critical,
		"PENDING":    ui.Unknown,
		"":           ui.Unknown,
	} {
		if got := peeringSeverity(&source.Peering{State: state}); got != want {
			t.Errorf("level of %q = %v, want %v", state, got, want)
		}
	}
}
