package manifest

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
	"github.com/ctl-sh/ctl/internal/util/suggest"
)

// Problem is an error in a file.
type Problem struct {
	Position string // the position, such as web.yaml:12
	Message  string
}

// Problems is an error that lists all problems found, in file order.
type Problems []Problem

// Error implements error.
func (p Problems) Error() string {
	lines := make([]string, len(p))
	for i, one := range p {
		lines[i] = one.Position + ": " + one.Message
	}
	return strings.Join(lines, "\n")
}

// fileExtensions are the extensions of the files that are read from a directory.
var fileExtensions = []string{".yaml", ".yml", ".json", ".hcl"}

// ReadFiles reads the documents in the given files, and in all YAML, JSON and HCL files under the given directories.
// Files and directories whose names begin with a dot are ignored. The path "-" reads stdin.
//
// A file contains any number of documents: as YAML, separated by ---, or as concatenated JSON; a list of documents
// counts as its elements. A file that is given twice is read once. A config entry in Consul's format, which is
// all that an HCL file can contain, is converted to a document. Errors in documents are returned as Problems.
//
// An HCL file without a Kind is an error, unless it was found in a directory and skip, which may be nil, returns true.
func ReadFiles(paths []string, stdin io.Reader, skip func(file string, isACLPolicy bool) bool) ([]Document, error) {
	r := documentReader{seen: map[objectID]string{}}
	read := map[string]bool{}
	for _, path := range paths {
		if path == "-" {
			data, err := io.ReadAll(stdin)
			if err != nil {
				return nil, fmt.Errorf("read stdin: %w", err)
			}
			r.addDocumentsFromFile("stdin", data)
			continue
		}
		files, err := findManifestFiles(path)
		if err != nil {
			return nil, err
		}
		for _, file := range files {
			absolute, err := filepath.Abs(file)
			if err != nil {
				return nil, err
			}
			if read[absolute] { // a directory and a file in it were given
				continue
			}
			data, err := os.ReadFile(file)
			if err != nil {
				return nil, err
			}
			if skip != nil && file != path && isHCLWithoutKind(file, data) && skip(file, isACLPolicy(data)) {
				continue
			}
			read[absolute] = true
			r.addDocumentsFromFile(file, data)
		}
	}
	if len(r.problems) > 0 {
		return nil, failure.Wrap(failure.Invalid, r.problems)
	}
	return r.documents, nil
}

// findManifestFiles returns the manifest files under a directory, or path itself if it is a file.
func findManifestFiles(path string) ([]string, error) {
	if info, err := os.Stat(path); err != nil || !info.IsDir() {
		return []string{path}, err
	}
	var files []string
	// The separator makes WalkDir follow path itself if it is a symbolic link.
	root := filepath.Clean(path) + string(filepath.Separator)
	err := filepath.WalkDir(root, func(found string, entry fs.DirEntry, err error) error {
		hidden := found != root && strings.HasPrefix(entry.Name(), ".")
		switch {
		case err != nil:
			return err
		case entry.IsDir() && hidden:
			return filepath.SkipDir
		case entry.IsDir() || hidden:
		case slices.Contains(fileExtensions, strings.ToLower(filepath.Ext(found))):
			files = append(files, found)
		case entry.Type()&fs.ModeSymlink != 0:
			// Without its documents, the files would seem to describe fewer objects, and others would be deleted.
			if target, err := os.Stat(found); err == nil && target.IsDir() {
				return fmt.Errorf("%s is a symbolic link to a directory and is not followed; pass it as a separate path, or "+
					"prefix its name with a dot to ignore it", found)
			}
		}
		return nil
	})
	if err == nil && len(files) == 0 {
		err = fmt.Errorf("no .yaml, .yml, .json or .hcl files found in %s; to specify no objects, add an empty file", path)
	}
	return files, err
}

// documentReader collects the documents and problems of files.
type documentReader struct {
	documents []Document
	problems  Problems
	seen      map[objectID]string // positions of the documents
	name      string              // name of the current file
}

func (r *documentReader) addProblem(n *yaml.Node, format string, args ...any) {
	at := r.name
	if n != nil && n.Line > 0 {
		at = fmt.Sprintf("%s:%d", r.name, n.Line)
	}
	r.problems = append(r.problems, Problem{at, fmt.Sprintf(format, args...)})
}

func (r *documentReader) addDocumentsFromFile(name string, data []byte) {
	r.name = name
	if isHCL(name, data) {
		r.addEntryFromHCL(data)
		return
	}
	values, err := parseYAMLOrJSON(name, data)
	for _, v := range values {
		if v.Kind == yaml.SequenceNode {
			for _, element := range v.Content {
				r.parseAndAddDocument(element)
			}
			continue
		}
		r.parseAndAddDocument(v)
	}
	if err != nil {
		r.problems = append(r.problems, Problem{name, err.Error()})
	}
}

// parseYAMLOrJSON returns the values in a file as YAML nodes.
func parseYAMLOrJSON(name string, data []byte) ([]*yaml.Node, error) {
	data = bytes.TrimPrefix(data, []byte("\ufeff"))
	utf16 := bytes.HasPrefix(data, []byte("\xff\xfe")) || bytes.HasPrefix(data, []byte("\xfe\xff")) // UTF-16 is valid YAML
	if valid := validUTF8PrefixLen(data); valid < len(data) && !utf16 {
		line := bytes.Count(data[:valid], []byte("\n")) + 1
		return nil, fmt.Errorf("line %d: not valid UTF-8 (byte %#x); save the file as UTF-8, and put binary KV values in the Base64 field", line, data[valid])
	}
	extension := strings.ToLower(filepath.Ext(name))
	if first := bytes.TrimLeft(data, " \t\r\n"); extension != ".json" && (len(first) == 0 || first[0] != '{' && first[0] != '[') {
		return parseYAML(data)
	}
	values, err := parseJSONAsYAMLNodes(data)
	if err == nil || extension == ".json" {
		return values, err
	}
	// YAML flow collections also begin with a bracket.
	if inYAML, invalid := parseYAML(data); invalid == nil || extension == ".yaml" || extension == ".yml" {
		return inYAML, invalid
	}
	return values, err
}

// validUTF8PrefixLen returns the length of the valid UTF-8 at the beginning of data.
func validUTF8PrefixLen(data []byte) int {
	for i := 0; i < len(data); {
		r, n := utf8.DecodeRune(data[i:])
		if r == utf8.RuneError && n <= 1 {
			return i
		}
		i += n
	}
	return len(data)
}

// parseYAML returns the values in a file, without empty ones.
func parseYAML(data []byte) (values []*yaml.Node, err error) {
	d := yaml.NewDecoder(bytes.NewReader(data))
	var aliasBytes int
	for {
		var n yaml.Node
		if err := d.Decode(&n); errors.Is(err, io.EOF) {
			return values, nil
		} else if err != nil {
			return values, fmt.Errorf("not valid YAML: %s", strings.TrimPrefix(err.Error(), "yaml: "))
		}
		if err := checkExpansion(&n, 0, false, &aliasBytes); err != nil {
			return values, err
		}
		if v := n.Content[0]; v.ShortTag() != "!!null" {
			values = append(values, v)
		}
	}
}

// Limits of a YAML file after its aliases are expanded. Without them, a few aliases would exhaust memory.
const (
	maxYAMLDepth  = 100
	maxAliasBytes = 16 << 20
	bytesPerValue = 64 // the approximate size of a value without its text
)

// checkExpansion fails if n is too deep or too large when its aliases are expanded. It adds the size of the values that
// are reached through an alias to aliasBytes.
func checkExpansion(n *yaml.Node, depth int, inAlias bool, aliasBytes *int) error {
	if depth > maxYAMLDepth {
		return fmt.Errorf("line %d: values are nested more than %d levels deep, or an alias refers to itself", n.Line, maxYAMLDepth)
	}
	inAlias = inAlias || n.Kind == yaml.AliasNode
	if n = resolveAlias(n); inAlias {
		if *aliasBytes += bytesPerValue + len(n.Value); *aliasBytes > maxAliasBytes {
			return fmt.Errorf("line %d: YAML aliases expand to more than %d MiB of values", n.Line, maxAliasBytes>>20)
		}
	}
	for _, child := range n.Content {
		if err := checkExpansion(child, depth+1, inAlias, aliasBytes); err != nil {
			return err
		}
	}
	return nil
}

// parseJSONAsYAMLNodes returns the values in a file as YAML nodes with line numbers. The YAML parser cannot be used,
// because it rejects some valid JSON.
func parseJSONAsYAMLNodes(data []byte) (values []*yaml.Node, err error) {
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber()
	lines := lineCounter{data: data}
	for {
		v, err := decodeJSONNode(d, &lines, 0)
		if errors.Is(err, io.EOF) {
			return values, nil
		} else if err != nil {
			hint := ""
			if rest := bytes.TrimLeft(data[d.InputOffset():], " \t\r\n,"); len(rest) > 0 && (rest[0] == '/' || rest[0] == '#') {
				hint = "; JSON does not support comments, so rename the file to .yaml and start comments with #"
			}
			return values, fmt.Errorf("line %d: not valid JSON: %w%s", lines.lineAt(d.InputOffset()), err, hint)
		}
		values = append(values, v)
	}
}

// lineCounter converts increasing offsets to line numbers.
type lineCounter struct {
	data   []byte
	offset int64
	lines  int
}

func (c *lineCounter) lineAt(offset int64) int {
	c.lines += bytes.Count(c.data[c.offset:offset], []byte("\n"))
	c.offset = offset
	return c.lines + 1
}

// maxDepth limits the nesting depth of a JSON file, to prevent a stack overflow.
const maxDepth = 1000

func decodeJSONNode(d *json.Decoder, lines *lineCounter, depth int) (*yaml.Node, error) {
	if depth > maxDepth {
		return nil, fmt.Errorf("values are nested more than %d levels deep", maxDepth)
	}
	token, err := d.Token()
	if err != nil {
		return nil, err
	}
	n := &yaml.Node{Kind: yaml.ScalarNode, Line: lines.lineAt(d.InputOffset())}
	switch t := token.(type) {
	case json.Delim:
		n.Kind, n.Tag = yaml.SequenceNode, "!!seq"
		if t == '{' {
			n.Kind, n.Tag = yaml.MappingNode, "!!map"
		}
		for d.More() {
			child, err := decodeJSONNode(d, lines, depth+1) // keys are string nodes too
			if err != nil {
				return nil, noEOF(err)
			}
			n.Content = append(n.Content, child)
		}
		_, err = d.Token() // the closing bracket
		return n, noEOF(err)
	case string:
		n.Tag, n.Value = "!!str", t
	case json.Number:
		n.Tag, n.Value = "!!float", t.String()
		if !strings.ContainsAny(n.Value, ".eE") {
			n.Tag = "!!int"
		}
	case bool:
		n.Tag, n.Value = "!!bool", fmt.Sprint(t)
	default:
		n.Tag, n.Value = "!!null", "null"
	}
	return n, nil
}

// noEOF converts io.EOF, which is valid only between values, to io.ErrUnexpectedEOF.
func noEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

func (r *documentReader) parseAndAddDocument(n *yaml.Node) {
	n = resolveAlias(n)
	if n.Kind != yaml.MappingNode {
		r.addProblem(n, "expected a document with kind, name and spec")
		return
	}
	if isConsulEntry(n) {
		r.addConsulEntry(n)
		return
	}
	members := map[string]*yaml.Node{}
	var unknown []string
	var first *yaml.Node // first unknown field
	before := len(r.problems)
	for i := 0; i < len(n.Content); i += 2 {
		switch key := n.Content[i]; {
		case members[key.Value] != nil:
			r.addProblem(key, "%s is specified twice", key.Value)
		case slices.Contains([]string{"kind", "name", "spec", "$schema"}, key.Value):
			members[key.Value] = resolveAlias(n.Content[i+1])
		default:
			unknown, first = append(unknown, key.Value), cmp.Or(first, key)
		}
	}
	if len(unknown) > 0 {
		label := "field"
		if len(unknown) > 1 {
			label = "fields"
		}
		r.addProblem(first, "unknown %s %s: a document has only kind, name and spec, and the object's fields go under spec", label, strings.Join(unknown, ", "))
	}
	if len(r.problems) > before {
		return
	}
	d := Document{Position: fmt.Sprintf("%s:%d", r.name, n.Line)}
	var ok bool
	if d.Kind, ok = r.requiredString(n, members, "kind"); !ok {
		return
	}
	k := FindKind(d.Kind)
	if k == nil {
		names := KindNames()
		r.addProblem(members["kind"], "unknown kind %q%s", d.Kind, cmp.Or(suggest.Hint(d.Kind, names), "; valid kinds are "+strings.Join(names, ", ")))
		return
	}
	if d.Name, ok = r.requiredString(n, members, "name"); !ok {
		return
	}
	if d.Name == "" && d.Kind != KindPreparedQuery { // a catch-all template has no name
		r.addProblem(members["name"], "the %s name is empty", d.Kind)
		return
	}
	if !r.claimName(n, d) {
		return
	}
	spec := members["spec"]
	if spec == nil {
		spec = &yaml.Node{Kind: yaml.MappingNode, Tag: "!!map", Line: n.Line}
	}
	value := r.convertSpec(spec, k.Spec())
	if len(r.problems) > before {
		return
	}
	r.addDocument(n, d, value)
}

// claimName records the position of d, which starts at n. It returns false if another document has the same name.
func (r *documentReader) claimName(n *yaml.Node, d Document) bool {
	if at, duplicate := r.seen[documentID(d)]; duplicate {
		r.addProblem(n, "%s is already defined at %s", d.Title(), at)
		return false
	}
	r.seen[documentID(d)] = d.Position
	return true
}

// addDocument validates spec and adds d, which starts at n, with the spec's canonical form.
func (r *documentReader) addDocument(n *yaml.Node, d Document, spec any) {
	text, err := json.Marshal(spec)
	if err == nil {
		d.Spec, err = FindKind(d.Kind).Canonicalize(d.Name, text)
	}
	if err != nil {
		r.addProblem(n, "%s: %v", d.Title(), err)
		return
	}
	r.documents = append(r.documents, d)
}

// requiredString returns the kind or the name of a document.
func (r *documentReader) requiredString(n *yaml.Node, members map[string]*yaml.Node, key string) (string, bool) {
	value := members[key]
	switch {
	case value == nil:
		r.addProblem(n, "%s is missing; expected a document with kind, name and spec", key)
		return "", false
	case value.Kind != yaml.ScalarNode || value.ShortTag() == "!!null":
		r.addProblem(value, "%s must be a string", key)
		return "", false
	}
	return value.Value, true
}

// KindNames returns the names of all kinds.
func KindNames() []string {
	var names []string
	for _, k := range Kinds() {
		names = append(names, k.Kind())
	}
	return names
}

// WriteYAML writes a document in the form that ReadFiles reads. A line with --- separates it from the next one.
func WriteYAML(w io.Writer, d Document) error { return iostreams.WriteYAML(w, d) }
