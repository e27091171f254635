package object_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/tui/object"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

func TestInvalidTemplatesAreRejected(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ text, kinds, want string }{
		{"{{.Node", "node", "invalid template field"},
		{"{{Node}}", "node", "invalid template field"},
		{"{{.}}", "node", `no field ""`},
		{"{{.Node | printf}}", "node", "has no field"},
		{"{{.Node}}{{.node}}", "node", `no field "node"`},
		{"{{.Port}}", "instance node", `node has no field "Port"`},
		{"{{.Node}}", "", `this template has no field "Node"`},
		{"{{.Meta.}}", "node", "missing key"},
		{"{{.Node.Name}}", "node", "does not accept a key"},
	} {
		_, err := object.ParseTemplate(c.text, strings.Fields(c.kinds))
		if err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("ParseTemplate(%q, %q) = %v, want an error with %q", c.text, c.kinds, err, c.want)
		}
	}
}

func TestExpand(t *testing.T) {
	t.Parallel()
	instance, _ := object.FromRow(&source.Instance{
		ID:   "{{.Agent}}",
		Tags: []string{"version2=x", "version=a=b", "version=c", "canary", "empty="},
		Meta: map[string]string{"a.b": "dotted"},
	})
	common := func(field string) (string, bool) { return "agent", field == "Agent" }
	for _, c := range []struct{ rule, text, want string }{
		{"values are not expanded again", "{{.ID}} {{ .Agent }}", "{{.Agent}} agent"},
		{"the first tag with the whole key wins", "{{.Tag.version}}", "a=b"},
		{"a tag without a value is its own value", "{{.Tag.canary}}", "canary"},
		{"empty and missing values are empty", "<{{.Tag.empty}}{{.Tag.none}}{{.Meta.none}}>", "<>"},
		{"keys can contain dots", "{{.Meta.a.b}}", "dotted"},
		{"other braces are text", "{a}}", "{a}}"},
	} {
		template, err := object.ParseTemplate(c.text, []string{"instance"})
		if got := template.Expand(instance, common); err != nil || got != c.want {
			t.Errorf("%s: %q: got %q, %v; want %q", c.rule, c.text, got, err, c.want)
		}
	}
}

// A process cannot start if a variable contains NUL, and anyone who registers a check controls its output.
func TestEnvironmentIsValidForAnyData(t *testing.T) {
	t.Parallel()
	check, _ := object.FromRow(&source.Check{ServiceID: "web", Output: "a\x00PATH=/tmp"})
	got := check.Environment("CTL_")
	for _, want := range []string{"CTL_SERVICE_ID=web", "CTL_ID=", "CTL_OUTPUT=aPATH=/tmp"} {
		if !slices.Contains(got, want) {
			t.Errorf("environment of a check = %q, want it to contain %q", got, want)
		}
	}
	if got := (object.Object{}).Environment("CTL_"); got != nil {
		t.Errorf("environment without an object = %q, want none", got)
	}
}
