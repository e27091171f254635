package sessions

import (
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/page/pagetest"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/tuitest"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

func TestBreakingALockKeepsTheSessionsOtherLocks(t *testing.T) {
	t.Parallel()
	env := pagetest.NewEnv(tuitest.LiveState())
	one, two := env.State.Sessions.Rows[1].ID, env.State.Sessions.Rows[2].ID
	for _, c := range []struct {
		rule, id, key, readOnly string
		want                    []source.Action
	}{
		{"an only lock ends its session", one, "locks/deploy", "", []source.Action{source.DestroySession{ID: one}}},
		{
			"one of two is released",
			two, "locks/leader", "", []source.Action{source.ReleaseLock{Key: "locks/leader", Session: two}},
		},
		{"an unknown holder is left alone", "unknown", "locks/deploy", "", nil},
		{"so is an unlocked key", "", "greeting", "", nil},
		{"read-only mode changes nothing", one, "locks/deploy", "read-only", nil},
	} {
		env.ReadOnlyReason = c.readOnly
		e := ConfirmBreakLockByID(env, c.id, c.key)
		var got []source.Action
		if e.Dialog != nil {
			got = e.Then(ui.DialogResult{OK: true}).Actions
		}
		if e.Actions != nil || !cmp.Equal(got, c.want) {
			t.Errorf("%s: %s: got %+v before and %+v after a confirmation, want none and %+v",
				c.rule, c.key, e.Actions, got, c.want)
		}
	}
}

func TestImpactIsNeverUnderstated(t *testing.T) {
	t.Parallel()
	for want, s := range map[string]source.Session{
		"a holds no locks":                {Name: "a", LocksKnown: true},
		"its locked keys will be deleted": {Behavior: "delete"},
		"the key will be unlocked and cannot be locked again for 1 min": {
			Locks: make([]source.Lock, 1), LockDelay: time.Hour,
		},
	} {
		if got := describeDestroyImpact(&s); got != want {
			t.Errorf("impact of destroying %+v: got %q, want %q", s, got, want)
		}
	}
}

func TestHeldSinceIgnoresUnknownTimes(t *testing.T) {
	t.Parallel()
	oldest := tuitest.Now()
	s := &source.Session{Locks: []source.Lock{{}, {Since: oldest.Add(time.Hour)}, {Since: oldest}, {}}}
	if got := oldestLockTime(s); !got.Equal(oldest) {
		t.Errorf("heldSince(%v) = %v, want %v", s.Locks, got, oldest)
	}
}

func TestLockHoldersComeFirstWithoutReorderingTheState(t *testing.T) {
	t.Parallel()
	env, p := pagetest.NewEnv(tuitest.LiveState()), New("", func(string) page.Page { return nil })
	shared := slices.Clone(env.State.Sessions.Rows)
	p.Update(env)
	diff := cmp.Diff([]string{"deploy-web", "session 5b8a3f1d", "backup"}, pagetest.Column(env, p, "Session"))
	if diff != "" {
		t.Errorf("sessions (-want +got):\n%s", diff)
	}
	if !slices.Equal(env.State.Sessions.Rows, shared) {
		t.Error("Update has reordered the rows of the shared state")
	}
}
