package differential

import (
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// The fields of a difference that are not JSON paths.
const (
	fieldStatus = "status"
	fieldBody   = "body"
	fieldError  = "error"
)

// absent is the value of a member or header that one side does not have.
const absent = "absent"

// difference is one way in which two responses differ.
type difference struct {
	status      string // "CONSUL/CTL"
	field       string
	consul, ctl string
}

// The sides, as indexes of the arrays that have an element for each.
const (
	consulSide = iota
	ctlSide
)

var (
	uuidPattern  = regexp.MustCompile(`[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}`)
	timePattern  = regexp.MustCompile(`\b2\d{3}-\d\d-\d\d[T ]\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d| [+-]\d{4} \w+)`)
	pemPattern   = regexp.MustCompile(`(?s)(-----BEGIN [A-Z ]+-----).*?-----END`)
	indexPattern = regexp.MustCompile(`index \d+ != \d+`)
	// volatileMember matches the paths of indexes and hashes. LockIndex and OpIndex are counters.
	volatileMember = regexp.MustCompile(`(^|\.)((Create|Modify|Last)?Index|(Content)?Hash|LastContact)$`)
)

// comparer compares the responses of one run of a sequence.
type comparer struct {
	// names maps each side's UUIDs to names that both sides share.
	names [2]map[string]string

	request     *request
	status      string
	differences []difference
}

func newComparer() *comparer { return &comparer{names: [2]map[string]string{{}, {}}} }

// compare returns the differences between the responses to r. If the statuses differ, that is the only one.
func (c *comparer) compare(r *request, consul, ctl response) []difference {
	c.request, c.status, c.differences = r, fmt.Sprintf("%d/%d", consul.status, ctl.status), nil
	for _, id := range uuidPattern.FindAllString(strings.ToLower(r.path+" "+r.body+" "+unusedID), -1) {
		c.names[consulSide][id], c.names[ctlSide][id] = id, id
	}
	if consul.status != ctl.status {
		c.report(fieldStatus, consul.body, ctl.body)
		return c.differences
	}
	c.compareHeaders(consul, ctl)
	a, aIsJSON := decodeJSON(consul.body)
	b, bIsJSON := decodeJSON(ctl.body)
	switch {
	case consul.status == 0 || consul.status/100 == 3:
	case aIsJSON && bIsJSON:
		c.compareValues("", a, b)
	case consul.status == 500 && slices.Contains(r.volatilePaths, fieldError):
	case consul.status >= 400:
		want, got := c.normalizeText(consulSide, consul.body), c.normalizeText(ctlSide, ctl.body)
		if !errorsMatch(want, got) {
			c.report(fieldError, want, got)
		}
	default:
		c.compareValues("", consul.body, ctl.body)
	}
	return c.differences
}

// errorsMatch reports whether ctl's error has the part of Consul's that clients can match on: the text before the first
// colon, semicolon or line break, without the prefixes that show how the error traveled between Consul's agents.
func errorsMatch(consul, ctl string) bool {
	consul = strings.ReplaceAll(consul, "rpc error making call: ", "")
	if i := strings.IndexAny(consul, ":;\n"); i >= 0 {
		consul = consul[:i]
	}
	return strings.Contains(strings.ToLower(ctl), strings.ToLower(strings.TrimRight(consul, ". ")))
}

func (c *comparer) report(field, consul, ctl string) {
	if field == "" {
		field = fieldBody
	}
	c.differences = append(c.differences, difference{c.status, field, consul, ctl})
}

func (c *comparer) compareHeaders(consul, ctl response) {
	a, b := meaningfulHeaders(consul), meaningfulHeaders(ctl)
	if consul.status/100 == 3 || (consul.body == "") != (ctl.body == "") { // nobody reads the body of a redirect
		delete(a, "Content-Type")
		delete(b, "Content-Type")
	}
	c.compareValues("header", a, b)
}

// meaningfulHeaders returns the headers that clients act on. Those with volatile values are only marked as set.
func meaningfulHeaders(r response) object {
	headers := object{}
	for name, values := range r.header {
		switch value := strings.Join(values, ","); {
		case name == "X-Consul-Index", name == "X-Consul-Lastcontact", name == "X-Consul-Contenthash", name == "X-Cache":
			headers[name] = "<set>"
		case name == "Content-Type":
			headers[name], _, _ = strings.Cut(value, ";")
		case name == "Allow", name == "Location", strings.HasPrefix(name, "X-Consul-"):
			headers[name] = value
		}
	}
	return headers
}

// missing stands for a member that an object does not have.
type missing struct{}

func (c *comparer) compareValues(path string, a, b any) {
	switch a := a.(type) {
	case object:
		if b, ok := b.(object); ok && !slices.Contains(c.request.volatilePaths, path) {
			both := maps.Clone(a)
			maps.Copy(both, b)
			for _, name := range sortedKeys(both) {
				c.compareValues(memberPath(path, name), memberOrMissing(a, name), memberOrMissing(b, name))
			}
			return
		}
	case []any:
		if b, ok := b.([]any); ok && len(a) == len(b) && !slices.Contains(c.request.volatilePaths, path) {
			a, b = c.inOrder(consulSide, path, a), c.inOrder(ctlSide, path, b)
			for i := range a {
				c.compareValues(path+"[]", a[i], b[i])
			}
			return
		}
	case string:
		if b, ok := b.(string); ok {
			c.pairIDs(a, b)
			if path == "Errors[].What" && errorsMatch(c.normalizeText(consulSide, a), c.normalizeText(ctlSide, b)) {
				return
			}
		}
	}
	if a, b := c.format(consulSide, path, a), c.format(ctlSide, path, b); a != b {
		c.report(path, a, b)
	}
}

func memberPath(path, name string) string { return strings.TrimPrefix(path+"."+name, ".") }

func memberOrMissing(o object, name string) any {
	if v, ok := o[name]; ok {
		return v
	}
	return missing{}
}

// pairIDs gives a shared name to the UUIDs that appear for the first time, and in the same position, in both strings.
func (c *comparer) pairIDs(a, b string) {
	as, bs := uuidPattern.FindAllString(a, -1), uuidPattern.FindAllString(b, -1)
	for i := range min(len(as), len(bs)) {
		if c.names[consulSide][as[i]] == "" && c.names[ctlSide][bs[i]] == "" {
			name := fmt.Sprintf("<id%d>", len(c.names[consulSide]))
			c.names[consulSide][as[i]], c.names[ctlSide][bs[i]] = name, name
		}
	}
}

// inOrder returns the elements of an array, sorted if the request says that their order is random.
func (c *comparer) inOrder(side int, path string, elements []any) []any {
	if !slices.Contains(c.request.unorderedPaths, path) {
		return elements
	}
	return slices.SortedStableFunc(slices.Values(elements), func(a, b any) int {
		return strings.Compare(c.sortKey(side, path, a), c.sortKey(side, path, b))
	})
}

// sortKey starts with the members that identify an element, so that a difference in another does not change the order.
func (c *comparer) sortKey(side int, path string, element any) string {
	var key string
	if o, ok := element.(object); ok {
		for _, name := range []string{"AccessorID", "ID", "Name", "Node", "CheckID", "ServiceID"} {
			key += c.format(side, path+"[]."+name, o[name])
		}
	}
	return key + c.format(side, path+"[]", element)
}

// format returns the normalized JSON of the value at path.
func (c *comparer) format(side int, path string, v any) string {
	if v == (missing{}) {
		return absent
	}
	return encodeJSON(c.normalize(side, path, v))
}

func (c *comparer) normalize(side int, path string, v any) any {
	if volatileMember.MatchString(path) || slices.Contains(c.request.volatilePaths, path) {
		if v == nil || v == "" || v == json.Number("0") && !strings.HasSuffix(path, "LastContact") {
			return v
		}
		return "<set>"
	}
	switch v := v.(type) {
	case object:
		o := object{}
		for name, member := range v {
			o[name] = c.normalize(side, memberPath(path, name), member)
		}
		return o
	case []any:
		elements := []any{}
		for _, e := range c.inOrder(side, path, v) {
			elements = append(elements, c.normalize(side, path+"[]", e))
		}
		return elements
	case string:
		return c.normalizeText(side, v)
	}
	return v
}

func (c *comparer) normalizeText(side int, text string) string {
	if len(text) < len("index 0 != 0") {
		return text
	}
	text = uuidPattern.ReplaceAllStringFunc(text, func(id string) string {
		if strings.HasPrefix(id, fixedIDPrefix) {
			return id
		}
		if name := c.names[side][id]; name != "" {
			return name
		}
		return "<id>"
	})
	text = timePattern.ReplaceAllString(text, "<time>")
	text = pemPattern.ReplaceAllString(text, "$1<pem>-----END")
	return indexPattern.ReplaceAllString(text, "index <index> != <index>")
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

var placeholderPattern = regexp.MustCompile(`"\{\{[\w.-]+Index\}\}"|\{\{[\w.-]+\}\}`)

// variables holds the values of one side's placeholders: strings, and saved responses.
type variables object

// fill returns r with its placeholders replaced.
func (v variables) fill(r *request) *request {
	filled := *r
	filled.path, filled.token, filled.header = v.expand(r.path, false), v.expand(r.token, false), v.expand(r.header, false)
	filled.body = v.expand(r.body, true)
	return &filled
}

func (v variables) expand(text string, inJSON bool) string {
	return placeholderPattern.ReplaceAllStringFunc(text, func(placeholder string) string {
		name := strings.Trim(placeholder, `"{}`)
		switch value := lookup(object(v), strings.Split(name, ".")).(type) {
		case nil:
			if strings.HasSuffix(name, "Index") {
				return "999999999"
			}
			return unusedID
		case string:
			if quoted := encodeJSON(value); inJSON {
				return quoted[1 : len(quoted)-1]
			}
			return value
		default:
			return encodeJSON(value)
		}
	})
}

// lookup returns the value at a path of member names and array indexes, or nil.
func lookup(v any, path []string) any {
	for _, name := range path {
		switch parent := v.(type) {
		case object:
			v = parent[name]
		case []any:
			i, err := strconv.Atoi(name)
			if err != nil || i >= len(parent) {
				return nil
			}
			v = parent[i]
		default:
			return nil
		}
	}
	return v
}
