package tenants

import (
	"fmt"
	"math/rand/v2"
	"net/url"
	"slices"
	"strings"
)

// slot is a value within a request's input.
type slot struct {
	field  string // for a list element, the list's field
	value  any
	schema object // nil if unknown
	parent object // nil for a list element
	set    func(any)
}

// resolveSchema resolves $ref, and selects the oneOf alternative that describes the most fields of value.
func (c *corpus) resolveSchema(schema, value any) object {
	s, _ := schema.(object)
	if name, ok := strings.CutPrefix(asString(s["$ref"]), "#/components/schemas/"); ok {
		return c.resolveSchema(c.schemas[name], value)
	}
	fields, _ := value.(object)
	maxKnown := -1
	for _, alternative := range childObjects(s["oneOf"]) {
		alternative, known := c.resolveSchema(alternative, value), 0
		for field := range fields {
			if propertiesOf(alternative)[field] != nil {
				known++
			}
		}
		if known > maxKnown {
			s, maxKnown = alternative, known
		}
	}
	return s
}

func propertiesOf(schema object) object {
	properties, _ := schema["properties"].(object)
	return properties
}

// listSlots returns all values within an input, in a fixed order.
func (c *corpus) listSlots(input, schema object) (all []slot) {
	var visit func(s slot)
	visit = func(s slot) {
		all = append(all, s)
		switch v := s.value.(type) {
		case object:
			for _, field := range sortedKeys(v) {
				schema := c.resolveSchema(propertiesOf(s.schema)[field], v[field])
				visit(slot{field, v[field], schema, v, func(value any) { v[field] = value }})
			}
		case []any:
			for i := range v {
				visit(slot{s.field, v[i], c.resolveSchema(s.schema["items"], v[i]), nil, func(value any) { v[i] = value }})
			}
		}
	}
	visit(slot{value: input, schema: schema})
	return all[1:]
}

// cloneValue copies a JSON value and applies change to its strings.
func cloneValue(value any, change func(string) string) any {
	switch v := value.(type) {
	case string:
		return change(v)
	case object:
		clone := make(object, len(v))
		for _, field := range sortedKeys(v) {
			clone[field] = cloneValue(v[field], change)
		}
		return clone
	case []any:
		clone := make([]any, len(v))
		for i := range v {
			clone[i] = cloneValue(v[i], change)
		}
		return clone
	}
	return value
}

func identity(text string) string { return text }

// fixedValues restricts the values that mutations give to some fields: agents must connect to no other host, and they
// delay the response to an unknown token.
var fixedValues = map[string][]any{
	"address": {"127.0.0.9", "127.0.0.66"},
	"http":    {"http://127.0.0.1:1/"},
	"tcp":     {"127.0.0.1:1"},
	"udp":     {"127.0.0.1:1"},
	"grpc":    {"127.0.0.1:1"},
	"h2ping":  {"127.0.0.1:1"},
	"token":   {"", "anonymous"},
	"origin":  {"agent"},
	"dc":      {"dc1", "dc1", "dc1", "DC1", "dc2"},
}

// generator produces the requests of one episode. They depend only on the corpus and the source of randomness.
type generator struct {
	*corpus
	rand *rand.Rand
}

func pickRandom[T any](g generator, list []T) T { return list[g.rand.IntN(len(list))] }

func (g generator) chance(percent int) bool { return g.rand.IntN(100) < percent }

// nextRequest returns a seed with up to four mutations. Those with none create the objects that later ones build on.
func (g generator) nextRequest() request {
	s := pickRandom(g, g.seeds)
	input := cloneValue(s.input, identity).(object)
	for range pickRandom(g, []int{0, 1, 1, 1, 1, 2, 2, 2, 3, 4}) {
		slots := g.listSlots(input, s.op.schema)
		for try := 0; try < 20 && !g.mutate(pickRandom(g, slots), slots); try++ {
		}
	}
	r := g.encodeRequest(s.op, input)
	r.saveAs = s.saveAs // later requests use the new object, as the old one may be deleted
	return r
}

func (g generator) encodeRequest(op *operation, input object) request {
	r := request{agent: g.rand.IntN(len(agentNames)), method: op.method, target: op.path, op: op}
	for _, name := range op.pattern.SubexpNames()[1:] {
		escaped := url.PathEscape(asString(input["path"].(object)[name]))
		if g.chance(80) {
			escaped = strings.ReplaceAll(escaped, "%2F", "/")
		}
		r.target = strings.Replace(r.target, "{"+name+"}", escaped, 1)
	}
	if query := encodeQuery(op, input["query"].(object)); query != "" {
		r.target += "?" + query
	}
	if text, ok := input["body"].(string); ok {
		r.body = text
	} else if input["body"] != nil {
		r.body = encodeJSON(input["body"])
	}
	return r
}

func encodeQuery(op *operation, parameters object) string {
	query := url.Values{}
	for name, value := range parameters {
		list, ok := value.([]any)
		if !ok {
			list = []any{value}
		}
		for _, v := range list {
			query.Add(name, fmt.Sprint(v))
		}
	}
	if query.Has("index") || query.Has("hash") || query.Has("wait") {
		query.Set("wait", "1ms")
	}
	if op.path == "/v1/ctl/stream" {
		query.Set("for", "100ms") // no "ready" frame follows for a topic that the client claims to have
	}
	return query.Encode()
}

// mutate applies a random mutation to s, and reports whether it was applicable.
func (g generator) mutate(s slot, all []slot) bool {
	text := asString(s.value)
	fields, isObject := s.value.(object)
	list, isList := s.value.([]any)
	isName := strings.Contains(text, "attacker")
	switch n := g.rand.IntN(100); {
	case n < 35 && isName: // the victim's counterpart
		s.set(g.toVictim(text))
	case n < 45 && isName: // the same wherever the name occurs
		counterpart := g.toVictim(text)
		for _, other := range all {
			if asString(other.value) == text {
				other.set(counterpart)
			}
		}
	case n < 60 && isName: // a name or ID of the victim that is derived from the counterpart
		related := slices.DeleteFunc(slices.Clone(g.names), func(n string) bool { return !strings.Contains(n, text) })
		s.set(g.toVictim(pickRandom(g, append(related, text+"/../"+text))))
	case n < 65 && isName && s.parent != nil: // the field twice, as decoders ignore the case of field names
		s.parent[pickRandom(g, []string{strings.ToLower(s.field), strings.ToUpper(s.field)})] = g.toVictim(text)
	case n >= 90 && (isObject || isList) && s.field != "body": // a whole part of the request
		s.set(cloneValue(s.value, g.toVictim))
	case n < 20 && strings.HasPrefix(text, "victim"):
		s.set(g.respell(text))
	case n < 45 && isObject && len(propertiesOf(s.schema)) > 0 && (s.field != "query" || len(all) < 6 || n < 10):
		g.addField(fields, s.schema, 0)
	case n < 40 && isList:
		element := g.newValue(s.field, g.resolveSchema(s.schema["items"], nil), 0)
		s.set(slices.Insert(list, g.rand.IntN(len(list)+1), element))
	case n < 70 || s.field == "path" || s.field == "query" || s.field == "body" && n != 70:
		return false
	case n < 85 && s.parent != nil:
		delete(s.parent, s.field)
	case s.value == true || s.value == false:
		s.set(s.value == false)
	default:
		s.set(g.newValue(s.field, s.schema, 0))
	}
	return true
}

// toVictim replaces the attacker's name in text with the victim's.
func (g generator) toVictim(text string) string {
	if !strings.Contains(text, "attacker") {
		return text
	}
	if text = strings.ReplaceAll(text, "attacker", "victim"); g.chance(25) {
		return g.respell(text)
	}
	return text
}

// respell returns a spelling that an agent may treat as the same name.
func (g generator) respell(text string) string {
	if g.chance(40) {
		return strings.ToUpper(text)
	}
	// The lower case of U+0130 is "i".
	forms := []string{"Victim", "VICTIM", "v\u0130ctim", " victim", "/victim", "default/victim", "attacker/../victim"}
	return strings.Replace(text, "victim", pickRandom(g, forms), 1)
}

func (g generator) addField(fields, schema object, depth int) {
	properties := propertiesOf(schema)
	names := sortedKeys(properties)
	field := pickRandom(g, names)
	if other := pickRandom(g, names); g.resolveSchema(properties[other], nil)["type"] == "boolean" { // flags select code paths
		field = other
	}
	fields[field] = g.newValue(field, g.resolveSchema(properties[field], nil), depth+1)
}

// newValue returns a value for a field: one that a seed has in such a field, or else any that fits the schema.
func (g generator) newValue(field string, schema object, depth int) any {
	kind := asString(schema["type"])
	if fixed := fixedValues[valuePoolKey(field)]; fixed != nil && (kind == "string" || kind == "") {
		return pickRandom(g, fixed)
	}
	eitherTenant := func(text string) string {
		if g.chance(50) {
			return g.toVictim(text)
		}
		return text
	}
	if pool := g.values[valuePoolKey(field)]; len(pool) > 0 && g.chance(80) {
		for range 10 {
			if value := pickRandom(g, pool); fitsSchema(value, schema) {
				return cloneValue(value, eitherTenant)
			}
		}
	}
	switch {
	case kind == "boolean":
		return g.chance(90)
	case kind == "integer" || kind == "number":
		return pickRandom(g, []any{0, 1, 2, 100, 1 << 40})
	case kind == "array":
		return []any{g.newValue(field, g.resolveSchema(schema["items"], nil), depth+1)}
	case kind == "object":
		fields := object{}
		for i := 0; i < 3-depth/2 && len(propertiesOf(schema)) > 0; i++ {
			g.addField(fields, schema, depth)
		}
		return fields
	case g.chance(15):
		return pickRandom(g, []string{"", "*", "v", "1h", "consul", "serfHealth", "_node_maintenance", "last-id"})
	case g.chance(10):
		return pickRandom(g, append([]string{"victim-host"}, agentNames...))
	}
	return eitherTenant(pickRandom(g, g.names))
}

func fitsSchema(value any, schema object) bool {
	switch v := value.(type) {
	case string:
		return schema["type"] == "string" || schema == nil
	case []any:
		return schema["type"] == "array"
	case object:
		for field := range v {
			if properties := propertiesOf(schema); properties != nil && properties[field] == nil {
				return false
			}
		}
		return schema["type"] == "object"
	}
	return false
}
