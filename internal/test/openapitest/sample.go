package openapitest

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Sample is a request whose body has every property in the spec.
type Sample struct {
	Method, Path string
	Body         []byte
}

// SampleRequests returns a request for each JSON request body type. Its properties are null, or objects and arrays of
// nulls.
func (d *Spec) SampleRequests() (all []Sample, err error) {
	for _, p := range d.paths {
		for _, method := range slices.Sorted(maps.Keys(p.item)) {
			operation, _ := p.item[method].(map[string]any)
			schema := lookupNested(operation, "requestBody", "content", jsonType, "schema")
			if schema == nil {
				continue
			}
			for _, v := range d.sampleValues(schema, nil) {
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

// lookupNested returns the value at a path in nested objects, or nil.
func lookupNested(v any, names ...string) any {
	for _, name := range names {
		object, _ := v.(map[string]any)
		v = object[name]
	}
	return v
}

// sampleValues returns a value with all properties of a schema, one per alternative. It does not expand the types in
// ancestors again.
func (d *Spec) sampleValues(schema any, ancestors []string) []any {
	s, _ := schema.(map[string]any)
	if ref, ok := s["$ref"].(string); ok {
		if slices.Contains(ancestors, ref) {
			return []any{nil}
		}
		return d.sampleValues(d.resolveRef(ref), append(slices.Clone(ancestors), ref))
	}
	if list, ok := s["oneOf"].([]any); ok {
		var all []any
		for _, one := range list {
			all = append(all, d.sampleValues(one, ancestors)...)
		}
		return all
	}
	if constant, ok := s["const"]; ok {
		return []any{constant}
	}
	if items, ok := s["items"]; ok {
		return []any{d.sampleValues(items, ancestors)}
	}
	properties, ok := s["properties"].(map[string]any)
	if !ok {
		return []any{nil}
	}
	object := map[string]any{}
	for name, p := range properties {
		object[name] = d.sampleValues(p, ancestors)[0]
	}
	return []any{object}
}
