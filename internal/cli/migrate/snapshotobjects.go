package migrate

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/cli/manifest"
)

// Snapshot objects, with the fields that are copied. They embed the spec types; a field of the same name shadows the
// spec's, because it has a different form in snapshots.
type (
	storedPolicy struct {
		ID, Name string
		manifest.Policy
	}
	storedRole struct {
		ID, Name string
		Policies []aclLink
		manifest.Role
	}
	storedToken struct {
		AccessorID string
		tokenSpec
	}
	storedMethod struct {
		Name string
		manifest.AuthMethod
		Config json.RawMessage
	}
	storedRule struct {
		ID, AuthMethod string
		manifest.BindingRule
	}
	storedQuery struct {
		ID, Name, Session string
		manifest.PreparedQuery
	}
	// storedRegistration registers a node, and at most one of its services or some of its checks.
	storedRegistration struct {
		ID, Node, Address string
		TaggedAddresses   map[string]string
		NodeMeta          map[string]string
		Locality          *api.Locality
		Service           *storedService
		Check             *storedCheck
		Checks            []*storedCheck
	}
	storedService struct {
		manifest.ExternalService
		Kind    string
		Connect struct{ Native bool }
		Proxy   json.RawMessage `json:",omitempty"`
	}
	storedCheck struct {
		Node, Output, ServiceID string
		manifest.ExternalCheck
		Definition *manifest.CheckDefinition `json:",omitempty"`
	}
)

// ignoredFields are computed fields and those that only describe an object's history.
var ignoredFields = []string{
	"CreateIndex", "ModifyIndex", "LockIndex", "Session", "Hash", "CreateTime", "ExpirationTTL", "AuthMethod", "Datacenter", "SkipNodeUpdate",
	"ServiceName", "ServiceTags", "Type",
}

// aclNamesByID maps policy or role IDs to names. Tokens and roles refer to them by ID, even after they were deleted.
type aclNamesByID struct {
	names map[string]string
	// partial is true if the name or the ID of an object is unknown.
	partial bool
}

func (d *aclNamesByID) add(id, name string) {
	d.names[id] = name
	d.partial = d.partial || id == "" || name == ""
}

// resolveLinks returns the links to existing objects, or an ID that it cannot resolve.
func (d *aclNamesByID) resolveLinks(links []aclLink) (found []aclLink, unresolvedID string) {
	for _, l := range links {
		name, exists := d.names[l.ID]
		switch {
		case exists:
			found = append(found, aclLink{l.ID, name})
		case strings.HasPrefix(l.ID, builtInPrefix), l.ID == "":
			found = append(found, l)
		case d.partial || len(d.names) == 0:
			return nil, l.ID
		}
	}
	return found, ""
}

// snapshotReader collects a snapshot's objects until all are known and the responses can be built.
type snapshotReader struct {
	*Snapshot
	policies, roles aclNamesByID
	storedRoles     []storedRole
	tokens          []storedToken
	methods         []storedMethod
	rules           map[string][]storedRule      // by auth method
	partial         map[string]bool              // auth methods of which a rule was omitted
	nodes           map[string][]json.RawMessage // the registrations of nodes without an agent
	agents          map[string]bool              // nodes with an agent
}

func newSnapshotReader() *snapshotReader {
	r := &snapshotReader{
		Snapshot: &Snapshot{responses: map[string]any{}, unknown: map[string]int{}},
		policies: aclNamesByID{names: map[string]string{}},
		roles:    aclNamesByID{names: map[string]string{}},
		rules:    map[string][]storedRule{},
		partial:  map[string]bool{},
		nodes:    map[string][]json.RawMessage{},
		agents:   map[string]bool{},
	}
	for _, kind := range manifest.KindNames() {
		r.responses["/v1/config/"+kind] = []any{}
	}
	for _, list := range []string{"acl/policies", "acl/roles", "acl/auth-methods", "acl/tokens", "query", "catalog/nodes", "health/state/any"} {
		r.responses["/v1/"+list] = []any{}
	}
	return r
}

// appendToListResponse adds an object to the response for a list.
func (r *snapshotReader) appendToListResponse(path string, object any) {
	all, _ := r.responses[path].([]any)
	r.responses[path] = append(all, object)
}

// recordOmitted records an object that is not copied. position is its number in the input.
func (r *snapshotReader) recordOmitted(position int, kind, name, reason string) {
	r.omitted = append(r.omitted, manifest.Omitted{Kind: kind, Name: cmp.Or(name, fmt.Sprintf("in object %d of the snapshot", position)), Reason: reason})
}

// addObject adds the object at a position in the input.
func (r *snapshotReader) addObject(position int, typeName string, data json.RawMessage) {
	// Some versions add this suffix to some type names.
	switch typeName = strings.TrimSuffix(typeName, "Request"); typeName {
	case "KVS":
		var k struct { // declares all key fields, because pruning unknown ones takes three times as long
			storedKey
			Session                             string
			LockIndex, CreateIndex, ModifyIndex uint64
		}
		if reason := decodeOrOmitReason(data, &k); reason != "" || k.Key == "" {
			r.recordOmitted(position, manifest.KindKey, k.Key, cmp.Or(reason, reasonNoName))
			return
		}
		r.keys = append(r.keys, k.storedKey)
	case "ACLPolicy":
		var p storedPolicy
		reason := decodeOrOmitReason(data, &p)
		r.policies.add(p.ID, p.Name)
		if reason != "" || p.ID == "" || p.Name == "" {
			r.recordOmitted(position, manifest.KindPolicy, p.Name, cmp.Or(reason, reasonNoName))
			return
		}
		r.appendToListResponse("/v1/acl/policies", map[string]string{"ID": p.ID, "Name": p.Name})
		r.responses["/v1/acl/policy/"+p.ID] = p
	case "ACLRole":
		var role storedRole
		reason := decodeOrOmitReason(data, &role)
		r.roles.add(role.ID, role.Name)
		if reason != "" || role.ID == "" || role.Name == "" {
			r.recordOmitted(position, manifest.KindRole, role.Name, cmp.Or(reason, reasonNoName))
			return
		}
		r.storedRoles = append(r.storedRoles, role)
	case "ACLToken":
		var t storedToken
		if reason := decodeOrOmitReason(data, &t); reason != "" || t.AccessorID == "" || t.SecretID == "" {
			r.recordOmitted(position, KindToken, t.AccessorID, cmp.Or(reason, "its AccessorID or SecretID is missing"))
			return
		}
		if t.ExpirationTime == nil || t.ExpirationTime.After(time.Now()) {
			r.tokens = append(r.tokens, t)
		}
	case "ACLAuthMethod":
		var m storedMethod
		if reason := decodeOrOmitReason(data, &m); reason != "" || m.Name == "" {
			r.recordOmitted(position, manifest.KindAuthMethod, m.Name, cmp.Or(reason, reasonNoName))
			return
		}
		r.methods = append(r.methods, m)
	case "ACLBindingRule":
		var rule storedRule
		if reason := decodeOrOmitReason(data, &rule); reason != "" || rule.AuthMethod == "" {
			r.recordOmitted(position, "binding-rule", rule.ID, cmp.Or(reason, "its AuthMethod is missing"))
			r.partial[rule.AuthMethod] = true
			return
		}
		r.rules[rule.AuthMethod] = append(r.rules[rule.AuthMethod], rule)
	case "PreparedQuery":
		var q storedQuery
		if reason := decodeOrOmitReason(data, &q); reason != "" {
			r.recordOmitted(position, manifest.KindPreparedQuery, q.Name, reason)
			return
		}
		r.appendToListResponse("/v1/query", q)
	case "ConfigEntry":
		r.addConfigEntry(position, data)
	case "Register":
		r.addExternalNodeRegistration(position, data)
	default:
		if !slices.Contains(recomputedTypes, typeName) {
			r.unknown[typeName]++
		}
	}
}

const (
	reasonNoName     = "its name or ID is missing"
	reasonUnparsable = "this version of ctl cannot parse it: "
)

// addConfigEntry adds a configuration entry. Consul 1.16 stores it as the member Entry of an object, which may contain
// the kind.
func (r *snapshotReader) addConfigEntry(position int, data json.RawMessage) {
	members, err := decodeObject(data)
	if err != nil {
		r.recordOmitted(position, "config entry", "", reasonUnparsable+err.Error())
		return
	}
	kind, _ := members["Kind"].(string)
	if inner, ok := members["Entry"].(map[string]any); ok {
		members = inner
		if inner["Kind"] == nil {
			inner["Kind"] = kind
		}
		kind, _ = inner["Kind"].(string)
	}
	if config, ok := members["Config"].(map[string]any); ok && kind == "proxy-defaults" && members["Protocol"] == config["protocol"] {
		delete(members, "Protocol") // Consul 1.16 stores a copy
	}
	k := manifest.FindKind(kind)
	switch {
	case kind == "bound-api-gateway": // the servers write it
	case k == nil:
		r.unknown["ConfigEntry with kind "+cmp.Or(kind, "none")]++
	default:
		pruneUnknownFields(members, reflect.TypeOf(k.Spec()), nil) // the migration reports entries with unknown members
		r.appendToListResponse("/v1/config/"+kind, members)
	}
}

// addExternalNodeRegistration adds a part of a node, unless the node has an agent, which registers it, or belongs to a
// peer.
func (r *snapshotReader) addExternalNodeRegistration(position int, data json.RawMessage) {
	type check struct{ CheckID string }
	var part struct {
		Node, PeerName string
		Check          check
		Checks         []check
	}
	if err := json.Unmarshal(data, &part); err != nil || part.Node == "" {
		r.recordOmitted(position, manifest.KindExternalNode, part.Node, reasonNoName)
		return
	}
	if slices.Contains(append(part.Checks, part.Check), check{api.SerfHealthCheckID}) {
		r.agents[part.Node] = true
		delete(r.nodes, part.Node)
	}
	if !r.agents[part.Node] && part.PeerName == "" {
		r.nodes[part.Node] = append(r.nodes[part.Node], data)
	}
}

// buildSnapshot builds the responses that depend on several objects.
func (r *snapshotReader) buildSnapshot() *Snapshot {
	for _, role := range r.storedRoles {
		found, unknown := r.policies.resolveLinks(role.Policies)
		if unknown != "" {
			r.recordOmitted(0, manifest.KindRole, role.Name, "cannot find the name of its policy "+unknown+" in the snapshot")
			continue
		}
		role.Policies = found
		r.appendToListResponse("/v1/acl/roles", role)
	}
	for _, t := range r.tokens {
		var noPolicy, noRole string
		t.Policies, noPolicy = r.policies.resolveLinks(t.Policies)
		t.Roles, noRole = r.roles.resolveLinks(t.Roles)
		if unknown := cmp.Or(noPolicy, noRole); unknown != "" {
			r.recordOmitted(0, KindToken, t.AccessorID, "cannot find the name of its policy or role "+unknown+" in the snapshot")
			continue
		}
		r.appendToListResponse("/v1/acl/tokens", t)
	}
	for _, m := range r.methods {
		if r.partial[m.Name] {
			r.recordOmitted(0, manifest.KindAuthMethod, m.Name, "one of its binding rules cannot be copied")
			continue
		}
		r.appendToListResponse("/v1/acl/auth-methods", map[string]string{"Name": m.Name})
		r.responses["/v1/acl/auth-method/"+m.Name] = struct {
			storedMethod
			MaxTokenTTL string
		}{m, time.Duration(m.MaxTokenTTL).String()}
		r.responses["/v1/acl/binding-rules?"+m.Name] = append([]storedRule{}, r.rules[m.Name]...)
	}
	for _, name := range slices.Sorted(maps.Keys(r.nodes)) {
		r.buildNodeResponses(name)
	}
	return r.Snapshot
}

// buildNodeResponses builds the responses for an external node.
func (r *snapshotReader) buildNodeResponses(name string) {
	services, checks := map[string]*storedService{}, []*storedCheck{}
	var node storedRegistration
	for _, data := range r.nodes[name] {
		node = storedRegistration{}
		if reason := decodeOrOmitReason(data, &node); reason != "" {
			r.recordOmitted(0, manifest.KindExternalNode, name, reason)
			return
		}
		if node.Service != nil {
			services[cmp.Or(node.Service.ID, node.Service.Service)] = node.Service
		}
		for _, c := range append(node.Checks, node.Check) {
			if c == nil {
				continue
			}
			if c.Node = name; c.Definition != nil && reflect.ValueOf(*c.Definition).IsZero() {
				c.Definition = nil
			}
			checks = append(checks, c)
			r.appendToListResponse("/v1/health/state/any", c)
		}
	}
	found := map[string]any{
		"ID": node.ID, "Node": name, "Address": node.Address, "TaggedAddresses": node.TaggedAddresses, "Meta": node.NodeMeta, "Locality": node.Locality,
	}
	r.appendToListResponse("/v1/catalog/nodes", found)
	r.responses["/v1/catalog/node/"+name] = map[string]any{"Node": found, "Services": services}
	r.responses["/v1/health/node/"+name] = checks
}

// decodeOrOmitReason decodes an object, and returns the reason why it cannot be copied, or "".
func decodeOrOmitReason(data json.RawMessage, object any) string {
	if decodeStrict(data, object) == nil {
		return ""
	}
	members, err := decodeObject(data)
	if err != nil {
		return reasonUnparsable + err.Error()
	}
	unknown := pruneUnknownFields(members, reflect.TypeOf(object), ignoredFields)
	text, err := json.Marshal(members)
	if err == nil {
		err = json.Unmarshal(text, object)
	}
	switch {
	case err != nil:
		return reasonUnparsable + err.Error()
	case unknown != "":
		return "this version of ctl does not support its field " + unknown
	}
	return ""
}

// decodeStrict decodes an object and rejects unknown fields.
func decodeStrict(data json.RawMessage, object any) error {
	d := json.NewDecoder(bytes.NewReader(data))
	d.DisallowUnknownFields()
	return d.Decode(object)
}

// decodeObject decodes a JSON object, preserving number precision.
func decodeObject(data json.RawMessage) (members map[string]any, err error) {
	d := json.NewDecoder(bytes.NewReader(data))
	d.UseNumber()
	err = d.Decode(&members)
	return members, err
}

// pruneUnknownFields removes the fields that type t lacks if they are empty or listed in ignored. It returns the path
// of a remaining unknown field, or "".
func pruneUnknownFields(value any, t reflect.Type, ignored []string) (remainingPath string) {
	for t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	switch value := value.(type) {
	case map[string]any:
		var fields []manifest.Field
		if t.Kind() == reflect.Struct {
			fields = manifest.FieldsOf(t)
		} else if t.Kind() != reflect.Map {
			return "" // an object of any form
		}
		for _, name := range slices.Sorted(maps.Keys(value)) {
			member, fieldType := value[name], reflect.Type(nil)
			if t.Kind() == reflect.Map {
				fieldType = t.Elem()
			} else if i := slices.IndexFunc(fields, func(f manifest.Field) bool { return f.Name == name }); i >= 0 {
				fieldType = fields[i].Type
			}
			path := name
			switch {
			case fieldType != nil:
				if path = pruneUnknownFields(member, fieldType, ignored); path != "" {
					path = name + "." + path
				}
			case isZeroJSONValue(member), slices.Contains(ignored, name), (name == "Namespace" || name == "Partition") && member == "default":
				delete(value, name)
				continue
			}
			remainingPath = cmp.Or(remainingPath, path)
		}
	case []any:
		for _, element := range value {
			if t.Kind() == reflect.Slice {
				remainingPath = cmp.Or(remainingPath, pruneUnknownFields(element, t.Elem(), ignored))
			}
		}
	}
	return remainingPath
}

// isZeroJSONValue reports whether a JSON value contains only empty strings, zeros and false.
func isZeroJSONValue(value any) bool {
	switch value := value.(type) {
	case map[string]any:
		for _, member := range value {
			if !isZeroJSONValue(member) {
				return false
			}
		}
		return true
	case []any:
		return len(value) == 0
	case json.Number:
		n, err := value.Float64()
		return err == nil && n == 0
	default:
		return value == nil || value == "" || value == false
	}
}
