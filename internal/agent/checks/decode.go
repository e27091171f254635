package checks

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"
)

// Decode decodes a JSON object into the struct to which v points. It ignores case and underscores in keys, because the
// HTTP API uses CamelCase and configuration files snake_case. An unknown key is an error with the message of
// encoding/json. A field that is given in both spellings is also an error, because one of the values would be lost.
func Decode(data []byte, v any) error {
	// Decoders are nested, so a second attempt after an error would double the work at each level.
	if bytes.ContainsRune(data, '_') {
		var err error
		if data, err = normalizeJSONKeys(data, cachedFieldNames(reflect.TypeOf(v).Elem())); err != nil {
			return err
		}
	}
	d := json.NewDecoder(bytes.NewReader(data))
	d.DisallowUnknownFields()
	return d.Decode(v)
}

// normalizeJSONKeys returns a JSON object with its keys replaced by the struct's field names.
func normalizeJSONKeys(data []byte, fields map[string]string) ([]byte, error) {
	var members map[string]json.RawMessage
	if err := json.Unmarshal(data, &members); err != nil {
		return nil, err
	}
	renamed := make([]byte, 0, len(data))
	renamed = append(renamed, '{')
	var seen []string
	for _, name := range slices.Sorted(maps.Keys(members)) {
		field, ok := fields[foldFieldName(name)]
		switch {
		case !ok:
			return nil, fmt.Errorf("json: unknown field %q", name)
		case slices.Contains(seen, field):
			return nil, fmt.Errorf("json: field %q is set twice with different spellings", field)
		case len(seen) > 0:
			renamed = append(renamed, ',')
		}
		seen = append(seen, field)
		renamed = append(append(strconv.AppendQuote(renamed, field), ':'), members[name]...)
	}
	return append(renamed, '}'), nil
}

func foldFieldName(name string) string { return strings.ToLower(strings.ReplaceAll(name, "_", "")) }

// fieldNameCache caches the results of fieldNamesByFoldedName by type.
var fieldNameCache sync.Map

func cachedFieldNames(t reflect.Type) map[string]string {
	names, ok := fieldNameCache.Load(t)
	if !ok {
		names, _ = fieldNameCache.LoadOrStore(t, fieldNamesByFoldedName(t))
	}
	return names.(map[string]string)
}

func fieldNamesByFoldedName(t reflect.Type) map[string]string {
	names := map[string]string{}
	for _, f := range reflect.VisibleFields(t) {
		if f.IsExported() {
			names[foldFieldName(f.Name)] = f.Name
		}
	}
	return names
}
