// Package interpolate evaluates the expressions in prepared query templates and binding rules, such as ${name.suffix}
// or ${value.team == "ops" ? "admin" : "user"}. The language is HIL.
//
// Both the text and the values may come from an attacker. Values are never parsed, and the work is bounded.
package interpolate

import (
	"errors"
	"fmt"
	"strings"

	"github.com/hashicorp/hil"
	"github.com/hashicorp/hil/ast"
)

const (
	// maxTextBytes limits the total size of the texts with expressions that a Scope evaluates. It also bounds the depth
	// of the parser's recursion.
	maxTextBytes = 8 << 10
	// maxInsertedBytes limits the total size of the values that a Scope may insert.
	maxInsertedBytes = 256 << 10
)

// Scope evaluates the texts of one object, which share its limits. It must not be used concurrently.
type Scope struct {
	scope ast.BasicScope
	// longestValue, textBytes and insertedBytes are sizes in bytes.
	longestValue, textBytes, insertedBytes int
}

// NewScope returns a scope with the given variables.
func NewScope(variables map[string]string) *Scope {
	s := &Scope{scope: ast.BasicScope{VarMap: map[string]ast.Variable{}, FuncMap: map[string]ast.Function{}}}
	for name, value := range variables {
		s.scope.VarMap[name] = ast.Variable{Type: ast.TypeString, Value: value}
		s.longestValue = max(s.longestValue, len(value))
	}
	return s
}

// DefineLookup adds a function that returns values[i] for the argument i, or "" if i is out of range.
func (s *Scope) DefineLookup(name string, values []string) {
	for _, value := range values {
		s.longestValue = max(s.longestValue, len(value))
	}
	s.scope.FuncMap[name] = ast.Function{
		ArgTypes:   []ast.Type{ast.TypeInt},
		ReturnType: ast.TypeString,
		Callback: func(args []any) (any, error) {
			if i := args[0].(int); i >= 0 && i < len(values) {
				return values[i], nil
			}
			return "", nil
		},
	}
}

// Eval returns text with its expressions replaced; $$ is an escaped $. It fails if an expression is invalid, or if the
// scope's limits are exceeded.
func (s *Scope) Eval(text string) (result string, err error) {
	expressions := strings.Count(text, "${")
	if expressions == 0 {
		return strings.ReplaceAll(text, "$$", "$"), nil
	}
	s.textBytes += len(text)
	if s.textBytes > maxTextBytes {
		return "", fmt.Errorf("expressions exceed the limit of %d bytes", maxTextBytes)
	}
	s.insertedBytes += expressions * s.longestValue // an expression inserts at most one value
	if s.insertedBytes > maxInsertedBytes {
		return "", fmt.Errorf("interpolated values exceed the limit of %d bytes", maxInsertedBytes)
	}
	defer func() {
		if recover() != nil { // the library panics on some operands of the wrong type
			result, err = "", errors.New("invalid operand type in expression")
		}
	}()
	tree, err := hil.Parse(text)
	if err != nil {
		return "", err
	}
	value, err := hil.Eval(tree, &hil.EvalConfig{GlobalScope: &s.scope})
	if err != nil {
		return "", err
	}
	return value.Value.(string), nil
}
