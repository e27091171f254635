// Command manifest generates the JSON Schema for manifests, for use in editors. The descriptions are the field
// comments. It is run by go generate in internal/cli/manifest.
package main

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/cli/manifest"
)

func main() {
	if err := run(); err != nil {
		fmt.Fprintln(os.Stderr, "gen:", err)
		os.Exit(1)
	}
}

func run() error {
	g := generator{comments: map[string]string{}, definitions: object{}}
	for _, dir := range []string{".", "../../api", "../../api/entry"} {
		if err := g.readComments(dir); err != nil {
			return err
		}
	}
	text, err := json.MarshalIndent(g.documentSchema(), "", " ")
	if err != nil {
		return err
	}
	return os.WriteFile("schema.json", append(text, '\n'), 0o644)
}

type object = map[string]any

type generator struct {
	comments    map[string]string // by PACKAGE.TYPE or PACKAGE.TYPE.FIELD
	definitions object            // the schemas of types
}

// readComments reads the comments of the types in a package.
func (g *generator) readComments(dir string) error {
	files, err := filepath.Glob(filepath.Join(dir, "*.go"))
	if err != nil {
		return err
	}
	for _, name := range files {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments)
		if err != nil {
			return err
		}
		for _, d := range file.Decls {
			types, ok := d.(*ast.GenDecl)
			if !ok {
				continue
			}
			for _, s := range types.Specs {
				if t, ok := s.(*ast.TypeSpec); ok {
					g.addTypeComments(file.Name.Name+"."+t.Name.Name, types.Doc.Text()+t.Doc.Text(), t.Type)
				}
			}
		}
	}
	return nil
}

func (g *generator) addTypeComments(name, doc string, typ ast.Expr) {
	g.comments[name] = strings.Join(strings.Fields(doc), " ")
	s, ok := typ.(*ast.StructType)
	if !ok {
		return
	}
	for _, f := range s.Fields.List {
		for _, n := range f.Names {
			g.comments[name+"."+n.Name] = strings.Join(strings.Fields(f.Doc.Text()), " ")
		}
	}
}

// documentSchema returns the schema of a document.
func (g *generator) documentSchema() object {
	var names []string
	var specs []any
	for _, k := range manifest.Kinds() {
		names = append(names, k.Kind())
		t, fields := manifest.SpecFields(k.Spec())
		g.definitions[t.String()] = g.structSchema(t, fields)
		specs = append(specs, object{
			"if":   object{"properties": object{"kind": object{"const": k.Kind()}}},
			"then": object{"properties": object{"spec": schemaRef(t)}},
		})
	}
	return object{
		"$schema":              "http://json-schema.org/draft-07/schema#",
		"title":                "ctl apply manifest",
		"type":                 "object",
		"required":             []string{"kind", "name"},
		"additionalProperties": false,
		"properties": object{
			"$schema": object{"type": "string"},
			"kind":    object{"enum": names, "description": "Object kind."},
			"name":    object{"type": scalar, "description": "Object name."},
			"spec":    object{"type": "object", "description": "Object fields, which depend on the kind."},
		},
		"allOf":       specs,
		"definitions": g.definitions,
	}
}

func schemaRef(t reflect.Type) object { return object{"$ref": "#/definitions/" + t.String()} }

// scalar is the JSON type of string fields. They keep the spelling of numbers, which need not be quoted.
var scalar = []string{"string", "number", "boolean"}

func (g *generator) structSchema(t reflect.Type, fields []manifest.Field) object {
	members := object{}
	for _, f := range fields {
		if f.Computed {
			continue
		}
		s := g.typeSchema(f.Type)
		owner := t
		for _, i := range f.Index[:len(f.Index)-1] { // the field may belong to an embedded type
			owner = owner.Field(i).Type
		}
		if text := g.comments[owner.String()+"."+f.Name]; text != "" {
			if s["$ref"] != nil { // whose siblings have no effect
				s = object{"allOf": []any{s}}
			}
			s["description"] = text
		}
		members[f.Name] = s
	}
	return object{"type": "object", "additionalProperties": false, "description": g.comments[t.String()], "properties": members}
}

func (g *generator) typeSchema(t reflect.Type) object {
	switch t {
	case reflect.TypeFor[manifest.Duration](), reflect.TypeFor[entry.Duration](), reflect.TypeFor[entry.Nanoseconds]():
		return object{"type": "string", "examples": []string{"10s"}}
	case reflect.TypeFor[time.Time](), reflect.TypeFor[[]byte]():
		return object{"type": "string"}
	}
	switch t.Kind() {
	case reflect.Pointer:
		return g.typeSchema(t.Elem())
	case reflect.Struct:
		if g.definitions[t.String()] == nil {
			g.definitions[t.String()] = object{} // it may contain itself
			g.definitions[t.String()] = g.structSchema(t, manifest.FieldsOf(t))
		}
		return schemaRef(t)
	case reflect.Map:
		return object{"type": "object", "additionalProperties": g.typeSchema(t.Elem())}
	case reflect.Slice:
		return object{"type": "array", "items": g.typeSchema(t.Elem())}
	case reflect.String:
		return object{"type": scalar}
	case reflect.Bool:
		return object{"type": "boolean"}
	case reflect.Float32, reflect.Float64:
		return object{"type": "number"}
	case reflect.Interface:
		return object{}
	default:
		return object{"type": "integer"}
	}
}
