package sessions

import (
	"time"

	"github.com/ctl-sh/ctl/internal/tui/format"
	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// maxDelay is the longest lock-delay that has an effect.
const maxDelay = time.Minute

// Since describes a time in the past: "since 14:43:26 (26 min)".
func Since(env *page.Env, at time.Time) string {
	if at.IsZero() {
		return "since an unknown time"
	}
	clock, ago := format.Clock(at), env.Now.Sub(at)
	if ago > 12*time.Hour {
		clock = at.Format("2006-01-02 15:04")
	}
	return "since " + clock + " (" + format.Age(ago) + ")"
}

// after describes the state of a session's keys after its end.
func after(s *source.Session) string {
	if s.Behavior == "delete" {
		return "deleted"
	}
	return "unlocked"
}

func delay(s *source.Session) time.Duration { return min(s.LockDelay, maxDelay) }

// held describes the holder of a lock.
func held(env *page.Env, s *source.Session, l source.Lock) string {
	return "held by " + s.Title() + " on " + s.Node + " " + Since(env, l.Since)
}

// unaware is the effect of every dialog: the holder of a lock that is broken continues until it notices.
const unaware = "the holder is not stopped: it may work on until it notices"

// End asks for confirmation and ends sessions with all their locks.
func End(env *page.Env, all ...*source.Session) page.Effect {
	if env.ReadOnlyReason != "" {
		return page.ReadOnlyWarning(env.ReadOnlyReason)
	}
	var names, effects []string
	var acts []source.Action
	for _, s := range all {
		names = append(names, s.Title()+" on "+s.Node)
		acts = append(acts, source.DestroySession{ID: s.ID})
		for _, l := range s.Locks {
			effects = append(effects, l.Key+": "+held(env, s, l))
		}
		effects = append(effects, ending(s))
	}
	return page.ConfirmActions(env, "End session", names, append(effects, unaware), acts...)
}

// ending describes the effect of the end of a session on its keys.
func ending(s *source.Session) string {
	text := "the keys that it has locked are " + after(s)
	switch {
	case s.LocksKnown && len(s.Locks) == 0:
		return s.Title() + " holds no lock"
	case len(s.Locks) == 1:
		text = "the key is " + after(s)
	}
	if d := delay(s); d > 0 {
		text += ", and cannot be locked again for " + format.Age(d)
	}
	return text
}

// Break asks for confirmation and ends the lock of a session on a key. If the session holds no other lock, it
// ends, because then the lock-delay protects the key from a holder that works on.
func Break(env *page.Env, s *source.Session, key string) page.Effect {
	if env.ReadOnlyReason != "" {
		return page.ReadOnlyWarning(env.ReadOnlyReason)
	}
	l, _ := s.FindLock(key)
	effects, act := []string{held(env, s, l)}, source.Action(source.DestroySession{ID: s.ID})
	if len(s.Locks) < 2 {
		effects = append(effects, "the session ends", ending(s))
	} else {
		effects = append(effects, "the key is unlocked, and can be locked again immediately", "the session keeps "+format.Plural(len(s.Locks)-1, "other lock"))
		act = source.ReleaseLock{Key: key, Session: s.ID}
	}
	return page.ConfirmActions(env, "Break lock", []string{key}, append(effects, unaware), act)
}

// Holder describes the session that holds the lock of a key, or returns its id if the session is unknown.
func Holder(env *page.Env, id, key string) string {
	s := env.State.Sessions.Find(id)
	if s == nil {
		return id
	}
	text := s.Title() + " on " + s.Node
	if l, ok := s.FindLock(key); ok && !l.Since.IsZero() {
		text += " " + Since(env, l.Since)
	}
	return text
}

// BreakOn breaks the lock of a key, of which only the id of the holder may be known.
func BreakOn(env *page.Env, id, key string) page.Effect {
	if id == "" {
		return page.Message(ui.Info, key+" is not locked.")
	}
	s := env.State.Sessions.Find(id)
	if s == nil {
		return page.Message(ui.Info, "The session that holds the lock of "+key+" is not known yet.")
	}
	return Break(env, s, key)
}
