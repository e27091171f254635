package manifest

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/state/acl/rules"
	"github.com/ctl-sh/ctl/internal/util/hclfile"
	"github.com/ctl-sh/ctl/internal/util/lazyregexp"
	"github.com/ctl-sh/ctl/internal/util/suggest"
)

// hclStartPattern matches a text that starts with an HCL assignment or block, after any comments.
var hclStartPattern = lazyregexp.New(`\A(?:[\s\x{feff}]|(?:#|//).*\n|/\*(?s:.*?)\*/)*"?\w+"?\s*[={]`)

// isHCL detects HCL from the file's extension or, failing that, from its content.
func isHCL(name string, data []byte) bool {
	extension := strings.ToLower(filepath.Ext(name))
	if slices.Contains(fileExtensions, extension) {
		return extension == ".hcl"
	}
	return hclStartPattern().Match(data)
}

// isHCLWithoutKind reports whether a file is valid HCL that has settings but no Kind.
func isHCLWithoutKind(name string, data []byte) bool {
	if !isHCL(name, data) {
		return false
	}
	value, ok := hclfile.File{Name: name, Format: "hcl", Data: data}.Parse(&hclfile.Report{})
	n := hclToYAMLNode(value)
	kind, _ := findMember(n, "kind")
	return ok && len(n.Content) > 0 && kind == nil
}

// isACLPolicy reports whether a file consists of valid ACL rules.
func isACLPolicy(data []byte) bool {
	found, err := rules.Parse(string(data))
	return err == nil && len(found) > 0
}

// addEntryFromHCL adds the config entry in the current file, if the file is not empty.
func (r *documentReader) addEntryFromHCL(data []byte) {
	var report hclfile.Report
	value, ok := hclfile.File{Name: r.name, Format: "hcl", Data: data}.Parse(&report)
	for _, p := range report.Problems {
		at := cmp.Or(p.Where.String(), r.name)
		p.Where, p.Option = hclfile.Origin{}, "" // there is no -config-format flag
		r.problems = append(r.problems, Problem{at, p.String()})
	}
	if n := hclToYAMLNode(value); ok && len(n.Content) > 0 {
		r.addConsulEntry(n)
	}
}

// hclToYAMLNode converts a value, keeping its line numbers.
func hclToYAMLNode(v hclfile.Value) *yaml.Node {
	n := &yaml.Node{Kind: yaml.ScalarNode, Tag: "!!null", Line: v.At.Line}
	switch data := v.Data.(type) {
	case string:
		n.Tag, n.Value = "!!str", data
	case hclfile.Number:
		n.Tag, n.Value = "!!float", string(data)
	case bool:
		n.Tag, n.Value = "!!bool", strconv.FormatBool(data)
	case []hclfile.Value:
		n.Kind, n.Tag = yaml.SequenceNode, "!!seq"
		for _, element := range data {
			n.Content = append(n.Content, hclToYAMLNode(element))
		}
	case hclfile.Object:
		n.Kind, n.Tag = yaml.MappingNode, "!!map"
		for _, m := range data {
			n.Content = append(n.Content, hclToYAMLNode(hclfile.Value{At: m.KeyAt, Data: m.Key}), hclToYAMLNode(m.Value))
		}
	}
	return n
}

// isConsulEntry reports whether an object is a config entry as `ctl config write` reads it: its fields are next to its
// kind instead of under spec.
func isConsulEntry(n *yaml.Node) bool {
	if _, spec := findMember(n, "spec"); spec != nil {
		return false
	}
	key, kind := findMember(n, "kind")
	if key == nil {
		return false
	}
	if key.Value == "Kind" {
		return true
	}
	_, schema := findMember(n, "$schema")
	_, name := findMember(n, "name")
	onlyKindAndName := name != nil && len(n.Content) == 4
	return slices.Contains(entry.Kinds(), kind.Value) && schema == nil && !onlyKindAndName
}

// addConsulEntry adds the document for a config entry in Consul's format.
func (r *documentReader) addConsulEntry(n *yaml.Node) {
	switch _, kind := findMember(n, "kind"); {
	case kind == nil:
		r.addProblem(n, "Kind is missing; an HCL file must contain a config entry")
		return
	case !slices.Contains(entry.Kinds(), kind.Value):
		hint := cmp.Or(suggest.Hint(kind.Value, entry.Kinds()), "; other objects require a document with kind, name and spec")
		r.addProblem(kind, "unknown config entry kind %q%s", kind.Value, hint)
		return
	}
	before := len(r.problems)
	value := r.convertUntyped(n, "")
	if len(r.problems) > before {
		return
	}
	e, err := entry.Decode(value)
	if unknown, ok := errors.AsType[*entry.UnknownKeyError](err); ok {
		r.addProblem(findKeyAtPath(n, unknown.Path), "%v%s", unknown, suggest.Hint(unknown.Key(), unknown.Known))
		return
	}
	if err == nil {
		err = entry.NormalizeAndValidate(e) // sets the name of entries that have a fixed one
	}
	if err != nil {
		r.addProblem(n, "invalid config entry: %s", strings.Join(strings.Fields(err.Error()), " "))
		return
	}
	d := Document{Position: fmt.Sprintf("%s:%d", r.name, n.Line)}
	d.Kind, d.Name = e.Key()
	if r.claimName(n, d) {
		r.addDocument(n, d, encodeCanonical(e))
	}
}

// findMember returns the key and value of an object's field, ignoring case and underscores, or nil.
func findMember(n *yaml.Node, field string) (key, value *yaml.Node) {
	for i := 0; n.Kind == yaml.MappingNode && i < len(n.Content); i += 2 {
		if normalizeFieldName(n.Content[i].Value) == normalizeFieldName(field) {
			return n.Content[i], resolveAlias(n.Content[i+1])
		}
	}
	return nil, nil
}

// findKeyAtPath returns the key at a path such as Splits[0].Weight or Subsets[v1].Filter, or the closest enclosing one.
func findKeyAtPath(n *yaml.Node, path string) *yaml.Node {
	found := n
	for _, step := range strings.FieldsFunc(path, func(r rune) bool { return strings.ContainsRune(".[]", r) }) {
		candidates := []*yaml.Node{n}
		if n.Kind == yaml.SequenceNode {
			if i, err := strconv.Atoi(step); err == nil && i >= 0 && i < len(n.Content) {
				n = resolveAlias(n.Content[i])
				continue
			}
			candidates = n.Content // HCL blocks
		}
		for _, object := range candidates {
			if key, value := findMember(object, step); key != nil {
				found, n = key, value
				break
			}
		}
	}
	return found
}
