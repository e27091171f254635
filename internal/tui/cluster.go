package tui

import (
	"time"

	tea "charm.land/bubbletea/v2"

	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// clusterView is the displayed cluster: its session, its latest state and the playback position.
type clusterView struct {
	*Config
	state  *source.State
	closed chan struct{} // closed together with the session
	playback
}

// newClusterView returns the view of the configured session.
func newClusterView(c *Config) clusterView {
	return clusterView{Config: c, state: c.Session.Feed.Current(), closed: make(chan struct{})}
}

// close closes the session and stops waiting for its changes.
func (c *clusterView) close() {
	close(c.closed)
	if c.Session.Close != nil {
		c.Session.Close()
	}
}

// displayName returns the cluster's name as shown in dialogs.
func (c *clusterView) displayName() string {
	conn := &c.state.Connection
	name := conn.Agent.Datacenter
	if c.Session.Datacenter != "" {
		name = c.Session.Datacenter
	}
	if c.Session.Context != "" {
		name = c.Session.Context + " / " + name
	}
	switch {
	case conn.Address == "":
		return name
	case name == "": // the agent has not reported its datacenter
		return conn.Address
	}
	return name + " at " + conn.Address
}

// readOnlyReason returns why writes are currently disabled, or "".
func (c *clusterView) readOnlyReason() string {
	conn := &c.state.Connection
	switch {
	case conn.ReadOnly:
		if conn.ReadOnlyReason == "" {
			return "the dashboard is read-only"
		}
		return conn.ReadOnlyReason
	case c.historical != nil:
		return "you are viewing history at " + c.historical.AsOf.Format("15:04:05") + "; press " + c.Keys.Key(ui.Present) + " to go live"
	case !c.pausedAt.IsZero():
		return "updates are paused, so the data may be stale"
	case conn.Link == source.Lost:
		return "the agent is unreachable"
	case c.state.IsLeaderless():
		return "the cluster has no leader"
	}
	return ""
}

// waitForChangeCmd returns a command that sleeps for delay and then waits for the next state change.
func (c *clusterView) waitForChangeCmd(delay time.Duration) tea.Cmd {
	changed, closed := c.Session.Feed.Changed(), c.closed
	return func() tea.Msg {
		if delay > 0 {
			select {
			case <-time.After(delay):
			case <-closed:
				return nil
			}
		}
		select {
		case <-changed:
			return stateChangedMsg{closed}
		case <-closed:
			return nil
		}
	}
}
