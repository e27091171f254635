// Package filter compiles the filter expressions of the HTTP API (?filter=) for the type of the rows
// that they select.
//
// Compile reports all errors in an expression: invalid syntax, a selector that the row does not
// have, an operator that its type does not support, a value that cannot be parsed. Matching cannot
// fail. Selectors are Go field names, or those in the tag bexpr:"name"; a field with the tag bexpr:"-"
// cannot be selected. A missing
// map key or a nil pointer counts as empty, and does not equal, contain or match any value. A list
// of structs matches if one of its elements does.
//
// It does not depend on types of rows or kinds of failure. It uses only the grammar of go-bexpr:
// the evaluator of that library reports unknown selectors only when it evaluates a row.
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

// Filter selects rows of one type. The nil Filter and the zero Filter select every row. It may be
// used concurrently.
type Filter[Row any] struct {
	match test
}

// Compile compiles an expression; "" selects every row. Clients match the text of the error.
func Compile[Row any](expression string) (*Filter[Row], error) {
	if expression == "" {
		return nil, nil
	}
	match, err := compile(reflect.TypeFor[Row](), expression)
	if err != nil {
		return nil, invalid(err)
	}
	return &Filter[Row]{match: match}, nil
}

// CompileLike is like Compile for rows whose type is known only at run time: that of example, a pointer to a struct. The
// returned function takes such pointers.
func CompileLike(example any, expression string) (match func(row any) bool, err error) {
	if expression == "" {
		return func(any) bool { return true }, nil
	}
	selects, err := compile(reflect.TypeOf(example).Elem(), expression)
	if err != nil {
		return nil, invalid(err)
	}
	return func(row any) bool { return selects(reflect.ValueOf(row).Elem()) }, nil
}

func invalid(err error) error {
	return fmt.Errorf("Failed to create boolean expression evaluator: %w", err) //nolint:staticcheck // Consul's text
}

// Match reports whether the filter selects the row, which must not be nil.
func (f *Filter[Row]) Match(row *Row) bool {
	return f == nil || f.match == nil || f.match(reflect.ValueOf(row).Elem())
}

// test evaluates a value of the type for which it was compiled.
type test func(v reflect.Value) bool

// CheckSyntax fails if the text is no expression, whatever the type of the rows.
func CheckSyntax(expression string) error {
	_, err := parse(expression)
	return err
}

func compile(row reflect.Type, expression string) (test, error) {
	e, err := parse(expression)
	if err != nil {
		return nil, err
	}
	return compileNode(row, e)
}

func parse(expression string) (grammar.Expression, error) {
	if len(expression) > maxLength {
		return nil, fmt.Errorf("expression is %d bytes long, the limit is %d", len(expression), maxLength)
	}
	ast, err := grammar.Parse("", []byte(expression), grammar.MaxExpressions(maxSteps))
	if err != nil {
		return nil, err
	}
	return ast.(grammar.Expression), nil
}

func compileNode(row reflect.Type, e grammar.Expression) (test, error) {
	switch e := e.(type) {
	case *grammar.UnaryExpression:
		operand, err := compileNode(row, e.Operand)
		if err != nil {
			return nil, err
		}
		return not(operand), nil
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
		return nil, fmt.Errorf("the quantifiers any and all are not supported")
	}
}

func not(t test) test { return func(v reflect.Value) bool { return !t(v) } }

func compileMatch(row reflect.Type, e *grammar.MatchExpression) (test, error) {
	op, positive, err := operatorOf(e)
	if err != nil {
		return nil, err
	}
	p := path{selector: e.Selector.String(), absent: e.Operator.NotPresentDisposition(), leaf: func(t reflect.Type) (test, error) {
		found, err := op(t)
		if err != nil {
			return nil, fmt.Errorf("selector %q: %w", e.Selector.String(), err)
		}
		if !positive {
			found = not(found)
		}
		return found, nil
	}}
	return p.compile(row, e.Selector.Path)
}

// path leads from a row to a value, with the test for that value.
type path struct {
	selector string
	absent   bool // the result if a part of the path is missing
	leaf     func(t reflect.Type) (test, error)
}

func (p path) compile(t reflect.Type, rest []string) (test, error) {
	if t.Kind() == reflect.Pointer {
		inner, err := p.compile(t.Elem(), rest)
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
		return p.compileField(t, rest)
	case reflect.Map:
		return p.compileKey(t, rest)
	case reflect.Slice:
		return p.compileElements(t, rest)
	default:
		return nil, p.invalid()
	}
}

func (p path) invalid() error { return fmt.Errorf("Selector %q is not valid", p.selector) } //nolint:staticcheck // Consul's text

func (p path) compileField(t reflect.Type, rest []string) (test, error) {
	f, ok := field(t, rest[0])
	if !ok {
		return nil, p.invalid()
	}
	inner, err := p.compile(f.Type, rest[1:])
	if err != nil {
		return nil, err
	}
	return func(v reflect.Value) bool { return inner(v.FieldByIndex(f.Index)) }, nil
}

// field returns the field that a selector names.
func field(t reflect.Type, name string) (reflect.StructField, bool) {
	for f := range t.Fields() {
		if f.IsExported() && name != "-" && f.Tag.Get("bexpr") == name {
			return f, true
		}
	}
	f, ok := t.FieldByName(name)
	return f, ok && f.IsExported() && f.Tag.Get("bexpr") == ""
}

func (p path) compileKey(t reflect.Type, rest []string) (test, error) {
	if t.Key().Kind() != reflect.String {
		return nil, p.invalid()
	}
	inner, err := p.compile(t.Elem(), rest[1:])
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

func (p path) compileElements(t reflect.Type, rest []string) (test, error) {
	inner, err := p.compile(t.Elem(), rest)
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
