package filter_test

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/util/filter"
)

type labels map[string]string

type check struct {
	Status string
}

type row struct {
	Name   string
	Port   int
	Size   uint16
	Share  float64
	Up     bool
	Tags   []string
	Ports  []int
	Meta   labels
	Checks []*check
	Proxy  *struct{ Mode string }
	Index  uint64 `bexpr:"-"`
	hidden string
}

func TestMatch(t *testing.T) {
	full := &row{
		Name: "web-1", Port: 80, Size: 3, Share: 0.5, Up: true, Tags: []string{"a", "b"}, Ports: []int{80, 443},
		Meta: labels{"rack": "r1", "consul-version": "1"}, Checks: []*check{{Status: "passing"}, {Status: "critical"}},
		Proxy: &struct{ Mode string }{"direct"}, hidden: "x",
	}
	for _, c := range []struct {
		expression  string
		full, blank bool
	}{
		{``, true, true},
		{`Name == "web-1"`, true, false},
		{`Name != "web-1"`, false, true},
		{`Port == 80`, true, false},
		{`Port != 80`, false, true},
		{`Size == 3`, true, false},
		{`Share == 0.5`, true, false},
		{`Up == true`, true, false},
		{`a in Tags`, true, false},
		{`c not in Tags`, true, true},
		{`Tags contains b`, true, false},
		{`Tags not contains b`, false, true},
		{`443 in Ports`, true, false},
		{`rack in Meta`, true, false},
		{`Name contains eb`, true, false},
		{`Tags is empty`, false, true},
		{`Tags is not empty`, true, false},
		{`Meta is empty`, false, true},
		{`Name matches "^web-[0-9]+$"`, true, false},
		{`Name not matches "^web"`, false, true},
		{`Meta.rack == r1`, true, false},
		{`Meta.rack != r1`, false, true},
		{`Meta.absent == ""`, false, false},
		{`Meta.absent != x`, true, true},
		{`Meta.absent is empty`, true, true},
		{`Meta.absent is not empty`, false, false},
		{`Meta["consul-version"] == 1`, true, false},
		{`"/Meta/rack" == "r1"`, true, false},
		{`Checks.Status == critical`, true, false},
		{`Checks.Status != passing`, true, false},
		{`Proxy.Mode == direct`, true, false},
		{`Proxy.Mode != direct`, false, true},
		{`Port == 80 and Up == true`, true, false},
		{`Port == 81 or Up == true`, true, false},
		{`not (Port == 81 or Up == true)`, false, true},
	} {
		t.Run(c.expression, func(t *testing.T) {
			f, err := filter.Compile[row](c.expression)
			if err != nil {
				t.Fatal(err)
			}
			if got := f.Match(full); got != c.full {
				t.Errorf("full row: got %v, want %v", got, c.full)
			}
			if got := f.Match(&row{}); got != c.blank {
				t.Errorf("blank row: got %v, want %v", got, c.blank)
			}
		})
	}
}

func TestValuesWithLeadingSlash(t *testing.T) {
	r := &row{Name: "/a/b", Tags: []string{"/a"}, Meta: labels{"/k": `= "/x"`}}
	for _, expression := range []string{
		`Name == "/a/b"`, `Name != "a/b"`, `"/Name"=="/a/b"`, `"/a" in Tags`, `"/a" in "/Tags"`, `"/b" not in Tags`,
		`Tags contains "/a"`, `Name not matches "/a/b/"`, "Meta[\"/k\"] == `= \"/x\"`",
	} {
		if f, err := filter.Compile[row](expression); err != nil || !f.Match(r) {
			t.Errorf("%s: got error %v or no match, want a match for %+v", expression, err, r)
		}
	}
}

func TestCompileRejects(t *testing.T) {
	for _, c := range []struct{ name, expression, text string }{
		{"unknown selector", `Nope == 1`, `Selector "Nope" is not valid`},
		{"unknown selector that need not be evaluated", `Name == x or Nope == 1`, `Selector "Nope" is not valid`},
		{"unknown first segment", `Nope.Mode == 1`, `Selector "Nope" is not valid`},
		{"field of a string", `Name.Length == 1`, `Selector "Name.Length" is not valid`},
		{"excluded by its tag", `Index == 1`, `Selector "Index" is not valid`},
		{"unexported", `hidden == x`, `Selector "hidden" is not valid`},
		{"value that is not a number", `Port == web`, `Failed to coerce value "web" for selector "Port"`},
		{"number out of the type's range", `Size == 70000`, "out of range"},
		{"comparison of a list", `Tags == a`, `Invalid match operator "Equal" for selector "Tags"`},
		{"search in a number", `1 in Port`, `Invalid match operator "In" for selector "Port"`},
		{"emptiness of a boolean", `Up is empty`, `Invalid match operator "Is Empty"`},
		{"regular expression for a number", `Port matches 8`, `Invalid match operator "Matches"`},
		{"bad pattern", `Name matches "("`, "missing closing"},
		{"quantifier", `any Tags as t { t == a }`, "not supported"},
		{"nil", `Proxy is nil`, "not supported"},
		{"syntax", `Name ==`, "no match found"},
		{"only white space", ` `, "no match found"},
		{"too long", strings.Repeat("Port == 1 or ", 2000) + "Port == 1", "the limit is"},
		{"too deep", strings.Repeat("(", 200) + "Port == 1" + strings.Repeat(")", 200), "max number of expressions"},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, err := filter.Compile[row](c.expression)
			if err == nil || !strings.HasPrefix(err.Error(), "Failed to create boolean expression evaluator: ") || !strings.Contains(err.Error(), c.text) {
				t.Errorf("got %v, want %q", err, c.text)
			}
		})
	}
}

func FuzzCompile(f *testing.F) {
	f.Add(`Name == "a" and not (Meta.x is empty)`)
	f.Add(`Checks.Status in "`)
	f.Fuzz(func(t *testing.T, expression string) {
		filter, err := filter.Compile[row](expression)
		if err == nil {
			filter.Match(&row{Checks: []*check{nil, {}}})
		}
	})
}

// encodedPort counts how often it is decoded.
type encodedPort struct{ port, decodes int }

func (e *encodedPort) Decoded() any {
	e.decodes++
	return &struct{ Port int }{e.port}
}

func TestMatchByJSON(t *testing.T) {
	type service struct{ Service string }
	type Embedded struct{ service }
	type outer struct {
		*Embedded
		Renamed string `json:"other,omitempty"`
		Raw     json.RawMessage
		Any     map[string]any
		Hash    []byte
		At      *time.Time
		Lazy    encodedPort
	}
	at := time.Date(2020, 1, 2, 3, 4, 5, 0, time.UTC)
	full := &outer{
		Embedded: &Embedded{service{"web"}},
		Renamed:  "x",
		Raw:      json.RawMessage(`{"n":12345678901234567890,"on":true,"list":[1,"a"],"objects":[{"k":"v"}]}`),
		Any:      map[string]any{"a": map[string]any{"b": 1.5}},
		Hash:     []byte("a"),
		At:       &at,
		Lazy:     encodedPort{port: 80},
	}
	for _, expression := range []string{
		`Service == web`, `other == x`, `Renamed == x`, `Raw.n == 12345678901234567890`, `Raw.on == true`, `1 in Raw.list`,
		`Raw.objects.k == v`, `on in Raw`, `Raw is not empty`, `Raw.objects.k matches "^v"`, `Any.a.b == 1.5`, `Hash == "YQ=="`,
		`At == "2020-01-02T03:04:05Z"`, `Raw.on == true and Raw.on.x != 1 and not Raw.list == 1`, `Lazy.Port == 80`,
	} {
		f, err := filter.Compile[outer](expression)
		if err != nil || !f.Match(full) || f.Match(&outer{}) {
			t.Errorf("%s: got error %v or the wrong rows, want only the full row", expression, err)
		}
	}
	if full.Lazy.decodes != 1 {
		t.Errorf("Lazy was decoded %d times, want once", full.Lazy.decodes)
	}
}
