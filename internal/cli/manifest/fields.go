package manifest

import (
	"encoding/json"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
)

// Field is a field of a spec or of an object in it.
type Field struct {
	reflect.StructField
	// Alias is another spelling that agents accept, or "".
	Alias string
	// Computed is true if agents return the field and ignore it in requests. Documents do not contain it.
	Computed bool
}

// FieldsOf returns the fields of t in order, including those of embedded types. The "entry" tag is interpreted as in
// package entry.
func FieldsOf(t reflect.Type) []Field {
	var fields []Field
	for _, f := range reflect.VisibleFields(t) {
		alias := f.Tag.Get("entry")
		if f.Anonymous || !f.IsExported() {
			continue
		}
		if alias == "computed" {
			fields = append(fields, Field{StructField: f, Computed: true})
		} else {
			fields = append(fields, Field{StructField: f, Alias: alias})
		}
	}
	return fields
}

// SpecFields returns the type of a spec and its fields. The kind and the name of a configuration entry are not part of
// it.
func SpecFields(spec any) (reflect.Type, []Field) {
	t := reflect.TypeOf(spec)
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	fields := FieldsOf(t)
	if _, ok := spec.(entry.Entry); ok {
		fields = slices.DeleteFunc(fields, func(f Field) bool { return f.Name == "Kind" || f.Name == "Name" })
	}
	return t, fields
}

// encodeCanonical returns the canonical form of a spec, which is a struct or a pointer to one: its fields in their
// order, without those that have their zero value.
func encodeCanonical(spec any) json.RawMessage {
	_, fields := SpecFields(spec)
	return appendJSONObject(nil, reflect.Indirect(reflect.ValueOf(spec)), fields)
}

func appendJSONObject(dst []byte, v reflect.Value, fields []Field) []byte {
	dst = append(dst, '{')
	start := len(dst)
	for _, f := range fields {
		value := v.FieldByIndex(f.Index)
		if f.Computed || isEmptyField(value) {
			continue
		}
		if len(dst) > start {
			dst = append(dst, ',')
		}
		dst = append(appendJSONScalar(dst, f.Name), ':')
		dst = appendCanonicalJSON(dst, value)
	}
	return append(dst, '}')
}

// isEmptyField reports whether a field is omitted from its object. A pointer to a zero value is not: it differs from
// nil.
func isEmptyField(v reflect.Value) bool {
	switch v.Kind() {
	case reflect.Map, reflect.Slice:
		return v.Len() == 0
	case reflect.Struct:
		if v.Type() == reflect.TypeFor[time.Time]() {
			return v.IsZero()
		}
		return !slices.ContainsFunc(FieldsOf(v.Type()), func(f Field) bool { return !f.Computed && !isEmptyField(v.FieldByIndex(f.Index)) })
	default:
		return v.IsZero()
	}
}

func appendCanonicalJSON(dst []byte, v reflect.Value) []byte {
	switch value := v.Interface().(type) {
	case entry.Duration:
		return appendJSONScalar(dst, time.Duration(value).String())
	case entry.Nanoseconds:
		return appendJSONScalar(dst, time.Duration(value).String())
	case Duration:
		return appendJSONScalar(dst, time.Duration(value).String())
	case time.Time, []byte:
		return appendJSONScalar(dst, value)
	}
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		if v.IsNil() {
			return append(dst, "null"...)
		}
		return appendCanonicalJSON(dst, v.Elem())
	case reflect.Struct:
		return appendJSONObject(dst, v, FieldsOf(v.Type()))
	case reflect.Map:
		dst = append(dst, '{')
		keys := map[string]reflect.Value{}
		for _, key := range v.MapKeys() {
			keys[key.String()] = v.MapIndex(key)
		}
		for i, key := range slices.Sorted(maps.Keys(keys)) {
			if i > 0 {
				dst = append(dst, ',')
			}
			dst = append(appendJSONScalar(dst, key), ':')
			dst = appendCanonicalJSON(dst, keys[key])
		}
		return append(dst, '}')
	case reflect.Slice:
		dst = append(dst, '[')
		for i := range v.Len() {
			if i > 0 {
				dst = append(dst, ',')
			}
			dst = appendCanonicalJSON(dst, v.Index(i))
		}
		return append(dst, ']')
	default:
		return appendJSONScalar(dst, v.Interface())
	}
}

// appendJSONScalar appends a string, number, bool, time or byte slice.
func appendJSONScalar(dst []byte, value any) []byte {
	text, err := iostreams.MarshalJSON(value, "", "")
	if err != nil { // an infinite number, which Kind.Canonicalize rejects
		return append(dst, "null"...)
	}
	return append(dst, text...)
}

// normalizeFieldName returns a field name in the form in which agents compare it.
func normalizeFieldName(name string) string {
	return strings.ToLower(strings.ReplaceAll(name, "_", ""))
}
