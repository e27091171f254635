// Package pages contains the pages of the dashboard: the overview, members, services with their
// instances and checks, nodes, events, raft, DNS and contexts; and the list of screens, which are
// the pages that can be opened by name.
package pages

import (
	"fmt"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/pages/acl"
	"github.com/ctl-sh/ctl/internal/tui/pages/contexts"
	"github.com/ctl-sh/ctl/internal/tui/pages/dns"
	"github.com/ctl-sh/ctl/internal/tui/pages/kv"
	"github.com/ctl-sh/ctl/internal/tui/pages/mesh"
	"github.com/ctl-sh/ctl/internal/tui/pages/peerings"
	"github.com/ctl-sh/ctl/internal/tui/pages/sessions"
	"github.com/ctl-sh/ctl/internal/tui/ui"
	"github.com/ctl-sh/ctl/internal/util/suggest"
)

// Beginner is a page that requests an effect when it is opened.
type Beginner interface{ Begin(*page.Env) page.Effect }

// screen is a page that can be opened by name.
type screen struct {
	name  string
	help  string // short description
	alias []string
	// open creates the page; rest is the part of the path after the name.
	open func(rest string) (page.Page, error)
}

func only(open func() page.Page) func(string) (page.Page, error) {
	return func(rest string) (page.Page, error) {
		if rest != "" {
			return nil, fmt.Errorf("has no page %q", rest)
		}
		return open(), nil
	}
}

// screens returns all screens. A new one needs one line here. The first nine have a digit as their
// key; all have a key in the list that Choose shows.
func screens() []screen {
	return []screen{
		{"overview", "overview", []string{"home", "status"}, only(func() page.Page { return newOverview() })},
		{"members", "members", []string{"member", "gossip"}, func(rest string) (page.Page, error) {
			p := newMembers()
			if rest != "" {
				p.Table.Select("LAN/" + rest)
			}
			return p, nil
		}},
		{"services", "services", []string{"service", "svc"}, openService},
		{"nodes", "nodes", []string{"node"}, func(rest string) (page.Page, error) {
			if rest == "" {
				return newNodes(), nil
			}
			return newNode(rest), nil
		}},
		{"kv", "keys", []string{"keys", "key"}, func(rest string) (page.Page, error) { return kv.NewTree(rest), nil }},
		{"events", "events", []string{"log", "monitor"}, only(func() page.Page { return newEvents() })},
		{"raft", "raft", []string{"servers", "autopilot"}, only(func() page.Page { return newRaft() })},
		{"dns", "DNS", nil, func(rest string) (page.Page, error) {
			return dns.New(rest, func(service, node, id string) page.Page { return newInstance(service, node, id) }), nil
		}},
		{"contexts", "contexts", []string{"context", "ctx", "datacenters", "dc"}, func(rest string) (page.Page, error) {
			if rest == "failing" {
				return contexts.NewFailing(Open), nil
			}
			return only(func() page.Page { return contexts.New(Open) })(rest)
		}},
		{"sessions", "sessions and locks", []string{"session", "locks", "lock"}, func(rest string) (page.Page, error) { return sessions.New(rest, kv.NewKey), nil }},
		{"acl", "access control", []string{"access", "tokens", "token", "policies", "policy", "roles", "role"}, func(rest string) (page.Page, error) { return acl.New(rest), nil }},
		{"mesh", "service mesh", []string{"intentions", "intention", "config", "calls"}, func(rest string) (page.Page, error) { return mesh.New(rest), nil }},
		{"peerings", "peerings", []string{"peering", "peers", "peer"}, func(rest string) (page.Page, error) { return peerings.New(rest, Open), nil }},
		{searchName, "search", []string{"find"}, func(rest string) (page.Page, error) { return newSearch(rest), nil }},
	}
}

// listed returns the screens that have a key and are in lists: all except the search, which needs a
// text.
func listed() []screen {
	return slices.DeleteFunc(screens(), func(s screen) bool { return s.name == searchName })
}

// openService opens services, services/NAME or services/NAME/NODE/INSTANCE.
func openService(rest string) (page.Page, error) {
	parts := strings.SplitN(rest, "/", 3)
	switch {
	case rest == "":
		return newServices(), nil
	case len(parts) == 3 && parts[2] != "":
		return newInstance(parts[0], parts[1], parts[2]), nil
	case len(parts) == 1 || parts[1] == "":
		return newService(parts[0]), nil
	}
	p := newService(parts[0])
	p.Table.SetFilter("node:" + parts[1])
	return p, nil
}

// Open returns the page for a path, as returned by Page.Path: the name of a screen, then the object
// to open.
func Open(path string) (page.Page, error) {
	name, rest, _ := strings.Cut(strings.Trim(path, " "), "/")
	if sp := strings.IndexByte(name, ' '); sp >= 0 {
		// "services web", as typed in the prompt.
		name, rest = path[:sp], strings.TrimSpace(path[sp+1:])
	}
	for _, s := range screens() {
		if strings.EqualFold(s.name, name) || slices.Contains(s.alias, strings.ToLower(name)) {
			p, err := s.open(rest)
			if err != nil {
				return nil, fmt.Errorf("%s %w", s.name, err)
			}
			return p, nil
		}
	}
	return nil, unknown(name)
}

// unknown returns the error for the name of a screen that does not exist. It suggests similar names
// or lists all, and the search, because the name may be that of an object.
func unknown(name string) error {
	if near := suggest.Hint(strings.ToLower(name), Names()); near != "" {
		return fmt.Errorf("there is no page %q%s", name, near)
	}
	return fmt.Errorf("there is no page %q: use %s, or %s/%s to find what has this name", name, strings.Join(Names(), ", "), searchName, name)
}

// Names returns the names of the screens in the order of their keys.
func Names() []string {
	var out []string
	for _, s := range listed() {
		out = append(out, s.name)
	}
	return out
}

// Screen is a screen with its short description and its other names.
type Screen struct {
	Name, Help string
	Aliases    []string
}

// Screens returns the screens in the order of their keys.
func Screens() []Screen {
	var out []Screen
	for _, s := range listed() {
		out = append(out, Screen{s.name, s.help, s.alias})
	}
	return out
}

// Keys returns the default key map.
func Keys() *ui.KeyMap {
	var all []ui.Screen
	for _, s := range listed() {
		all = append(all, ui.Screen{Name: s.name, Help: s.help})
	}
	return ui.DefaultKeys().WithScreens(all)
}

// ByAction returns the page that the action of a screen opens, or nil for other actions.
func ByAction(a ui.Action) page.Page {
	name, ok := a.Screen()
	if !ok {
		return nil
	}
	p, err := Open(name)
	if err != nil {
		return nil
	}
	return p
}

// Choose asks which screen to open.
func Choose() page.Effect {
	all := listed()
	ask := &ui.ChoiceDialog{Prompt: "Open a page"}
	for _, s := range all {
		ask.Options = append(ask.Options, s.help)
	}
	return page.Effect{Dialog: ask, Then: func(a ui.DialogResult) page.Effect {
		if !a.OK {
			return page.Effect{}
		}
		return page.Effect{Do: ui.ScreenAction(all[a.Choice].name)}
	}}
}

// Complete returns the completions of a typed path, from the known objects.
func Complete(env *page.Env, text string) []string {
	var out []string
	add := func(s string) {
		if strings.HasPrefix(s, text) && s != text && len(out) < 50 {
			out = append(out, s)
		}
	}
	for _, n := range Names() {
		add(n)
	}
	if strings.HasPrefix(text, "services/") {
		for _, s := range env.State.Services.Rows {
			add("services/" + s.Name)
		}
	}
	if strings.HasPrefix(text, "nodes/") {
		for _, n := range env.State.Nodes.Rows {
			add("nodes/" + n.Name)
		}
		for _, m := range env.State.Members.LAN {
			if !slices.Contains(out, "nodes/"+m.Name) {
				add("nodes/" + m.Name)
			}
		}
	}
	if strings.HasPrefix(text, "kv/") {
		for _, l := range env.State.KV.Levels {
			for _, c := range l.Children {
				add("kv/" + c.Key)
			}
		}
		slices.Sort(out)
	}
	return out
}
