package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/constant"
	"go/parser"
	"go/types"
	"maps"
	"net/http"
	"slices"

	"github.com/ctl-sh/ctl/internal/httpapi"
)

// handlers finds the query parameters that the handler of each route reads, in the source of the packages with routes.
type handlers struct {
	*packageIndex
	routes    map[string]*httpapi.Route
	functions map[string]*function // by types.Func.FullName
	// handlers contains what the expressions do that declare a route: a literal or a call with its pattern.
	handlers map[string][]*function
}

// function is what a function does with the query of a request.
type function struct {
	// reads contains the names of the parameters that it reads, and arguments the indexes of its own arguments that are such
	// names.
	reads     []string
	arguments []int
	// texts contains its constants if it reads a parameter whose name is computed: it may be one of them.
	texts []string
	calls []call
}

// call is a use of another function, with its constant arguments by index.
type call struct {
	name  string
	texts map[int]string
}

const (
	httpapiPath = "github.com/ctl-sh/ctl/internal/httpapi"
	// aclPrefix is the beginning of the patterns that package aclapi declares without it.
	aclPrefix = "/v1/acl/"
)

var methods = []string{http.MethodGet, http.MethodPut, http.MethodPost, http.MethodDelete}

// newHandlers reads the source of all packages that import httpapi.
func newHandlers(t *packageIndex, routes map[string]*httpapi.Route) (*handlers, error) {
	h := &handlers{packageIndex: t, routes: routes, functions: map[string]*function{}, handlers: map[string][]*function{}}
	for _, path := range slices.Sorted(maps.Keys(t.listed)) {
		if p := t.listed[path]; p.Standard || !slices.Contains(p.Imports, httpapiPath) {
			continue
		}
		files, err := t.parsePackage(path, parser.SkipObjectResolution)
		if err != nil {
			return nil, err
		}
		info := &types.Info{Types: map[ast.Expr]types.TypeAndValue{}, Uses: map[*ast.Ident]types.Object{}, Defs: map[*ast.Ident]types.Object{}}
		config := types.Config{Importer: t.importer}
		if _, err := config.Check(path, t.fset, files, info); err != nil {
			return nil, fmt.Errorf("check %s: %w", path, err)
		}
		for _, f := range files {
			for _, d := range f.Decls {
				if d, ok := d.(*ast.FuncDecl); ok && d.Body != nil {
					name := info.Defs[d.Name].(*types.Func).FullName()
					h.functions[name] = analyze(info, d.Type, d.Body)
				}
			}
			h.declared(info, f)
		}
	}
	return h, nil
}

// analyze returns what the code of a function does. typ is nil for an expression.
func analyze(info *types.Info, typ *ast.FuncType, body ast.Node) *function {
	f := &function{}
	var own []types.Object
	if typ != nil {
		for _, field := range typ.Params.List {
			for _, name := range field.Names {
				own = append(own, info.Defs[name])
			}
		}
	}
	var all []string
	computed := false
	read := func(name ast.Expr) {
		text, ok := constantText(info, name)
		id, _ := name.(*ast.Ident)
		i := slices.Index(own, info.Uses[id])
		switch {
		case ok:
			f.reads = append(f.reads, text)
		case id != nil && i >= 0:
			f.arguments = append(f.arguments, i)
		default:
			computed = true
		}
	}
	ast.Inspect(body, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.IndexExpr:
			if isQuery(info, n.X) {
				read(n.Index)
			}
		case *ast.CallExpr:
			if s, ok := n.Fun.(*ast.SelectorExpr); ok && len(n.Args) == 1 && (s.Sel.Name == "Get" || s.Sel.Name == "Has") &&
				(isQuery(info, s.X) || isRequest(info, s.X)) {
				read(n.Args[0])
				return true
			}
			if name := functionName(info, n.Fun); name != "" {
				c := call{name: name, texts: map[int]string{}}
				for i, a := range n.Args {
					if text, ok := constantText(info, a); ok {
						c.texts[i] = text
					}
				}
				f.calls = append(f.calls, c)
			}
		case *ast.Ident:
			if name := functionName(info, n); name != "" {
				f.calls = append(f.calls, call{name: name})
			}
		case *ast.BasicLit:
			if text, ok := constantText(info, n); ok {
				all = append(all, text)
			}
		}
		return true
	})
	if computed {
		f.texts = all
	}
	return f
}

// declared finds the declarations of routes.
func (h *handlers) declared(info *types.Info, file *ast.File) {
	ast.Inspect(file, func(n ast.Node) bool {
		var elements []ast.Expr
		switch n := n.(type) {
		case *ast.CompositeLit:
			elements = n.Elts
		case *ast.CallExpr:
			elements = n.Args
		default:
			return true
		}
		method := http.MethodGet
		var texts []string
		for _, e := range elements {
			if pair, ok := e.(*ast.KeyValueExpr); ok {
				e = pair.Value
			}
			text, ok := constantText(info, e)
			switch {
			case !ok:
			case slices.Contains(methods, text):
				method = text
			default:
				texts = append(texts, text, aclPrefix+text)
			}
		}
		for _, text := range texts {
			if name := method + " " + text; h.routes[name] != nil {
				h.handlers[name] = append(h.handlers[name], analyze(info, nil, n))
			}
		}
		return true
	})
}

// functionName returns the full name of the function that an expression names, or "".
func functionName(info *types.Info, e ast.Expr) string {
	switch x := e.(type) {
	case *ast.SelectorExpr:
		e = x.Sel
	case *ast.IndexExpr:
		return functionName(info, x.X)
	}
	id, _ := e.(*ast.Ident)
	f, _ := info.Uses[id].(*types.Func)
	if f == nil {
		return ""
	}
	return f.Origin().FullName()
}

func constantText(info *types.Info, e ast.Expr) (string, bool) {
	v := info.Types[e].Value
	if v == nil || v.Kind() != constant.String {
		return "", false
	}
	return constant.StringVal(v), true
}

func isQuery(info *types.Info, e ast.Expr) bool {
	t := info.Types[e].Type
	return t != nil && t.String() == "net/url.Values"
}

func isRequest(info *types.Info, e ast.Expr) bool {
	t := info.Types[e].Type
	return t != nil && t.String() == "*"+httpapiPath+".Request"
}

// parameters returns the names of the parameters that a function reads, also in others that it calls, and of those that it
// may read.
func (h *handlers) parameters(f *function, seen map[*function]bool) (reads, perhaps []string) {
	if seen[f] {
		return nil, nil
	}
	seen[f] = true
	reads, perhaps = slices.Clone(f.reads), slices.Clone(f.texts)
	for _, c := range f.calls {
		called := h.functions[c.name]
		if called == nil {
			continue
		}
		for _, i := range called.arguments {
			if text, ok := c.texts[i]; ok {
				reads = append(reads, text)
			}
		}
		more, maybe := h.parameters(called, seen)
		reads, perhaps = append(reads, more...), append(perhaps, maybe...)
	}
	return reads, perhaps
}

// compare reports parameters that a handler reads and api.txt lacks, and the reverse.
func (h *handlers) compare(d *description) error {
	var problems []error
	for _, name := range slices.Sorted(maps.Keys(h.routes)) {
		if len(h.handlers[name]) == 0 {
			problems = append(problems, fmt.Errorf("the declaration of the route %s was not found", name))
		}
		var reads, perhaps []string
		for _, f := range h.handlers[name] {
			more, maybe := h.parameters(f, map[*function]bool{})
			reads, perhaps = append(reads, more...), append(perhaps, maybe...)
		}
		line, listed, unlisted := 0, []string{}, slices.Clone(d.unlisted)
		for _, o := range d.operationsForRoute(name) {
			line, unlisted = o.line, append(unlisted, o.unlisted...)
			for _, p := range o.parameters {
				listed = append(listed, p.name)
			}
		}
		slices.Sort(reads)
		for _, p := range slices.Compact(reads) {
			if !slices.Contains(listed, p) && !slices.Contains(unlisted, p) {
				problems = append(problems, fmt.Errorf("api.txt:%d: %s lacks the parameter %s, which its handler reads", line, name, p))
			}
		}
		for _, p := range listed {
			if !slices.Contains(reads, p) && !slices.Contains(perhaps, p) && !slices.Contains(general, p) {
				problems = append(problems, fmt.Errorf("api.txt:%d: the handler of %s does not read the parameter %s", line, name, p))
			}
		}
	}
	return errors.Join(problems...)
}

// general contains parameters that package httpapi reads for all routes.
var general = []string{"dc", "stale", "wait"}
