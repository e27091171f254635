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
// encoding/json. If a field is given in both spellings, the one without underscores is used unless its value is empty.
func Decode(data []byte, v any) error {
	// Decoders are nested, so a second attempt after an error would double the work at each level.
	if bytes.ContainsRune(data, '_') && bytes.HasPrefix(bytes.TrimSpace(data), []byte("{")) {
		var err error
		if data, err = normalizeJSONKeys(data, cachedFieldNames(reflect.TypeOf(v).Elem())); err != nil {
			return err
		}
	}
	d := json.NewDecoder(bytes.NewReader(data))
	d.DisallowUnknownFields()
	return d.Decode(v)
}

// emptyValues are the JSON values that a field's other spelling overrides.
var emptyValues = []string{"", "null", "false", "0", `""`, `"0s"`, "[]", "{}"}

// normalizeJSONKeys returns a JSON object with its keys replaced by the struct's field names, each of them once.
func normalizeJSONKeys(data []byte, fields map[string]string) ([]byte, error) {
	d := json.NewDecoder(bytes.NewReader(data))
	if _, err := d.Token(); err != nil {
		return nil, err
	}
	camel, snake := map[string]json.RawMessage{}, map[string]json.RawMessage{}
	for d.More() {
		key, err := d.Token()
		if err != nil {
			return nil, err
		}
		name, _ := key.(string)
		field, ok := fields[foldFieldName(name)]
		if !ok {
			return nil, fmt.Errorf("json: unknown field %q", name)
		}
		var value json.RawMessage
		if err := d.Decode(&value); err != nil {
			return nil, err
		}
		if strings.Contains(name, "_") {
			snake[field] = value
		} else {
			camel[field] = value
		}
	}
	for field, value := range snake {
		if slices.Contains(emptyValues, string(camel[field])) {
			camel[field] = value
		}
	}
	renamed := append(make([]byte, 0, len(data)), '{')
	for n, field := range slices.Sorted(maps.Keys(camel)) {
		if n > 0 {
			renamed = append(renamed, ',')
		}
		renamed = append(append(strconv.AppendQuote(renamed, field), ':'), camel[field]...)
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
