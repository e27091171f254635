package schema

import (
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
)

// DefaultValue returns the key's default, which must exist, as the type of its field. An invalid default is a
// programming error, and panics.
func (k *Key) DefaultValue() any {
	var out any
	var err error
	switch k.Kind {
	case Bool:
		out, err = strconv.ParseBool(k.Default)
	case Int:
		out, err = strconv.Atoi(k.Default)
	case Float:
		out, err = strconv.ParseFloat(k.Default, 64)
	case Duration:
		out, err = time.ParseDuration(k.Default)
	case String:
		out = k.Default
	default:
		err = fmt.Errorf("a %v has no default", k.Kind)
	}
	if err != nil {
		panic(fmt.Sprintf("config: default of %s: %v", k.Path, err))
	}
	return out
}

// Set sets the key's field in settings, a pointer to the struct type passed to New: it overwrites a scalar, appends to
// a list and merges a map. The key must have a field, and data must have its type.
func (k *Key) Set(settings, data any) {
	f := reflect.ValueOf(settings).Elem().FieldByIndex(k.field)
	switch d := data.(type) {
	case []string:
		if k.Kind == StringOrStrings {
			f.SetString(strings.Join(d, ","))
			return
		}
		f.Set(reflect.ValueOf(slices.Concat(f.Interface().([]string), d)))
	case []Definition:
		f.Set(reflect.ValueOf(slices.Concat(f.Interface().([]Definition), d)))
	case map[string]string:
		merged := maps.Clone(d)
		for key, old := range f.Interface().(map[string]string) {
			if _, newer := d[key]; !newer {
				merged[key] = old
			}
		}
		f.Set(reflect.ValueOf(merged))
	default:
		f.Set(reflect.ValueOf(data))
	}
}

// Get returns the key's field in settings, a pointer to the struct type passed to New.
func (k *Key) Get(settings any) any {
	return reflect.ValueOf(settings).Elem().FieldByIndex(k.field).Interface()
}

// Copy overwrites the key's field in to with its value in from. Both are pointers to the struct type passed to New.
func (k *Key) Copy(to, from any) {
	reflect.ValueOf(to).Elem().FieldByIndex(k.field).Set(reflect.ValueOf(k.Get(from)))
}
