// Package filter compiles the HTTP API's filter expressions (?filter=) for a row type.
//
// Compile reports all errors in an expression: invalid syntax, a selector that the row does not have, an operator that
// its type does not support, a value that cannot be parsed. Matching cannot fail. Selectors are Go field names or JSON
// names, or else those in the tag bexpr:"name"; fields of embedded structs are promoted as in JSON. A missing map key or
// a nil pointer counts as empty, and does not equal, contain or match any value. A list of structs matches if one of
// its elements does. Raw JSON, interfaces, bytes and times are evaluated as they appear in JSON.
//
// The package does not depend on row types or failure kinds. It uses only go-bexpr's grammar, because that library's
// evaluator reports unknown selectors only when it evaluates a row.
//
// Source: the public documentation of filtering.
package filter

import (
	"fmt"
	"reflect"
	"strings"

	"github.com/hashicorp/go-bexpr/grammar"

	"github.com/ctl-sh/ctl/internal/util/lazyregexp"
)

const (
	// maxLength is the maximum length of an expression in bytes. maxSteps limits the work of the
	// parser, which grows exponentially with nested parentheses.
	maxLength = 16 << 10
	maxSteps  = 250_000
)

// Filter selects rows of one type. The nil Filter and the zero Filter select every row. It is safe for concurrent use.
type Filter[Row any] struct {
	match predicate
}

// Compile compiles an expression; "" selects every row. Clients match the text of the error.
func Compile[Row any](expression string) (*Filter[Row], error) {
	if expression == "" {
		return nil, nil
	}
	match, err := compileExpression(reflect.TypeFor[Row](), expression)
	if err != nil {
		return nil, wrapCompileError(err)
	}
	return &Filter[Row]{match: match}, nil
}

// CompileForTypeOf is like Compile for rows whose type is known only at run time: that of example, a pointer to a
// struct. The returned function takes such pointers, each with an Extra that has further selectable fields.
func CompileForTypeOf[Extra any](example any, expression string) (match func(row any, extra Extra) bool, err error) {
	if expression == "" {
		return func(any, Extra) bool { return true }, nil
	}
	merged := reflect.StructOf([]reflect.StructField{
		{Name: "Row", Type: reflect.TypeOf(example), Tag: inlineTag},
		{Name: "Extra", Type: reflect.TypeFor[Extra](), Tag: inlineTag},
	})
	selects, err := compileExpression(merged, expression)
	if err != nil {
		return nil, wrapCompileError(err)
	}
	return func(row any, extra Extra) bool {
		v := reflect.New(merged).Elem()
		v.Field(0).Set(reflect.ValueOf(row))
		v.Field(1).Set(reflect.ValueOf(extra))
		return selects(v)
	}, nil
}

// inlineTag marks a field that is treated as embedded.
const inlineTag = `bexpr:",inline"`

// Encoded is implemented by a pointer to a struct field that holds its value in encoded form, so that only the filters
// that select it pay for decoding.
type Encoded interface {
	// Decoded returns a pointer to the value that selectors apply to. Its type is always the same, even for the zero
	// receiver.
	Decoded() any
}

func wrapCompileError(err error) error {
	return fmt.Errorf("Failed to create boolean expression evaluator: %w", err) //nolint:staticcheck // Consul's text
}

// Match reports whether the filter selects the row, which must not be nil.
func (f *Filter[Row]) Match(row *Row) bool {
	return f == nil || f.match == nil || f.match(reflect.ValueOf(row).Elem())
}

// predicate evaluates a value of the type for which it was compiled.
type predicate func(v reflect.Value) bool

// CheckSyntax fails if expression is not syntactically valid, regardless of the row type.
func CheckSyntax(expression string) error {
	_, err := parseExpression(expression)
	return err
}

func compileExpression(row reflect.Type, expression string) (predicate, error) {
	e, err := parseExpression(expression)
	if err != nil {
		return nil, err
	}
	return compileNode(row, e)
}

func parseExpression(expression string) (grammar.Expression, error) {
	if len(expression) > maxLength {
		return nil, fmt.Errorf("expression is %d bytes long, the limit is %d", len(expression), maxLength)
	}
	ast, err := grammar.Parse("", []byte(escapeLeadingSlashes(expression)), grammar.MaxExpressions(maxSteps))
	if err != nil {
		return nil, err
	}
	return ast.(grammar.Expression), nil
}

// quotedText matches a string, with the operator before or after it that makes it a value rather than a selector.
var quotedText = lazyregexp.New(`(=|\bmatches|\bcontains)?\s*("[^"]*"|` + "`[^`]*`" + `)(\s+(?:not\s+)?in\b)?`)

// escapeLeadingSlashes rewrites values such as "/health". The grammar would read them as JSON pointers, and drop the
// slash.
func escapeLeadingSlashes(expression string) string {
	if !strings.Contains(expression, `"/`) {
		return expression
	}
	return quotedText().ReplaceAllStringFunc(expression, func(text string) string {
		parts := quotedText().FindStringSubmatch(text)
		if parts[1]+parts[3] == "" || !strings.HasPrefix(parts[2], `"/`) {
			return text
		}
		return strings.Replace(text, `"/`, `"\x2f`, 1)
	})
}

func compileNode(row reflect.Type, e grammar.Expression) (predicate, error) {
	switch e := e.(type) {
	case *grammar.UnaryExpression:
		operand, err := compileNode(row, e.Operand)
		if err != nil {
			return nil, err
		}
		return negate(operand), nil
	case *grammar.BinaryExpression:
		left, err := compileNode(row, e.Left)
		if err != nil {
			return nil, err
		}
		right, err := compileNode(row, e.Right)
		if err != nil {
			return nil, err
		}
		if e.Operator == grammar.BinaryOpAnd {
			return func(v reflect.Value) bool { return left(v) && right(v) }, nil
		}
		return func(v reflect.Value) bool { return left(v) || right(v) }, nil
	case *grammar.MatchExpression:
		return compileMatch(row, e)
	default:
		return nil, fmt.Errorf("the \"any\" and \"all\" quantifiers are not supported")
	}
}

func negate(t predicate) predicate { return func(v reflect.Value) bool { return !t(v) } }

func compileMatch(row reflect.Type, e *grammar.MatchExpression) (predicate, error) {
	op, positive, err := resolveOperator(e)
	if err != nil {
		return nil, err
	}
	p := selectorPath{path: e.Selector.Path, absent: e.Operator.NotPresentDisposition(), leaf: func(t reflect.Type) (predicate, error) {
		found, err := op(t)
		if err != nil {
			return nil, describeOperatorError(e, err)
		}
		if !positive {
			found = negate(found)
		}
		return found, nil
	}}
	return p.compileSegments(row, e.Selector.Path)
}

// selectorPath is a selector together with the predicate for the value that it selects.
type selectorPath struct {
	path   []string
	absent bool // the result if a part of the path is missing
	leaf   func(t reflect.Type) (predicate, error)
}

func (p selectorPath) compileSegments(t reflect.Type, rest []string) (predicate, error) {
	if t.Kind() == reflect.Pointer {
		inner, err := p.compileSegments(t.Elem(), rest)
		if err != nil {
			return nil, err
		}
		return func(v reflect.Value) bool {
			if v.IsNil() {
				return p.absent
			}
			return inner(v.Elem())
		}, nil
	}
	if isFreeForm(t) {
		return p.compileFreeForm(rest), nil
	}
	if zero, ok := reflect.TypeAssert[Encoded](reflect.New(t)); ok {
		inner, err := p.compileSegments(reflect.TypeOf(zero.Decoded()), rest)
		return func(v reflect.Value) bool {
			return inner(reflect.ValueOf(v.Addr().Interface().(Encoded).Decoded()))
		}, err
	}
	if len(rest) == 0 {
		return p.leaf(t)
	}
	switch t.Kind() {
	case reflect.Struct:
		return p.compileStructField(t, rest)
	case reflect.Map:
		return p.compileMapLookup(t, rest)
	case reflect.Slice:
		return p.compileAnyElementMatch(t, rest)
	default:
		return nil, p.invalidSelectorError(rest)
	}
}

// invalidSelectorError names the selector up to its first invalid segment, which is the first of rest.
func (p selectorPath) invalidSelectorError(rest []string) error {
	selector := strings.Join(p.path[:len(p.path)-len(rest)+1], ".")
	return fmt.Errorf("Selector %q is not valid", selector) //nolint:staticcheck // Consul's text
}

func (p selectorPath) compileStructField(t reflect.Type, rest []string) (predicate, error) {
	f, ok := lookupField(t, rest[0])
	if !ok {
		return nil, p.invalidSelectorError(rest)
	}
	inner, err := p.compileSegments(f.Type, rest[1:])
	if err != nil {
		return nil, err
	}
	return func(v reflect.Value) bool {
		field, err := v.FieldByIndexErr(f.Index)
		if err != nil { // an embedded pointer is nil
			return p.absent
		}
		return inner(field)
	}, nil
}

// lookupField returns the field that a selector names. Its Index starts at t.
func lookupField(t reflect.Type, name string) (reflect.StructField, bool) {
	var embedded []reflect.StructField
	for f := range t.Fields() {
		tag := f.Tag.Get("bexpr")
		jsonName, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch {
		case f.Anonymous || f.Tag == inlineTag:
			embedded = append(embedded, f)
		case !f.IsExported() || name == "" || name == "-":
		case tag == name, tag == "" && (f.Name == name || jsonName == name):
			return f, true
		}
	}
	for _, outer := range embedded {
		inner := outer.Type
		if inner.Kind() == reflect.Pointer {
			inner = inner.Elem()
		}
		if inner.Kind() != reflect.Struct {
			continue
		}
		if f, ok := lookupField(inner, name); ok {
			f.Index = append([]int{outer.Index[0]}, f.Index...)
			return f, true
		}
	}
	return reflect.StructField{}, false
}

func (p selectorPath) compileMapLookup(t reflect.Type, rest []string) (predicate, error) {
	if t.Key().Kind() != reflect.String {
		return nil, p.invalidSelectorError(rest)
	}
	inner, err := p.compileSegments(t.Elem(), rest[1:])
	if err != nil {
		return nil, err
	}
	key := reflect.ValueOf(rest[0]).Convert(t.Key())
	return func(v reflect.Value) bool {
		value := v.MapIndex(key)
		if !value.IsValid() {
			return p.absent
		}
		return inner(value)
	}, nil
}

func (p selectorPath) compileAnyElementMatch(t reflect.Type, rest []string) (predicate, error) {
	inner, err := p.compileSegments(t.Elem(), rest)
	if err != nil {
		return nil, err
	}
	return func(v reflect.Value) bool {
		for i := range v.Len() {
			if inner(v.Index(i)) {
				return true
			}
		}
		return false
	}, nil
}
