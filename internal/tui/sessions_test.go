package tui

import (
	"slices"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/tuitest"
)

// TestBreakLocks checks which action breaks a lock: the session is destroyed only if it holds no other locks.
func TestBreakLocks(t *testing.T) {
	rows := tuitest.LiveState().Sessions.Rows
	for _, c := range []struct {
		name, path string
		keys       []string
		want       []source.Action
	}{
		{"the only lock of a session", "sessions", []string{"u", "y"}, []source.Action{source.DestroySession{ID: rows[1].ID}}},
		{"one of two locks", "sessions", []string{"down", "u", "2", "y"}, []source.Action{source.ReleaseLock{Key: "locks/members/2", Session: rows[2].ID}}},
		{"a session with two locks", "sessions", []string{"down", "ctrl+d", "y"}, []source.Action{source.DestroySession{ID: rows[2].ID}}},
		{"the lock of a key", "kv/locks/deploy", []string{"u", "y"}, []source.Action{source.DestroySession{ID: rows[1].ID}}},
		{"a session without locks", "sessions", []string{"G", "u", "y"}, nil},
		{"refused", "sessions", []string{"u", "n"}, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := newDriver(t, tuitest.LockedKeyState(), c.path)
			for _, k := range c.keys {
				d.press(k)
			}
			if got := d.feed.ExecutedActions(); !slices.Equal(got, c.want) {
				t.Errorf("actions %+v, want %+v", got, c.want)
			}
		})
	}
	readOnly := tuitest.LockedKeyState()
	readOnly.Connection = tuitest.ReadOnlyState().Connection
	for _, path := range []string{"sessions", "kv/locks/deploy"} {
		d := newDriver(t, readOnly, path)
		d.press("u")
		d.assertShows("the context prod is read-only")
		if d.modal.isOpen() {
			t.Errorf("%s: a question in a read-only context", path)
		}
	}
}

// TestSessionsAreReadWhenVisible checks that pages without sessions do not read them, and that a locked key
// reads only its holder.
func TestSessionsAreReadWhenVisible(t *testing.T) {
	d := newDriver(t, tuitest.LockedKeyState(), "overview")
	expect := func(all bool, one string) {
		t.Helper()
		if in := d.feed.CurrentInterest(); in.Sections&source.SectionSessions != 0 != all || in.Session != one {
			t.Errorf("interest %+v, want all sessions: %t, one: %q", in, all, one)
		}
	}
	holder := tuitest.LiveState().Sessions.Rows[1].ID
	expect(false, "")
	d.press("ctrl+p")
	expect(true, "")
	d.typeText("deploy-web")
	d.assertShows("session  ", "holds locks/deploy")
	d.press("enter")
	d.assertShows("Sessions", "locked since 14:43:26 (26 min)")
	expect(true, "")
	d.press("enter") // the key
	d.assertShows("locked by deploy-web on client-1 since 14:43:26 (26 min)", "expires in 1 h 30 min")
	expect(false, holder)
	d.press("enter") // the session again
	d.assertShows("Sessions")
	expect(true, "")
	d.press("1")
	expect(false, "")
}

// TestLockOfAnotherKey opens the page of a key while the state still contains another key, which is locked.
func TestLockOfAnotherKey(t *testing.T) {
	d := newDriver(t, tuitest.LockedKeyState(), "kv/greeting")
	d.press("enter") // its page
	d.press("enter") // would open the session
	if got := d.screenText(); strings.Contains(got, "break lock") || strings.Contains(got, "Sessions") {
		t.Errorf("the page uses the lock of another key:\n%s", got)
	}
	if in := d.feed.CurrentInterest(); in.Key != "greeting" || in.Session != "" {
		t.Errorf("interest %+v", in)
	}
}
