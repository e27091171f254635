package hclfile

import (
	"bytes"
	"strings"
)

// File is one configuration file, already read.
type File struct {
	Name   string // name in messages
	Format string // "json", "hcl", or empty to use the extension of Name
	Data   []byte
	Found  bool // found in a directory, so it may not be a configuration file
}

// Parse returns the content of the file. It returns false if the file is empty, or if it has added a
// problem to out.
func (f File) Parse(out *Report) (Value, bool) {
	data := bytes.TrimPrefix(f.Data, []byte("\xef\xbb\xbf")) // byte order mark that some Windows editors write
	if len(bytes.TrimSpace(data)) == 0 {
		return Value{}, false
	}
	switch f.detectFormat() {
	case "json":
		return parseJSON(f.Name, data, out)
	case "hcl":
		// Consul's HCL parser also accepts JSON. No valid HCL begins with a brace.
		if bytes.TrimSpace(data)[0] == '{' {
			return parseJSON(f.Name, data, out)
		}
		return parseHCL(f.Name, data, out)
	}
	out.addFormatProblem(Origin{Source: f.Name}, "rename the file", "or pass -config-format json or hcl",
		"file %s has unknown extension; must be .hcl or .json, or config format must be set", f.Name)
	return Value{}, false
}

// detectFormat returns the format of the file, or an empty string if it is unknown.
func (f File) detectFormat() string {
	switch {
	case f.Format != "":
		return f.Format
	case strings.HasSuffix(f.Name, ".json"):
		return "json"
	case strings.HasSuffix(f.Name, ".hcl"):
		return "hcl"
	}
	return ""
}
