package main

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"go/ast"
	"go/importer"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
)

// packageIndex finds types, including unexported ones, in the binary's packages.
type packageIndex struct {
	fset     *token.FileSet
	listed   map[string]*listedPackage // by path
	byName   map[string][]string
	importer types.Importer
	checked  map[string]*types.Package
	comments map[string]map[string]string // by path: the comments of types and of TYPE.FIELD
}

// listedPackage is a package as go list describes it.
type listedPackage struct {
	ImportPath, Name, Dir, Export string
	GoFiles                       []string
	Standard                      bool
	Module                        *struct{ Main bool }
}

// loadPackageIndex lists the packages on which root depends.
func loadPackageIndex(root string) (*packageIndex, error) {
	list := exec.Command("go", "list", "-export", "-deps", "-json=ImportPath,Name,Dir,Export,GoFiles,Standard,Module", root)
	list.Stderr = os.Stderr
	out, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("go list: %w", err)
	}
	t := &packageIndex{
		fset: token.NewFileSet(), listed: map[string]*listedPackage{}, byName: map[string][]string{},
		checked: map[string]*types.Package{}, comments: map[string]map[string]string{},
	}
	for d := json.NewDecoder(bytes.NewReader(out)); ; {
		p := &listedPackage{}
		if err := d.Decode(p); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return nil, fmt.Errorf("go list: %w", err)
		}
		t.listed[p.ImportPath] = p
		if p.Module != nil && p.Module.Main {
			t.byName[p.Name] = append(t.byName[p.Name], p.ImportPath)
		}
	}
	t.importer = importer.ForCompiler(t.fset, "gc", func(path string) (io.ReadCloser, error) {
		p := t.listed[path]
		if p == nil || p.Export == "" {
			return nil, fmt.Errorf("package %s was not built", path)
		}
		return os.Open(p.Export)
	})
	return t, nil
}

// lookupType returns the type with a name such as "catalog.Node".
func (t *packageIndex) lookupType(name string) (types.Type, error) {
	pkg, typ, _ := strings.Cut(name, ".")
	paths := t.byName[pkg]
	if len(paths) != 1 {
		return nil, fmt.Errorf("%s: found %d packages named %q, expected 1", name, len(paths), pkg)
	}
	p, err := t.typeCheckPackage(paths[0])
	if err != nil {
		return nil, err
	}
	object, ok := p.Scope().Lookup(typ).(*types.TypeName)
	if !ok {
		return nil, fmt.Errorf("package %s has no type %s", paths[0], typ)
	}
	return object.Type(), nil
}

// typeCheckPackage determines the types of a package from its source, because the compiler's data lacks unexported
// ones.
func (t *packageIndex) typeCheckPackage(path string) (*types.Package, error) {
	if p := t.checked[path]; p != nil {
		return p, nil
	}
	files, err := t.parsePackage(path, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	config := types.Config{Importer: t.importer, IgnoreFuncBodies: true}
	p, err := config.Check(path, t.fset, files, nil)
	if err != nil {
		return nil, fmt.Errorf("check %s: %w", path, err)
	}
	t.checked[path] = p
	return p, nil
}

func (t *packageIndex) parsePackage(path string, mode parser.Mode) (files []*ast.File, err error) {
	p := t.listed[path]
	for _, name := range p.GoFiles {
		f, err := parser.ParseFile(t.fset, filepath.Join(p.Dir, name), nil, mode)
		if err != nil {
			return nil, err
		}
		files = append(files, f)
	}
	return files, nil
}

// docComment returns the comment of a type, or of one of its fields if field is set.
func (t *packageIndex) docComment(typeName *types.TypeName, field string) (string, error) {
	if typeName.Pkg() == nil || t.listed[typeName.Pkg().Path()] == nil || t.listed[typeName.Pkg().Path()].Standard {
		return "", nil
	}
	path := typeName.Pkg().Path()
	if t.comments[path] == nil {
		files, err := t.parsePackage(path, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			return "", err
		}
		t.comments[path] = map[string]string{}
		for _, f := range files {
			ast.Inspect(f, func(n ast.Node) bool {
				g, ok := n.(*ast.GenDecl)
				if !ok || g.Tok != token.TYPE {
					return !ok
				}
				for _, s := range g.Specs {
					spec := s.(*ast.TypeSpec)
					doc := spec.Doc
					if doc == nil && len(g.Specs) == 1 {
						doc = g.Doc
					}
					t.comments[path][spec.Name.Name] = firstParagraph(doc)
					collectFieldComments(t.comments[path], spec.Name.Name, spec.Type)
				}
				return false
			})
		}
	}
	if field != "" {
		field = "." + field
	}
	return t.comments[path][typeName.Name()+field], nil
}

// collectFieldComments adds the comments of the fields of a type, and of those in nested structs.
func collectFieldComments(into map[string]string, owner string, typ ast.Expr) {
	if p, ok := typ.(*ast.StarExpr); ok {
		typ = p.X
	}
	s, ok := typ.(*ast.StructType)
	if !ok {
		return
	}
	for _, f := range s.Fields.List {
		doc := firstParagraph(f.Doc)
		if doc == "" {
			doc = firstParagraph(f.Comment)
		}
		for _, name := range f.Names {
			into[owner+"."+name.Name] = doc
			collectFieldComments(into, owner+"."+name.Name, f.Type)
		}
	}
}

// firstParagraph returns a comment's first paragraph as one line, with nil replaced by null.
func firstParagraph(c *ast.CommentGroup) string {
	paragraph, _, _ := strings.Cut(c.Text(), "\n\n")
	return strings.ReplaceAll(strings.Join(strings.Fields(paragraph), " "), " nil", " null")
}
