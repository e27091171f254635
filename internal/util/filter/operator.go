package filter

import (
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"strconv"
	"strings"

	"github.com/hashicorp/go-bexpr/grammar"
)

// operator returns the predicate for values of type t, or an error if t does not support the operator.
type operator func(t reflect.Type) (predicate, error)

var errWrongType = errors.New("the operator does not support the type")

// describeOperatorError returns Consul's error for a match whose operator failed with err.
func describeOperatorError(e *grammar.MatchExpression, err error) error {
	if !errors.Is(err, errWrongType) {
		//nolint:staticcheck // Consul's text
		return fmt.Errorf("Failed to coerce value %q for selector %q: %w", e.Value.Raw, e.Selector.String(), err)
	}
	name := strings.Replace(e.Operator.String(), "Contains", "In", 1)
	//nolint:staticcheck // Consul's text
	return fmt.Errorf("Invalid match operator %q for selector %q", name, e.Selector.String())
}

// resolveOperator returns the operator of a match. positive is false if the match negates it.
func resolveOperator(e *grammar.MatchExpression) (op operator, positive bool, err error) {
	raw := ""
	if e.Value != nil {
		raw = e.Value.Raw
	}
	switch e.Operator {
	case grammar.MatchEqual, grammar.MatchNotEqual:
		return equalOperator(raw), e.Operator == grammar.MatchEqual, nil
	case grammar.MatchIn, grammar.MatchNotIn:
		return containsOperator(raw), e.Operator == grammar.MatchIn, nil
	case grammar.MatchContains, grammar.MatchNotContains:
		return containsOperator(raw), e.Operator == grammar.MatchContains, nil
	case grammar.MatchIsEmpty, grammar.MatchIsNotEmpty:
		return compileIsEmpty, e.Operator == grammar.MatchIsEmpty, nil
	case grammar.MatchMatches, grammar.MatchNotMatches:
		op, err = regexpOperator(raw)
		return op, e.Operator == grammar.MatchMatches, err
	default:
		return nil, false, fmt.Errorf("operator %q is not supported", e.Operator)
	}
}

// equalOperator compares values with raw, which is parsed as a value of their type.
func equalOperator(raw string) operator {
	return func(t reflect.Type) (predicate, error) {
		switch {
		case t.Kind() == reflect.String:
			return func(v reflect.Value) bool { return v.String() == raw }, nil
		case t.Kind() == reflect.Bool:
			want, err := strconv.ParseBool(raw)
			return func(v reflect.Value) bool { return v.Bool() == want }, err
		case reflect.Zero(t).CanInt():
			want, err := strconv.ParseInt(raw, 0, t.Bits())
			return func(v reflect.Value) bool { return v.Int() == want }, err
		case reflect.Zero(t).CanUint():
			want, err := strconv.ParseUint(raw, 0, t.Bits())
			return func(v reflect.Value) bool { return v.Uint() == want }, err
		case reflect.Zero(t).CanFloat():
			want, err := strconv.ParseFloat(raw, t.Bits())
			return func(v reflect.Value) bool { return v.Float() == want }, err
		default:
			return nil, errWrongType
		}
	}
}

// containsOperator searches for raw in the elements of a list, the keys of a map or a string.
func containsOperator(raw string) operator {
	return func(t reflect.Type) (predicate, error) {
		switch {
		case t.Kind() == reflect.String:
			return func(v reflect.Value) bool { return strings.Contains(v.String(), raw) }, nil
		case t.Kind() == reflect.Map && t.Key().Kind() == reflect.String:
			key := reflect.ValueOf(raw).Convert(t.Key())
			return func(v reflect.Value) bool { return v.MapIndex(key).IsValid() }, nil
		case t.Kind() == reflect.Slice:
			same, err := equalOperator(raw)(t.Elem())
			if err != nil {
				return nil, err
			}
			return func(v reflect.Value) bool {
				for i := range v.Len() {
					if same(v.Index(i)) {
						return true
					}
				}
				return false
			}, nil
		default:
			return nil, errWrongType
		}
	}
}

func compileIsEmpty(t reflect.Type) (predicate, error) {
	switch t.Kind() {
	case reflect.String, reflect.Map, reflect.Slice:
		return func(v reflect.Value) bool { return v.Len() == 0 }, nil
	default:
		return nil, errWrongType
	}
}

func regexpOperator(raw string) (operator, error) {
	re, err := regexp.Compile(raw)
	if err != nil {
		return nil, fmt.Errorf("Failed to compile regular expression %q: %w", raw, err) //nolint:staticcheck // Consul's text
	}
	return func(t reflect.Type) (predicate, error) {
		if t.Kind() != reflect.String {
			return nil, errWrongType
		}
		return func(v reflect.Value) bool { return re.MatchString(v.String()) }, nil
	}, nil
}
