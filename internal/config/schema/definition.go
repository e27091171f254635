package schema

import (
	"encoding/json"

	"github.com/ctl-sh/ctl/internal/util/hclfile"
)

// Definition is a service or a check in the configuration. Its keys and the types of their values
// have been validated; the package that registers it validates their meaning and combination.
type Definition struct {
	// At is the place in the configuration.
	At hclfile.Origin
	// JSON is the definition as an object with the key names of files.
	JSON string
}

// MarshalJSON implements json.Marshaler.
func (d Definition) MarshalJSON() ([]byte, error) { return []byte(d.JSON), nil }

// define returns the definition for a checked value. Invalid values are included, because the
// configuration is refused in that case.
func define(k *Key, v hclfile.Value) Definition {
	b, err := json.Marshal(render(k, v))
	if err != nil {
		b = []byte("{}") // an invalid number, which the check has reported
	}
	return Definition{At: v.At, JSON: string(b)}
}

// render converts a value to a type that encoding/json supports. k is nil if any key is valid. A
// block of HCL is a list of one object, which is unwrapped if an object is expected.
func render(k *Key, v hclfile.Value) any {
	if k == nil && v.Blocks || k != nil && (k.Kind == Object || k.Kind == Free || k.Kind == StringMap) {
		v = single(v)
	}
	switch d := v.Data.(type) {
	case hclfile.Object:
		m := make(map[string]any, len(d))
		for _, e := range d {
			name := e.Key
			var child *Key
			if k != nil {
				name, child = k.nameOf(e.Key), k.child(e.Key)
			}
			delete(m, name) // the last one is used
			if e.Value.Data != nil {
				m[name] = render(child, e.Value)
			}
		}
		return m
	case []hclfile.Value:
		list := make([]any, len(d))
		for i, e := range d {
			list[i] = render(k, e)
		}
		return list
	case hclfile.Number:
		return json.Number(d)
	}
	return v.Data
}
