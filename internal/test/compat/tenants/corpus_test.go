package tenants

import (
	"encoding/json"
	"maps"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// object is a decoded JSON object, or a JSON schema.
type object = map[string]any

func asString(v any) string {
	s, _ := v.(string)
	return s
}

func encodeJSON(v any) string {
	text, err := json.Marshal(v)
	if err != nil {
		panic(err) // all values are decoded JSON
	}
	return string(text)
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

// childObjects returns the objects in a JSON array or map.
func childObjects(v any) (all []object) {
	list, _ := v.([]any)
	if m, ok := v.(object); ok {
		list = slices.Collect(maps.Values(m))
	}
	for _, e := range list {
		all = append(all, e.(object))
	}
	return all
}

// operation is an operation of the OpenAPI document.
type operation struct {
	method, path string
	pattern      *regexp.Regexp // matches the path, with a named group for each parameter
	schema       object         // describes a seed's input
	privileged   bool           // every row in permissions.txt requires a permission that no tenant has
}

func (o *operation) String() string { return o.method + " " + o.path }

// isDelayed reports whether the effect of the operation becomes visible some time after the response.
func (o *operation) isDelayed() bool {
	return o.path == coordinateUpdate || o.path == "/v1/event/fire/{name}"
}

const coordinateUpdate = "/v1/coordinate/update"

// seed is a legitimate request. Its input has the fields "path", "query" and "body", so that one set of mutations
// serves all three.
type seed struct {
	op     *operation
	input  object
	saveAs string
}

// corpus is the read-only material from which requests are generated.
type corpus struct {
	operations []*operation
	schemas    object               // from the OpenAPI document, by name
	objects    map[string][]request // by section of objects.txt
	seeds      []seed               // repeated according to their weights
	values     map[string][]any     // the values in seeds, by valuePoolKey
	names      []string             // the attacker's names and IDs, and their parts
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func parseRequest(line string) (r request) {
	if name, rest, ok := strings.Cut(line, "-id = "); ok {
		r.saveAs, line = name+"-id", rest
	}
	parts := append(strings.SplitN(strings.TrimSpace(line), " ", 3), "")
	r.method, r.target, r.body = parts[0], parts[1], parts[2]
	return r
}

func loadCorpus(t *testing.T) *corpus {
	c := &corpus{objects: map[string][]request{}, values: map[string][]any{}}
	c.loadOperations(t)
	c.loadPermissionSeeds(t)
	section := ""
	for line := range strings.Lines(readFile(t, "objects.txt")) {
		switch line = strings.TrimSpace(line); {
		case line == "" || line[0] == '#':
		case line[0] == '[':
			section = strings.Trim(line, "[]")
		case section == "tenant":
			victims := parseRequest(strings.ReplaceAll(line, "tenant", "victim"))
			attackers := parseRequest(strings.NewReplacer("tenant", "attacker", "canary", "plain").Replace(line))
			c.objects["victim tenant"] = append(c.objects["victim tenant"], victims)
			c.objects["attacker tenant"] = append(c.objects["attacker tenant"], attackers)
			c.addSeed(t, attackers, 6)
		case section == "seeds":
			c.addSeed(t, parseRequest(line), 6)
		default:
			c.objects[section] = append(c.objects[section], parseRequest(line))
		}
	}
	for _, op := range c.operations {
		if !slices.ContainsFunc(c.seeds, func(s seed) bool { return s.op == op }) {
			t.Errorf("%s has no seed request: add one to ../permissions/permissions.txt or objects.txt", op)
		}
	}
	return c
}

func (c *corpus) loadOperations(t *testing.T) {
	var document struct {
		Paths      map[string]object
		Components struct{ Schemas, Parameters object }
	}
	if err := json.Unmarshal([]byte(readFile(t, "../../../httpapi/openapi/openapi.json")), &document); err != nil {
		t.Fatal(err)
	}
	c.schemas = document.Components.Schemas
	for _, path := range sortedKeys(document.Paths) {
		pattern := regexp.MustCompile("^" + strings.NewReplacer("{", "(?P<", "}", ">.*?)").Replace(path) + "$")
		for _, method := range sortedKeys(document.Paths[path]) {
			described, ok := document.Paths[path][method].(object)
			if !ok {
				continue // the path's parameters
			}
			// Agents send the first two to servers, and the document omits them.
			query := object{"node-id": object{"type": "string"}, "origin": object{"type": "string"}}
			for _, p := range childObjects(described["parameters"]) {
				if name, ok := strings.CutPrefix(asString(p["$ref"]), "#/components/parameters/"); ok {
					p = document.Components.Parameters[name].(object)
				}
				query[asString(p["name"])] = p["schema"]
			}
			fields := object{"query": object{"properties": query}}
			if body, ok := described["requestBody"].(object); ok {
				content := body["content"].(object)
				fields["body"] = content[sortedKeys(content)[0]].(object)["schema"]
			}
			c.operations = append(c.operations, &operation{
				method:  strings.ToUpper(method),
				path:    path,
				pattern: pattern,
				schema:  object{"properties": fields},
			})
		}
	}
	// Of the patterns that match a path, the one with the most literal text comes first.
	parameter := regexp.MustCompile(`\{\w+\}`)
	literal := func(o *operation) int { return len(parameter.ReplaceAllString(o.path, "")) }
	slices.SortStableFunc(c.operations, func(a, b *operation) int { return literal(b) - literal(a) })
}

// forCaller returns the corpus with only the seeds that a caller sends.
func (c *corpus) forCaller(who caller) *corpus {
	if !who.readsOperator {
		return c
	}
	reports := *c
	reports.seeds = slices.DeleteFunc(slices.Clone(c.seeds), func(s seed) bool {
		return !slices.Contains(reportPaths, s.op.path)
	})
	return &reports
}

// loadPermissionSeeds adds the requests in permissions.txt as seeds, with the attacker owning the objects that they
// name.
func (c *corpus) loadPermissionSeeds(t *testing.T) {
	names := regexp.MustCompile(`\b(web|db|ext|api|px|q1|deploy|disk|gw|sick|new|other)\b`)
	others := strings.NewReplacer("n1", "victim-client", "/a/", "/attacker/", `"a/`, `"attacker/`, ":a/", ":attacker/",
		"SESSION", "attacker-session-id", "QUERY", "attacker-query-id", "INTENTION", "attacker-intention-id",
		"10.0.0.", "127.0.0.")
	forTenants := regexp.MustCompile(`none|(node|service|key|session|query|event|intention)(_prefix)?:`)
	open := map[*operation]bool{}
	for line := range strings.Lines(readFile(t, "../permissions/permissions.txt")) {
		columns := strings.Split(line, "|")
		if line[0] == '#' || len(columns) < 3 {
			continue
		}
		allowed, weight := forTenants.MatchString(columns[2]), 1
		if allowed {
			weight = 3
		}
		op := c.addSeed(t, parseRequest(others.Replace(names.ReplaceAllString(columns[0], "attacker-$1"))), weight)
		open[op] = open[op] || allowed
		op.privileged = !open[op]
	}
}

// addSeed adds a request weight times and returns its operation.
func (c *corpus) addSeed(t *testing.T, r request, weight int) *operation {
	target, err := url.Parse(r.target)
	if err != nil {
		t.Fatal(err)
	}
	i := slices.IndexFunc(c.operations, func(o *operation) bool {
		return o.method == r.method && o.pattern.MatchString(target.Path)
	})
	if i < 0 {
		t.Fatalf("%s %s is not in the OpenAPI document", r.method, r.target)
	}
	op, path, query := c.operations[i], object{}, object{}
	for i, value := range op.pattern.FindStringSubmatch(target.Path)[1:] {
		path[op.pattern.SubexpNames()[i+1]] = value
	}
	for name, values := range target.Query() {
		query[name] = values[0]
	}
	input := object{"path": path, "query": query}
	if r.body != "" {
		var body any
		if json.Unmarshal([]byte(r.body), &body) != nil {
			body = r.body
		}
		input["body"] = body
	}
	c.seeds = append(c.seeds, slices.Repeat([]seed{{op, input, r.saveAs}}, weight)...)
	for _, s := range c.listSlots(input, op.schema) {
		c.collectValue(s.field, s.value)
	}
	return op
}

// valuePoolKey returns the key under which fields share their values: all IDs do, and all fields with the same name.
func valuePoolKey(field string) string {
	if field = strings.ToLower(field); strings.HasSuffix(field, "id") {
		return "id"
	}
	return field
}

// collectValue remembers a value for its field. A name is also split at its separators, as derived IDs consist of
// parts.
func (c *corpus) collectValue(field string, value any) {
	pool, text := valuePoolKey(field), encodeJSON(value)
	if !slices.ContainsFunc(c.values[pool], func(v any) bool { return encodeJSON(v) == text }) {
		c.values[pool] = append(c.values[pool], value)
	}
	name := asString(value)
	if !strings.Contains(name, "attacker") || slices.Contains(c.names, name) {
		return
	}
	c.names = append(c.names, name)
	for i, char := range name {
		if char == ':' || char == '/' {
			c.collectValue(field, name[:i])
			c.collectValue(field, name[i+1:])
		}
	}
}
