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

// Problem is a mistake in a file.
type Problem struct {
	At   string // the position, such as web.yaml:12
	What string
}

// Problems is the error of files with mistakes. It contains all of them, in the order of the files.
type Problems []Problem

// Error implements error.
func (p Problems) Error() string {
	lines := make([]string, len(p))
	for i, one := range p {
		lines[i] = one.At + ": " + one.What
	}
	return strings.Join(lines, "\n")
}

// ReadFiles reads the documents of files, and of all files below directories whose names end in .yaml, .yml or .json.
// Files and directories whose names begin with a dot are ignored. The path "-" is the file stdin.
//
// A file contains any number of documents: as YAML, separated by ---, or as JSON, one after the other; a list of documents
// counts as its elements. A file that is given twice is read once. Mistakes in documents are returned as Problems.
func ReadFiles(paths []string, stdin io.Reader) ([]Document, error) {
	r := reader{seen: map[id]string{}}
	read := map[string]bool{}
	for _, path := range paths {
		if path == "-" {
			data, err := io.ReadAll(stdin)
			if err != nil {
				return nil, fmt.Errorf("read standard input: %w", err)
			}
			r.file("standard input", data)
			continue
		}
		files, err := filesBelow(path)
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
			read[absolute] = true
			data, err := os.ReadFile(file)
			if err != nil {
				return nil, err
			}
			r.file(file, data)
		}
	}
	if len(r.problems) > 0 {
		return nil, failure.Wrap(failure.Invalid, r.problems)
	}
	return r.documents, nil
}

// filesBelow returns the files with documents below a directory, or path itself if it is a file.
func filesBelow(path string) ([]string, error) {
	if info, err := os.Stat(path); err != nil || !info.IsDir() {
		return []string{path}, err
	}
	var files []string
	// The separator makes WalkDir follow path itself if it is a symbolic link.
	err := filepath.WalkDir(filepath.Clean(path)+string(filepath.Separator), func(found string, entry fs.DirEntry, err error) error {
		hidden := len(found) > len(path) && strings.HasPrefix(entry.Name(), ".")
		switch {
		case err != nil:
			return err
		case entry.IsDir() && hidden:
			return filepath.SkipDir
		case entry.IsDir() || hidden:
		case slices.Contains([]string{".yaml", ".yml", ".json"}, strings.ToLower(filepath.Ext(found))):
			files = append(files, found)
		case entry.Type()&fs.ModeSymlink != 0:
			// Without its documents, the files would seem to describe fewer objects, and others would be deleted.
			if target, err := os.Stat(found); err == nil && target.IsDir() {
				return fmt.Errorf("%s is a symbolic link to a directory, which is not followed: give it as a path of its own, or hide it with a name that begins with a dot", found)
			}
		}
		return nil
	})
	if err == nil && len(files) == 0 {
		err = fmt.Errorf("%s contains no file whose name ends in .yaml, .yml or .json; an empty file describes no objects", path)
	}
	return files, err
}

// reader collects the documents and mistakes of files.
type reader struct {
	documents []Document
	problems  Problems
	seen      map[id]string // positions of the documents
	name      string        // of the current file
	followed  int           // references in the current file
}

// maxFollowed limits how often the references of a file are followed. Without a limit, a few references to references fill
// the memory.
const maxFollowed = 100_000

func (r *reader) fail(n *yaml.Node, format string, args ...any) {
	at := r.name
	if n != nil && n.Line > 0 {
		at = fmt.Sprintf("%s:%d", r.name, n.Line)
	}
	r.problems = append(r.problems, Problem{at, fmt.Sprintf(format, args...)})
}

func (r *reader) file(name string, data []byte) {
	r.name, r.followed = name, 0
	values, err := parse(name, data)
	for _, v := range values {
		if v.Kind == yaml.SequenceNode {
			for _, element := range v.Content {
				r.document(element)
			}
			continue
		}
		r.document(v)
	}
	if err != nil {
		r.problems = append(r.problems, Problem{name, err.Error()})
	}
}

// parse returns the values in a file as nodes of YAML.
func parse(name string, data []byte) ([]*yaml.Node, error) {
	data = bytes.TrimPrefix(data, []byte("\ufeff"))
	utf16 := bytes.HasPrefix(data, []byte("\xff\xfe")) || bytes.HasPrefix(data, []byte("\xfe\xff")) // which is valid YAML
	if valid := validPrefix(data); valid < len(data) && !utf16 {
		line := bytes.Count(data[:valid], []byte("\n")) + 1
		return nil, fmt.Errorf("line %d: not valid UTF-8 (byte %#x): save the file as UTF-8; the value of a key that is not text belongs in Base64", line, data[valid])
	}
	extension := strings.ToLower(filepath.Ext(name))
	if first := bytes.TrimLeft(data, " \t\r\n"); extension != ".json" && (len(first) == 0 || first[0] != '{' && first[0] != '[') {
		return parseYAML(data)
	}
	values, err := parseJSON(data)
	if err == nil || extension == ".json" {
		return values, err
	}
	// Objects of YAML may begin with a bracket, too.
	if inYAML, invalid := parseYAML(data); invalid == nil || extension == ".yaml" || extension == ".yml" {
		return inYAML, invalid
	}
	return values, err
}

// validPrefix returns the length of the valid UTF-8 at the beginning of data.
func validPrefix(data []byte) int {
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
	for {
		var n yaml.Node
		if err := d.Decode(&n); errors.Is(err, io.EOF) {
			return values, nil
		} else if err != nil {
			return values, fmt.Errorf("not valid YAML: %s", strings.TrimPrefix(err.Error(), "yaml: "))
		}
		if v := n.Content[0]; v.ShortTag() != "!!null" {
			values = append(values, v)
		}
	}
}

// parseJSON returns the values in a file. They have the positions that the YAML parser, which refuses some JSON, would set.
func parseJSON(data []byte) (values []*yaml.Node, err error) {
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber()
	lines := lineCounter{data: data}
	for {
		v, err := jsonNode(d, &lines, 0)
		if errors.Is(err, io.EOF) {
			return values, nil
		} else if err != nil {
			hint := ""
			if rest := bytes.TrimLeft(data[d.InputOffset():], " \t\r\n,"); len(rest) > 0 && (rest[0] == '/' || rest[0] == '#') {
				hint = "; JSON has no comments, but YAML has: rename the file to .yaml and begin comments with #"
			}
			return values, fmt.Errorf("line %d: not valid JSON: %w%s", lines.at(d.InputOffset()), err, hint)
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

func (c *lineCounter) at(offset int64) int {
	c.lines += bytes.Count(c.data[c.offset:offset], []byte("\n"))
	c.offset = offset
	return c.lines + 1
}

// maxDepth limits how deep the values of a JSON file are nested, because the stack is limited, too.
const maxDepth = 1000

func jsonNode(d *json.Decoder, lines *lineCounter, depth int) (*yaml.Node, error) {
	if depth > maxDepth {
		return nil, fmt.Errorf("more than %d values are nested", maxDepth)
	}
	token, err := d.Token()
	if err != nil {
		return nil, err
	}
	n := &yaml.Node{Kind: yaml.ScalarNode, Line: lines.at(d.InputOffset())}
	switch t := token.(type) {
	case json.Delim:
		n.Kind, n.Tag = yaml.SequenceNode, "!!seq"
		if t == '{' {
			n.Kind, n.Tag = yaml.MappingNode, "!!map"
		}
		for d.More() {
			child, err := jsonNode(d, lines, depth+1) // keys are texts, which are nodes, too
			if err != nil {
				return nil, unexpectedEnd(err)
			}
			n.Content = append(n.Content, child)
		}
		_, err = d.Token() // the closing bracket
		return n, unexpectedEnd(err)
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

// unexpectedEnd replaces io.EOF, which is no error between two values.
func unexpectedEnd(err error) error {
	if errors.Is(err, io.EOF) {
		return io.ErrUnexpectedEOF
	}
	return err
}

// document adds one document.
func (r *reader) document(n *yaml.Node) {
	n = follow(n)
	if n.Kind != yaml.MappingNode {
		r.fail(n, "a document with kind, name and spec is required here")
		return
	}
	members := map[string]*yaml.Node{}
	var unknown []string
	var first *yaml.Node // unknown field
	before := len(r.problems)
	for i := 0; i < len(n.Content); i += 2 {
		switch key := n.Content[i]; {
		case members[key.Value] != nil:
			r.fail(key, "%s is given twice", key.Value)
		case slices.Contains([]string{"kind", "name", "spec", "$schema"}, key.Value):
			members[key.Value] = follow(n.Content[i+1])
		default:
			unknown, first = append(unknown, key.Value), cmp.Or(first, key)
		}
	}
	if len(unknown) > 0 {
		hint := ""
		if slices.Contains(unknown, "Kind") {
			hint = "; ctl config write takes a configuration entry in the form of Consul"
		}
		noun := "field"
		if len(unknown) > 1 {
			noun = "fields"
		}
		r.fail(first, "unknown %s %s: a document has only kind, name and spec; the fields of the object belong below spec%s", noun, strings.Join(unknown, ", "), hint)
	}
	if len(r.problems) > before {
		return
	}
	d := Document{At: fmt.Sprintf("%s:%d", r.name, n.Line)}
	var ok bool
	if d.Kind, ok = r.text(n, members, "kind"); !ok {
		return
	}
	k := Find(d.Kind)
	if k == nil {
		names := KindNames()
		r.fail(members["kind"], "unknown kind %q%s", d.Kind, cmp.Or(suggest.Hint(d.Kind, names), "; the kinds are "+strings.Join(names, ", ")))
		return
	}
	if d.Name, ok = r.text(n, members, "name"); !ok {
		return
	}
	if d.Name == "" && d.Kind != KindPreparedQuery { // a template for all names has none
		r.fail(members["name"], "the name of the %s is empty", d.Kind)
		return
	}
	if at, twice := r.seen[idOf(d)]; twice {
		r.fail(n, "%s is already defined at %s", d.Title(), at)
		return
	}
	r.seen[idOf(d)] = d.At
	spec := members["spec"]
	if spec == nil {
		spec = &yaml.Node{Kind: yaml.MappingNode, Tag: "!!map", Line: n.Line}
	}
	value := r.spec(spec, k.Spec())
	if len(r.problems) > before {
		return
	}
	text, err := json.Marshal(value)
	if err == nil {
		d.Spec, err = k.Check(d.Name, text)
	}
	if err != nil {
		r.fail(n, "%s: %v", d.Title(), err)
		return
	}
	r.documents = append(r.documents, d)
}

// text returns the kind or the name of a document.
func (r *reader) text(n *yaml.Node, members map[string]*yaml.Node, key string) (string, bool) {
	value := members[key]
	switch {
	case value == nil:
		r.fail(n, "%s is missing: a document has kind, name and spec", key)
		return "", false
	case value.Kind != yaml.ScalarNode || value.ShortTag() == "!!null":
		r.fail(value, "%s must be a text", key)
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
