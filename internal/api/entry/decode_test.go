package entry

import (
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

func TestParse(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, body, want string }{
		{"a list with one object for an object, as from files", `{"Kind":"service-router","Name":"a","Routes":{"Match":[{"HTTP":[{"PathPrefix":"/"}]}]}}`,
			`{"Kind":"service-router","Name":"a","Routes":[{"Match":{"HTTP":{"PathPrefix":"/"}}}]}`},
		{"repeated blocks for a map", `{"Kind":"service-resolver","Name":"a","Subsets":[{"v1":{}},{"v2":[{"only_passing":"true"}]}]}`,
			`{"Kind":"service-resolver","Name":"a","Subsets":{"v1":{},"v2":{"OnlyPassing":true}}}`},
		{"keys of free form keep their spelling", `{"kind":"proxy-defaults","config":{"envoy_x":1,"Y":null},"meta":{"a_b":"c"}}`,
			`{"Kind":"proxy-defaults","Name":"global","Config":{"Y":null,"envoy_x":1},"TransparentProxy":{},"MeshGateway":{},"Expose":{},"AccessLogs":{},"Meta":{"a_b":"c"}}`},
		{"text after the object", `{"Kind":"service-router","Name":"a"} x`, `{"Kind":"service-router","Name":"a","Routes":null}`},
		{"a status is ignored", `{"Kind":"tcp-route","Name":"a","Status":{"Conditions":[{"Type":"x"}]}}`,
			`{"Kind":"tcp-route","Name":"a","Parents":null,"Services":null,"Status":{"Conditions":null}}`},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			got, err := normalizeEntry(c.body)
			if err != nil || got != c.want {
				t.Errorf("write %s: %v\n got %s\nwant %s", c.body, err, got, c.want)
			}
		})
	}
}

func TestParseErrors(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, body, want string }{
		{"a key in two spellings", `{"Kind":"service-defaults","Name":"a","protocol":"tcp","Protocol":"http"}`, `invalid config key "protocol": duplicate of "Protocol"`},
		{"a text for an index", `{"Kind":"mesh","CreateIndex":"x"}`, "cannot parse 'CreateIndex'"},
		{"a number for a computed object", `{"Kind":"tcp-route","Name":"a","Status":1}`, "'Status' expected a map"},
		{"a list for an object", `{"Kind":"service-defaults","Name":"a","Expose":[1,2]}`, "'Expose' expected a map, got 'slice'"},
		{"an object for a text", `{"Kind":"service-defaults","Name":{}}`, "'Name' expected type 'string', got unconvertible type 'map[string]interface {}'"},
		{"a text for a number", `{"Kind":"service-defaults","Name":"a","MaxInboundConnections":"x"}`, "cannot parse 'MaxInboundConnections' as int"},
		{"a weight that is no number", `{"Kind":"service-splitter","Name":"a","Splits":[{"Weight":"NaN"}]}`, "cannot parse 'Splits[0].Weight' as float"},
		{"a number that is too large", `{"Kind":"service-router","Name":"a","Routes":[{"Destination":{"NumRetries":4294967296}}]}`, "4294967296 is out of range"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			_, err := normalizeEntry(c.body)
			if !failure.Is(err, failure.BadRequest) || !strings.Contains(err.Error(), c.want) {
				t.Errorf("write %s: error %v, want one with %q", c.body, err, c.want)
			}
		})
	}
}

func TestDurationForms(t *testing.T) {
	t.Parallel()
	for _, body := range []string{`"1m30s"`, `90000000000`, `9e10`} {
		e, err := Parse([]byte(`{"Kind":"service-resolver","Name":"a","ConnectTimeout":` + body + `}`))
		if err != nil {
			t.Fatal(err)
		}
		if got := time.Duration(e.(*ServiceResolver).ConnectTimeout); got != 90*time.Second {
			t.Errorf("%s is %v, want 1m30s", body, got)
		}
	}
}

// TestMaxDepth writes entries at the maximum depth and one level deeper. A single object in place of a list counts with
// its stored depth.
func TestMaxDepth(t *testing.T) {
	t.Parallel()
	nested := func(levels int) string { return strings.Repeat(`{"a":`, levels) + "1" + strings.Repeat("}", levels) }
	lists := func(levels int) string { return strings.Repeat("[", levels) + strings.Repeat("]", levels) }
	for _, c := range []struct {
		name, before, after string
		outside             int // levels that contain the value
	}{
		{"arguments", `{"Kind":"service-defaults","Name":"a","EnvoyExtensions":[{"Name":"builtin/lua","Arguments":{"Script":"s","Listener":"inbound","x":`, `}}]}`, 4},
		{"arguments without a list", `{"Kind":"service-defaults","Name":"a","EnvoyExtensions":{"Name":"builtin/lua","Arguments":{"Script":"s","Listener":"inbound","x":`, `}}}`, 4},
		{"settings", `{"Kind":"proxy-defaults","Name":"global","Config":{"x":`, `}}`, 2},
	} {
		for _, value := range []func(int) string{nested, lists} {
			maxDepth := MaxDepth - c.outside
			stored, err := normalizeEntry(c.before + value(maxDepth) + c.after)
			if err == nil {
				_, err = normalizeEntry(stored)
			}
			if err != nil {
				t.Errorf("%s with %d levels: %v", c.name, MaxDepth, err)
			}
			for _, levels := range []int{maxDepth + 1, 9990} {
				_, err = normalizeEntry(c.before + value(levels) + c.after)
				if !failure.Is(err, failure.BadRequest) || !strings.Contains(err.Error(), "[x]': the entry has more than 64 levels of nested objects and lists") {
					t.Errorf("%s with %d levels: error %v, want one that names the limit", c.name, levels+c.outside, err)
				}
			}
		}
	}
}
