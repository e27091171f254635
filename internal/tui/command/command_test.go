package command_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/tui/command"
	"github.com/ctl-sh/ctl/internal/tui/object"
)

func TestInvalidCommandsAreRejected(t *testing.T) {
	for _, c := range []struct {
		name  string
		on    []string
		words []string
		want  string
	}{
		{"without a program", nil, nil, "specify a command"},
		{"program from a field", []string{"node"}, []string{"{{.Node}}"}, "cannot contain template fields"},
		{"a script with a field", []string{"node"}, []string{"/bin/sh", "-c", "ping {{.Node}}"}, "fields are not allowed in shell scripts"},
		{"a script with a field on Windows", []string{"node"}, []string{"cmd.exe", "/C", "ping {{.Node}}"}, "fields are not allowed in shell scripts"},
		{"a field that is not closed", []string{"node"}, []string{"x", "{{.Node"}, "use the form {{.Name}}"},
		{"an expression", []string{"node"}, []string{"x", "{{printf .Node}}"}, "use the form {{.Name}}"},
		{"a field that one of the kinds lacks", []string{"instance", "node"}, []string{"x", "{{.Port}}"}, `node has no field "Port"`},
		{"a key that is missing", []string{"node"}, []string{"x", "{{.Meta}}"}, "missing key: use {{.Meta.KEY}}"},
		{"key for a field without keys", []string{"node"}, []string{"x", "{{.Node.x}}"}, "{{.Node}} does not accept a key"},
		{"field of an object in a command for all pages", nil, []string{"x", "{{.Node}}"}, "use Context, Datacenter, Agent"},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := command.New(command.Command{Name: "x", Kinds: c.on}, c.words)
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("error %v, want one with %q", err, c.want)
			}
		})
	}
}

// TestPrepare checks which of the commands with the same shortcut is selected for an object.
func TestPrepare(t *testing.T) {
	var all []command.Command
	for _, c := range []command.Command{
		{Name: "any", Key: "A", Writes: true}, {Name: "a-node", Key: "X", Kinds: []string{"node"}}, {Name: "a-key", Key: "X", Kinds: []string{"key"}},
	} {
		c, err := command.New(c, []string{"echo", c.Name})
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, c)
	}
	key := object.Object{Kind: "key", Name: "greeting"}
	for _, c := range []struct {
		name string
		run  string
		at   command.Target
		want string // command line, or error
	}{
		{"first command supports the object", "a-key", command.Target{Object: key, HasSelection: true}, "echo a-key"},
		{"second command on the key supports the object", "a-node", command.Target{Object: key, HasSelection: true}, "echo a-key"},
		{"no command supports the object", "a-node", command.Target{Object: object.Object{Kind: "check"}, HasSelection: true}, "a-node requires a selected node or key, but the selection is of kind check"},
		{"nothing is selected", "a-key", command.Target{}, "a-key requires a selected key, but nothing is selected"},
		{"command for all objects", "any", command.Target{}, "echo any"},
		{"read-only", "any", command.Target{ReadOnlyReason: "it is held"}, "changes are disabled: it is held"},
		{"an unknown name", "nope", command.Target{}, `command "nope" not found in dashboard.json`},
	} {
		t.Run(c.name, func(t *testing.T) {
			c.at.Environ = slices.Grow([]string{"A=1"}, 8)
			p, err := command.Prepare(all, c.run, c.at)
			got := ""
			if err != nil {
				got = err.Error()
			} else {
				got = p.CommandLine()
			}
			if !strings.HasPrefix(got, c.want) {
				t.Errorf("Prepare(%q) = %q, want %q", c.run, got, c.want)
			}
		})
	}
}
