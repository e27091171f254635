package catalogapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// reservedService is the id and name of the service of the servers themselves.
const reservedService = "consul"

// maxChecks limits the checks in one registration, which all servers compare with its scope while they apply it. It is
// above the limit for a service at an agent.
const maxChecks = 2048

func isReserved(service string) bool { return strings.EqualFold(service, reservedService) }

var errReserved = failure.New(failure.BadRequest, `The service "consul" is reserved: the leader registers each server with this name`)

// The bodies of the two writes. Fields of the public types that have no effect here are accepted
// and ignored, so that clients can send back what they have read.
type (
	registerBody struct {
		Datacenter      string
		ID              string
		Node            string
		Address         string
		TaggedAddresses catalog.Labels
		NodeMeta        catalog.Labels
		Service         *serviceBody
		Check           *checkBody
		Checks          []*checkBody
		SkipNodeUpdate  bool
		Locality        *catalog.Locality
	}
	serviceBody struct {
		Kind              string
		ID                string
		Service           string
		Tags              []string
		Address           string
		TaggedAddresses   catalog.Addresses
		Meta              catalog.Labels
		Port              int
		SocketPath        string
		Weights           catalog.Weights
		EnableTagOverride bool
		Proxy             json.RawMessage
		Connect           struct {
			Native         bool
			SidecarService json.RawMessage
		}
		Locality    *catalog.Locality
		PeerName    string
		Datacenter  string
		ContentHash string
		CreateIndex uint64
		ModifyIndex uint64
	}
	checkBody struct {
		Node        string
		CheckID     string
		Name        string
		Status      string
		Notes       string
		Output      string
		ServiceID   string
		ServiceName string
		ServiceTags []string
		Type        string
		Interval    string
		Timeout     string
		ExposedPort int
		PeerName    string
		Definition  json.RawMessage
		CreateIndex uint64
		ModifyIndex uint64
	}
	deregisterBody struct {
		Datacenter string
		Node       string
		Address    string
		ServiceID  string
		CheckID    string
	}
)

// decode parses the body of a write. A field of Consul Enterprise causes an error that names it.
func decode(r *httpapi.Request, into any) error {
	err := r.DecodeBody(into, false)
	if err == nil {
		return nil
	}
	for member, of := range map[string]string{"Namespace": "Namespaces", "Partition": "Partitions"} {
		if strings.HasSuffix(err.Error(), `unknown field "`+member+`"`) {
			return failure.Newf(failure.BadRequest, "%w - %s are a Consul Enterprise feature", err, of)
		}
	}
	return err
}

// namedDatacenter returns the datacenter in the body of a write, or "" if it has none or is invalid, which the
// handler reports.
func namedDatacenter(r *httpapi.Request) string {
	var body struct{ Datacenter string }
	_ = json.Unmarshal(r.Body, &body)
	return body.Datacenter
}

// here fails if a registration of several objects contains another datacenter. A single one is forwarded to its
// datacenter before.
func (a *api) here(datacenter string) error {
	if datacenter != "" && datacenter != a.Datacenter {
		return failure.New(failure.NoPath, failure.TextNoPath)
	}
	return nil
}

func (a *api) register(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	var body registerBody
	if err := decode(r, &body); err != nil {
		return nil, err
	}
	c, err := a.newCaller(ctx, r)
	if err != nil {
		return nil, err
	}
	return taken(a.enter(ctx, c, &body))
}

func (a *api) deregister(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	var body deregisterBody
	if err := decode(r, &body); err != nil {
		return nil, err
	}
	c, err := a.newCaller(ctx, r)
	if err != nil {
		return nil, err
	}
	return taken(a.remove(ctx, c, &body))
}

// caller is the client of a write.
type caller struct {
	auth authz.Authorizer
	// nodeID is the value of ?node-id=, with which agents identify themselves.
	nodeID string
	// isAgent is true if an agent removes its own services and checks.
	isAgent bool

	mu sync.Mutex
	// ownedNode is the last node that ownNode has accepted. All changes in the batch of an agent are about one node.
	ownedNode string
}

func (a *api) newCaller(ctx context.Context, r *httpapi.Request) (*caller, error) {
	auth, err := a.Authz.Resolve(ctx, r.Options.Token)
	return &caller{
		auth:    auth,
		nodeID:  r.Query.Get("node-id"),
		isAgent: r.Query.Get("origin") == originAgent,
	}, err
}

// errOtherAgent marks the errors of ownNode.
var errOtherAgent = errors.New("if both run, set another node_name on one of them and restart it")

// ownNode refuses writes of an agent to a node that belongs to another agent. Otherwise the second
// of two machines with the same name would register its services on the first one's node, and
// remove those of the first. The write must be authorized first.
func (a *api) ownNode(ctx context.Context, c *caller, name string) error {
	own := c.nodeID
	if own == "" {
		return nil
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if name != "" && c.ownedNode == name {
		return nil
	}
	var id, address string
	_, err := a.Reader.Read(ctx, query.Options{Mode: query.Stale}, func(_ store.WatchSet, tx *store.Txn) (query.Result, error) {
		n, err := catalog.NodeNamed(tx, name)
		if n != nil {
			id, address = n.ID, n.Address
		}
		return query.Result{}, err
	})
	if err != nil {
		return err
	}
	if (id == "" || strings.EqualFold(id, own)) && a.Member != nil {
		id, address, _ = a.Member(name)
	}
	if id == "" || strings.EqualFold(id, own) {
		c.ownedNode = name
		return nil
	}
	other := "another agent"
	if c.auth.Allow(authz.Node, name, authz.Read) {
		other = "the agent at " + address + " with the node id " + id
	}
	return failure.Newf(failure.Conflict, "the node %s is %s, not the one with the node id %s: %w", name, other, own, errOtherAgent)
}

// member returns the gossip member with a node name, as the leader knows it. An agent that finds
// the node with its name registered for another id uses it to determine which of the two is right.
func (a *api) member(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	name := r.PathValue("node")
	if err := authz.Require(ctx, a.Authz, r.Options.Token, authz.Node, name, authz.Read); err != nil {
		return nil, err
	}
	var member struct {
		ID, Address string
		Alive       bool
	}
	if a.Member != nil {
		member.ID, member.Address, member.Alive = a.Member(name)
	}
	if member.Address == "" {
		return nil, failure.Newf(failure.NotFound, "the gossip pool has no agent with the name %q", name)
	}
	return &httpapi.Response{Body: member}, nil
}

// taken is the response to a successful write.
func taken(err error) (*httpapi.Response, error) {
	if err != nil {
		return nil, err
	}
	return &httpapi.Response{Body: true}, nil
}

// enter applies a registration with the permissions of a request.
func (a *api) enter(ctx context.Context, c *caller, body *registerBody) error {
	if err := a.here(body.Datacenter); err != nil {
		return err
	}
	reg, err := body.registration(a.Datacenter)
	if err != nil {
		return err
	}
	if err := reg.Complete(); err != nil {
		return err
	}
	if reg.Service != nil {
		if err := Reserved(reg.Service); err != nil {
			return err
		}
	}
	_, err = RetryOutOfScope(func(scope *catalog.Scope) (any, error) {
		if err := a.authorizeEffects(ctx, c.auth, scope, func(e *catalog.Effects) { e.Register(reg) }); err != nil {
			if len(scope.Owners) > 0 && reg.SkipNodeUpdate && a.isJoining(c, reg.Node.Node) {
				return nil, errJoining
			}
			return nil, err
		}
		tx, _ := a.DB.Read()
		if err := AuthorizeProxySettings(tx, c.auth, reg.Node.Node, reg.Service); err != nil {
			return nil, err
		}
		if err := a.ownNode(ctx, c, reg.Node.Node); err != nil {
			return nil, err
		}
		return nil, a.applyRegistration(ctx, scope, reg)
	})
	return err
}

// errJoining replaces the denial for a token that may write a service but not create its node, if the leader is about to
// create that node. Agents repeat a denied write only with their next full sync, but this one soon.
var errJoining = failure.New(failure.Unavailable, "the leader has not registered the agent's node yet: retry the request")

// isJoining reports whether the caller is the agent of a live gossip member whose node is not in the catalog yet.
func (a *api) isJoining(c *caller, node string) bool {
	if c.nodeID == "" || a.Member == nil {
		return false
	}
	if id, _, alive := a.Member(node); !alive || !strings.EqualFold(id, c.nodeID) {
		return false
	}
	tx, _ := a.DB.Read()
	n, err := catalog.NodeNamed(tx, node)
	return n == nil && err == nil
}

// applyRegistration proposes an authorized registration.
func (a *api) applyRegistration(ctx context.Context, scope *catalog.Scope, reg *catalog.Registration) error {
	if reg.Service != nil && a.Mesh != nil {
		if err := SetVirtualAddress(ctx, a.Mesh, reg.Service); err != nil {
			return err
		}
	}
	reg.At = time.Now().Unix()
	_, err := a.Applier.Apply(ctx, catalog.TypeScopedRegister, &catalog.ScopedRegistration{Scope: *scope, Registration: *reg})
	if failure.Is(err, failure.Unsupported) { // older servers cannot check the scope
		reg.SkipNodeUpdate = reg.SkipNodeUpdate || !scope.Contains(catalog.Owner{Name: reg.Node.Node})
		_, err = a.Applier.Apply(ctx, catalog.TypeRegister, reg)
	}
	return err
}

// remove applies a deregistration with the permissions of a request.
func (a *api) remove(ctx context.Context, c *caller, body *deregisterBody) error {
	if err := a.here(body.Datacenter); err != nil {
		return err
	}
	switch {
	case body.Node == "":
		return failure.New(failure.Invalid, "Must provide node")
	case isReserved(body.ServiceID):
		return errReserved
	}
	remember, member := !c.isAgent, false
	if remember && a.Member != nil {
		_, address, _ := a.Member(body.Node)
		member = address != ""
	}
	removal := &catalog.Removal{
		Node: body.Node, ServiceID: body.ServiceID, CheckID: body.CheckID,
		Remember: remember, At: time.Now().Unix(), Member: member,
	}
	learns, err := RetryOutOfScope(func(scope *catalog.Scope) (any, error) {
		if err := a.authorizeRemoval(ctx, c.auth, scope, removal); err != nil {
			return nil, err
		}
		if err := a.ownNode(ctx, c, removal.Node); err != nil {
			return nil, err
		}
		learns, err := a.Applier.Apply(ctx, catalog.TypeScopedDeregister, &catalog.ScopedRemoval{Scope: *scope, Removal: *removal})
		if failure.Is(err, failure.Unsupported) { // older servers cannot check the scope
			return a.Applier.Apply(ctx, catalog.TypeDeregister, removal)
		}
		return learns, err
	})
	if err != nil {
		return err
	}
	if learns == true && a.Hint != nil {
		a.Hint(removal.Node)
	}
	return nil
}

func (b *registerBody) registration(datacenter string) (*catalog.Registration, error) {
	if !ValidNodeID(b.ID) {
		return nil, failure.Newf(failure.Invalid, "Bad node ID: %q is not a UUID", b.ID)
	}
	if len(b.Checks) > maxChecks {
		return nil, failure.Newf(failure.TooLarge, "Checks has more than %d checks: send them in several registrations", maxChecks)
	}
	reg := &catalog.Registration{
		Node: catalog.Node{
			ID: b.ID, Node: b.Node, Address: b.Address, Datacenter: datacenter,
			TaggedAddresses: b.TaggedAddresses, Meta: b.NodeMeta, Locality: b.Locality,
		},
		SkipNodeUpdate: b.SkipNodeUpdate,
	}
	if b.Service != nil {
		s, err := b.Service.row()
		if err != nil {
			return nil, err
		}
		reg.Service = s
	}
	for _, c := range append(b.Checks, b.Check) {
		if c == nil {
			continue
		}
		row, err := c.row()
		if err != nil {
			return nil, err
		}
		reg.Checks = append(reg.Checks, row)
	}
	return reg, nil
}

// ValidNodeID reports whether id is empty or a UUID in canonical form.
func ValidNodeID(id string) bool {
	if id == "" {
		return true
	}
	if len(id) != 36 {
		return false
	}
	for i, c := range []byte(id) {
		if i == 8 || i == 13 || i == 18 || i == 23 {
			if c != '-' {
				return false
			}
		} else if !strings.ContainsRune("0123456789abcdefABCDEF", rune(c)) {
			return false
		}
	}
	return true
}

func (b *serviceBody) row() (*catalog.Service, error) {
	s := &catalog.Service{
		Kind: b.Kind, ID: b.ID, Service: b.Service, Tags: b.Tags, Address: b.Address, TaggedAddresses: b.TaggedAddresses,
		Meta: b.Meta, Port: b.Port, SocketPath: b.SocketPath, Weights: b.Weights, EnableTagOverride: b.EnableTagOverride,
		ConnectNative: b.Connect.Native, Locality: b.Locality,
	}
	members, err := object(b.Proxy, "Proxy")
	if err != nil || len(members) == 0 {
		return s, err
	}
	var known struct {
		DestinationServiceName string
		// The types of the others are checked: clients could not decode a service with other ones.
		Config          map[string]json.RawMessage
		Upstreams       []struct{ Config map[string]json.RawMessage }
		EnvoyExtensions []struct {
			Name      string
			Arguments map[string]json.RawMessage
		}
	}
	if err := json.Unmarshal(b.Proxy, &known); err != nil {
		return nil, failure.Newf(failure.BadRequest, "Request decode failed: %w", err)
	}
	if countFolded(members, "DestinationServiceName") > 1 {
		// The last one counts, and the fields are stored in another order: readers would see another destination than
		// the one that is authorized.
		return nil, failure.New(failure.BadRequest, "Request decode failed: Proxy has DestinationServiceName more than once")
	}
	s.Destination = known.DestinationServiceName
	for member, empty := range map[string]string{"Mode": `""`, "MeshGateway": "{}", "Expose": "{}"} {
		if _, ok := members[member]; !ok {
			members[member] = json.RawMessage(empty)
		}
	}
	if s.Proxy, err = json.Marshal(members); string(s.Proxy) == noProxySorted {
		s.Proxy = nil // equivalent to no proxy
	}
	return s, err
}

// countFolded returns the number of fields that encoding/json would decode into the field with a name.
func countFolded(members map[string]json.RawMessage, name string) (n int) {
	for member := range members {
		if strings.EqualFold(member, name) {
			n++
		}
	}
	return n
}

// noProxySorted is noProxy with its fields sorted.
const noProxySorted = `{"Expose":{},"MeshGateway":{},"Mode":""}`

func (b *checkBody) row() (*catalog.Check, error) {
	c := &catalog.Check{
		Node: b.Node, CheckID: b.CheckID, Name: b.Name, Status: b.Status, Notes: b.Notes, Output: b.Output,
		ServiceID: b.ServiceID, ServiceName: b.ServiceName, ServiceTags: b.ServiceTags, Type: b.Type,
		Interval: b.Interval, Timeout: b.Timeout, ExposedPort: b.ExposedPort,
	}
	members, err := object(b.Definition, "Definition")
	if err != nil {
		return nil, err
	}
	for member, value := range members {
		if isDuration(member) {
			value = durationText(value)
			members[member] = value
		}
		switch string(value) {
		case `""`, "0", "false", "null", "{}", "[]", `"0s"`:
			delete(members, member)
		}
	}
	if c.Type == "" {
		c.Type = checkType(members)
	}
	if len(members) > 0 {
		c.Definition, err = json.Marshal(members)
	}
	return c, err
}

// checkType returns the type of a check whose definition has the given fields, or "" if it is
// unknown.
func checkType(definition map[string]json.RawMessage) string {
	for _, t := range []struct{ member, name string }{
		{"GRPC", "grpc"}, {"HTTP", "http"}, {"TTL", "ttl"}, {"TCP", "tcp"}, {"UDP", "udp"}, {"AliasNode", "alias"}, {"AliasService", "alias"},
		{"DockerContainerID", "docker"}, {"ScriptArgs", "script"}, {"H2PING", "h2ping"}, {"OSService", "os_service"},
	} {
		for member := range definition {
			if strings.EqualFold(member, t.member) {
				return t.name
			}
		}
	}
	return ""
}

func isDuration(member string) bool {
	return strings.EqualFold(member, "Interval") || strings.EqualFold(member, "Timeout") ||
		strings.EqualFold(member, "DeregisterCriticalServiceAfter") || strings.EqualFold(member, "TTL")
}

// durationText converts a number of nanoseconds to the text of the duration, and returns other
// values unchanged.
func durationText(value json.RawMessage) json.RawMessage {
	var nanoseconds int64
	if json.Unmarshal(value, &nanoseconds) != nil {
		return value
	}
	return json.RawMessage(`"` + time.Duration(nanoseconds).String() + `"`)
}

// object splits a JSON object into its fields; missing and null have none.
func object(raw json.RawMessage, name string) (map[string]json.RawMessage, error) {
	if len(raw) == 0 {
		return nil, nil
	}
	var members map[string]json.RawMessage
	if err := json.Unmarshal(raw, &members); err != nil {
		return nil, failure.Newf(failure.BadRequest, "Request decode failed: %s: %w", name, err)
	}
	for member, value := range members {
		var compact bytes.Buffer
		if err := json.Compact(&compact, value); err != nil {
			return nil, failure.Newf(failure.BadRequest, "Request decode failed: %s: %w", name, err)
		}
		members[member] = bytes.ToValidUTF8(compact.Bytes(), []byte("\uFFFD"))
	}
	return members, nil
}
