package openapitest

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Sample is a request whose body has every described member.
type Sample struct {
	Method, Path string
	Body         []byte
}

// Samples returns a request for each JSON type of a request's body. Its members are null, or objects and lists of such.
func (d *Description) Samples() (all []Sample, err error) {
	for _, p := range d.paths {
		for _, method := range slices.Sorted(maps.Keys(p.item)) {
			operation, _ := p.item[method].(map[string]any)
			schema := inside(operation, "requestBody", "content", jsonType, "schema")
			if schema == nil {
				continue
			}
			for _, v := range d.values(schema, nil) {
				body, err := json.Marshal(v)
				if err != nil {
					return nil, fmt.Errorf("%s %s: %w", method, p.template, err)
				}
				all = append(all, Sample{strings.ToUpper(method), strings.NewReplacer("{", "", "}", "").Replace(p.template), body})
			}
		}
	}
	return all, nil
}

// inside returns a member of nested objects, or nil.
func inside(v any, names ...string) any {
	for _, name := range names {
		object, _ := v.(map[string]any)
		v = object[name]
	}
	return v
}

// values returns values with all members of a schema: several if it has alternatives. It does not repeat the types in which
// the value is.
func (d *Description) values(schema any, within []string) []any {
	s, _ := schema.(map[string]any)
	if ref, ok := s["$ref"].(string); ok {
		if slices.Contains(within, ref) {
			return []any{nil}
		}
		return d.values(inside(d.root, strings.Split(strings.TrimPrefix(ref, "#/"), "/")...), append(slices.Clone(within), ref))
	}
	if list, ok := s["oneOf"].([]any); ok {
		var all []any
		for _, one := range list {
			all = append(all, d.values(one, within)...)
		}
		return all
	}
	if constant, ok := s["const"]; ok {
		return []any{constant}
	}
	if items, ok := s["items"]; ok {
		return []any{d.values(items, within)}
	}
	properties, ok := s["properties"].(map[string]any)
	if !ok {
		return []any{nil}
	}
	object := map[string]any{}
	for name, p := range properties {
		object[name] = d.values(p, within)[0]
	}
	return []any{object}
}
