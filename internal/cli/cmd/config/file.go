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

// source returns the name of a file in messages.
func source(path string) string {
	if path == "-" {
		return "standard input"
	}
	return path
}

// readEntry reads the entry in a file, or in standard input if path is "-".
func readEntry(f *cli.Factory, path string) (entry.Entry, error) {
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
	value, err := decode(path, data)
	if err != nil {
		return nil, err
	}
	e, err := entry.Decode(value)
	if err != nil {
		return nil, cli.Failf("%s: Failed to decode config entry input: %w%s", source(path), err, similarKinds(kindOf(value)))
	}
	return e, nil
}

// kindOf returns the kind that the content of a file gives, or "".
func kindOf(value any) string {
	object, _ := value.(map[string]any)
	for _, key := range []string{"kind", "Kind"} {
		if kind, ok := object[key].(string); ok {
			return kind
		}
	}
	return ""
}

// decode returns the content of a file as entry.Decode takes it. The format depends on the extension and, without a known
// one, on the content.
func decode(path string, data []byte) (any, error) {
	switch strings.ToLower(filepath.Ext(path)) {
	case ".yaml", ".yml":
		return decodeYAML(path, data)
	case ".hcl", ".json":
	default:
		// HCL with colons in its texts can be valid YAML, too, but then without a kind.
		if v, err := decodeYAML(path, data); err == nil {
			if object, ok := v.(map[string]any); ok && (object["Kind"] != nil || object["kind"] != nil) {
				return v, nil
			}
		}
	}
	var report configsource.Report
	file := configsource.File{Name: source(path), Format: "hcl", Data: data} // JSON is valid in this format
	v, ok := file.Parse(&report)
	if err := report.Err(); err != nil {
		return nil, configsource.WithoutFormatFlagHint(err)
	}
	if !ok {
		return nil, cli.Failf("%s is empty", source(path))
	}
	return plain(v)
}

// plain converts a value of a file.
func plain(v configsource.Value) (any, error) {
	switch data := v.Data.(type) {
	case configsource.Number:
		return json.Number(data), nil
	case []configsource.Value:
		list := make([]any, len(data))
		for i := range data {
			var err error
			if list[i], err = plain(data[i]); err != nil {
				return nil, err
			}
		}
		return list, nil
	case configsource.Object:
		object := make(map[string]any, len(data))
		for _, m := range data {
			if _, twice := object[m.Key]; twice {
				return nil, cli.Failf("%s: %s is given twice", m.KeyAt, m.Key)
			}
			var err error
			if object[m.Key], err = plain(m.Value); err != nil {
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
			return nil, cli.Failf("%s is empty", source(path))
		}
		return nil, cli.Failf("%s: not valid YAML: %w", source(path), err)
	}
	if err := d.Decode(&second); !errors.Is(err, io.EOF) {
		return nil, cli.Failf("%s contains several documents; write each entry to a file of its own", source(path))
	}
	v, err := plainYAML(v)
	if err != nil {
		return nil, cli.Failf("%s: %w", source(path), err)
	}
	return v, nil
}

// plainYAML converts keys that are not texts, and refuses dates, whose spelling is lost.
func plainYAML(v any) (any, error) {
	var err error
	switch v := v.(type) {
	case time.Time:
		return nil, fmt.Errorf("%s is a date: write it in quotes", v.Format(time.DateOnly))
	case []any:
		for i := range v {
			if v[i], err = plainYAML(v[i]); err != nil {
				return nil, err
			}
		}
	case map[string]any:
		for key := range v {
			if v[key], err = plainYAML(v[key]); err != nil {
				return nil, err
			}
		}
	case map[any]any:
		object := make(map[string]any, len(v))
		for key := range v {
			if object[fmt.Sprint(key)], err = plainYAML(v[key]); err != nil {
				return nil, err
			}
		}
		return object, nil
	}
	return v, nil
}
