package schema_test

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/config/schema"
	"github.com/ctl-sh/ctl/internal/util/hclfile"
	"github.com/google/go-cmp/cmp"
)

func newSchema() *schema.Schema { return schema.New(reflect.TypeFor[config.Config](), nil) }

// readValue reads a JSON file that sets one key.
func readValue(s *schema.Schema, path, value string) ([]schema.Setting, *hclfile.Report) {
	names := strings.Split(path, ".")
	text := `{"` + strings.Join(names, `":{"`) + `":` + value + strings.Repeat("}", len(names))
	report := new(hclfile.Report)
	r := s.NewReader(report)
	r.ReadFile(hclfile.File{Name: "a.json", Data: []byte(text)})
	return r.Settings(), report
}

// Key.Set uses reflection, and panics if a value of the wrong type passes the reader.
func TestAnyValueOfAnyKeyIsStoredOrReported(t *testing.T) {
	t.Parallel()
	s := newSchema()
	values := []string{
		`true`, `7`, `1.5`, `1e400`, `"x"`, `"1s"`, `[]`, `["x"]`, `[7]`, `[null]`, `[[]]`, `[{}]`, `[{},{}]`, `{}`,
		`{"x":"y"}`, `{"x":{"y":[]}}`,
	}
	for _, k := range s.Keys() {
		if !k.HasField() && k.Status != schema.Deprecated {
			continue
		}
		for _, value := range values {
			settings, report := readValue(s, k.Path, value)
			for _, setting := range settings {
				if setting.Key.HasField() {
					setting.Key.Set(new(config.Config), setting.Data)
				}
			}
			isLeaf := k.HasField() && k.Kind != schema.Object
			isLabel := strings.HasPrefix(k.Path, "audit.sink.") && strings.Contains(value, "{") // as in sink "path" {}
			warned := strings.HasPrefix(k.Path, "connect.ca_config.") && len(report.Warnings) > 0
			if isLeaf && !isLabel && !warned && len(settings) == 0 && report.Err() == nil {
				t.Errorf("%s = %s is dropped without an error", k.Path, value)
			}
		}
	}
}

func TestMistypedSecretsAreNotPrinted(t *testing.T) {
	t.Parallel()
	s, secrets := newSchema(), 0
	for _, k := range s.Keys() {
		if !k.Secret || k.Kind != schema.String {
			continue
		}
		secrets++
		for _, value := range []string{`31337`, `["31337"]`, `{"x":"31337"}`} {
			_, report := readValue(s, k.Path, value)
			if got := fmt.Sprint(report.Problems, report.Warnings); strings.Contains(got, "31337") {
				t.Errorf("%s = %s: the report contains the secret: %s", k.Path, value, got)
			}
		}
	}
	if secrets == 0 {
		t.Error("the schema has no secret keys")
	}
}

func TestValuesAreConvertedWithoutLoss(t *testing.T) {
	t.Parallel()
	s := newSchema()
	for _, c := range []struct {
		rule, path, value string
		want              any // nil if the value is rejected
	}{
		{"a whole number can have an exponent", "ports.http", `8.5e3`, 8500},
		{"a fraction is dropped, as in Consul", "ports.http", `8500.5`, 8500},
		{"a huge number does not wrap around", "ports.http", `1e19`, nil},
		{"a duration needs a unit", "retry_interval", `"30"`, nil},
		{"a duration does not overflow", "retry_interval", `"9999999h"`, nil},
		{"a negative duration is zero", "retry_interval", `"-1s"`, time.Duration(0)},
		{"null does not empty a list", "http_config.allow_write_http_from", `[null]`, []string{""}},
		{"a list is not accepted in part", "retry_join", `["a",7]`, nil},
		{"nor is a map", "node_meta", `{"a":"b","c":7}`, nil},
	} {
		settings, report := readValue(s, c.path, c.value)
		var got any
		if len(settings) > 0 {
			got = settings[0].Data
		}
		if !cmp.Equal(got, c.want) || (report.Err() != nil) != (c.want == nil) {
			t.Errorf("%s: %s = %s: got %v, %v; want %v", c.rule, c.path, c.value, got, report.Err(), c.want)
		}
	}
}

// A reload builds a new configuration from values that the running one still uses.
func TestSetMergesWithoutChangingItsInputs(t *testing.T) {
	t.Parallel()
	k, first, second := newSchema().Key("node_meta"), map[string]string{"a": "1", "b": "1"}, map[string]string{"b": "2"}
	var c config.Config
	k.Set(&c, first)
	old := k.Get(&c)
	k.Set(&c, second)
	want := []any{
		map[string]string{"a": "1", "b": "2"},
		map[string]string{"a": "1", "b": "1"},
		map[string]string{"b": "2"},
	}
	if diff := cmp.Diff(want, []any{k.Get(&c), old, second}); diff != "" {
		t.Errorf("merged, previous and added map (-want +got):\n%s", diff)
	}
}
