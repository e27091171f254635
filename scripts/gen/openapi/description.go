package main

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
)

// description is the content of api.txt.
type description struct {
	sections []*section
	// wildcards maps path parameter names to their descriptions.
	wildcards map[string]string
	// names contains the names of Go types in the document, and shapes the types that describe the JSON of other types
	// and fields.
	names, shapes map[string]string
	// comments contains the descriptions of types that replace the comments in the code, by their names in the
	// document.
	comments map[string]string
}

// section is a group of operations.
type section struct {
	name, doc  string
	operations []*operation
}

// operation is a route, or one of several forms of a route.
type operation struct {
	line int // in the file, for errors
	// method and pattern are those of the route, and path is the path in the document.
	method, pattern, path string
	name, summary, doc    string
	blocks, indexed       bool
	parameters            []parameter
	body                  string // type of the request's body; "" for none
	optional              bool   // the body may be missing
	responses             []response
}

// parameter is a parameter in the query of a request.
type parameter struct {
	name, typ, doc string
	required       bool
}

// response is an operation's response. bodies lists the types that its body can have.
type response struct {
	status, doc string
	bodies      []string
}

// readDescription reads api.txt.
func readDescription(file string) (*description, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("read the operations: %w", err)
	}
	d := &description{wildcards: map[string]string{}, names: map[string]string{}, shapes: map[string]string{}, comments: map[string]string{}}
	read := d.parseOperationLine
	for i, line := range strings.Split(string(text), "\n") {
		switch {
		case line == "" || strings.HasPrefix(line, "#"):
		case line == "== types":
			read = d.parseTypeNameLine
		case line == "== JSON":
			read = d.parseShapeLine
		case strings.HasPrefix(line, "== "):
			name, doc, _ := strings.Cut(line[len("== "):], ": ")
			d.sections = append(d.sections, &section{name: name, doc: doc})
		default:
			if err := read(i+1, line); err != nil {
				return nil, fmt.Errorf("%s:%d: %w", file, i+1, err)
			}
		}
	}
	return d, nil
}

// parseTypeNameLine reads a line of the section types: NAME = TYPE, and perhaps ": DESCRIPTION".
func (d *description) parseTypeNameLine(_ int, line string) error {
	name, goType, ok := strings.Cut(line, " = ")
	goType, doc, _ := strings.Cut(goType, ": ")
	if !ok || d.names[goType] != "" {
		return fmt.Errorf("%q must have the form NAME = TYPE, and each type can be named only once", line)
	}
	d.names[goType] = name
	if doc != "" {
		d.comments[name] = doc
	}
	return nil
}

// parseShapeLine reads a line of the section JSON: TYPE = TYPE or TYPE.FIELD = TYPE.
func (d *description) parseShapeLine(_ int, line string) error {
	name, shape, ok := strings.Cut(line, " = ")
	if !ok || d.shapes[name] != "" {
		return fmt.Errorf("%q must have the form TYPE = TYPE, and each left-hand side can appear only once", line)
	}
	d.shapes[name] = shape
	return nil
}

// parseOperationLine reads a line of a section with operations.
func (d *description) parseOperationLine(number int, line string) error {
	if name, doc, ok := strings.Cut(line, "} "); ok && strings.HasPrefix(line, "{") {
		d.wildcards[name[1:]] = doc
		return nil
	}
	if len(d.sections) == 0 {
		return errors.New(`an operation must follow a section: a line "== NAME: DESCRIPTION"`)
	}
	s := d.sections[len(d.sections)-1]
	if !strings.HasPrefix(line, "  ") {
		words := strings.SplitN(line, " ", 4)
		if len(words) != 4 {
			return errors.New("an operation must have the form METHOD PATTERN NAME SUMMARY")
		}
		path := strings.ReplaceAll(words[1], "...}", "}")
		s.operations = append(s.operations, &operation{line: number, method: words[0], pattern: words[1], path: path, name: words[2], summary: words[3]})
		return nil
	}
	if len(s.operations) == 0 {
		return errors.New("a property must follow an operation")
	}
	return s.operations[len(s.operations)-1].parsePropertyLine(strings.TrimPrefix(line, "  "))
}

// parsePropertyLine reads a line about the operation.
func (o *operation) parsePropertyLine(line string) error {
	first, rest, _ := strings.Cut(line, " ")
	switch {
	case line == "blocks":
		o.blocks, o.indexed = true, true
	case line == "indexed":
		o.indexed = true
	case first == "path":
		o.path = rest
	case first == "-":
		o.doc = rest
	case first == ">":
		o.body, o.optional = strings.CutSuffix(rest, "?")
	case first == "<":
		o.responses = append(o.responses, response{status: "200", doc: "Success.", bodies: strings.Split(rest, " | ")})
	case strings.HasPrefix(first, "?"):
		typ, doc, _ := strings.Cut(rest, " ")
		typ, required := strings.CutSuffix(typ, "!")
		if parameterTypes[typ] == nil || doc == "" {
			return fmt.Errorf("%q must have the form ?NAME TYPE DESCRIPTION, where TYPE is a known parameter type", line)
		}
		o.parameters = append(o.parameters, parameter{name: first[1:], typ: typ, doc: doc, required: required})
	case len(first) == 3 && "300" <= first && first < "600":
		parts := strings.Split(rest, " | ")
		o.responses = append(o.responses, response{status: first, doc: parts[0], bodies: parts[1:]})
	default:
		return fmt.Errorf("unknown operation property %q", line)
	}
	return nil
}

// parameterTypes contains the schemas of the types of parameters.
var parameterTypes = map[string]object{
	"flag":     {{"type", "boolean"}},
	"bool":     {{"type", "boolean"}},
	"string":   {{"type", "string"}},
	"strings":  {{"type", "array"}, {"items", object{{"type", "string"}}}},
	"int":      {{"type", "integer"}},
	"uint64":   {{"type", "integer"}, {"format", "uint64"}, {"minimum", 0}},
	"number":   {{"type", "number"}},
	"duration": {{"type", "string"}, {"examples", []string{"10s"}}},
}

// readPermissions returns the ACL permissions, such as "key:read", that each route requires according to the given
// file. A route that needs none has an empty list.
func readPermissions(file string) (map[string][]string, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("read permissions: %w", err)
	}
	permissions := map[string][]string{}
	for line := range strings.Lines(string(text)) {
		columns := strings.Split(line, "|")
		if strings.HasPrefix(line, "#") || len(columns) < 4 {
			continue
		}
		request := append(strings.Fields(columns[0]), "", "")
		path, _, _ := strings.Cut(request[1], "?")
		route := request[0] + " " + cmp.Or(strings.TrimSpace(columns[1]), path)
		list := permissions[route]
		for word := range strings.FieldsSeq(columns[2]) {
			resource, access, ok := strings.Cut(word, ":")
			if permission := strings.TrimSuffix(resource, "_prefix") + ":" + access; ok && !slices.Contains(list, permission) {
				list = append(list, permission)
			}
		}
		permissions[route] = list
	}
	return permissions, nil
}
