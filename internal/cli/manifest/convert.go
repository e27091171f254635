package manifest

import (
	"encoding/base64"
	"encoding/json"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/util/suggest"
)

// resolveAlias returns the node that a YAML alias refers to, or n itself.
func resolveAlias(n *yaml.Node) *yaml.Node {
	for n.Kind == yaml.AliasNode {
		n = n.Alias
	}
	return n
}

// convertSpec converts a document's spec to the JSON that Kind.Canonicalize takes, and reports unknown fields.
func (r *documentReader) convertSpec(n *yaml.Node, prototype any) any {
	t, fields := SpecFields(prototype)
	return r.convertStruct(n, "", t, fields)
}

// convertValue converts the YAML node at path to a value of type t. Scalars converted to strings keep their spelling,
// so a version such as 1.10 needs no quotes.
func (r *documentReader) convertValue(n *yaml.Node, path string, t reflect.Type) any {
	if n = resolveAlias(n); n.ShortTag() == "!!null" {
		return nil
	}
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	switch t {
	case reflect.TypeFor[Duration](), reflect.TypeFor[entry.Duration](), reflect.TypeFor[entry.Nanoseconds]():
		if _, err := time.ParseDuration(n.Value); n.Kind != yaml.ScalarNode || err != nil {
			r.addProblem(n, "%s must be a duration such as 5s", path)
		}
		return n.Value
	case reflect.TypeFor[time.Time]():
		return r.convertScalar(n, path, reflect.TypeFor[string]())
	case reflect.TypeFor[[]byte]():
		if _, err := base64.StdEncoding.DecodeString(n.Value); n.Kind != yaml.ScalarNode || err != nil {
			r.addProblem(n, "%s must be base64-encoded", path)
		}
		return n.Value
	}
	switch t.Kind() {
	case reflect.Interface:
		return r.convertUntyped(n, path)
	case reflect.Struct:
		return r.convertStruct(n, path, t, FieldsOf(t))
	case reflect.Map:
		return r.convertMap(n, path, t.Elem())
	case reflect.Slice:
		return r.convertList(n, path, t.Elem())
	default:
		return r.convertScalar(n, path, t)
	}
}

// convertStruct converts an object with known fields.
func (r *documentReader) convertStruct(n *yaml.Node, path string, t reflect.Type, fields []Field) any {
	object := map[string]any{}
	r.forEachMappingEntry(n, fieldPathOrSpec(path), func(key, value *yaml.Node) {
		i := slices.IndexFunc(fields, func(f Field) bool {
			return normalizeFieldName(key.Value) == normalizeFieldName(f.Name) || normalizeFieldName(key.Value) == f.Alias
		})
		switch {
		case i < 0:
			names := make([]string, len(fields))
			for i, f := range fields {
				names[i] = f.Name
			}
			hint := suggest.Hint(key.Value, names)
			if hint == "" {
				hint = "; valid fields are " + strings.Join(names, ", ")
			}
			r.addProblem(key, "%s: unknown field %s%s", fieldPathOrSpec(path), key.Value, hint)
		case fields[i].Computed:
		default:
			name := fields[i].Name
			if _, duplicate := object[name]; duplicate {
				r.addProblem(key, "%s is specified twice", joinPath(path, name))
			}
			if v := r.convertValue(value, joinPath(path, name), t.FieldByIndex(fields[i].Index).Type); v != nil {
				object[name] = v
			}
		}
	})
	return object
}

// forEachMappingEntry calls fn for each member of an object, including those merged with the key <<. The object's own
// members take precedence.
func (r *documentReader) forEachMappingEntry(n *yaml.Node, path string, fn func(key, value *yaml.Node)) {
	if n = resolveAlias(n); n.Kind != yaml.MappingNode {
		r.addProblem(n, "%s must be an object", path)
		return
	}
	own := map[string]bool{}
	for i := 0; i < len(n.Content); i += 2 {
		if key := resolveAlias(n.Content[i]); key.ShortTag() != "!!merge" {
			own[key.Value] = true
			fn(key, n.Content[i+1])
		}
	}
	for i := 0; i < len(n.Content); i += 2 {
		if resolveAlias(n.Content[i]).ShortTag() != "!!merge" {
			continue
		}
		merged := []*yaml.Node{resolveAlias(n.Content[i+1])}
		if merged[0].Kind == yaml.SequenceNode {
			merged = merged[0].Content
		}
		for _, m := range merged {
			r.forEachMappingEntry(m, path, func(key, value *yaml.Node) {
				if !own[key.Value] {
					own[key.Value] = true
					fn(key, value)
				}
			})
		}
	}
}

func (r *documentReader) convertMap(n *yaml.Node, path string, element reflect.Type) any {
	object := map[string]any{}
	r.forEachMappingEntry(n, path, func(key, value *yaml.Node) {
		if _, duplicate := object[key.Value]; duplicate {
			r.addProblem(key, "%s is specified twice", joinPath(path, key.Value))
		}
		object[key.Value] = r.convertValue(value, joinPath(path, key.Value), element)
	})
	return object
}

func (r *documentReader) convertList(n *yaml.Node, path string, element reflect.Type) any {
	if n.Kind != yaml.SequenceNode {
		r.addProblem(n, "%s must be a list", path)
		return nil
	}
	list := make([]any, len(n.Content))
	for i, e := range n.Content {
		list[i] = r.convertValue(e, path+"["+strconv.Itoa(i)+"]", element)
	}
	return list
}

// convertUntyped converts a value whose type is determined by the file.
func (r *documentReader) convertUntyped(n *yaml.Node, path string) any {
	switch tag := n.ShortTag(); {
	case n.Kind == yaml.MappingNode:
		return r.convertMap(n, path, reflect.TypeFor[any]())
	case n.Kind == yaml.SequenceNode:
		return r.convertList(n, path, reflect.TypeFor[any]())
	case tag == "!!bool":
		return r.convertScalar(n, path, reflect.TypeFor[bool]())
	case tag == "!!int" || tag == "!!float":
		return r.convertScalar(n, path, reflect.TypeFor[float64]())
	default:
		return r.convertScalar(n, path, reflect.TypeFor[string]())
	}
}

// convertScalar converts a string, number or bool.
func (r *documentReader) convertScalar(n *yaml.Node, path string, t reflect.Type) any {
	tag := n.ShortTag()
	switch {
	case n.Kind != yaml.ScalarNode:
		r.addProblem(n, "%s must be a single value, not a list or an object", path)
	case t.Kind() == reflect.String && tag == "!!binary":
		text, err := base64.StdEncoding.DecodeString(n.Value)
		if err == nil && utf8.Valid(text) {
			return string(text)
		}
		r.addProblem(n, "%s must be text; for binary KV values, use the Base64 field and omit the !!binary tag", path)
	case t.Kind() == reflect.String:
		return n.Value
	case t.Kind() == reflect.Bool:
		if b, err := strconv.ParseBool(strings.ToLower(n.Value)); err == nil && tag == "!!bool" {
			return b
		}
		r.addProblem(n, "%s must be true or false", path)
	default:
		number, ok := parseYAMLNumber(n.Value)
		if !ok || tag != "!!int" && tag != "!!float" {
			r.addProblem(n, "%s must be a number", path)
			return nil
		}
		if t.Kind() == reflect.Float64 || t.Kind() == reflect.Float32 {
			return number
		}
		if whole, ok := toInteger(number, t); ok {
			return whole
		}
		minHint := ""
		if reflect.Zero(t).CanUint() {
			minHint = " (0 or greater)"
		}
		r.addProblem(n, "%s must be an integer%s, not %s", path, minHint, n.Value)
	}
	return nil
}

// toInteger converts a number, which may be written as 1e3, to the integer type t. It returns false if the number does
// not fit.
func toInteger(number json.Number, t reflect.Type) (json.Number, bool) {
	text := number.String()
	if f, err := number.Float64(); err == nil && strings.ContainsAny(text, ".eE") && f == math.Trunc(f) {
		text = strconv.FormatFloat(f, 'f', 0, 64)
	}
	var err error
	if reflect.Zero(t).CanUint() {
		_, err = strconv.ParseUint(text, 10, t.Bits())
	} else {
		_, err = strconv.ParseInt(text, 10, t.Bits())
	}
	return json.Number(text), err == nil
}

// parseYAMLNumber converts a YAML number, such as 0x10, 1_000 or 1.5, to a JSON number.
func parseYAMLNumber(text string) (json.Number, bool) {
	text = strings.TrimPrefix(text, "+")
	if n, err := strconv.ParseInt(text, 0, 64); err == nil {
		return json.Number(strconv.FormatInt(n, 10)), true
	}
	if n, err := strconv.ParseUint(text, 0, 64); err == nil {
		return json.Number(strconv.FormatUint(n, 10)), true
	}
	if json.Valid([]byte(text)) {
		return json.Number(text), true
	}
	f, err := strconv.ParseFloat(strings.ReplaceAll(text, "_", ""), 64)
	return json.Number(strconv.FormatFloat(f, 'g', -1, 64)), err == nil && !math.IsInf(f, 0) && !math.IsNaN(f)
}

func joinPath(path, key string) string {
	if path == "" {
		return key
	}
	return path + "." + key
}

// fieldPathOrSpec returns the name of an object in messages.
func fieldPathOrSpec(path string) string {
	if path == "" {
		return "spec"
	}
	return path
}
