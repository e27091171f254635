package tui

import (
	"time"

	tea "charm.land/bubbletea/v2"

	"github.com/ctl-sh/ctl/internal/tui/ui"
)

type mouseState struct {
	enabled      bool // otherwise the terminal handles the mouse
	pendingLines int  // wheel lines that have not been scrolled yet
	flushing     bool // a wheelFlushMsg is pending
}

// Wheels send bursts of events. All events within this interval are scrolled together.
const wheelBatchInterval = 16 * time.Millisecond

// wheelLines is the number of lines to scroll per wheel event.
const wheelLines = 3

func (m *mouseState) addWheelEvent(button tea.MouseButton) {
	switch button {
	case tea.MouseWheelUp:
		m.pendingLines -= wheelLines
	case tea.MouseWheelDown:
		m.pendingLines += wheelLines
	default: // not used
	}
}

// takeScrollLines returns the number of lines to scroll now, and a command that checks for further events.
func (m *mouseState) takeScrollLines() (lines int, next tea.Cmd) {
	if m.pendingLines == 0 {
		m.flushing = false
		return 0, nil
	}
	lines, m.pendingLines, m.flushing = m.pendingLines, 0, true
	return lines, tea.Tick(wheelBatchInterval, func(time.Time) tea.Msg { return wheelFlushMsg{} })
}

// coalesceEvents thins out mouse events before the event loop sees them: it drops motion events and coalesces wheel
// events.
func (m *mouseState) coalesceEvents(msg tea.Msg) tea.Msg {
	switch msg := msg.(type) {
	case tea.MouseMotionMsg, tea.MouseReleaseMsg:
		return nil
	case tea.MouseWheelMsg:
		m.addWheelEvent(msg.Mouse().Button)
		if m.flushing {
			return nil
		}
	}
	return msg
}

// handleMouse handles clicks and coalesced wheel events.
func (m *Model) handleMouse(msg tea.Msg) tea.Cmd {
	if click, ok := msg.(tea.MouseClickMsg); ok {
		pos := click.Mouse()
		switch {
		case pos.Button != tea.MouseLeft:
		case !m.isInputCaptured():
			return m.handleClick(pos.X, pos.Y)
		case m.modal.isOpen():
			return m.applyEffect(m.modal.handleClick(m.screen.DialogPosition(pos.X, pos.Y)))
		}
		return nil
	}
	lines, next := m.mouse.takeScrollLines()
	switch {
	case lines == 0:
	case m.modal.isOpen():
		m.modal.scrollItems(lines)
	default:
		m.history.currentGrid().Scroll(lines)
	}
	return next
}

// handleClick handles a click on the header, the hints or the page.
func (m *Model) handleClick(x, y int) tea.Cmd {
	m.notice = ""
	spot := m.screen.HitTest(x, y)
	switch g, gx, gy := m.history.current.page.Grid(); {
	case spot.Crumb >= 0:
		v := m.history.current
		for range len(v.breadcrumbs()) - 1 - spot.Crumb {
			v = v.parent
		}
		if v != m.history.current {
			m.showVisit(v)
		}
	case !spot.InPage:
		return m.doAction(spot.Action)
	case spot.Y >= gy && g.Click(spot.X-gx, spot.Y-gy):
		return m.doAction(ui.Open)
	}
	return nil
}
