package tui

import (
	"fmt"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// The dashboard can show historical states. All pages with recorded data are then frozen at the same point in time,
// writes are disabled, and a banner says so. The feed continues to record changes.

// playback is the displayed point in time. The zero value is the live state.
type playback struct {
	pausedAt   time.Time     // when updates were paused; zero if they are not
	historical *source.State // displayed historical state; nil for the live state
}

// isLive reports whether the screen shows the current state.
func (m *playback) isLive() bool { return m.historical == nil && m.pausedAt.IsZero() }

// showsHistoricalStateOn reports whether p shows a historical state.
func (m *playback) showsHistoricalStateOn(p page.Page) bool {
	if m.historical == nil {
		return false
	}
	_, unrecorded := p.(page.Unrecorded)
	return !unrecorded
}

// applyHistoricalState puts the historical state, if one is shown, into the page's environment.
func (m *playback) applyHistoricalState(env *page.Env, p page.Page) {
	if m.historical == nil {
		return
	}
	env.AsOf = m.historical.AsOf
	if m.showsHistoricalStateOn(p) {
		env.State, env.Now = m.historical, m.historical.AsOf
	}
}

// doPlaybackAction executes an action that changes the playback position while the page current is shown.
func (c *clusterView) doPlaybackAction(a ui.Action, current page.Page) page.Effect {
	switch a {
	case ui.Pause:
		switch {
		case c.historical != nil:
			return page.Effect{Message: "History is already paused. Press " + c.Keys.Key(ui.Present) + " to go live.", Level: ui.Info}
		case c.isLive():
			c.pausedAt = c.Now()
			return page.Effect{}
		}
	case ui.Rewind:
		if p, ok := current.(page.TimeSelector); ok {
			if at, ok := p.SelectedTime(); ok {
				return c.showStateAt(at)
			}
		}
		return c.promptForTime()
	case ui.Older, ui.Newer:
		return c.stepPlayback(a == ui.Older)
	default: // return to the current state
	}
	return c.resumeLive()
}

// stepPlayback shows the state before the last change, or after the next one.
func (c *clusterView) stepPlayback(backward bool) page.Effect {
	from := c.pausedAt // the time that is shown
	if c.historical != nil {
		from = c.historical.AsOf
	}
	if !backward && c.historical == nil {
		return page.Effect{Message: "Already showing live data.", Level: ui.Info}
	}
	to, ok := c.Session.Feed.StepHistory(from, backward)
	switch {
	case ok:
		return c.showStateAt(to)
	case backward:
		return page.Effect{Message: "No earlier history.", Level: ui.Info}
	}
	return c.resumeLive()
}

// showStateAt shows the state at a point in time.
func (c *clusterView) showStateAt(at time.Time) page.Effect {
	state := c.Session.Feed.StateAt(at)
	c.playback = playback{historical: state}
	if state.AsOf.Sub(at) >= time.Second {
		return page.Effect{Message: "History starts at " + state.AsOf.Format("15:04:05") + ".", Level: ui.Info}
	}
	return page.Effect{}
}

// resumeLive shows the current state and resumes updates.
func (c *clusterView) resumeLive() page.Effect {
	if c.isLive() {
		return page.Effect{Message: "Already showing live data.", Level: ui.Info}
	}
	c.playback = playback{}
	return page.Effect{}
}

// promptForTime prompts for the point in time to show.
func (c *clusterView) promptForTime() page.Effect {
	prompt := &ui.InputDialog{Question: "View history at", Hint: "A time of day (14:03, 14:03:12) or a duration ago (5m, 90s)", Validate: func(s string) string {
		if _, err := parseClockOrAgo(s, c.Now()); err != nil {
			return err.Error() + "."
		}
		return ""
	}}
	return page.Effect{Dialog: prompt, Then: func(a ui.DialogResult) page.Effect {
		if !a.OK {
			return page.Effect{}
		}
		return c.showStateAtTypedTime(a.Text)
	}}
}

// showStateAtTypedTime shows the state at a typed point in time.
func (c *clusterView) showStateAtTypedTime(text string) page.Effect {
	at, err := parseClockOrAgo(text, c.Now())
	if err != nil {
		return page.Effect{Message: err.Error(), Level: ui.Warning}
	}
	return c.showStateAt(at)
}

// parseClockOrAgo parses a time of day, meaning its most recent occurrence, or a duration before now.
func parseClockOrAgo(text string, now time.Time) (time.Time, error) {
	text = strings.TrimSpace(text)
	if d, err := time.ParseDuration(text); err == nil && d >= 0 {
		return now.Add(-d), nil
	}
	for _, layout := range []string{"15:04:05", "15:04"} {
		t, err := time.ParseInLocation(layout, text, now.Location())
		if err != nil {
			continue
		}
		y, month, d := now.Date()
		at := time.Date(y, month, d, t.Hour(), t.Minute(), t.Second(), 0, now.Location())
		if layout == "15:04:05" {
			at = at.Add(time.Second - 1) // including that second
		}
		if at.Sub(now) >= time.Second {
			at = at.AddDate(0, 0, -1)
		}
		return at, nil
	}
	return time.Time{}, fmt.Errorf("invalid time %q: use a format such as 14:03, 14:03:12, 5m or 90s", ui.Sanitize(text))
}
