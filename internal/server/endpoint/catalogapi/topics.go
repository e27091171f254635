package catalogapi

import (
	"context"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/server/stream"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/jsonutil"
)

func streamTopics() endpoint.Topics {
	return endpoint.Topics{Names: []string{"services", "service:NAME", "nodes", "node:NAME", "checks", "checks:failing"}, Parse: parseTopic}
}

func parseTopic(name string) (stream.Topic, bool, error) {
	switch name {
	case "services":
		return servicesTopic(), true, nil
	case "nodes":
		return nodesTopic(), true, nil
	case "checks":
		return checksTopic(name, false), true, nil
	case "checks:failing":
		return checksTopic(name, true), true, nil
	}
	kind, arg, has := strings.Cut(name, ":")
	switch {
	case !has || kind != "checks" && kind != "service" && kind != "node":
		return stream.Topic{}, false, nil
	case kind == "checks":
		return stream.Topic{}, true, failure.Newf(failure.BadRequest, "unknown topic %q: use checks or checks:failing", name)
	case arg == "":
		return stream.Topic{}, true, failure.Newf(failure.BadRequest, "topic %q: missing name after the colon", name)
	case kind == "service":
		return serviceTopic(name, arg), true, nil
	}
	return nodeTopic(name, arg), true, nil
}

// rowACLGuard shows a row only to clients that may read the node and the service; "" skips the check.
type rowACLGuard struct{ node, service string }

// Visible implements endpoint.Guard.
func (g rowACLGuard) Visible(auth authz.Authorizer) bool {
	return (g.node == "" || auth.Allow(authz.Node, g.node, authz.Read)) &&
		(g.service == "" || auth.Allow(authz.Service, g.service, authz.Read))
}

var (
	nodeEscaper   = strings.NewReplacer("%", "%25", "/", "%2F")
	nodeUnescaper = strings.NewReplacer("%2F", "/", "%25", "%")
)

// joinNodeAndID combines a node name and a service or check ID into one key.
func joinNodeAndID(node, id string) string {
	return nodeEscaper.Replace(node) + "/" + id
}

func splitNodeAndID(key string) (node, id string) {
	node, id, _ = strings.Cut(key, "/")
	return nodeUnescaper.Replace(node), id
}

// visitChangedObjectName calls add with the name of the object of the given kind that a change to the watch index table
// affects.
func visitChangedObjectName(c store.Change, kind string, add func(name string)) {
	if c.Table != catalog.TableHeads {
		return
	}
	row := c.After
	if row == nil {
		row = c.Before
	}
	if h, ok := row.(*catalog.Head); ok {
		if s, name, ok := h.ParseKey(); ok && s == kind {
			add(name)
		}
	}
}

// serviceRow is a row of the topic services.
type serviceRow struct {
	Name      string
	Kind      string
	Tags      []string
	Instances int
	Passing   int
	Warning   int
	Critical  int
	// Maintenance is the number of critical instances in maintenance mode.
	Maintenance int `json:",omitempty"`
	// FailingNode is the node of an instance whose own checks fail.
	FailingNode string `json:",omitempty"`
	// ProxyFor is the service for which all instances are sidecar proxies.
	ProxyFor string `json:",omitempty"`
}

// AppendJSON implements stream.Appender, because a list may have thousands of these rows.
func (r serviceRow) AppendJSON(dst []byte) []byte {
	dst = jsonutil.AppendString(append(dst, `{"Name":`...), r.Name)
	dst = jsonutil.AppendString(append(dst, `,"Kind":`...), r.Kind)
	dst = jsonutil.AppendStrings(append(dst, `,"Tags":`...), r.Tags)
	dst = strconv.AppendInt(append(dst, `,"Instances":`...), int64(r.Instances), 10)
	dst = strconv.AppendInt(append(dst, `,"Passing":`...), int64(r.Passing), 10)
	dst = strconv.AppendInt(append(dst, `,"Warning":`...), int64(r.Warning), 10)
	dst = strconv.AppendInt(append(dst, `,"Critical":`...), int64(r.Critical), 10)
	if r.Maintenance > 0 {
		dst = strconv.AppendInt(append(dst, `,"Maintenance":`...), int64(r.Maintenance), 10)
	}
	if r.FailingNode != "" {
		dst = jsonutil.AppendString(append(dst, `,"FailingNode":`...), r.FailingNode)
	}
	if r.ProxyFor != "" {
		dst = jsonutil.AppendString(append(dst, `,"ProxyFor":`...), r.ProxyFor)
	}
	return append(dst, '}')
}

func servicesTopic() stream.Topic {
	row := func(s *catalog.ServiceSummary) stream.Row {
		return stream.Row{Key: strings.ToLower(s.Name), Guard: rowACLGuard{service: s.Name}, Value: serviceRow{
			Name: s.Name, Kind: s.Kind, Tags: s.Tags, Instances: s.Instances, Passing: s.Passing, Warning: s.Warning, Critical: s.Critical, Maintenance: s.Maintenance,
			FailingNode: s.FailingNode, ProxyFor: s.ProxyFor,
		}}
	}
	return stream.Topic{
		Name: "services",
		AffectedKeys: func(_ *store.Txn, c store.Change, add func(string)) error {
			visitChangedObjectName(c, catalog.HeadService, add)
			return nil
		},
		Row: func(tx *store.Txn, key string) (stream.Row, bool, error) {
			s, err := catalog.SummarizeService(tx, key)
			if err != nil || s == nil {
				return stream.Row{}, false, err
			}
			return row(s), true, nil
		},
		ForEachRow: func(_ context.Context, tx *store.Txn, visit func(stream.Row) error) error {
			all, err := catalog.SummarizeServices(tx)
			if err != nil {
				return err
			}
			for _, s := range all {
				if err := visit(row(s)); err != nil {
					return err
				}
			}
			return nil
		},
	}
}

// instanceRow is a row of the topic service:NAME. Its format is that of /v1/health/service, without
// rarely used fields.
type instanceRow struct {
	Node    *catalog.Node
	Service serviceInstance
	Checks  []*checkRow
}

// serviceInstance is an instance in a row of the topics node:NAME and service:NAME.
type serviceInstance struct {
	Kind        string `json:",omitempty"`
	ID          string
	Service     string
	Tags        []string
	Address     string
	Meta        catalog.Labels
	Port        int
	Ports       []catalog.NamedPort `json:",omitempty"`
	Weights     catalog.Weights
	CreateIndex uint64
	ModifyIndex uint64
}

func newServiceInstance(s *catalog.Service) serviceInstance {
	return serviceInstance{
		Kind: s.Kind, ID: s.ID, Service: s.Service, Tags: s.Tags, Address: s.Address, Meta: s.Meta, Port: s.Port,
		Ports: s.Ports, Weights: s.Weights, CreateIndex: s.CreateIndex, ModifyIndex: s.ModifyIndex,
	}
}

// checkRow is a row of the topic checks. Its format is that of /v1/health/state.
type checkRow struct {
	api.Check
	CreateIndex uint64
	ModifyIndex uint64
}

func newCheckRow(c *catalog.Check) *checkRow {
	return &checkRow{
		Check:       toAPICheck(c),
		CreateIndex: c.CreateIndex,
		ModifyIndex: c.ModifyIndex,
	}
}

func serviceTopic(topic, serviceName string) stream.Topic {
	row := func(h *catalog.Health) stream.Row {
		r := instanceRow{Node: h.Node, Service: newServiceInstance(h.Service), Checks: make([]*checkRow, 0, len(h.Checks))}
		for _, c := range h.Checks {
			r.Checks = append(r.Checks, newCheckRow(c))
		}
		return stream.Row{
			Key: joinNodeAndID(strings.ToLower(h.Node.Node), h.Service.ID), Value: r,
			Guard: rowACLGuard{node: h.Node.Node, service: h.Service.Service},
		}
	}
	return stream.Topic{
		Name: topic,
		AffectedKeys: func(tx *store.Txn, c store.Change, add func(string)) error {
			node := ""
			for _, row := range []any{c.Before, c.After} {
				switch r := row.(type) {
				case *catalog.Service:
					if r != nil && strings.EqualFold(r.Service, serviceName) {
						add(joinNodeAndID(strings.ToLower(r.Node), r.ID))
					}
				case *catalog.Check:
					switch {
					case r.ServiceID == "":
						node = r.Node
					case strings.EqualFold(r.ServiceName, serviceName):
						add(joinNodeAndID(strings.ToLower(r.Node), r.ServiceID))
					}
				case *catalog.Node:
					node = r.Node
				}
			}
			if node == "" {
				return nil
			}
			instances, err := catalog.ServicesOnNode(tx, node)
			for _, s := range instances {
				if strings.EqualFold(s.Service, serviceName) {
					add(joinNodeAndID(strings.ToLower(node), s.ID))
				}
			}
			return err
		},
		Row: func(tx *store.Txn, key string) (stream.Row, bool, error) {
			n, id := splitNodeAndID(key)
			h, err := catalog.InstanceHealthByID(tx, n, id)
			if err != nil || h == nil || !strings.EqualFold(h.Service.Service, serviceName) {
				return stream.Row{}, false, err
			}
			return row(h), true, nil
		},
		ForEachRow: func(_ context.Context, tx *store.Txn, visit func(stream.Row) error) error {
			healths, err := catalog.InstanceHealths(tx, catalog.Target{Service: serviceName})
			if err != nil {
				return err
			}
			for i := range healths {
				if err := visit(row(&healths[i])); err != nil {
					return err
				}
			}
			return nil
		},
	}
}

// nodeRow is a row of the topic nodes.
type nodeRow struct {
	ID                string
	Node              string
	Address           string
	Datacenter        string
	Meta              catalog.Labels
	Services          int
	Passing           int
	Warning           int
	Critical          int
	Maintenance       bool   `json:",omitempty"`
	MaintenanceReason string `json:",omitempty"`
	ModifyIndex       uint64
}

func newNodeRow(s *catalog.NodeSummary) nodeRow {
	return nodeRow{
		ID: s.ID, Node: s.Node.Node, Address: s.Address, Datacenter: s.Datacenter, Meta: s.Meta,
		Services: s.Services, Passing: s.Passing, Warning: s.Warning, Critical: s.Critical,
		Maintenance: s.Maintenance, MaintenanceReason: s.MaintenanceReason, ModifyIndex: s.ModifyIndex,
	}
}

func nodesTopic() stream.Topic {
	rowOf := func(tx *store.Txn, key string) (stream.Row, bool, error) {
		s, err := catalog.SummarizeNode(tx, key)
		if err != nil || s == nil {
			return stream.Row{}, false, err
		}
		return stream.Row{Key: strings.ToLower(s.Node.Node), Value: newNodeRow(s), Guard: rowACLGuard{node: s.Node.Node}}, true, nil
	}
	return stream.Topic{
		Name: "nodes",
		AffectedKeys: func(_ *store.Txn, c store.Change, add func(string)) error {
			visitChangedObjectName(c, catalog.HeadNode, add)
			visitChangedObjectName(c, catalog.HeadChecks, add)
			return nil
		},
		Row: rowOf,
		ForEachRow: func(_ context.Context, tx *store.Txn, visit func(stream.Row) error) error {
			all, _, err := catalog.Nodes(nil, tx)
			if err != nil {
				return err
			}
			for _, n := range all {
				row, ok, err := rowOf(tx, n.Node)
				if err != nil {
					return err
				}
				if ok {
					if err := visit(row); err != nil {
						return err
					}
				}
			}
			return nil
		},
	}
}

// Row keys of the topic node:NAME: the node itself, and its services and checks by ID.
const (
	nodeKey          = "node"
	serviceKeyPrefix = "service/"
	checkKeyPrefix   = "check/"
)

func nodeTopic(topic, nodeName string) stream.Topic {
	checkOf := func(c *catalog.Check) stream.Row {
		return stream.Row{Key: checkKeyPrefix + c.CheckID, Value: newCheckRow(c), Same: c, Guard: rowACLGuard{node: c.Node, service: c.ServiceName}}
	}
	serviceOf := func(s *catalog.Service) stream.Row {
		return stream.Row{Key: serviceKeyPrefix + s.ID, Value: newServiceInstance(s), Same: s, Guard: rowACLGuard{node: s.Node, service: s.Service}}
	}
	return stream.Topic{
		Name: topic,
		AffectedKeys: func(_ *store.Txn, c store.Change, add func(string)) error {
			for _, row := range []any{c.Before, c.After} {
				switch r := row.(type) {
				case *catalog.Node:
					if strings.EqualFold(r.Node, nodeName) {
						add(nodeKey)
					}
				case *catalog.Service:
					if strings.EqualFold(r.Node, nodeName) {
						add(serviceKeyPrefix + r.ID)
					}
				case *catalog.Check:
					if strings.EqualFold(r.Node, nodeName) {
						add(checkKeyPrefix + r.CheckID)
					}
				}
			}
			return nil
		},
		Row: func(tx *store.Txn, key string) (stream.Row, bool, error) {
			if id, ok := strings.CutPrefix(key, serviceKeyPrefix); ok {
				h, err := catalog.InstanceHealthByID(tx, nodeName, id)
				if err != nil || h == nil {
					return stream.Row{}, false, err
				}
				return serviceOf(h.Service), true, nil
			}
			if id, ok := strings.CutPrefix(key, checkKeyPrefix); ok {
				c, err := catalog.CheckByID(tx, nodeName, id)
				if err != nil || c == nil {
					return stream.Row{}, false, err
				}
				return checkOf(c), true, nil
			}
			n, err := catalog.NodeByName(tx, nodeName)
			if err != nil || n == nil {
				return stream.Row{}, false, err
			}
			return stream.Row{Key: nodeKey, Value: n, Same: n, Guard: rowACLGuard{node: n.Node}}, true, nil
		},
		ForEachRow: func(_ context.Context, tx *store.Txn, visit func(stream.Row) error) error {
			n, err := catalog.NodeByName(tx, nodeName)
			if err != nil || n == nil {
				return err
			}
			if err := visit(stream.Row{Key: nodeKey, Value: n, Guard: rowACLGuard{node: n.Node}}); err != nil {
				return err
			}
			services, checks, err := catalog.NodeServicesAndChecks(tx, nodeName)
			if err != nil {
				return err
			}
			for _, s := range services {
				if err := visit(serviceOf(s)); err != nil {
					return err
				}
			}
			for _, c := range checks {
				if err := visit(checkOf(c)); err != nil {
					return err
				}
			}
			return nil
		},
	}
}

func checksTopic(topic string, onlyFailing bool) stream.Topic {
	list := catalog.FailingChecks
	if !onlyFailing {
		list = func(tx *store.Txn) ([]*catalog.Check, error) {
			all, _, err := catalog.ChecksInState(nil, tx, "any")
			return all, err
		}
	}
	rowOf := func(c *catalog.Check) stream.Row {
		return stream.Row{Key: joinNodeAndID(strings.ToLower(c.Node), c.CheckID), Value: newCheckRow(c), Same: c, Guard: rowACLGuard{node: c.Node, service: c.ServiceName}}
	}
	return stream.Topic{
		Name: topic,
		AffectedKeys: func(_ *store.Txn, c store.Change, add func(string)) error {
			for _, row := range []any{c.Before, c.After} {
				if r, ok := row.(*catalog.Check); ok {
					add(joinNodeAndID(strings.ToLower(r.Node), r.CheckID))
				}
			}
			return nil
		},
		Row: func(tx *store.Txn, key string) (stream.Row, bool, error) {
			n, id := splitNodeAndID(key)
			c, err := catalog.CheckByID(tx, n, id)
			if err != nil || c == nil || onlyFailing && c.Status == api.Passing {
				return stream.Row{}, false, err
			}
			return rowOf(c), true, nil
		},
		ForEachRow: func(_ context.Context, tx *store.Txn, visit func(stream.Row) error) error {
			all, err := list(tx)
			if err != nil {
				return err
			}
			for _, c := range all {
				if err := visit(rowOf(c)); err != nil {
					return err
				}
			}
			return nil
		},
	}
}
