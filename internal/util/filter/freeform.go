package filter

import (
	"bytes"
	"encoding"
	"encoding/json"
	"fmt"
	"reflect"
)

// isFreeForm reports whether values of type t are evaluated by their JSON, because their Go type says nothing about it.
func isFreeForm(t reflect.Type) bool {
	switch t.Kind() {
	case reflect.Interface:
		return true
	case reflect.Slice:
		return t.Elem().Kind() == reflect.Uint8 // json.RawMessage, or bytes in base64
	case reflect.Int64: // a duration
		return t.Implements(reflect.TypeFor[json.Marshaler]()) || t.Implements(reflect.TypeFor[encoding.TextMarshaler]())
	case reflect.Struct: // a time
		return t.Implements(reflect.TypeFor[encoding.TextMarshaler]())
	default:
		return false
	}
}

// compileFreeForm returns the predicate for a path into the JSON of a value. Every path and operator is valid. Numbers
// and booleans are compared as text, and an operator that does not apply to a value treats it as missing.
func (p selectorPath) compileFreeForm(path []string) predicate {
	orAbsent := func(t reflect.Type) predicate {
		if match, err := p.leaf(t); err == nil {
			return match
		}
		return func(reflect.Value) bool { return p.absent }
	}
	text := orAbsent(reflect.TypeFor[string]())
	list := orAbsent(reflect.TypeFor[[]string]())
	object := orAbsent(reflect.TypeFor[map[string]any]())
	var match func(v any, rest []string) bool
	match = func(v any, rest []string) bool {
		switch v := v.(type) {
		case nil:
			return p.absent
		case map[string]any:
			if len(rest) == 0 {
				return object(reflect.ValueOf(v))
			}
			return match(v[rest[0]], rest[1:])
		case []any:
			var texts []string
			for _, element := range v {
				if len(rest) == 0 {
					texts = append(texts, fmt.Sprint(element))
				} else if match(element, rest) {
					return true
				}
			}
			return len(rest) == 0 && list(reflect.ValueOf(texts))
		default:
			if len(rest) > 0 {
				return p.absent
			}
			return text(reflect.ValueOf(fmt.Sprint(v)))
		}
	}
	return func(v reflect.Value) bool { return match(toGenericJSON(v.Interface()), path) }
}

// toGenericJSON returns the JSON of v as maps, slices and scalars; nil if it has none.
func toGenericJSON(v any) (generic any) {
	text, err := json.Marshal(v)
	if err != nil {
		return nil
	}
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	_ = d.Decode(&generic) // cannot fail after Marshal
	return generic
}
