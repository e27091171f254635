package dashboard

import (
	"maps"
	"reflect"
	"strings"

	"github.com/ctl-sh/ctl/internal/tui/object"
	"github.com/ctl-sh/ctl/internal/tui/pages"
	"github.com/ctl-sh/ctl/internal/tui/ui"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
)

// settingsSchema returns the JSON Schema (draft 2020-12) of dashboard.json, for completion and validation in editors.
// It is generated from the settings type, with each field's doc tag as its description. Further constraints come from
// schemaConstraints.
//
// It is stricter than the parser in two respects: names are case-sensitive, and legacy aliases are not listed.
func settingsSchema() map[string]any {
	s := schemaForType(reflect.TypeFor[settings](), "", schemaConstraints())
	s["$schema"] = "https://json-schema.org/draft/2020-12/schema"
	s["title"] = "ctl dashboard settings (dashboard.json)"
	return s
}

// schemaConstraints returns the constraints beyond a field's type, keyed by field path. In a path, * stands for any
// name or index.
func schemaConstraints() map[string]map[string]any {
	var actions []string
	for _, b := range pages.DefaultKeys().Bindings() {
		actions = append(actions, string(b.Action))
	}
	return map[string]map[string]any{
		"theme":     {"enum": append([]string{""}, ui.ThemeNames()...)},
		"keys":      {"propertyNames": map[string]any{"enum": actions}},
		"filters":   {"propertyNames": map[string]any{"pattern": "^[^ @]+$"}},
		"filters/*": {"pattern": `\S`},

		"columns":           {"propertyNames": map[string]any{"enum": pages.ListNames()}},
		"columns/*/*":       {"required": []string{"title"}},
		"columns/*/*/width": {"minimum": 0, "maximum": 500},
		"commands":          {"propertyNames": map[string]any{"pattern": "^[^ :]+$"}},
		"commands/*":        {"required": []string{"key", "run"}},
		"commands/*/key":    {"pattern": `\S`},
		"commands/*/on/*":   {"enum": object.Kinds()},
		"commands/*/run":    {"minItems": 1},
		"commands/*/output": {"enum": []string{"", "page", "terminal"}},
	}
}

// schemaForType returns the schema of the field at path, which has type t.
func schemaForType(t reflect.Type, path string, constraints map[string]map[string]any) map[string]any {
	s := map[string]any{}
	switch t.Kind() {
	case reflect.Struct:
		properties := map[string]any{}
		for f := range jsonFields(t) {
			name := f.Tag.Get("json")
			p := schemaForType(f.Type, joinSchemaPath(path, name), constraints)
			p["description"] = f.Tag.Get("doc")
			properties[name] = p
		}
		s["type"], s["properties"], s["additionalProperties"] = "object", properties, false
	case reflect.Map:
		s["type"], s["additionalProperties"] = "object", schemaForType(t.Elem(), joinSchemaPath(path, "*"), constraints)
	case reflect.Slice:
		s["type"], s["items"] = "array", schemaForType(t.Elem(), joinSchemaPath(path, "*"), constraints)
	case reflect.Bool:
		s["type"] = "boolean"
	case reflect.Int:
		s["type"] = "integer"
	default:
		s["type"] = "string"
	}
	maps.Copy(s, constraints[path])
	return s
}

func joinSchemaPath(path, name string) string {
	if path == "" {
		return name
	}
	return path + "/" + name
}

// jsonFields yields the struct fields that have a JSON name.
func jsonFields(t reflect.Type) func(yield func(reflect.StructField) bool) {
	return func(yield func(reflect.StructField) bool) {
		for f := range t.Fields() {
			if f.Tag.Get("json") != "" && !yield(f) {
				return
			}
		}
	}
}

// formatSettingNames lists the file's top-level fields for error messages.
func formatSettingNames() string {
	var names []string
	for f := range jsonFields(reflect.TypeFor[settings]()) {
		names = append(names, f.Tag.Get("json"))
	}
	last := len(names) - 1
	return strings.Join(names[:last], ", ") + " and " + names[last]
}

func (o *options) writeSchema() error {
	return iostreams.WriteJSON(o.f.Streams.Out, settingsSchema(), "  ")
}
