package main

import (
	"errors"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/httpapi"
)

// document builds the description of the API.
type document struct {
	*description
	permissions map[string][]string
	routes      map[string]*httpapi.Route
	types       *typeSet
}

// publicRoutes returns the routes that clients can use, by method and pattern.
func publicRoutes(all []httpapi.Route) map[string]*httpapi.Route {
	routes := map[string]*httpapi.Route{}
	for _, r := range all {
		if !r.Internal {
			routes[r.Method+" "+r.Pattern] = &r
		}
	}
	return routes
}

// mayBeEmpty marks responses that do not always have a body, which OpenAPI cannot express.
const mayBeEmpty = "x-may-be-empty"

const apiOverview = `The Consul-compatible HTTP API (v1) of ctl. Endpoints and parameters that are specific to ctl are marked as extensions.

You can send any request to any agent, which forwards it if necessary. Errors are returned as plain text. Flag parameters such as recurse take effect whenever they are present, regardless of their value, so omit them instead of sending false. Durations are written like 10s or 5m.`

func (d *document) build() ([]byte, error) {
	if err := d.checkRouteCoverage(); err != nil {
		return nil, err
	}
	var tags []object
	var order []string
	paths := map[string]object{}
	for _, s := range d.sections {
		tags = append(tags, object{{"name", s.name}, {"description", s.doc}})
		for _, o := range s.operations {
			built, err := d.renderOperation(s, o)
			if err != nil {
				return nil, fmt.Errorf("api.txt:%d: %s %s: %w", o.line, o.method, o.path, err)
			}
			if paths[o.path] == nil {
				order = append(order, o.path)
				if paths[o.path], err = d.pathParameters(o.path); err != nil {
					return nil, err
				}
			}
			paths[o.path] = append(paths[o.path], member{strings.ToLower(o.method), built})
		}
	}
	all := object{}
	for _, path := range order {
		all = append(all, member{path, paths[path]})
	}
	schemas, err := d.renderSchemas()
	if err != nil {
		return nil, err
	}
	return marshalJSON(object{
		{"openapi", "3.1.0"},
		{"info", object{
			{"title", "ctl"}, {"version", "1"}, {"description", apiOverview},
			{"license", object{{"name", "Apache 2.0"}, {"identifier", "Apache-2.0"}}},
		}},
		{"servers", []object{
			{{"url", "/"}, {"description", "the agent that served this document"}},
			{{"url", "http://127.0.0.1:8500"}, {"description", "the local agent"}},
		}},
		{"security", []object{{}, {{"token", []string{}}}, {{"bearer", []string{}}}}},
		{"tags", tags},
		{"paths", all},
		{"components", append(sharedComponents(), member{"schemas", schemas})},
	})
}

// checkRouteCoverage reports routes without an operation, and operations without a route.
func (d *document) checkRouteCoverage() error {
	var problems []error
	described, named := map[string]bool{}, map[string]bool{}
	for _, s := range d.sections {
		for _, o := range s.operations {
			route := o.method + " " + o.pattern
			described[route] = true
			if d.routes[route] == nil {
				problems = append(problems, fmt.Errorf("api.txt:%d: unknown route %s", o.line, route))
			}
			if named[o.name] {
				problems = append(problems, fmt.Errorf("api.txt:%d: duplicate operation name %s", o.line, o.name))
			}
			named[o.name] = true
		}
	}
	for _, route := range slices.Sorted(maps.Keys(d.routes)) {
		if !described[route] {
			problems = append(problems, fmt.Errorf("api.txt is missing route %s", route))
		}
	}
	return errors.Join(problems...)
}

var wildcard = regexp.MustCompile(`{(\w+)}`)

// pathParameters returns the start of a path item: its parameters.
func (d *document) pathParameters(path string) (object, error) {
	var list []object
	for _, m := range wildcard.FindAllStringSubmatch(path, -1) {
		doc := d.description.wildcards[m[1]]
		if doc == "" {
			return nil, fmt.Errorf("api.txt is missing a description of {%s}", m[1])
		}
		list = append(list, object{{"name", m[1]}, {"in", "path"}, {"required", true}, {"description", doc}, {"schema", object{{"type", "string"}}}})
	}
	if len(list) == 0 {
		return object{}, nil
	}
	return object{{"parameters", list}}, nil
}

func (d *document) renderOperation(s *section, o *operation) (object, error) {
	route := d.routes[o.method+" "+o.pattern]
	built := object{{"tags", []string{s.name}}, {"summary", o.summary}, {"operationId", o.name}}
	if text := strings.TrimSpace(o.doc + " " + d.describePermissions(o)); text != "" {
		built = append(built, member{"description", text})
	}
	if list := queryParameters(o, route); len(list) > 0 {
		built = append(built, member{"parameters", list})
	}
	if o.body != "" {
		content, err := d.renderContent([]string{o.body}, true)
		if err != nil {
			return nil, err
		}
		built = append(built, member{"requestBody", object{{"required", !o.optional}, {"content", content}}})
	}
	responses := object{}
	for _, a := range o.responses {
		bodies := a.bodies
		if a.status != "200" && len(bodies) == 0 {
			bodies = []string{"text/plain"}
		}
		response := object{{"description", a.doc}}
		if a.status == "200" && o.indexed {
			response = append(response, member{"headers", object{{"X-Consul-Index", componentRef("headers", "Index")}}})
		}
		content, err := d.renderContent(bodies, false)
		if err != nil {
			return nil, err
		}
		if len(content) > 0 {
			response = append(response, member{"content", content})
			if slices.Contains(bodies, "nothing") {
				response = append(response, member{mayBeEmpty, true})
			}
		}
		responses = append(responses, member{a.status, response})
	}
	if len(responses) == 0 || responses[0].name != "200" {
		return nil, errors.New(`missing response; add "< TYPE" or "< nothing"`)
	}
	return append(built, member{"responses", append(responses, member{"default", componentRef("responses", "Error")})}), nil
}

// describePermissions returns a sentence about the permissions that the operation requires.
func (d *document) describePermissions(o *operation) string {
	permissions, ok := d.permissions[o.method+" "+o.pattern]
	switch {
	case !ok || len(permissions) == 0:
		return "No ACL permission is required."
	case len(permissions) == 1:
		return "Requires " + permissions[0] + "."
	default:
		return "Depending on the object, requires " + strings.Join(permissions[:len(permissions)-1], ", ") + " or " + permissions[len(permissions)-1] + "."
	}
}

// queryParameters returns the parameters of the operation and those that its route has in common with others.
func queryParameters(o *operation, route *httpapi.Route) (list []object) {
	for _, p := range o.parameters {
		list = append(list, p.render())
	}
	common := func(names ...string) {
		for _, name := range names {
			list = append(list, componentRef("parameters", name))
		}
	}
	if route.Where != httpapi.Local || route.WhereOf != nil {
		common("dc")
	}
	if route.Where == httpapi.Server && route.Method == "GET" {
		common("stale", "consistent")
	}
	if route.Cacheable {
		common("cached")
	}
	if o.blocks {
		common("index", "wait")
	}
	return list
}

// binaryMediaTypes lists the media types with non-text bodies. Client generators know OpenAPI 3.0's "binary" format,
// and create no parameter for a body without a schema.
var binaryMediaTypes = map[string]bool{"application/octet-stream": true, "application/x-gzip": true}

// renderContent returns the types of a body with their schemas.
func (d *document) renderContent(bodies []string, isRequest bool) (object, error) {
	content := object{}
	var list []*schema
	var goTypes []string
	uses := []string{}
	d.types.uses = &uses
	for _, body := range bodies {
		switch {
		case body == "nothing":
		case binaryMediaTypes[body]:
			content = append(content, member{body, object{{"schema", object{{"type", "string"}, {"format", "binary"}}}}})
		case strings.Contains(body, "/"):
			content = append(content, member{body, object{{"schema", object{{"type", "string"}}}}})
		default:
			s, err := d.types.schemaForTypeExpr(body)
			if err != nil {
				return nil, err
			}
			if !strings.HasPrefix(body, "*") && s.null {
				with := *s
				with.null, s = false, &with // lists in bodies are never null
			}
			list, goTypes = append(list, s), append(goTypes, body)
		}
	}
	if len(list) > 1 { // generated clients have a method for each, with the name of the component
		for i, s := range list {
			if name := d.names[goTypes[i]]; name != "" && s.ref == "" {
				list[i] = d.types.registerComponent(name, goTypes[i], s, slices.Clone(uses))
			}
		}
	}
	d.types.markReachable(uses, isRequest)
	if len(list) == 0 {
		return content, nil
	}
	all := list[0]
	if len(list) > 1 {
		all = &schema{anyOf: list}
	}
	return append(object{{"application/json", object{{"schema", all.render(schemaUsage{inRequest: isRequest, inResponse: !isRequest})}}}}, content...), nil
}

// markReachable records that requests or responses contain components, and all those to which they refer.
func (s *typeSet) markReachable(names []string, isRequest bool) {
	for _, name := range names {
		c := s.components[name]
		known := &c.inResponse
		if isRequest {
			known = &c.inRequest
		}
		if !*known {
			*known = true
			s.markReachable(c.uses, isRequest)
		}
	}
}

// renderSchemas returns the components, sorted by name.
func (d *document) renderSchemas() (object, error) {
	all := object{}
	for _, name := range slices.Sorted(maps.Keys(d.types.components)) {
		c := d.types.components[name]
		x := c.render(schemaUsage{inRequest: c.inRequest, inResponse: c.inResponse})
		if c.doc != "" {
			x = append(x, member{"description", c.doc})
		}
		all = append(all, member{name, x})
	}
	for goType, name := range d.names {
		if c := d.types.components[name]; c == nil {
			return nil, fmt.Errorf("api.txt defines a name for %s, but no operation uses that type", goType)
		}
	}
	return all, nil
}

// sharedComponents returns what operations have in common.
func sharedComponents() object {
	query := func(name, typ, doc string) member {
		return member{name, parameter{name: name, typ: typ, doc: doc}.render()}
	}
	return object{
		{"securitySchemes", object{
			{"token", object{{"type", "apiKey"}, {"in", "header"}, {"name", "X-Consul-Token"}, {"description", "the SecretID of an ACL token"}}},
			{"bearer", object{{"type", "http"}, {"scheme", "bearer"}, {"description", "the SecretID of an ACL token, sent in the Authorization header"}}},
		}},
		{"parameters", object{
			query("dc", "string", "the datacenter to query; defaults to the agent's datacenter"),
			query("stale", "flag", "allow any server to respond, even when there is no leader; the data may be stale"),
			query("consistent", "flag", "require the leader to confirm its leadership before responding"),
			query("cached", "flag", "allow the agent to respond from its cache"),
			query("index", "uint64", "block until the response index is greater than this value"),
			query("wait", "duration", "maximum time to block when index is set; defaults to 5m, up to 10m"),
		}},
		{"headers", object{
			{"Index", object{{"description", "the current index of the data; pass it as the index parameter to block until the data changes"}, {"schema", parameterTypes["uint64"]}}},
		}},
		{"responses", object{
			{"Error", object{
				{"description", "An error message. Status codes: 400 invalid request; 403 permission denied; 404 not found; " +
					"429 too many requests; 500 invalid request or no leader; 503 unavailable (the outcome of a write may be unknown)."},
				{"content", object{{"text/plain", object{{"schema", object{{"type", "string"}}}}}}},
			}},
		}},
	}
}
