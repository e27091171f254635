package schema

import (
	"encoding/json"
	"strings"

	"github.com/ctl-sh/ctl/internal/util/hclfile"
)

// Definition is a service or a check in the configuration. Its keys and the types of their values
// have been validated; the package that registers it validates their meaning and combination.
type Definition struct {
	// At is the definition's source location.
	At hclfile.Origin
	// JSON is the definition as an object, with the key names used in files.
	JSON string
}

// MarshalJSON implements json.Marshaler.
func (d Definition) MarshalJSON() ([]byte, error) { return []byte(d.JSON), nil }

// newDefinition returns the definition for a checked value. Invalid values are included, because the configuration is
// rejected in that case.
func newDefinition(k *Key, v hclfile.Value) Definition {
	b, err := json.Marshal(toJSONValue(k, v))
	if err != nil {
		b = []byte("{}") // an invalid number, which the check has reported
	}
	return Definition{At: v.At, JSON: string(b)}
}

// toJSONValue converts a value to a type that encoding/json supports. k is nil if any key is valid. An HCL block is a
// list of one object, which is unwrapped if an object is expected.
func toJSONValue(k *Key, v hclfile.Value) any {
	if k == nil && v.Blocks || k != nil && (k.Kind == Object || k.Kind == FreeForm || k.Kind == StringMap) {
		v = unwrapSingleton(v)
	}
	switch d := v.Data.(type) {
	case hclfile.Object:
		m := make(map[string]any, len(d))
		for _, e := range d {
			name := e.Key
			var child *Key
			if k != nil {
				name, child = k.canonicalMemberName(e.Key), k.findChild(e.Key)
			}
			delete(m, name) // the last one is used
			if e.Value.Data != nil {
				m[name] = toJSONValue(child, e.Value)
			}
		}
		return m
	case []hclfile.Value:
		list := make([]any, len(d))
		for i, e := range d {
			list[i] = toJSONValue(k, e)
		}
		return list
	case hclfile.Number:
		return json.Number(d)
	case string:
		if k != nil && k.Kind == Duration && strings.HasPrefix(d, "-") {
			return "0s" // as the check's warning says
		}
	}
	return v.Data
}
