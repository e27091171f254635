package differential

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
)

// The names of the agents. Anti-entropy reverts catalog writes to their nodes at random times, so write to nodeNames.
const (
	serverName = "s1"
	clientName = "c1"
)

// The names that all areas share, so that their requests affect each other.
var (
	nodeNames    = []string{"n1", "n2", "n3"}
	serviceNames = []string{"web", "api", "db"}
)

// unusedID is a UUID that no object has.
const unusedID = "dddddddd-dddd-dddd-dddd-dddddddddddd"

// The tokens without a policy of their own. Their names are also their SecretIDs.
const (
	management = "management"
	anonymous  = ""
	unknown    = "unknown"
)

// limitedTokens exist in every sequence, each with a policy named "fixed-" and the token's name. Do not modify them.
var limitedTokens = []struct{ name, rules string }{
	{"reader", `key_prefix "" { policy = "read" } node_prefix "" { policy = "read" } service_prefix "" { policy = "read" }
		session_prefix "" { policy = "read" } event_prefix "" { policy = "read" } query_prefix "" { policy = "read" }
		agent_prefix "" { policy = "read" }`},
	{"writer", `key_prefix "" { policy = "write" } node_prefix "" { policy = "write" } agent_prefix "" { policy = "write" }
		service_prefix "" { policy = "write" intentions = "write" } session_prefix "" { policy = "write" }
		event_prefix "" { policy = "write" } query_prefix "" { policy = "write" }`},
	{"app", `key_prefix "app/" { policy = "write" } key_prefix "app/secret" { policy = "deny" } key "a" { policy = "read" }
		node "n1" { policy = "write" } node "n2" { policy = "read" } node "c1" { policy = "read" }
		service_prefix "web" { policy = "write" } service "api" { policy = "read" }
		session "n1" { policy = "write" } session "c1" { policy = "write" } session "n2" { policy = "read" }
		event_prefix "web" { policy = "write" } query_prefix "web" { policy = "write" }`},
	{"operator", `operator = "write" mesh = "write" acl = "read"`},
}

// object is a JSON object in a request body.
type object = map[string]any

// request is one request of a sequence. Its path, header, body and token can contain placeholders.
type request struct {
	route              string // the name under which the request is counted
	method, path, body string // path includes the query string
	header             string // "Name: value", or empty
	token              string
	agent              string // serverName or clientName
	saveAs             string
	unorderedPaths     []string
	volatilePaths      []string
	retries            bool
}

// query appends the parameters that are not empty, such as "recurse" or "flags=1". They must be escaped already.
func (r *request) query(params ...string) *request {
	for _, p := range params {
		switch {
		case p == "":
		case strings.Contains(r.path, "?"):
			r.path += "&" + p
		default:
			r.path += "?" + p
		}
	}
	return r
}

// as sets the token: one of the names above, or a placeholder such as {{token1.SecretID}}.
func (r *request) as(token string) *request {
	r.token = token
	return r
}

// at sends the request to the agent serverName or clientName.
func (r *request) at(agent string) *request {
	r.agent = agent
	return r
}

// with adds a header, "Name: value".
func (r *request) with(header string) *request {
	r.header = header
	return r
}

// save makes a successful response available to later requests as {{name.PATH}}.
func (r *request) save(name string) *request {
	r.saveAs = name
	return r
}

// unordered ignores the order of the arrays at the JSON paths, such as "[].Policies", or "" for the whole body. Use it
// only where Consul's order is random or follows random IDs.
func (r *request) unordered(paths ...string) *request {
	r.unorderedPaths = append(r.unorderedPaths, paths...)
	return r
}

// volatile compares the values at the JSON paths only for being set; fieldError stands for the text of an error with
// status 500. Use it only where Consul's values are random.
func (r *request) volatile(paths ...string) *request {
	r.volatilePaths = append(r.volatilePaths, paths...)
	return r
}

// eventually repeats a read for a while if the responses differ. Use it for state that is updated asynchronously.
func (r *request) eventually() *request {
	r.retries = true
	return r
}

func (r *request) line() string { return r.method + " " + r.path }

func (r *request) isWrite() bool { return r.method != "GET" && r.method != "HEAD" }

// generator builds one sequence. All randomness must come from it, so that a seed determines the requests.
type generator struct {
	*rand.Rand
	requests []*request
}

// sequenceLength is the minimum number of requests in a sequence.
const sequenceLength = 60

// generateSequence returns requests from one of the generators, or, for a third of the sequences, from all of them.
func generateSequence(random *rand.Rand, generators []func(*generator)) []*request {
	g := &generator{Rand: random}
	first, mixed := oneOf(g, generators...), g.chance(33)
	for len(g.requests) < sequenceLength {
		if mixed && g.chance(70) {
			oneOf(g, generators...)(g)
		} else {
			first(g)
		}
	}
	return g.requests
}

// add appends a request with a random token and agent. route is a format string for args, "METHOD /path", and can end
// in a label, " (label)". body is nil, a string that is sent as is, or a value to encode as JSON.
func (g *generator) add(route string, body any, args ...any) *request {
	r := &request{route: strings.ReplaceAll(route, "%s", "*"), token: g.token(), agent: g.pick(serverName, clientName)}
	route, _, _ = strings.Cut(route, " (")
	r.method, r.path, _ = strings.Cut(fmt.Sprintf(route, args...), " ")
	switch body := body.(type) {
	case nil:
	case string:
		r.body = body
	default:
		r.body = encodeJSON(body)
	}
	g.requests = append(g.requests, r)
	return r
}

// token returns the management token most of the time.
func (g *generator) token() string {
	switch n := g.IntN(100); {
	case n < 65:
		return management
	case n < 95:
		return oneOf(g, limitedTokens...).name
	case n < 99:
		return anonymous
	}
	return unknown
}

func (g *generator) chance(percent int) bool { return g.IntN(100) < percent }

func oneOf[T any](g *generator, choices ...T) T { return choices[g.IntN(len(choices))] }

func (g *generator) pick(choices ...string) string { return oneOf(g, choices...) }

// maybe returns one of the choices with the given probability, and otherwise "".
func (g *generator) maybe(percent int, choices ...string) string {
	if g.chance(percent) {
		return g.pick(choices...)
	}
	return ""
}

// set sets a member of o to one of the values with the given probability.
func (g *generator) set(o object, percent int, member string, values ...any) {
	if g.chance(percent) {
		o[member] = oneOf(g, values...)
	}
}

// readOptions usually returns "", and otherwise valid options that all reads accept. The read does not block.
func (g *generator) readOptions() string {
	return g.maybe(15, "stale", "consistent", "dc=dc1", "pretty", "index=0", "wait=1ms", "index=1&wait=1ms")
}

// mutate returns o, or with the given probability a malformed or unusual variant of it.
func (g *generator) mutate(percent int, o object) any {
	if !g.chance(percent) {
		return o
	}
	members := sortedKeys(o)
	if len(members) == 0 || g.chance(25) {
		text := encodeJSON(o)
		return g.pick("", "null", "{}", "[]", "1", `"x"`, "{", text[:len(text)-1], text+"x", "["+text+"]")
	}
	member, changed := g.pick(members...), object{}
	for _, m := range slices.DeleteFunc(members, func(m string) bool { return m == member }) {
		changed[m] = o[m]
	}
	switch g.IntN(4) {
	case 0:
		changed[strings.ToLower(member)] = o[member]
	case 1:
		changed[member], changed["Unknown"] = o[member], 1
	case 2:
		changed[member] = oneOf[any](g, nil, "", "x", 1, -1, 1.5, true, []any{}, object{})
	}
	return changed
}

func encodeJSON(v any) string {
	var b strings.Builder
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(v); err != nil {
		panic(err) // a generator passed a value that JSON cannot represent
	}
	return strings.TrimSuffix(b.String(), "\n")
}

// decodeJSON decodes text without rounding its numbers.
func decodeJSON(text string) (v any, ok bool) {
	d := json.NewDecoder(strings.NewReader(text))
	d.UseNumber()
	ok = json.Valid([]byte(text)) && d.Decode(&v) == nil
	return v, ok
}
