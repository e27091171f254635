package main

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"reflect"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/api/entry"
)

// schema describes a JSON value. Requests and responses with the same Go type share it: members that are always present
// in responses need not be in requests.
type schema struct {
	basic   object // of a value that is no object, list or reference
	ref     string // name of a component
	items   *schema
	values  *schema // of all members of a map
	object  bool
	members []property
	anyOf   []*schema
	kinds   [][2]string // instead of anyOf: the values of Kind with the names of their components
	null    bool        // responses can contain null instead
}

// property is a member of an object.
type property struct {
	name, doc string
	*schema
	always bool // responses always contain it
	needed bool // also in requests
}

// component is a schema with a name.
type component struct {
	goType string
	doc    string
	*schema
	// uses contains the names of the components that it refers to.
	uses []string
	// inRequest and received are set if requests or responses contain it.
	inRequest, inResponse bool
}

// typeSet converts Go types to schemas.
type typeSet struct {
	*packageIndex
	*description
	components map[string]*component
	// uses collects the names of the components that the schemas refer to.
	uses *[]string
}

func newTypes(t *packageIndex, d *description) *typeSet {
	return &typeSet{packageIndex: t, description: d, components: map[string]*component{}, uses: new([]string)}
}

// schemaForTypeExpr returns the schema of a type in Go's syntax.
func (s *typeSet) schemaForTypeExpr(text string) (*schema, error) {
	t, err := s.parseType(text)
	if err != nil {
		return nil, fmt.Errorf("type %q: %w", text, err)
	}
	return s.schemaForType(t, "")
}

// durationText is the type of a duration that is encoded as a string.
var durationText = types.NewNamed(types.NewTypeName(token.NoPos, nil, "duration", nil), types.Typ[types.String], nil)

func (s *typeSet) parseType(text string) (types.Type, error) {
	e, err := parser.ParseExpr(text)
	if err != nil {
		return nil, err
	}
	return s.resolveTypeExpr(e)
}

// resolveTypeExpr returns the type that an expression denotes. Packages are referred to by name.
func (s *typeSet) resolveTypeExpr(e ast.Expr) (types.Type, error) {
	switch e := e.(type) {
	case *ast.Ident:
		if e.Name == "duration" {
			return durationText, nil
		}
		if o, ok := types.Universe.Lookup(e.Name).(*types.TypeName); ok {
			return o.Type(), nil
		}
	case *ast.SelectorExpr:
		if pkg, ok := e.X.(*ast.Ident); ok {
			if pkg.Name == "time" {
				p, err := s.importer.Import("time")
				if err != nil {
					return nil, err
				}
				return p.Scope().Lookup(e.Sel.Name).Type(), nil
			}
			return s.lookupType(pkg.Name + "." + e.Sel.Name)
		}
	case *ast.StarExpr:
		t, err := s.resolveTypeExpr(e.X)
		return types.NewPointer(t), err
	case *ast.ArrayType:
		t, err := s.resolveTypeExpr(e.Elt)
		return types.NewSlice(t), err
	case *ast.MapType:
		t, err := s.resolveTypeExpr(e.Value)
		return types.NewMap(types.Typ[types.String], t), err
	case *ast.StructType:
		var fields []*types.Var
		for _, f := range e.Fields.List {
			t, err := s.resolveTypeExpr(f.Type)
			if err != nil {
				return nil, err
			}
			for _, name := range f.Names {
				fields = append(fields, types.NewField(token.NoPos, nil, name.Name, t, false))
			}
			if len(f.Names) == 0 {
				fields = append(fields, types.NewField(token.NoPos, nil, t.(*types.Named).Obj().Name(), t, true))
			}
		}
		return types.NewStruct(fields, nil), nil
	}
	return nil, fmt.Errorf("%s is not a type", types.ExprString(e))
}

// schemaForType returns the schema of a type. owner is the name of the field, such as "catalog.Node.Meta", or "".
func (s *typeSet) schemaForType(t types.Type, owner string) (*schema, error) {
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		return s.namedTypeSchema(t, owner)
	case *types.Pointer:
		x, err := s.schemaForType(t.Elem(), owner)
		return makeNullable(x), err
	case *types.Slice:
		if b, ok := t.Elem().Underlying().(*types.Basic); ok && b.Kind() == types.Byte {
			return &schema{basic: object{{"type", "string"}, {"format", "byte"}, {"contentEncoding", "base64"}}, null: true}, nil
		}
		x, err := s.elementSchema(t.Elem(), owner)
		return &schema{items: x, null: true}, err
	case *types.Map:
		x, err := s.elementSchema(t.Elem(), owner)
		return &schema{values: x, null: true}, err
	case *types.Interface:
		return &schema{}, nil
	case *types.Struct:
		members, err := s.structProperties(t, owner)
		return &schema{object: true, members: members}, err
	case *types.Basic:
		return basicTypeSchema(t)
	}
	return nil, fmt.Errorf("%s: %s cannot be represented in JSON", owner, t)
}

// elementSchema returns the schema of the elements of a list or map. Pointers in fields are never nil; only the types
// in api.txt have elements that can be null.
func (s *typeSet) elementSchema(t types.Type, owner string) (*schema, error) {
	if p, ok := t.(*types.Pointer); ok && owner != "" {
		t = p.Elem()
	}
	return s.schemaForType(t, owner)
}

// makeNullable returns the schema for a value that can also be null.
func makeNullable(x *schema) *schema {
	if x == nil {
		return nil
	}
	with := *x
	with.null = true
	return &with
}

func basicTypeSchema(t *types.Basic) (*schema, error) {
	switch info := t.Info(); {
	case info&types.IsBoolean != 0:
		return &schema{basic: object{{"type", "boolean"}}}, nil
	case info&types.IsString != 0:
		return &schema{basic: object{{"type", "string"}}}, nil
	case info&types.IsFloat != 0:
		return &schema{basic: object{{"type", "number"}}}, nil
	case t.Kind() == types.Uint64 || t.Kind() == types.Uint:
		return &schema{basic: object{{"type", "integer"}, {"format", "uint64"}, {"minimum", 0}}}, nil
	case info&types.IsUnsigned != 0:
		return &schema{basic: object{{"type", "integer"}, {"minimum", 0}}}, nil
	case t.Kind() == types.Int64:
		return &schema{basic: object{{"type", "integer"}, {"format", "int64"}}}, nil
	case info&types.IsInteger != 0:
		return &schema{basic: object{{"type", "integer"}}}, nil
	}
	return nil, fmt.Errorf("%s cannot be represented in JSON", t)
}

// typeName returns the name of a type, such as "catalog.Node".
func typeName(t *types.Named) string {
	if t.Obj().Pkg() == nil {
		return t.Obj().Name()
	}
	return t.Obj().Pkg().Name() + "." + t.Obj().Name()
}

func (s *typeSet) namedTypeSchema(t *types.Named, owner string) (*schema, error) {
	name := typeName(t)
	if shape := s.shapes[name]; shape != "" {
		return s.schemaForTypeExpr(shape)
	}
	switch name {
	case "duration":
		return &schema{basic: parameterTypes["duration"]}, nil
	case "time.Time":
		return &schema{basic: object{{"type", "string"}, {"format", "date-time"}}}, nil
	case "time.Duration":
		return &schema{basic: object{{"type", "integer"}, {"format", "int64"}, {"description", "a duration in nanoseconds"}}}, nil
	case "entry.Entry":
		return s.configEntrySchema()
	}
	_, isStruct := t.Underlying().(*types.Struct)
	for _, method := range []string{"MarshalJSON", "MarshalText", "UnmarshalJSON"} {
		if o, _, _ := types.LookupFieldOrMethod(types.NewPointer(t), false, t.Obj().Pkg(), method); o != nil && (!isStruct || method != "UnmarshalJSON") {
			return nil, fmt.Errorf("%s: %s has the method %s: add a line %q to the section JSON, or one for the field", owner, name, method, name+" = TYPE")
		}
	}
	if !isStruct {
		return s.schemaForType(t.Underlying(), owner)
	}
	return s.registerStructComponent(t, "")
}

// registerStructComponent returns a reference to a component with the fields of a type. kind is the value of its member
// Kind, or "".
func (s *typeSet) registerStructComponent(t *types.Named, kind string) (*schema, error) {
	goType := typeName(t)
	name := s.names[goType]
	if name == "" {
		name = strings.ToUpper(t.Obj().Name()[:1]) + t.Obj().Name()[1:]
	}
	*s.uses = append(*s.uses, name)
	ref := &schema{ref: name}
	if c := s.components[name]; c != nil && c.goType == goType {
		return ref, nil
	}
	doc, err := s.docComment(t.Obj(), "")
	if err != nil {
		return nil, err
	}
	c := &component{goType: goType, doc: cmp.Or(s.description.comments[name], summarizeComment(doc, t.Obj().Name()))}
	before := s.components[name]
	if before == nil {
		s.components[name] = c // the type may contain itself
	}
	uses := s.uses
	s.uses = &c.uses
	members, err := s.structProperties(t.Underlying().(*types.Struct), goType)
	s.uses = uses
	if err != nil {
		return nil, err
	}
	for i := range members {
		if kind != "" && members[i].name == "Kind" {
			members[i].schema, members[i].needed = &schema{basic: object{{"type", "string"}, {"const", kind}}}, true
		}
	}
	c.schema = &schema{object: true, members: members}
	if before != nil && (before.schema == nil || !schemasEqual(before.schema, c.schema)) {
		return nil, fmt.Errorf("%s and %s have different fields and the same name: add a line %q to the section types", before.goType, goType, "NAME = "+goType)
	}
	return ref, nil
}

// schemasEqual reports whether two schemas accept the same JSON.
func schemasEqual(a, b *schema) bool {
	x, err := marshalJSON(a.render(schemaUsage{inResponse: true, omitComments: true}))
	y, failed := marshalJSON(b.render(schemaUsage{inResponse: true, omitComments: true}))
	return err == nil && failed == nil && string(x) == string(y)
}

// summarizeComment returns the first sentence of a comment without the name of the type at its beginning.
func summarizeComment(comment, name string) string {
	comment, _, _ = strings.Cut(comment+" ", ". ")
	comment = strings.TrimSuffix(strings.TrimSpace(comment), ".")
	comment = strings.TrimSuffix(comment, " in the format of the public API")
	comment = strings.TrimPrefix(comment, "A ")
	if rest, ok := strings.CutPrefix(comment, name+" "); ok {
		comment = strings.TrimPrefix(strings.TrimPrefix(rest, "is "), "are ")
	}
	if comment == "" {
		return ""
	}
	return strings.ToUpper(comment[:1]) + comment[1:] + "."
}

// configEntrySchema returns a reference to the schema of a configuration entry of any kind.
func (s *typeSet) configEntrySchema() (*schema, error) {
	const goType = "entry.Entry"
	name := s.names[goType]
	if s.components[name] != nil {
		return s.registerComponent(name, goType, s.components[name].schema, nil), nil
	}
	all, kinds, uses := &schema{}, []string{}, s.uses
	s.uses = &kinds
	defer func() { s.uses = uses }()
	for _, kind := range entry.Kinds() {
		e, err := entry.New(kind)
		if err != nil {
			return nil, err
		}
		t, err := s.lookupType("entry." + reflect.TypeOf(e).Elem().Name())
		if err != nil {
			return nil, err
		}
		ref, err := s.registerStructComponent(t.(*types.Named), kind)
		if err != nil {
			return nil, err
		}
		all.kinds = append(all.kinds, [2]string{kind, ref.ref})
	}
	s.uses = uses
	return s.registerComponent(name, goType, all, kinds), nil
}

// registerComponent returns a reference to a component with a schema, and adds the component if it is new. uses
// contains the names of the components to which the schema refers.
func (s *typeSet) registerComponent(name, goType string, x *schema, uses []string) *schema {
	if s.components[name] == nil {
		s.components[name] = &component{goType: goType, doc: s.description.comments[name], schema: x, uses: uses}
	}
	*s.uses = append(*s.uses, name)
	return &schema{ref: name}
}

// structProperties returns a struct's JSON properties. owner is the name of the type or field that contains it.
func (s *typeSet) structProperties(t *types.Struct, owner string) (members []property, err error) {
	add := func(p property) {
		if i := slices.IndexFunc(members, func(m property) bool { return m.name == p.name }); i >= 0 {
			members = slices.Delete(members, i, i+1) // a field has precedence over those of embedded types
		}
		members = append(members, p)
	}
	for i := range t.NumFields() {
		f := t.Field(i)
		name, options, _ := strings.Cut(reflect.StructTag(t.Tag(i)).Get("json"), ",")
		fieldPath := owner + "." + f.Name()
		shape, optional := strings.CutSuffix(s.shapes[fieldPath], "?")
		shape, present := strings.CutSuffix(shape, "!")
		if name == "-" || shape == "-" || !f.Exported() && !f.Embedded() {
			continue
		}
		typ := f.Type()
		if shape != "" {
			if typ, err = s.parseType(shape); err != nil {
				return nil, fmt.Errorf("%s: %w", fieldPath, err)
			}
		}
		if f.Embedded() && name == "" {
			embedded, err := s.embeddedProperties(typ)
			if err != nil {
				return nil, err
			}
			for _, p := range embedded {
				if strings.HasSuffix(s.shapes[owner+"."+p.name], "?") { // optional only in this type
					p.always = false
				}
				if !slices.ContainsFunc(members, func(m property) bool { return m.name == p.name }) {
					add(p)
				}
			}
			continue
		}
		x, err := s.schemaForType(typ, fieldPath)
		if err != nil {
			return nil, err
		}
		p := property{name: f.Name(), schema: x, always: !optional && !strings.Contains(options, "omit")}
		if name != "" {
			p.name = name
		}
		if x.null && (present || !p.always) { // without a value it is an empty list, or left out
			x := *x
			x.null, p.schema = false, &x
		}
		if p.doc, err = s.fieldComment(fieldPath); err != nil {
			return nil, err
		}
		add(p)
	}
	return members, nil
}

// embeddedProperties returns the fields of an embedded type.
func (s *typeSet) embeddedProperties(t types.Type) ([]property, error) {
	pointer, optional := t.(*types.Pointer)
	if optional {
		t = pointer.Elem()
	}
	owner := ""
	if n, ok := t.(*types.Named); ok {
		owner = typeName(n)
		if shape := s.shapes[owner]; shape != "" {
			var err error
			if t, err = s.parseType(shape); err != nil {
				return nil, err
			}
		}
	}
	fields, ok := t.Underlying().(*types.Struct)
	if !ok {
		return nil, fmt.Errorf("embedded type %s is not a struct", t)
	}
	members, err := s.structProperties(fields, owner)
	for i := range members {
		members[i].always = members[i].always && !optional
	}
	return members, err
}

// fieldComment returns the comment of a field such as "catalog.Node.Meta".
func (s *typeSet) fieldComment(fieldPath string) (string, error) {
	parts := strings.SplitN(fieldPath, ".", 3)
	if len(parts) != 3 || len(s.byName[parts[0]]) == 0 {
		return "", nil
	}
	t, err := s.lookupType(parts[0] + "." + parts[1])
	if err != nil {
		return "", err
	}
	return s.docComment(t.(*types.Named).Obj(), parts[2])
}
