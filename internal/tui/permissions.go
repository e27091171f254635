package tui

import (
	"context"
	"slices"
	"strings"
	"time"

	tea "charm.land/bubbletea/v2"

	"github.com/ctl-sh/ctl/internal/tui/object"
	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// permissionCache determines which actions the dashboard's token is not allowed to perform, so that they can be shown
// as unavailable with the missing permission. It is not safe for concurrent use.
//
// Once the selection has settled, it queries the agent about the selected object, once per permission. Actions whose
// permissions are unknown stay available, because the agent authorizes each request. See docs/reference/permissions.md.
type permissionCache struct {
	feed    source.Feed
	entries map[source.Permission]permissionEntry
	waiting bool // a permissionsDueMsg or a permissionsResultMsg is pending
}

// permissionEntry is the agent's decision about a permission.
type permissionEntry struct {
	allowed   bool
	checkedAt time.Time
}

// newPermissionCache returns an empty cache for the token that feed uses.
func newPermissionCache(feed source.Feed) *permissionCache {
	return &permissionCache{feed: feed, entries: map[source.Permission]permissionEntry{}}
}

const (
	// permissionDebounce is how long an object must stay selected, so that scrolling through a list causes no requests.
	permissionDebounce = 100 * time.Millisecond
	// permissionTTL is how long a decision is cached, because policies may change.
	permissionTTL = 30 * time.Second
	// maxCachedPermissions bounds memory use.
	maxCachedPermissions = 10_000
	// permissionQueryTimeout limits requests to the agent, which itself waits up to ten seconds for a leader.
	permissionQueryTimeout = 30 * time.Second
)

type (
	// permissionsDueMsg is sent permissionDebounce after an object was selected.
	permissionsDueMsg struct{ cache *permissionCache }
	// permissionsResultMsg contains the agent's response to a permission query.
	permissionsResultMsg struct {
		cache       *permissionCache
		permissions []source.Permission
		allowed     []bool
	}
)

// ScheduleQuery returns a command that starts the debounce timer if the selected object has uncached permissions, or
// nil.
func (r *permissionCache) ScheduleQuery(env *page.Env, p page.Page) tea.Cmd {
	if r.waiting || len(r.uncachedPermissions(env, p)) == 0 {
		return nil
	}
	r.waiting = true
	return tea.Tick(permissionDebounce, func(time.Time) tea.Msg { return permissionsDueMsg{r} })
}

// StartQuery returns a command that queries the permissions for the currently selected object.
func (r *permissionCache) StartQuery(msg permissionsDueMsg, env *page.Env, p page.Page) tea.Cmd {
	if msg.cache != r {
		return nil // from a previous session
	}
	all := r.uncachedPermissions(env, p)
	if r.waiting = len(all) > 0; !r.waiting {
		return nil
	}
	return func() tea.Msg {
		ctx, stop := context.WithTimeout(context.Background(), permissionQueryTimeout)
		defer stop()
		allowed, err := r.feed.CheckPermissions(ctx, all)
		if err != nil {
			allowed = slices.Repeat([]bool{true}, len(all))
		}
		return permissionsResultMsg{r, all, allowed}
	}
}

// StoreResult caches the agent's response.
func (r *permissionCache) StoreResult(msg permissionsResultMsg, now time.Time) {
	if msg.cache != r {
		return
	}
	r.waiting = false
	if len(r.entries) > maxCachedPermissions {
		clear(r.entries)
	}
	for i, permission := range msg.permissions {
		r.entries[permission] = permissionEntry{msg.allowed[i], now}
	}
}

// DeniedActions returns the actions that the token is not allowed to perform on the selected object, with the missing
// permissions.
func (r *permissionCache) DeniedActions(env *page.Env, p page.Page) map[ui.Action]source.Permission {
	out := requiredPermissions(env, p)
	for a, required := range out {
		if v, ok := r.entries[required]; !ok || v.allowed {
			delete(out, a)
		}
	}
	return out
}

// uncachedPermissions returns the required permissions that are not cached or have expired.
func (r *permissionCache) uncachedPermissions(env *page.Env, p page.Page) []source.Permission {
	var out []source.Permission
	for _, required := range requiredPermissions(env, p) {
		if v, ok := r.entries[required]; (!ok || env.Now.Sub(v.checkedAt) > permissionTTL) && !slices.Contains(out, required) {
			out = append(out, required)
		}
	}
	slices.SortFunc(out, func(a, b source.Permission) int { return strings.Compare(a.String(), b.String()) })
	return out
}

// requiredPermissions returns the permissions that a page's actions require for the selected object. It omits actions
// whose objects are not known yet, and returns none if ACLs are disabled or objects are marked.
func requiredPermissions(env *page.Env, p page.Page) map[ui.Action]source.Permission {
	if !env.State.Connection.Agent.ACL || env.ReadOnlyReason != "" {
		return nil
	}
	g, _, _ := p.Grid()
	if m, ok := g.(interface{ HasMarks() bool }); ok && m.HasMarks() {
		return nil
	}
	all := map[ui.Action]source.Permission{}
	for _, h := range p.Hints(env) {
		if env.Keys.Binding(h.Action).Mutates {
			if r, ok := permissionForAction(env, p, h.Action); ok {
				all[h.Action] = r
			}
		}
	}
	return all
}

// permissionForAction returns the permission that a page's action requires.
func permissionForAction(env *page.Env, p page.Page, a ui.Action) (permission source.Permission, ok bool) {
	switch a {
	case ui.Join:
		return source.WritePermission("agent", env.State.Connection.Agent.Node), true
	case ui.New, ui.CopyTo, ui.Import:
		return source.Permission{}, false // the operator enters the names
	default: // the others change the selected object
	}
	if provider, is := p.(page.PermissionProvider); is {
		if permission, ok = provider.RequiredPermission(a); ok {
			return permission, true
		}
	}
	c, ok := p.(page.ObjectSelector)
	if !ok {
		return source.Permission{}, false
	}
	o, ok := c.SelectedObject()
	if !ok {
		return source.Permission{}, false
	}
	return permissionForObject(o, a)
}

// permissionForObject returns the permission required to change an object.
func permissionForObject(o object.Object, a ui.Action) (permission source.Permission, ok bool) {
	service, node := o.FieldValue("Service", ""), o.FieldValue("Node", "")
	switch {
	case o.Kind == "key" && a != ui.Unlock: // a lock belongs to the node of its session
		return source.WritePermission("key", o.FieldValue("Key", "")), true
	case o.Kind == "member", o.Kind == "server":
		return source.WritePermission("operator", ""), true
	case service != "":
		return source.WritePermission("service", service), true
	case node != "":
		return source.WritePermission("node", node), true
	}
	return source.Permission{}, false
}
