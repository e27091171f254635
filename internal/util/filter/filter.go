// Package filter compiles the HTTP API's filter expressions (?filter=) for a row type.
//
// Compile reports all errors in an expression: invalid syntax, a selector that the row does not have, an operator that
// its type does not support, a value that cannot be parsed. Matching cannot fail. Selectors are Go field names, or
// those in the tag bexpr:"name"; a field with the tag bexpr:"-" cannot be selected. A missing map key or a nil pointer
// counts as empty, and does not equal, contain or match any value. A list of structs matches if one of its elements
// does.
//
// The package does not depend on row types or failure kinds. It uses only go-bexpr's grammar, because that library's
// evaluator reports unknown selectors only when it evaluates a row.
//
// Source: the public documentation of filtering.
package filter

import (
	"fmt"
	"reflect"

	"github.com/hashicorp/go-bexpr/grammar"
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
// struct. The returned function takes such pointers.
func CompileForTypeOf(example any, expression string) (match func(row any) bool, err error) {
	if expression == "" {
		return func(any) bool { return true }, nil
	}
	selects, err := compileExpression(reflect.TypeOf(example).Elem(), expression)
	if err != nil {
		return nil, wrapCompileError(err)
	}
	return func(row any) bool { return selects(reflect.ValueOf(row).Elem()) }, nil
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
	ast, err := grammar.Parse("", []byte(expression), grammar.MaxExpressions(maxSteps))
	if err != nil {
		return nil, err
	}
	return ast.(grammar.Expression), nil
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
	p := selectorPath{selector: e.Selector.String(), absent: e.Operator.NotPresentDisposition(), leaf: func(t reflect.Type) (predicate, error) {
		found, err := op(t)
		if err != nil {
			return nil, fmt.Errorf("selector %q: %w", e.Selector.String(), err)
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
	selector string
	absent   bool // the result if a part of the path is missing
	leaf     func(t reflect.Type) (predicate, error)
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
		return nil, p.invalidSelectorError()
	}
}

func (p selectorPath) invalidSelectorError() error {
	return fmt.Errorf("Selector %q is not valid", p.selector) //nolint:staticcheck // Consul's text
}

func (p selectorPath) compileStructField(t reflect.Type, rest []string) (predicate, error) {
	f, ok := lookupField(t, rest[0])
	if !ok {
		return nil, p.invalidSelectorError()
	}
	inner, err := p.compileSegments(f.Type, rest[1:])
	if err != nil {
		return nil, err
	}
	return func(v reflect.Value) bool { return inner(v.FieldByIndex(f.Index)) }, nil
}

// lookupField returns the field that a selector names.
func lookupField(t reflect.Type, name string) (reflect.StructField, bool) {
	for f := range t.Fields() {
		if f.IsExported() && name != "-" && f.Tag.Get("bexpr") == name {
			return f, true
		}
	}
	f, ok := t.FieldByName(name)
	return f, ok && f.IsExported() && f.Tag.Get("bexpr") == ""
}

func (p selectorPath) compileMapLookup(t reflect.Type, rest []string) (predicate, error) {
	if t.Key().Kind() != reflect.String {
		return nil, p.invalidSelectorError()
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
