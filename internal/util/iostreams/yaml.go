package iostreams

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/ctl-sh/ctl/internal/util/lazyregexp"
)

// WriteYAML writes v as YAML, with the fields, names and order of its JSON. Text that a YAML parser
// would read as a number, a boolean or null is quoted.
func WriteYAML(w io.Writer, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return fmt.Errorf("encode output: %w", err)
	}
	dec := json.NewDecoder(bytes.NewReader(b))
	dec.UseNumber()
	node, err := jsonToYAMLNode(dec)
	if err != nil {
		return fmt.Errorf("encode output: %w", err)
	}
	enc := yaml.NewEncoder(w)
	enc.SetIndent(2)
	if err := enc.Encode(node); err != nil {
		return fmt.Errorf("encode output: %w", err)
	}
	return enc.Close()
}

// yaml11AmbiguousRegexp matches text that parsers of YAML 1.1 read as a boolean or, with colons, as a number. The
// library only quotes text that YAML 1.2 would misread.
var yaml11AmbiguousRegexp = lazyregexp.New(`^(?i:y|n|yes|no|on|off|[-+]?[0-9][0-9_]*(:[0-5]?[0-9])+(\.[0-9_]*)?)$`)

// jsonToYAMLNode converts the next JSON value to a YAML node. JSON is valid YAML, but the library's parser rejects some
// of it: escaped slashes and surrogates, keys over 1024 bytes, and control characters.
func jsonToYAMLNode(dec *json.Decoder) (*yaml.Node, error) {
	token, err := dec.Token()
	if err != nil {
		return nil, err
	}
	node := &yaml.Node{Kind: yaml.ScalarNode}
	switch t := token.(type) {
	case json.Delim:
		node.Kind = yaml.SequenceNode
		if t == '{' {
			node.Kind = yaml.MappingNode
		}
		for dec.More() {
			child, err := jsonToYAMLNode(dec) // keys are strings, which are nodes, too
			if err != nil {
				return nil, err
			}
			node.Content = append(node.Content, child)
		}
		_, err = dec.Token() // the closing bracket
	case string:
		node.SetString(t)
		// The library writes multi-line text as a block, but its parser rejects one that begins with a tab.
		if yaml11AmbiguousRegexp().MatchString(t) || strings.HasPrefix(strings.TrimLeft(t, "\n"), "\t") {
			node.Style = yaml.DoubleQuotedStyle
		}
	case nil:
		node.Value = "null"
	default: // numbers and booleans are the same in YAML
		node.Value = fmt.Sprint(t)
	}
	return node, err
}
