package tui

import (
	"errors"
	"strings"
	"testing"

	tea "charm.land/bubbletea/v2"

	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/tuitest"
)

// newDriverWithACLs returns a driver for a cluster with ACLs enabled, after the first selection has settled.
func newDriverWithACLs(t *testing.T, s *source.State, path string, allowed func(source.Permission) bool) *driver {
	d := newDriver(t, s, path)
	d.feed.OnCheckPermission = allowed
	d.permissions = newPermissionCache(d.feed) // newDriver does not run the command that queries permissions
	_, cmd := d.Update(nil)
	d.runCmd(cmd)
	return d
}

// TestMissingPermissions checks that denied actions are marked, name the missing permission and do nothing, and that
// allowed ones work.
func TestMissingPermissions(t *testing.T) {
	for _, c := range []struct{ name, path, key, hint, permission string }{
		{"a key", "kv/greeting", "ctrl+d", "delete", "key:write greeting"},
		{"a session", "sessions", "ctrl+d", "destroy", "session:write client-1"},
		{"a node", "nodes", "ctrl+d", "deregister", "node:write client-2"},
		{"the node of a page", "nodes/client-2", "M", "maintenance", "node:write client-2"},
		{"the instance of a page", "services/web/client-2/web-3", "M", "maintenance", "service:write web"},
		{"a member", "members", "ctrl+d", "force-leave", "operator:write"},
		{"a join", "members", "i", "join", "agent:write client-1"},
		{"a server", "raft", "ctrl+d", "remove", "operator:write"},
		{"an instance", "services/web", "ctrl+d", "deregister", "service:write web"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			for _, allowed := range []bool{true, false} {
				d := newDriverWithACLs(t, tuitest.ACLEnabledState(), c.path, func(r source.Permission) bool { return allowed || r.String() != c.permission })
				marked := strings.Contains(d.screenText(), "("+c.hint+")")
				d.press("?")
				d.typeText("requires")
				listed := strings.Contains(d.screenText(), "requires "+c.permission)
				d.press("esc")
				d.press(c.key)
				denied := strings.Contains(d.screenText(), "Permission denied: your token lacks "+c.permission)
				if marked == allowed || listed == allowed || denied == allowed || d.modal.isOpen() != allowed {
					t.Errorf("allowed %t: marked %t, in the help %t, refused %t, question %t\n%s", allowed, marked, listed, denied, d.modal.isOpen(), d.screenText())
				}
			}
		})
	}
}

// TestPermissionsAreQueriedOnce checks that each permission is queried once, and never with ACLs disabled.
func TestPermissionsAreQueriedOnce(t *testing.T) {
	for _, on := range []bool{true, false} {
		s := tuitest.ACLEnabledState()
		s.Connection.Agent.ACL = on
		requests := map[source.Permission]int{}
		d := newDriverWithACLs(t, s, "sessions", func(r source.Permission) bool {
			requests[r]++
			return true
		})
		for _, k := range []string{"down", "up", "down", "down", "up"} {
			d.press(k)
		}
		want := 0
		if on {
			want = 2 // nodes
		}
		if len(requests) != want {
			t.Errorf("with access control %t: asked for %v, want %d rights", on, requests, want)
		}
		for r, n := range requests {
			if n != 1 {
				t.Errorf("asked %d times for %s", n, r)
			}
		}
	}
}

// TestTokenPrompt checks when the dashboard prompts for a token, and that its secret is only used to connect.
func TestTokenPrompt(t *testing.T) {
	const secret = "5ec4e700-0000-4000-8000-000000000000"
	denied := func(token, rule string) *source.State {
		s := tuitest.ACLEnabledState()
		s.Connection.Unauthorized = &source.Problem{Kind: source.Denied, Text: "ACL not found", Token: token, Rule: rule}
		return s
	}
	for _, c := range []struct {
		name    string
		state   *source.State
		prompts bool
	}{
		{"no token", denied("", "agent:read"), true},
		{"an entered token that does not exist", denied(page.EnteredToken, ""), true},
		{"an entered token with few rights", denied(page.EnteredToken, "agent:read"), false},
		{"a configured token with few rights", denied("CTL_HTTP_TOKEN", "agent:read"), false},
		{"all rights", tuitest.ACLEnabledState(), false},
	} {
		t.Run(c.name, func(t *testing.T) {
			d := newDriver(t, tuitest.LiveState(), "services")
			var got []page.Switch
			d.c.Connect = func(to page.Switch) (Session, error) {
				got = append(got, to)
				return Session{}, errors.New("not now")
			}
			d.feed.Set(c.state)
			_, cmd := d.Update(stateChangedMsg{d.cluster.closed})
			_ = cmd // waits for the next change
			if d.modal.isOpen() != c.prompts {
				t.Fatalf("question %t, want %t", d.modal.isOpen(), c.prompts)
			}
			if !c.prompts {
				return
			}
			d.Update(tea.PasteMsg{Content: secret})
			d.assertShows("Token for", strings.Repeat("*", len(secret)))
			if strings.Contains(d.screenText(), secret[:8]) {
				t.Errorf("the secret is on the screen:\n%s", d.screenText())
			}
			d.press("enter")
			if len(got) != 1 || got[0].Token != secret {
				t.Errorf("connected with %+v", got)
			}
			if strings.Contains(d.screenText(), secret[:8]) || strings.Contains(d.lastCommand, secret) {
				t.Errorf("the secret is shown:\n%s", d.screenText())
			}
			d.setState(c.state)
			if d.modal.isOpen() {
				t.Error("asked again in the same session")
			}
		})
	}
}
