package audit

import (
	"cmp"
	"encoding/json"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/txn"
)

// Limits on the fields of a line, in bytes. Long names are truncated individually, so that they cannot push others out.
const (
	// maxObject is the limit for all names in a body, and maxName that for one name, also in the path.
	maxObject = 8 << 10
	maxName   = 1 << 10
	// maxNames is the number of names in a body that are written. It is enough for the largest transaction.
	maxNames = 256
	// maxChanges is the same limit for the changes of a batch, and is enough for a whole one. minName is the minimum
	// length that is kept of a name.
	maxChanges = 1024
	minName    = 32
	// maxText is the limit for other values that a client chooses.
	maxText = 128
)

// Routes whose body is a list.
const (
	txnRoute   = "/v1/txn"
	batchRoute = "/v1/ctl/catalog"
)

// fieldPaths lists the logged fields of a request body and of its response body.
type fieldPaths struct{ request, response []string }

// loggedFields contains the members for routes whose path does not name the object, or not completely. The ID of a
// token is its secret in old versions of Consul, and therefore not in it.
var loggedFields = map[string]fieldPaths{
	"/v1/agent/service/register": {request: []string{"ID", "Name", "Connect.SidecarService.Name"}},
	"/v1/agent/check/register":   {request: []string{"ID", "CheckID", "Name", "ServiceID"}},
	"/v1/catalog/register": {request: []string{
		"Node", "ID", "Service.ID", "Service.Service", "Check.CheckID", "Check.Name", "Checks.CheckID", "Checks.Name",
	}},
	"/v1/catalog/deregister":          {request: []string{"Node", "ServiceID", "CheckID"}},
	"/v1/ctl/catalog/degrade":         {request: []string{"Node", "ServiceID", "CheckID"}},
	"/v1/ctl/limits":                  {request: []string{"Token", "Node"}},
	"/v1/coordinate/update":           {request: []string{"Node"}},
	"/v1/session/create":              {request: []string{"Node", "Name"}, response: []string{"ID"}},
	"/v1/event/fire/{name}":           {response: []string{"ID"}},
	"/v1/query":                       {request: []string{"Name"}, response: []string{"ID"}},
	"/v1/config":                      {request: []string{"Kind", "Name"}},
	"/v1/connect/intentions":          {request: []string{"SourceName", "DestinationName"}, response: []string{"ID"}},
	"/v1/peering/token":               {request: []string{"PeerName"}},
	"/v1/peering/establish":           {request: []string{"PeerName"}},
	"/v1/internal/service-virtual-ip": {request: []string{"Service"}},
	"/v1/acl/bootstrap":               {response: []string{"AccessorID"}},
	"/v1/acl/login":                   {request: []string{"AuthMethod"}, response: []string{"AccessorID"}},
	"/v1/acl/token":                   {response: []string{"AccessorID"}},
	"/v1/acl/token/{id}/clone":        {response: []string{"AccessorID"}},
	"/v1/acl/policy":                  {request: []string{"Name"}, response: []string{"ID"}},
	"/v1/acl/role":                    {request: []string{"Name"}, response: []string{"ID"}},
	"/v1/acl/binding-rule":            {request: []string{"AuthMethod"}, response: []string{"ID"}},
	"/v1/acl/auth-method":             {request: []string{"Name"}},
}

// Describe returns the names of the objects in the body of a request, from the value that the handler of the route with
// this pattern has decoded. It is for httpapi.Config.Describe.
func Describe(pattern string, decoded any) string {
	var list nameList
	switch v := decoded.(type) {
	case []*txn.Op:
		for _, op := range v {
			list.addTxnOp(op)
		}
	case interface{ Key() (kind, name string) }: // a configuration entry
		kind, name := v.Key()
		list.addIfNonEmpty("Kind", kind)
		list.addIfNonEmpty("Name", name)
	default:
		if pattern == batchRoute {
			list.addCatalogChanges(reflect.ValueOf(v))
		}
		list.addFields(reflect.ValueOf(v), loggedFields[pattern].request)
	}
	return list.String()
}

// describeRequestTarget returns the names of a request's target: the name in the path, and fields of the bodies.
func describeRequestTarget(e *httpapi.AuditEvent) string {
	parts := []string{truncateText(e.Value, maxName), e.Object}
	if rejected := e.Status >= 400 && e.Status < 500; e.Object == "" && !rejected {
		parts[1] = describeUnconfirmedBody(e.Pattern, e.Body)
	}
	if paths := loggedFields[e.Pattern].response; len(paths) > 0 && e.Status == http.StatusOK { // otherwise the body is plain text
		var created struct{ ID, AccessorID string }
		_ = json.Unmarshal(e.Response, &created) // a response to another method has none
		var list nameList
		list.addFields(reflect.ValueOf(created), paths)
		parts = append(parts, list.String())
	}
	return strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" }), " ")
}

// nameList is a list of at most maxNames labels with their values.
type nameList struct {
	list    []labeledName
	omitted int
}

type labeledName struct{ label, value string }

// addIfNonEmpty adds a name, unless its value is empty.
func (n *nameList) addIfNonEmpty(label, value string) {
	if value != "" {
		n.addEntry(label+"=", value)
	}
}

func (n *nameList) addEntry(label, value string) {
	if len(n.list) >= maxNames {
		n.omitted++
		return
	}
	n.list = append(n.list, labeledName{label, value})
}

// addFields adds the fields of v with these paths.
func (n *nameList) addFields(v reflect.Value, paths []string) {
	for _, path := range paths {
		n.addField(v, path, path)
	}
}

// addField adds the strings that rest, the remainder of path, leads to from v. A path leads through each element of a
// list.
func (n *nameList) addField(v reflect.Value, path, rest string) {
	switch v = reflect.Indirect(v); v.Kind() { //nolint:exhaustive // other kinds contain no names
	case reflect.String:
		if rest == "" {
			n.addIfNonEmpty(path, v.String())
		}
	case reflect.Slice:
		for i := range v.Len() {
			n.addField(v.Index(i), path, rest)
		}
	case reflect.Struct:
		name, rest, _ := strings.Cut(rest, ".")
		if field, ok := v.Type().FieldByName(name); ok {
			value, _ := v.FieldByIndexErr(field.Index) // the zero Value behind an embedded nil pointer
			n.addField(value, path, rest)
		}
	}
}

// addCatalogChanges adds the names in a list of registrations and deregistrations. If there are too many, it adds one
// entry for each change instead, so that the checks of one change cannot push out another.
func (n *nameList) addCatalogChanges(v reflect.Value) {
	if v = reflect.Indirect(v); v.Kind() != reflect.Slice {
		return
	}
	var brief nameList
	for i := range v.Len() {
		for _, field := range []string{"Register", "Deregister"} {
			body := reflect.Indirect(reflect.Indirect(v.Index(i)).FieldByName(field))
			if !body.IsValid() {
				continue
			}
			verb := strings.ToLower(field)
			n.addEntry(verb, "")
			n.addFields(body, loggedFields["/v1/catalog/"+verb].request)
			if len(brief.list) == maxChanges {
				brief.omitted++
				continue
			}
			var parts nameList
			parts.addFields(body, []string{"Node", "Service.Service", "ServiceID", "CheckID"})
			values := make([]string, len(parts.list))
			for k, part := range parts.list {
				values[k] = truncateText(part.value, maxName)
			}
			brief.list = append(brief.list, labeledName{verb + "=", strings.Join(values, "/")})
		}
	}
	if n.omitted > 0 {
		*n = brief
	}
}

// addTxnOp adds a transaction operation with the name of its object.
func (n *nameList) addTxnOp(op *txn.Op) {
	verb := truncateText(quoteIfNeeded(string(op.Verb)), 32) + "="
	switch op.On {
	case txn.Nothing:
	case txn.Key:
		n.addEntry("KV."+verb, op.Key)
	case txn.Node:
		name := op.Node.Node
		if op.Node.ID != "" { // it has precedence
			name = op.Node.ID + "/" + name
		}
		n.addEntry("Node."+verb, name)
	case txn.Service:
		n.addEntry("Service."+verb, op.Node.Node+"/"+cmp.Or(op.Service.ID, op.Service.Service))
	case txn.Check:
		n.addEntry("Check."+verb, op.Check.Node+"/"+cmp.Or(op.Check.CheckID, op.Check.Name))
	}
}

// String returns the names, separated by spaces. If their values exceed maxObject, each gets an equal share.
func (n *nameList) String() string {
	values, size := make([]string, len(n.list)), 0
	for i, name := range n.list {
		values[i] = truncateText(quoteIfNeeded(truncateText(name.value, maxName)), maxName)
		size += len(values[i])
	}
	for i, name := range n.list {
		if size > maxObject {
			values[i] = truncateText(values[i], max(maxObject/len(values), minName))
		}
		values[i] = name.label + values[i]
	}
	if n.omitted > 0 {
		values = append(values, "and "+strconv.Itoa(n.omitted)+" more")
	}
	return strings.Join(values, " ")
}

// quoteIfNeeded quotes a value that could otherwise be read as several names.
func quoteIfNeeded(value string) string {
	if strings.ContainsFunc(value, func(r rune) bool { return r == ' ' || r == '"' || !strconv.IsPrint(r) }) {
		return strconv.Quote(value)
	}
	return value
}

// truncateText returns text or, if it is longer than maxBytes, its beginning with an ellipsis.
func truncateText(text string, maxBytes int) string {
	const ellipsis = "…"
	if len(text) <= maxBytes {
		return text
	}
	return strings.ToValidUTF8(text[:maxBytes-len(ellipsis)], "") + ellipsis
}

// loggedParams are the parameters of requests that decide what is changed. Others, such as the token, are not written.
var loggedParams = []string{
	"acquire", "address", "cas", "dc", "destination", "enable", "id", "prune", "recurse", "release",
	"replace-existing-checks", "source", "wan",
}

// formatAllowlistedParams formats those of loggedParams that a request has.
func formatAllowlistedParams(q url.Values) string {
	var list []string
	for _, name := range loggedParams {
		if q.Has(name) {
			text := name
			if v := q.Get(name); v != "" {
				text += "=" + truncateText(quoteIfNeeded(truncateText(v, maxText)), maxText)
			}
			list = append(list, text)
		}
	}
	return strings.Join(list, " ")
}
