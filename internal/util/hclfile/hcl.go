package hclfile

import (
	"errors"
	"fmt"
	"strings"

	"github.com/hashicorp/hcl"
	"github.com/hashicorp/hcl/hcl/ast"
	"github.com/hashicorp/hcl/hcl/parser"
	"github.com/hashicorp/hcl/hcl/scanner"
	"github.com/hashicorp/hcl/hcl/token"
)

// parseHCL parses a file in HCL 1. If it returns false, it has added a problem to out. The library
// panics on some malformed texts, which is reported as a problem of the file.
func parseHCL(source string, data []byte, out *Report) (v Value, ok bool) {
	defer func() {
		if p := recover(); p != nil {
			out.AddProblem(Origin{Source: source, Line: 1, Col: 1}, "", "fix the syntax; if the file is JSON, rename it to .json", "not valid HCL: %v", p)
			v, ok = Value{}, false
		}
	}()
	file, err := parser.Parse(data)
	if err != nil {
		at := Origin{Source: source, Line: 1, Col: 1}
		if pos, ok := errors.AsType[*parser.PosError](err); ok {
			at.Line, at.Col, err = pos.Pos.Line, pos.Pos.Column, pos.Err
		}
		if strings.HasPrefix(err.Error(), "Unknown token:") && strings.Contains(err.Error(), " IDENT ") {
			out.AddProblem(at, "", "put string values in double quotes", "not valid HCL: %s", err.Error())
			return Value{}, false
		}
		out.addFormatProblem(at, "fix the syntax; if the file is JSON, rename it to .json", "or pass -config-format json", "not valid HCL: %s", err.Error())
		return Value{}, false
	}
	if at, cut := findDanglingAssignment(data); cut {
		out.AddProblem(Origin{Source: source, Line: at.Line, Col: at.Column}, "", "add a value, or check whether the file was truncated", "not valid HCL: unexpected end of file after =")
		return Value{}, false
	}
	list, isList := file.Node.(*ast.ObjectList)
	if !isList {
		out.AddProblem(Origin{Source: source, Line: 1, Col: 1}, "", "write settings as key = value", "not valid HCL: expected an object")
		return Value{}, false
	}
	r := hclReader{source: source}
	o, err := r.convertObject(list, 0)
	if err != nil {
		out.AddProblem(Origin{Source: source, Line: 1, Col: 1}, "", "fix the syntax", "not valid HCL: %s", err.Error())
		return Value{}, false
	}
	return Value{At: Origin{Source: source, Line: 1, Col: 1}, Data: o}, true
}

// ParseLenient parses HCL or JSON as the HCL library does, and returns false if that fails. Unlike File.Parse, it
// accepts trailing commas in JSON and silently drops the rest of an object after some syntax errors. Values in JSON have
// no positions, and null is the empty string.
func ParseLenient(text string) (v Value, ok bool) {
	defer func() {
		if recover() != nil {
			v, ok = Value{}, false
		}
	}()
	file, err := hcl.Parse(text)
	if err != nil {
		return Value{}, false
	}
	o, err := hclReader{}.convertObject(file.Node.(*ast.ObjectList), 0)
	return Value{Data: o}, err == nil
}

// findDanglingAssignment reports whether the file's last key has no value, and where. The parser ignores such a key
// without an error.
func findDanglingAssignment(data []byte) (token.Pos, bool) {
	s := scanner.New(data)
	for last := (token.Token{}); ; {
		switch t := s.Scan(); t.Type {
		case token.EOF, token.ILLEGAL:
			return last.Pos, last.Type == token.ASSIGN
		case token.COMMENT:
		default:
			last = t
		}
	}
}

type hclReader struct{ source string }

func (r hclReader) toOrigin(p token.Pos) Origin {
	return Origin{Source: r.source, Line: p.Line, Col: p.Column}
}

// convertObject converts the items of a block to members. Blocks with the same name become one list; other
// duplicates are kept and found later.
func (r hclReader) convertObject(list *ast.ObjectList, depth int) (Object, error) {
	o := Object{}
	blockIndex := map[string]int{} // positions in o of the lists of blocks
	for _, item := range list.Items {
		if len(item.Keys) == 0 {
			return nil, fmt.Errorf("missing key for the value on line %d", item.Pos().Line)
		}
		m, err := r.convertItem(item, depth)
		if err != nil {
			return nil, err
		}
		isBlock := !item.Assign.IsValid()
		if i, found := blockIndex[m.Key]; isBlock && found {
			v := &o[i].Value
			v.Data = append(v.Data.([]Value), m.Value)
			v.KeyAt = append(v.KeyAt, m.KeyAt)
			continue
		}
		if isBlock {
			blockIndex[m.Key] = len(o)
			m.Value = Value{At: m.Value.At, Data: []Value{m.Value}, Blocks: true, KeyAt: []Origin{m.KeyAt}}
		}
		o = append(o, m)
	}
	return o, nil
}

// convertItem converts one item; the labels of a block become enclosing objects.
func (r hclReader) convertItem(item *ast.ObjectItem, depth int) (Member, error) {
	v, err := r.convertNode(item.Val, depth+len(item.Keys))
	if err != nil {
		return Member{}, err
	}
	for i := len(item.Keys) - 1; i > 0; i-- {
		k := item.Keys[i]
		at := r.toOrigin(k.Pos())
		v = Value{At: at, Data: Object{{Key: unquotedKeyName(k), KeyAt: at, Value: v}}}
	}
	return Member{Key: unquotedKeyName(item.Keys[0]), KeyAt: r.toOrigin(item.Keys[0].Pos()), Value: v}, nil
}

func unquotedKeyName(k *ast.ObjectKey) string {
	s, ok := k.Token.Value().(string)
	if !ok {
		return k.Token.Text
	}
	return s
}

func (r hclReader) convertNode(n ast.Node, depth int) (Value, error) {
	if depth > maxDepth {
		return Value{}, fmt.Errorf("nested more than %d levels deep", maxDepth)
	}
	v := Value{At: r.toOrigin(n.Pos())}
	switch n := n.(type) {
	case *ast.ObjectType:
		o, err := r.convertObject(n.List, depth)
		v.Data = o
		return v, err
	case *ast.ListType:
		list := []Value{}
		for _, e := range n.List {
			x, err := r.convertNode(e, depth+1)
			if err != nil {
				return v, err
			}
			list = append(list, x)
		}
		v.Data = list
		return v, nil
	case *ast.LiteralType:
		return r.convertLiteral(v, n)
	}
	return v, fmt.Errorf("unexpected %T on line %d", n, v.At.Line)
}

func (r hclReader) convertLiteral(v Value, n *ast.LiteralType) (Value, error) {
	switch n.Token.Type {
	case token.BOOL, token.STRING, token.HEREDOC:
		v.Data = n.Token.Value()
	case token.NUMBER, token.FLOAT:
		v.Data = Number(fmt.Sprint(n.Token.Value()))
	default:
		return v, fmt.Errorf("unexpected %q on line %d", n.Token.Text, v.At.Line)
	}
	return v, nil
}
