package config

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/cli"
	configsource "github.com/ctl-sh/ctl/internal/util/hclfile"
	"go.yaml.in/yaml/v3"
)

// inputDisplayName returns how messages refer to the input at path.
func inputDisplayName(path string) string {
	if path == "-" {
		return "standard input"
	}
	return path
}

// readEntryFile reads the entry in a file, or in standard input if path is "-".
func readEntryFile(f *cli.Factory, path string) (entry.Entry, error) {
	var data []byte
	var err error
	if path == "-" {
		data, err = f.ReadData(path)
	} else {
		data, err = os.ReadFile(path)
	}
	if err != nil {
		return nil, cli.Failf("Failed to load data: %w", err)
	}
	value, err := decodeEntryFile(path, data)
	if err != nil {
		return nil, err
	}
	e, err := entry.Decode(value)
	if err != nil {
		return nil, cli.Failf("%s: Failed to decode config entry input: %w%s", inputDisplayName(path), err, kindSuggestion(entryKind(value)))
	}
	return e, nil
}

// entryKind returns the kind field of a decoded file, or "".
func entryKind(value any) string {
	object, _ := value.(map[string]any)
	for _, key := range []string{"kind", "Kind"} {
		if kind, ok := object[key].(string); ok {
			return kind
		}
	}
	return ""
}

// decodeEntryFile parses a file into the form that entry.Decode takes. It detects the format from the extension or,
// failing that, from the content.
func decodeEntryFile(path string, data []byte) (any, error) {
	switch strings.ToLower(filepath.Ext(path)) {
	case ".yaml", ".yml":
		return decodeYAML(path, data)
	case ".hcl", ".json":
	default:
		// HCL with colons in its strings can also be valid YAML, but then it has no kind.
		if v, err := decodeYAML(path, data); err == nil {
			if object, ok := v.(map[string]any); ok && (object["Kind"] != nil || object["kind"] != nil) {
				return v, nil
			}
		}
	}
	var report configsource.Report
	file := configsource.File{Name: inputDisplayName(path), Format: "hcl", Data: data} // JSON is valid in this format
	v, ok := file.Parse(&report)
	if err := report.Err(); err != nil {
		return nil, configsource.WithoutFormatFlagHint(err)
	}
	if !ok {
		return nil, cli.Failf("%s is empty", inputDisplayName(path))
	}
	return toPlainValue(v)
}

// toPlainValue converts a parsed value to maps, slices and scalars.
func toPlainValue(v configsource.Value) (any, error) {
	switch data := v.Data.(type) {
	case configsource.Number:
		return json.Number(data), nil
	case []configsource.Value:
		list := make([]any, len(data))
		for i := range data {
			var err error
			if list[i], err = toPlainValue(data[i]); err != nil {
				return nil, err
			}
		}
		return list, nil
	case configsource.Object:
		object := make(map[string]any, len(data))
		for _, m := range data {
			if _, duplicate := object[m.Key]; duplicate {
				return nil, cli.Failf("%s: %s is set more than once", m.KeyAt, m.Key)
			}
			var err error
			if object[m.Key], err = toPlainValue(m.Value); err != nil {
				return nil, err
			}
		}
		return object, nil
	default:
		return data, nil
	}
}

func decodeYAML(path string, data []byte) (any, error) {
	d := yaml.NewDecoder(bytes.NewReader(data))
	var v, second any
	if err := d.Decode(&v); err != nil {
		if errors.Is(err, io.EOF) {
			return nil, cli.Failf("%s is empty", inputDisplayName(path))
		}
		return nil, cli.Failf("%s: invalid YAML: %w", inputDisplayName(path), err)
	}
	if err := d.Decode(&second); !errors.Is(err, io.EOF) {
		return nil, cli.Failf("%s contains multiple documents; put each entry in its own file", inputDisplayName(path))
	}
	v, err := normalizeYAML(v)
	if err != nil {
		return nil, cli.Failf("%s: %w", inputDisplayName(path), err)
	}
	return v, nil
}

// normalizeYAML converts non-string keys to strings and rejects dates, whose original text is lost.
func normalizeYAML(v any) (any, error) {
	var err error
	switch v := v.(type) {
	case time.Time:
		return nil, fmt.Errorf("%s is parsed as a date; put it in quotes", v.Format(time.DateOnly))
	case []any:
		for i := range v {
			if v[i], err = normalizeYAML(v[i]); err != nil {
				return nil, err
			}
		}
	case map[string]any:
		for key := range v {
			if v[key], err = normalizeYAML(v[key]); err != nil {
				return nil, err
			}
		}
	case map[any]any:
		object := make(map[string]any, len(v))
		for key := range v {
			if object[fmt.Sprint(key)], err = normalizeYAML(v[key]); err != nil {
				return nil, err
			}
		}
		return object, nil
	}
	return v, nil
}
