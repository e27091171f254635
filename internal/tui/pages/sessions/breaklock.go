package sessions

import (
	"time"

	"github.com/ctl-sh/ctl/internal/tui/format"
	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// maxLockDelay is the longest lock-delay that has an effect.
const maxLockDelay = time.Minute

// FormatSince describes a time in the past: "since 14:43:26 (26 min)".
func FormatSince(env *page.Env, at time.Time) string {
	if at.IsZero() {
		return "since an unknown time"
	}
	clock, ago := format.Clock(at), env.Now.Sub(at)
	if ago > 12*time.Hour {
		clock = at.Format("2006-01-02 15:04")
	}
	return "since " + clock + " (" + format.Age(ago) + ")"
}

// describeDestroyBehavior describes what happens to a session's keys when it is invalidated.
func describeDestroyBehavior(s *source.Session) string {
	if s.Behavior == "delete" {
		return "deleted"
	}
	return "unlocked"
}

func effectiveLockDelay(s *source.Session) time.Duration { return min(s.LockDelay, maxLockDelay) }

func describeLockHolder(env *page.Env, s *source.Session, l source.Lock) string {
	return "held by " + s.Title() + " on " + s.Node + " " + FormatSince(env, l.Since)
}

// holderNotStoppedWarning appears in every dialog: the holder of a broken lock continues until it notices.
const holderNotStoppedWarning = "the holder is not stopped and may keep running until it notices"

// ConfirmDestroy prompts for confirmation and destroys sessions with all their locks.
func ConfirmDestroy(env *page.Env, sessions ...*source.Session) page.Effect {
	if env.ReadOnlyReason != "" {
		return page.ReadOnlyWarning(env.ReadOnlyReason)
	}
	var names, effects []string
	var actions []source.Action
	for _, s := range sessions {
		names = append(names, s.Title()+" on "+s.Node)
		actions = append(actions, source.DestroySession{ID: s.ID})
		for _, l := range s.Locks {
			effects = append(effects, l.Key+": "+describeLockHolder(env, s, l))
		}
		effects = append(effects, describeDestroyImpact(s))
	}
	return page.ConfirmActions(env, "Destroy session", names, append(effects, holderNotStoppedWarning), actions...)
}

// describeDestroyImpact describes how destroying a session affects its keys.
func describeDestroyImpact(s *source.Session) string {
	text := "its locked keys will be " + describeDestroyBehavior(s)
	switch {
	case s.LocksKnown && len(s.Locks) == 0:
		return s.Title() + " holds no locks"
	case len(s.Locks) == 1:
		text = "the key will be " + describeDestroyBehavior(s)
	}
	if d := effectiveLockDelay(s); d > 0 {
		text += " and cannot be locked again for " + format.Age(d)
	}
	return text
}

// ConfirmBreakLock prompts for confirmation and breaks a session's lock on a key. If the session holds no other lock,
// it is destroyed, because the lock-delay then protects the key from a holder that keeps working.
func ConfirmBreakLock(env *page.Env, s *source.Session, key string) page.Effect {
	if env.ReadOnlyReason != "" {
		return page.ReadOnlyWarning(env.ReadOnlyReason)
	}
	l, _ := s.FindLock(key)
	effects, action := []string{describeLockHolder(env, s, l)}, source.Action(source.DestroySession{ID: s.ID})
	if len(s.Locks) < 2 {
		effects = append(effects, "the session will be destroyed", describeDestroyImpact(s))
	} else {
		effects = append(effects, "the key will be unlocked and can be locked again immediately", "the session keeps "+format.Plural(len(s.Locks)-1, "other lock"))
		action = source.ReleaseLock{Key: key, Session: s.ID}
	}
	return page.ConfirmActions(env, "Break lock", []string{key}, append(effects, holderNotStoppedWarning), action)
}

// DescribeHolder describes the session that holds the lock of a key, or returns its id if the session is unknown.
func DescribeHolder(env *page.Env, id, key string) string {
	s := env.State.Sessions.Find(id)
	if s == nil {
		return id
	}
	text := s.Title() + " on " + s.Node
	if l, ok := s.FindLock(key); ok && !l.Since.IsZero() {
		text += " " + FormatSince(env, l.Since)
	}
	return text
}

// ConfirmBreakLockByID is like ConfirmBreakLock, but looks up the session by its ID, which may be all that is known.
func ConfirmBreakLockByID(env *page.Env, id, key string) page.Effect {
	if id == "" {
		return page.Message(ui.Info, key+" is not locked.")
	}
	s := env.State.Sessions.Find(id)
	if s == nil {
		return page.Message(ui.Info, "The session holding the lock on "+key+" has not loaded yet.")
	}
	return ConfirmBreakLock(env, s, key)
}
