// Package openapitest validates requests and responses against the OpenAPI spec of the HTTP API.
//
// It is stricter than the spec: an object must not have properties that the spec lacks. Clients accept them, because
// later versions may add some.
package openapitest

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"mime"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/santhosh-tekuri/jsonschema/v6"
)

// Spec is the OpenAPI spec of the HTTP API. It is safe for concurrent use.
type Spec struct {
	root     map[string]any
	paths    []pathItem
	mu       sync.Mutex
	compiler *jsonschema.Compiler
	compiled map[string]*jsonschema.Schema // by location in the document
}

type pathItem struct {
	template string
	// exact matches if no parameter contains a slash, and loose if the last one may.
	exact, loose *regexp.Regexp
	item         map[string]any
}

// documentURL is the URL by which references identify the document.
const documentURL = "file:///openapi.json"

// Load reads a spec from a file.
func Load(file string) (*Spec, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	document, err := jsonschema.UnmarshalJSON(bytes.NewReader(text))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	forbidAdditionalProperties(document)
	root, _ := document.(map[string]any)
	d := &Spec{root: root, compiler: jsonschema.NewCompiler(), compiled: map[string]*jsonschema.Schema{}}
	if err := d.compiler.AddResource(documentURL, document); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	paths, _ := root["paths"].(map[string]any)
	if len(paths) == 0 {
		return nil, fmt.Errorf("%s has no paths", file)
	}
	for template, item := range paths {
		expression := regexp.MustCompile(`\\\{\w+\\\}`).ReplaceAllString(regexp.QuoteMeta(template), `[^/]*`)
		exact, loose := regexp.MustCompile("^"+expression+"$"), regexp.MustCompile("^"+strings.TrimSuffix(expression, "[^/]*")+".*$")
		if !strings.HasSuffix(template, "}") {
			loose = exact
		}
		d.paths = append(d.paths, pathItem{template, exact, loose, item.(map[string]any)})
	}
	// Paths without parameters take precedence, then longer templates.
	slices.SortFunc(d.paths, func(a, b pathItem) int {
		return cmp.Or(strings.Count(a.template, "{")-strings.Count(b.template, "{"), len(b.template)-len(a.template), strings.Compare(a.template, b.template))
	})
	return d, nil
}

func forbidAdditionalProperties(v any) {
	switch v := v.(type) {
	case []any:
		for _, x := range v {
			forbidAdditionalProperties(x)
		}
	case map[string]any:
		for _, x := range v {
			forbidAdditionalProperties(x)
		}
		if _, ok := v["properties"].(map[string]any); ok && isObject(v["type"]) && v["additionalProperties"] == nil {
			v["additionalProperties"] = false
		}
	}
}

func isObject(typ any) bool {
	list, _ := typ.([]any)
	return typ == "object" || slices.Contains(list, any("object"))
}

// findOperation returns the operation that matches a request, and its JSON pointer.
func (d *Spec) findOperation(method, target string) (operation map[string]any, pointer string, err error) {
	requested, _, _ := strings.Cut(target, "?")
	for _, pattern := range []func(pathItem) *regexp.Regexp{func(p pathItem) *regexp.Regexp { return p.exact }, func(p pathItem) *regexp.Regexp { return p.loose }} {
		for _, p := range d.paths {
			if !pattern(p).MatchString(requested) {
				continue
			}
			if operation, ok := p.item[strings.ToLower(method)].(map[string]any); ok {
				return operation, joinPointer("/paths", p.template, strings.ToLower(method)), nil
			}
		}
	}
	return nil, "", fmt.Errorf("%s %s is not described", method, requested)
}

// joinPointer appends names to a JSON pointer, escaped for use in a URL.
func joinPointer(parent string, names ...string) string {
	for _, name := range names {
		parent += "/" + url.PathEscape(strings.NewReplacer("~", "~0", "/", "~1").Replace(name))
	}
	return parent
}

// ValidateRequest returns an error if a request has a query parameter that the spec lacks, or a body that does not
// match it.
func (d *Spec) ValidateRequest(method, target string, body []byte) error {
	operation, pointer, err := d.findOperation(method, target)
	if err != nil {
		return err
	}
	if err := d.validateQuery(operation, target); err != nil {
		return fmt.Errorf("%s %s: %w", method, target, err)
	}
	described, _ := operation["requestBody"].(map[string]any)
	if len(body) == 0 {
		if described["required"] == true {
			return fmt.Errorf("%s %s: the body is missing", method, target)
		}
		return nil
	}
	content, _ := described["content"].(map[string]any)
	if content[jsonType] == nil && len(content) > 0 {
		return nil
	}
	if err := d.validateJSON(content, joinPointer(pointer, "requestBody", "content"), body); err != nil {
		return fmt.Errorf("%s %s: the body %.300s: %w", method, target, body, err)
	}
	return nil
}

// validateQuery returns an error if target has a query parameter that the operation does not list.
func (d *Spec) validateQuery(operation map[string]any, target string) error {
	_, rawQuery, _ := strings.Cut(target, "?")
	query, err := url.ParseQuery(rawQuery)
	if err != nil {
		return err
	}
	query.Del("dc") // every route accepts it; the document lists it only where it has an effect
	parameters, _ := operation["parameters"].([]any)
	for _, p := range parameters {
		if ref, ok := lookupNested(p, "$ref").(string); ok {
			p = d.resolveRef(ref)
		}
		name, _ := lookupNested(p, "name").(string)
		query.Del(name)
	}
	if len(query) > 0 {
		return fmt.Errorf("the parameters %v are not described", slices.Sorted(maps.Keys(query)))
	}
	return nil
}

// resolveRef returns the part of the document to which a $ref points.
func (d *Spec) resolveRef(ref string) any {
	return lookupNested(d.root, strings.Split(strings.TrimPrefix(ref, "#/"), "/")...)
}

// ValidateResponse returns an error if a response does not match the spec.
func (d *Spec) ValidateResponse(method, target string, status int, header http.Header, body []byte) error {
	operation, _, err := d.findOperation(method, target)
	if err != nil {
		return err
	}
	responses := operation["responses"].(map[string]any)
	described, ok := responses[strconv.Itoa(status)].(map[string]any)
	fail := func(format string, args ...any) error {
		return fmt.Errorf("%s %s: the response with status %d: %w", method, target, status, fmt.Errorf(format, args...))
	}
	mediaType, _, _ := mime.ParseMediaType(header.Get("Content-Type"))
	switch {
	case !ok && status < 300:
		return fail("has no description")
	case !ok && mediaType == jsonType && len(body) > 0:
		return fail("is no text, but %.300s", body)
	case !ok:
		return nil
	}
	if headers, _ := described["headers"].(map[string]any); status == http.StatusOK && (headers[indexHeader] != nil) != (header.Get(indexHeader) != "") {
		return fail("has the header %s %q, the description %v", indexHeader, header.Get(indexHeader), headers)
	}
	content, _ := described["content"].(map[string]any)
	switch {
	case len(body) == 0 && (content[jsonType] == nil || len(content) > 1 || described["x-may-be-empty"] == true):
		return nil
	case mediaType == jsonType || mediaType == "":
		return d.ValidateResponseBody(method, target, status, body)
	case content[mediaType] == nil:
		return fail("is %s, the description has %v", mediaType, slices.Sorted(maps.Keys(content)))
	}
	return nil
}

const (
	jsonType    = "application/json"
	indexHeader = "X-Consul-Index"
)

// ValidateResponseBody returns an error if a JSON response body does not match the spec.
func (d *Spec) ValidateResponseBody(method, target string, status int, body []byte) error {
	operation, pointer, err := d.findOperation(method, target)
	if err != nil {
		return err
	}
	described, _ := operation["responses"].(map[string]any)[strconv.Itoa(status)].(map[string]any)
	content, _ := described["content"].(map[string]any)
	if err := d.validateJSON(content, joinPointer(pointer, "responses", strconv.Itoa(status), "content"), body); err != nil {
		return fmt.Errorf("%s %s: the response with status %d: %.600s: %w", method, target, status, body, err)
	}
	return nil
}

// validateJSON validates body against the JSON schema in content.
func (d *Spec) validateJSON(content map[string]any, pointer string, body []byte) error {
	if content[jsonType] == nil {
		return errors.New("the description has no JSON")
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	pointer = joinPointer(pointer, jsonType, "schema")
	schema := d.compiled[pointer]
	if schema == nil {
		var err error
		if schema, err = d.compiler.Compile(documentURL + "#" + pointer); err != nil {
			return err
		}
		d.compiled[pointer] = schema
	}
	value, err := jsonschema.UnmarshalJSON(bytes.NewReader(body))
	if err != nil {
		return err
	}
	return schema.Validate(value)
}
