package tui

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	tea "charm.land/bubbletea/v2"

	"github.com/ctl-sh/ctl/internal/tui/command"
	"github.com/ctl-sh/ctl/internal/tui/object"
	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/pages"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/tuitest"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// newTestCommand returns a custom command, bound to X unless c specifies a key.
func newTestCommand(t *testing.T, c command.Command, words ...string) command.Command {
	t.Helper()
	if c.Key == "" {
		c.Key = "X"
	}
	c, err := command.New(c, words)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func newDriverWithCommands(t *testing.T, s *source.State, path string, commands ...command.Command) *driver {
	t.Helper()
	d := newDriver(t, s, path)
	d.c.Commands = commands
	d.c.Session.Environ = []string{"CTL_HTTP_TOKEN=secret", "CTL_CONTEXT=prod"}
	var bindings []ui.Binding
	for _, c := range commands {
		bindings = append(bindings, ui.Binding{Action: ui.CommandAction(c.Name), Keys: []string{c.Key}, Help: c.Help, Mutates: c.Writes})
	}
	k, err := pages.DefaultKeys().WithCommands(bindings)
	if err != nil {
		t.Fatal(err)
	}
	d.c.Keys = k
	return d
}

const script = `echo "node $CTL_SELECTED_NODE, address $1"; echo "at $CONSUL_HTTP_ADDR as $CTL_HTTP_TOKEN in $CTL_CONTEXT"; exit $2`

func TestCommands(t *testing.T) {
	node := []string{"node"}
	for _, c := range []struct {
		name     string
		state    func() *source.State
		path     string
		commands func(t *testing.T) []command.Command
		keys     []string
		shows    []string
		hides    []string
	}{
		{"output", tuitest.LiveState, "nodes", func(t *testing.T) []command.Command {
			return []command.Command{newTestCommand(t, command.Command{Name: "look", Kinds: node}, "sh", "-c", script, "sh", "{{.Address}}", "0")}
		}, []string{"j", "X"}, []string{"Nodes › look", "node server-3, address 10.0.0.6", "at 127.0.0.1:8500 as secret in prod", "exit code 0"}, nil},
		{"failure with its exit code", tuitest.LiveState, "nodes", func(t *testing.T) []command.Command {
			return []command.Command{newTestCommand(t, command.Command{Name: "look", Kinds: node}, "sh", "-c", "echo what is wrong >&2; exit 7")}
		}, []string{"X"}, []string{"what is wrong", "look failed: exit code 7"}, nil},
		{"missing program", tuitest.LiveState, "nodes", func(t *testing.T) []command.Command {
			return []command.Command{newTestCommand(t, command.Command{Name: "look"}, "no-such-program-anywhere")}
		}, []string{"X"}, []string{"look failed", "no-such-program-anywhere", "not found"}, nil},
		{"timeout", tuitest.LiveState, "nodes", func(t *testing.T) []command.Command {
			return []command.Command{newTestCommand(t, command.Command{Name: "look", Timeout: 30 * time.Millisecond}, "sh", "-c", "echo begun; sleep 100")}
		}, []string{"X"}, []string{"timed out after 30ms"}, nil},
		{"command on the key that supports the object", tuitest.LiveState, "services", func(t *testing.T) []command.Command {
			return []command.Command{newTestCommand(t, command.Command{Name: "a", Kinds: node}, "echo", "of a node"), newTestCommand(t, command.Command{Name: "b", Kinds: []string{"service"}}, "echo", "of", "{{.Service}}", "{{.Health}}")}
		}, []string{"X"}, []string{"of web critical"}, nil},
		{"no command supports the object", tuitest.LiveState, "services", func(t *testing.T) []command.Command {
			return []command.Command{newTestCommand(t, command.Command{Name: "look", Kinds: []string{"node", "key"}}, "echo")}
		}, []string{"X"}, []string{"Look requires a selected node or key, but the selection is of kind service."}, nil},
		{"by name", tuitest.LiveState, "kv/greeting", func(t *testing.T) []command.Command {
			return []command.Command{newTestCommand(t, command.Command{Name: "look", Kinds: []string{"key"}}, "echo", "key={{.Key}} in {{.Datacenter}}")}
		}, strings.Split(":|r|u|n| |l|o|o|k|enter", "|"), []string{"key=greeting in dc1"}, nil},
		{"confirmation", tuitest.LiveState, "nodes", func(t *testing.T) []command.Command {
			return []command.Command{newTestCommand(t, command.Command{Name: "look", Kinds: node, Confirm: true}, "echo", "{{.Node}} it is", "a b")}
		}, []string{"X"}, []string{"Run look?", "object   client-2", "prod / dc1", "command  echo 'client-2 it is' 'a b'"}, []string{"exit code"}},
		{"answered with yes", tuitest.LiveState, "nodes", func(t *testing.T) []command.Command {
			return []command.Command{newTestCommand(t, command.Command{Name: "look", Kinds: node, Confirm: true}, "echo", "{{.Node}} it is")}
		}, []string{"X", "y"}, []string{"client-2 it is"}, nil},
		{"answered with no", tuitest.LiveState, "nodes", func(t *testing.T) []command.Command {
			return []command.Command{newTestCommand(t, command.Command{Name: "look", Kinds: node, Confirm: true}, "echo", "{{.Node}} it is")}
		}, []string{"X", "esc"}, []string{"Canceled."}, []string{"it is"}},
		{"command that writes in read-only mode", tuitest.ReadOnlyState, "nodes", func(t *testing.T) []command.Command {
			return []command.Command{newTestCommand(t, command.Command{Name: "look", Writes: true}, "echo", "written")}
		}, []string{"X"}, []string{"Changes are disabled: the context prod is read-only."}, []string{"written"}},
		{"command that reads in read-only mode", tuitest.ReadOnlyState, "nodes", func(t *testing.T) []command.Command {
			return []command.Command{newTestCommand(t, command.Command{Name: "look"}, "echo", "only", "read")}
		}, []string{"X"}, []string{"only read"}, nil},
		{"name that begins with a dash", func() *source.State {
			s := tuitest.LiveState()
			s.Nodes.Rows = []*source.Node{{Name: "-oProxyCommand=evil"}}
			return s
		}, "nodes", func(t *testing.T) []command.Command {
			return []command.Command{newTestCommand(t, command.Command{Name: "ssh", Kinds: node}, "echo", "{{.Node}}")}
		}, []string{"X"}, []string{"starts with a dash and would be parsed as a flag"}, []string{"exit code"}},
		{"name that begins with a dash after --", func() *source.State {
			s := tuitest.LiveState()
			s.Nodes.Rows = []*source.Node{{Name: "-oProxyCommand=evil"}}
			return s
		}, "nodes", func(t *testing.T) []command.Command {
			return []command.Command{newTestCommand(t, command.Command{Name: "ssh", Kinds: node}, "echo", "--", "{{.Node}}")}
		}, []string{"X"}, []string{"-- -oProxyCommand=evil"}, nil},
		{"name with shell syntax is not executed", func() *source.State {
			s := tuitest.LiveState()
			s.Nodes.Rows = []*source.Node{{Name: "$(echo gone); x"}}
			return s
		}, "nodes", func(t *testing.T) []command.Command {
			return []command.Command{newTestCommand(t, command.Command{Name: "ssh", Kinds: node}, "sh", "-c", `echo "$1 $CTL_SELECTED_NODE"`, "sh", "{{.Node}}")}
		}, []string{"X"}, []string{"$(echo gone); x $(echo gone); x"}, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			d := newDriverWithCommands(t, c.state(), c.path, c.commands(t)...)
			for _, k := range c.keys {
				d.press(k)
			}
			d.assertShows(c.shows...)
			for _, no := range c.hides {
				if s := d.screenText(); strings.Contains(s, no) {
					t.Errorf("%q is on the screen:\n%s", no, s)
				}
			}
		})
	}
}

// TestCommandThatWritesInProtectedContext checks that the context name must be typed even if the command does not set
// Confirm.
func TestCommandThatWritesInProtectedContext(t *testing.T) {
	d := newDriverWithCommands(t, tuitest.LiveState(), "nodes", newTestCommand(t, command.Command{Name: "change", Writes: true}, "echo", "was changed"))
	d.c.Session.ConfirmText = "prod"
	d.press("X")
	d.press("y")
	d.press("enter")
	if s := d.screenText(); strings.Contains(s, "exit code") {
		t.Fatalf("it ran:\n%s", s)
	}
	d.press("X")
	d.typeText("prod")
	d.press("enter")
	d.assertShows("was changed")
}

// TestCommandWithTerminal runs a command that uses the terminal; its error output is shown
// afterwards.
func TestCommandWithTerminal(t *testing.T) {
	for _, c := range []struct {
		name, script string
		shows        string
	}{
		{"success", "echo seen; exit 0", "edit finished: exit code 0"},
		{"failure", "echo no such host >&2; exit 255", "no such host"},
		{"failure without output", "exit 4", "edit failed: exit code 4"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			d := newDriverWithCommands(t, tuitest.LiveState(), "nodes", newTestCommand(t, command.Command{Name: "edit", Terminal: true}, "sh", "-c", c.script))
			_, cmd := d.Update(tea.KeyPressMsg(tea.Key{Code: 'X', Text: "X"}))
			msg, ok := cmd().(tea.BatchMsg)
			var e execMsg
			if ok && len(msg) == 1 {
				e, ok = msg[0]().(execMsg)
			} else {
				e, ok = cmd().(execMsg)
			}
			if !ok {
				t.Fatal("the command has no terminal")
			}
			var out bytes.Buffer
			e.cmd.Stdout = &out
			d.Update(e.then(e.cmd.Run()))
			d.assertShows(c.shows)
			if strings.Contains(c.script, "seen") && out.String() != "seen\n" {
				t.Errorf("it wrote %q to the terminal", out.String())
			}
		})
	}
}

// TestOutputAfterNavigation navigates while a command runs: its output must not replace the new
// page.
func TestOutputAfterNavigation(t *testing.T) {
	d := newDriverWithCommands(t, tuitest.LiveState(), "nodes", newTestCommand(t, command.Command{Name: "look"}, "echo", "late news"))
	_, cmd := d.Update(tea.KeyPressMsg(tea.Key{Code: 'X', Text: "X"}))
	d.press("3")
	d.runCmd(cmd)
	d.assertShows("Services", "look finished: exit code 0", "type :output to see the output")
	d.press(":")
	d.typeText("output")
	d.press("enter")
	d.assertShows("late news")
	d.press("esc")
	d.assertShows("Nodes")
}

// TestCommandsStopWithDashboard checks that no command is left running.
func TestCommandsStopWithDashboard(t *testing.T) {
	d := newDriverWithCommands(t, tuitest.LiveState(), "nodes", newTestCommand(t, command.Command{Name: "look", Timeout: time.Hour}, "sh", "-c", "sleep 3600"))
	_, cmd := d.Update(tea.KeyPressMsg(tea.Key{Code: 'X', Text: "X"}))
	done := make(chan tea.Msg, 1)
	go func() { done <- cmd() }()
	d.commands.Shutdown()
	msg := <-done // a message, or nil if it had not started
	if r, ok := msg.(commandDoneMsg); ok && r.err == nil {
		t.Error("the command ended before the dashboard")
	}
	if _, _, ok := d.commands.Add(); ok {
		t.Error("Begin succeeded after End")
	}
}

// TestFieldsHaveValues checks that all documented fields exist.
func TestFieldsHaveValues(t *testing.T) {
	s := tuitest.LiveState()
	s.Services.Rows = []*source.Service{{Name: "api", Kind: "connect-proxy", Tags: []string{"KEY=1"}, Counted: true, Passing: 1}}
	s.Service.Rows, s.Members.LAN, s.Members.WAN = s.Service.Rows[:1], s.Members.LAN[:1], nil
	s.Service.Rows[0].Tags, s.Service.Rows[0].Meta = []string{"KEY=1"}, map[string]string{"KEY": "1"}
	n := s.Nodes.Rows[0]
	s.Nodes.Rows = s.Nodes.Rows[:1]
	n.ID, n.Datacenter, n.Maintenance, n.MaintenanceReason, n.Meta = "n1", "dc1", true, "why", map[string]string{"KEY": "1"}
	s.Members.LAN[0].Tags = map[string]string{"KEY": "1"}
	p := *s.Problems.Rows[0]
	p.Notes = "n"
	s.Problems.Rows = []*source.Check{&p}
	s.Cluster.Peers[0].Version = "1.2"
	paths := map[string]string{"service": "services", "instance": "services/web", "node": "nodes", "member": "members", "check": "overview", "key": "kv/greeting", "server": "raft"}
	for _, kind := range object.Kinds() {
		d := newDriver(t, s, paths[kind])
		c, ok := d.history.current.page.(page.ObjectSelector)
		if !ok {
			t.Fatalf("%s: nothing can be chosen", kind)
		}
		o, ok := c.SelectedObject()
		if !ok || o.Kind != kind {
			t.Fatalf("%s: chosen is %+v", kind, o)
		}
		for _, f := range object.FieldsForKind(kind) {
			text := "{{." + f.Name + "}}"
			if f.Keyed {
				text = "{{ ." + f.Name + ".KEY }}"
			}
			tm, err := object.ParseTemplate(text, []string{kind})
			if err != nil {
				t.Error(err)
			}
			if got := tm.Expand(o, nil); got == "" || f.Keyed && got != "1" {
				t.Errorf("%s: %s is %q", kind, text, got)
			}
		}
	}
}

func TestColumns(t *testing.T) {
	columns := map[string][]pages.Column{
		"instances": {{Title: "Version", Value: "v{{.Meta.version}}", Width: 8, After: "Health"}, {Title: "Where", Value: "{{.NodeAddress}}/{{.Port}}"}, {Title: "Checks", Hide: true}, {Title: "Reason", Width: 12}},
		"services":  {{Title: "Colour", Value: "{{.Tag.blue}}"}},
		"members":   {{Title: "Role", Value: "{{.Tag.role}}", Right: true}},
	}
	for list, all := range columns {
		if err := pages.ValidateColumns(list, all); err != nil {
			t.Fatal(err)
		}
	}
	for _, path := range []string{"services/web", "services", "members"} {
		t.Run(path, func(t *testing.T) {
			t.Parallel()
			var b strings.Builder
			for _, size := range sizes {
				c := newTestConfig(t, tuitest.NewFeed(tuitest.LiveState()), path)
				c.Columns = columns
				m := New(c)
				fmt.Fprintf(&b, "=== %dx%d\n%s\n", size[0], size[1], strings.TrimRight(renderScreen(t, m, size[0], size[1]), "\n"))
			}
			assertGolden(t, "things/columns-"+strings.ReplaceAll(path, "/", "-"), b.String())
		})
	}
	for list, titles := range map[string][]string{"checks": {"Says", "flaps", "Last"}, "instances": {"Says"}, "servers": {"If it goes"}} {
		for _, title := range titles {
			all := []pages.Column{{Title: title, Width: 30}, {Title: "New", Value: "{{.Node}}", After: title}}
			if err := pages.ValidateColumns(list, all); err != nil {
				t.Errorf("earlier title of a column: %v", err)
			}
		}
	}
	for _, c := range []struct {
		name, list string
		column     pages.Column
		want       string
	}{
		{"no title", "nodes", pages.Column{Value: "{{.Node}}"}, "title is required"},
		{"invalid width", "nodes", pages.Column{Title: "Node", Width: -1}, "between 1 and 500"},
		{"after a missing column", "nodes", pages.Column{Title: "x", Value: "{{.Node}}", After: "y"}, `unknown column "y"`},
		{"existing title", "nodes", pages.Column{Title: "node", Value: "{{.ID}}"}, "already exists"},
		{"hidden with a value", "nodes", pages.Column{Title: "x", Value: "{{.ID}}", Hide: true}, "mutually exclusive"},
		{"a field of another kind", "checks", pages.Column{Title: "x", Value: "{{.Port}}"}, `check has no field "Port"`},
		{"field with the same value in every row", "nodes", pages.Column{Title: "x", Value: "{{.Context}}"}, "the same value in every row"},
	} {
		t.Run(c.name, func(t *testing.T) {
			if err := pages.ValidateColumns(c.list, []pages.Column{c.column}); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("error %v, want one with %q", err, c.want)
			}
		})
	}
}

func TestCommandsInLineMode(t *testing.T) {
	c := newTestConfig(t, tuitest.NewFeed(tuitest.LiveState()), "nodes")
	c.Commands = []command.Command{newTestCommand(t, command.Command{Name: "look", Kinds: []string{"node"}, Confirm: true}, "echo", "it is {{.Node}}")}
	k, err := pages.DefaultKeys().WithCommands([]ui.Binding{{Action: ui.CommandAction("look"), Keys: []string{"X"}}})
	if err != nil {
		t.Fatal(err)
	}
	c.Keys = k
	var out bytes.Buffer
	if err := RunLineMode(t.Context(), c, Streams{In: strings.NewReader("do run:look 2\nno\ndo run:look 3\nyes\nquit\n"), Out: &out}); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{"Canceled.", "Running: echo 'it is client-1'", "it is client-1", "look: exit code 0"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is not said:\n%s", want, out.String())
		}
	}
	if strings.Contains(out.String(), "it is server-3\n") {
		t.Errorf("it ran without a yes:\n%s", out.String())
	}
}
