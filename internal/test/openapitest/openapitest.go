// Package openapitest compares requests and responses with the description of the HTTP API.
//
// It is stricter than the description: an object must not have members that the description lacks. Clients accept these,
// because later versions may add some.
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

// Description is a description of the HTTP API. It may be used concurrently.
type Description struct {
	root     map[string]any
	paths    []path
	mu       sync.Mutex
	compiler *jsonschema.Compiler
	compiled map[string]*jsonschema.Schema // by location in the document
}

type path struct {
	template string
	// exact matches if no parameter contains a slash, and loose if the last one may.
	exact, loose *regexp.Regexp
	item         map[string]any
}

// location is the URL of the document in references.
const location = "file:///openapi.json"

// Read reads a description from a file.
func Read(file string) (*Description, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	document, err := jsonschema.UnmarshalJSON(bytes.NewReader(text))
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	closeObjects(document)
	root, _ := document.(map[string]any)
	d := &Description{root: root, compiler: jsonschema.NewCompiler(), compiled: map[string]*jsonschema.Schema{}}
	if err := d.compiler.AddResource(location, document); err != nil {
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
		d.paths = append(d.paths, path{template, exact, loose, item.(map[string]any)})
	}
	// A path without parameters has precedence, and then the one with the longest text.
	slices.SortFunc(d.paths, func(a, b path) int {
		return cmp.Or(strings.Count(a.template, "{")-strings.Count(b.template, "{"), len(b.template)-len(a.template), strings.Compare(a.template, b.template))
	})
	return d, nil
}

// closeObjects forbids members that a schema lacks.
func closeObjects(v any) {
	switch v := v.(type) {
	case []any:
		for _, x := range v {
			closeObjects(x)
		}
	case map[string]any:
		for _, x := range v {
			closeObjects(x)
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

// operation returns the description of a request, with its location.
func (d *Description) operation(method, target string) (operation map[string]any, at string, err error) {
	requested, _, _ := strings.Cut(target, "?")
	for _, pattern := range []func(path) *regexp.Regexp{func(p path) *regexp.Regexp { return p.exact }, func(p path) *regexp.Regexp { return p.loose }} {
		for _, p := range d.paths {
			if !pattern(p).MatchString(requested) {
				continue
			}
			if operation, ok := p.item[strings.ToLower(method)].(map[string]any); ok {
				return operation, join("/paths", p.template, strings.ToLower(method)), nil
			}
		}
	}
	return nil, "", fmt.Errorf("%s %s is not described", method, requested)
}

// join returns a JSON pointer for a URL.
func join(parent string, names ...string) string {
	for _, name := range names {
		parent += "/" + url.PathEscape(strings.NewReplacer("~", "~0", "/", "~1").Replace(name))
	}
	return parent
}

// Request fails if the body of a request is not as described.
func (d *Description) Request(method, target string, body []byte) error {
	operation, at, err := d.operation(method, target)
	if err != nil {
		return err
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
	if err := d.validate(content, join(at, "requestBody", "content"), body); err != nil {
		return fmt.Errorf("%s %s: the body %.300s: %w", method, target, body, err)
	}
	return nil
}

// Response fails if a response is not as described.
func (d *Description) Response(method, target string, status int, header http.Header, body []byte) error {
	operation, _, err := d.operation(method, target)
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
		return d.Body(method, target, status, body)
	case content[mediaType] == nil:
		return fail("is %s, the description has %v", mediaType, slices.Sorted(maps.Keys(content)))
	}
	return nil
}

const (
	jsonType    = "application/json"
	indexHeader = "X-Consul-Index"
)

// Body fails if the JSON of a response is not as described.
func (d *Description) Body(method, target string, status int, body []byte) error {
	operation, at, err := d.operation(method, target)
	if err != nil {
		return err
	}
	described, _ := operation["responses"].(map[string]any)[strconv.Itoa(status)].(map[string]any)
	content, _ := described["content"].(map[string]any)
	if err := d.validate(content, join(at, "responses", strconv.Itoa(status), "content"), body); err != nil {
		return fmt.Errorf("%s %s: the response with status %d: %.600s: %w", method, target, status, body, err)
	}
	return nil
}

// validate compares JSON with the schema of a body.
func (d *Description) validate(content map[string]any, at string, body []byte) error {
	if content[jsonType] == nil {
		return errors.New("the description has no JSON")
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	at = join(at, jsonType, "schema")
	schema := d.compiled[at]
	if schema == nil {
		var err error
		if schema, err = d.compiler.Compile(location + "#" + at); err != nil {
			return err
		}
		d.compiled[at] = schema
	}
	value, err := jsonschema.UnmarshalJSON(bytes.NewReader(body))
	if err != nil {
		return err
	}
	return schema.Validate(value)
}
