package local

import (
	"fmt"
	"iter"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/checks"
	"github.com/ctl-sh/ctl/internal/agent/local/syncstate"
	"github.com/ctl-sh/ctl/internal/util/watchable"
)

// registry has the registrations of this node in memory: services, checks with their status, and
// the sync state of each. It starts and stops the checks. Callers of its methods hold mu, unless
// a comment states otherwise.
type registry struct {
	cfg    Config // Node is the one at the start; the field node is current
	runner Runner

	mu       sync.Mutex
	node     Node
	services map[string]*instance
	checks   map[string]*check
	// ofService has the checks by the id of their service, "" for those of the node. An agent may
	// have thousands of checks, but a registration only needs those of one service.
	ofService map[string]map[string]*check
	sync      *syncstate.Tracker
	// proxies has the registered proxies and gateways by id, defaults has the configuration entries that
	// complete them, and registered has what Proxies returns.
	defaults   defaults
	proxies    map[string]*instance
	registered watchable.Value[map[string]RegisteredProxy]
	exposure   *exposure
	aliases    localAliases
	// persistedPending is false only if no registration on disk is marked as pending.
	persistedPending bool
	// compares is whether the registrations have been compared with the catalog.
	compares bool
	// syncError is the value of SetSyncError.
	syncError string
}

// instance is a service with its internal state.
type instance struct {
	row    *Service
	tags   []string // tags of the definition; the catalog may decide those of row
	token  string
	source Source
	// sidecar is whether the agent registered the instance as a part of another one, with which it is
	// deregistered.
	sidecar bool
	// registered has the settings of the proxy in the registration; those in row are completed by
	// configuration entries. added has the services that only these name as upstreams, in lower case, and
	// awaitsDefaults is whether some entries have not been looked up.
	registered     *Proxy
	added          []string
	awaitsDefaults bool
	// persistedPending is whether the registration on disk is marked as pending, that is, not
	// acknowledged by the catalog.
	persistedPending bool
}

// check is a check with its internal state.
type check struct {
	row    *Check
	def    *checks.Definition // nil for maintenance
	token  string
	source Source
	// persistedPending has the same meaning as in instance.
	persistedPending bool
	// exposedAt is the address at which a proxy exposes the check, or "".
	exposedAt string
	// alias has the permissions of a local alias.
	alias aliasAccess

	criticalSince time.Time   // zero if it is not critical
	deferred      *time.Timer // runs while the sync of a new output is deferred
	saved         time.Time   // time of the last write of a TTL check's status to disk
	reported      bool        // whether it has had a result
	// outputsUsed limits how often a new output is synced at once: it advances by CheckUpdateInterval
	// with each, and may only be outputBurst of these ahead of the time.
	outputsUsed time.Time
}

func newRegistry(cfg Config, runner Runner) *registry {
	r := &registry{
		cfg: cfg, runner: runner, node: cfg.Node,
		services: map[string]*instance{}, checks: map[string]*check{}, ofService: map[string]map[string]*check{},
		sync: syncstate.NewTracker(), defaults: defaults{}, proxies: map[string]*instance{},
		exposure: newExposure(cfg.ExposedPorts, cfg.Logger),
	}
	r.aliases = localAliases{registry: r, targetChanged: make(chan struct{}, 1)}
	return r
}

// serviceChecks returns the checks of a service definition by id. It needs no lock.
func (r *registry) serviceChecks(d *ServiceDefinition, i *instance, from Source) map[string]*check {
	list := map[string]*check{}
	ids := d.CheckIDs()
	for n, def := range d.AllChecks() {
		c := r.newCheck(ids[n], def, i.row, from)
		if c.token == "" {
			c.token = d.Token
		}
		if c.row.Name == "" {
			c.row.Name = fmt.Sprintf("Service '%s' check", d.Name)
		}
		// Clients expect "" for a duration that a check of a service does not set.
		if def.Interval == 0 {
			c.row.Interval = ""
		}
		if def.Timeout == 0 {
			c.row.Timeout = ""
		}
		list[ids[n]] = c
	}
	return list
}

// newCheck returns a check of a service, or of the node if of is nil. It needs no lock.
func (r *registry) newCheck(id string, def *checks.Definition, of *Service, from Source) *check {
	c := &check{def: def, token: def.Token, source: from, row: &Check{
		Node: r.cfg.Node.Name, CheckID: id, Name: def.Name, Notes: def.Notes, Status: def.Status, ServiceTags: []string{}, Type: string(def.Kind()),
		Interval: time.Duration(def.Interval).String(), Timeout: time.Duration(def.Timeout).String(),
	}}
	if c.row.Status == "" {
		c.row.Status = checks.Critical
	}
	if of != nil {
		c.row.ServiceID, c.row.ServiceName, c.row.ServiceTags = of.ID, of.Service, of.Tags
	}
	return c
}

// putService registers a service, and replaces one with the same id.
func (r *registry) putService(i *instance) {
	old := r.services[i.row.ID]
	r.complete(i)
	r.putProxy(i)
	r.updateExposed(old.exposes(), i.exposes())
	renamed := old != nil && old.row.Service != i.row.Service
	if old != nil && !renamed && old.row.EnableTagOverride && i.row.EnableTagOverride && slices.Equal(old.tags, i.tags) {
		row := *i.row
		row.Tags, i.row = old.row.Tags, &row // the catalog's tags remain
	}
	r.services[i.row.ID] = i
	if old != nil && old.token == i.token && reflect.DeepEqual(old.row, i.row) {
		r.reregister(serviceKey(i.row.ID), i.source)
		return
	}
	r.sync.Register(serviceKey(i.row.ID))
	for id, c := range r.ofService[i.row.ID] {
		if c.row.ServiceName == i.row.Service && slices.Equal(c.row.ServiceTags, i.row.Tags) {
			continue
		}
		row := *c.row
		row.ServiceName, row.ServiceTags = i.row.Service, i.row.Tags
		c.row = &row
		r.sync.Change(checkKey(id))
	}
	if renamed {
		r.updateExposed(exposedService{id: i.row.ID, name: i.row.Service})
	}
}

// reregister records that a registration was repeated without a change. A client wants it in the
// catalog even if it was removed there just before. A file was only read again.
func (r *registry) reregister(k syncstate.Key, from Source) {
	if from == FromAPI {
		r.sync.Reregister(k)
	}
}

// putCheck registers and starts a check. It replaces one with the same id, and keeps its status unless it belonged to
// a service with another name.
func (r *registry) putCheck(id string, c *check) {
	old := r.checks[id]
	if old != nil && old.row.ServiceName != c.row.ServiceName {
		r.dropCheck(id)
		old = nil
	}
	if old != nil {
		c.row.Status, c.row.Output, c.row.ExposedPort = old.row.Status, old.row.Output, old.row.ExposedPort
		c.criticalSince, c.saved = old.criticalSince, old.saved
		c.reported, c.outputsUsed = old.reported, old.outputsUsed
		old.cancelDeferred()
		if r.isLocalAlias(old) {
			r.aliases.count--
		}
	}
	c.note(time.Now())
	r.exposure.assign(c)
	r.insert(id, c)
	if r.isLocalAlias(c) {
		r.aliases.count++
	}
	if old == nil || old.token != c.token || !reflect.DeepEqual(old.row, c.row) {
		r.sync.Register(checkKey(id))
	} else {
		r.reregister(checkKey(id), c.source)
	}
	switch {
	case c.def == nil, old != nil && old.def != nil && reflect.DeepEqual(old.probed(), c.probed()) && c.def.Kind() != checks.TTL:
		// The schedule continues.
	case r.isLocalAlias(c):
		r.runner.Stop(id)
	default:
		r.runner.Start(id, c.probed(), r)
	}
}

// insert puts a check into the maps, and replaces one with the same id.
func (r *registry) insert(id string, c *check) {
	r.remove(id)
	r.checks[id] = c
	of := r.ofService[c.row.ServiceID]
	if of == nil {
		of = map[string]*check{}
		r.ofService[c.row.ServiceID] = of
	}
	of[id] = c
}

// remove deletes a check from the maps, if it is there.
func (r *registry) remove(id string) {
	c := r.checks[id]
	if c == nil {
		return
	}
	delete(r.checks, id)
	of := r.ofService[c.row.ServiceID]
	if delete(of, id); len(of) == 0 {
		delete(r.ofService, c.row.ServiceID)
	}
}

// dropService deregisters an existing service with its checks.
func (r *registry) dropService(id string) {
	i := r.services[id]
	delete(r.services, id)
	r.dropProxy(id)
	r.updateExposed(i.exposes())
	for checkID := range r.ofService[id] {
		r.dropCheck(checkID)
	}
	r.sync.Deregister(serviceKey(id), i.token)
}

// dropCheck stops and deregisters an existing check.
func (r *registry) dropCheck(id string) {
	c := r.checks[id]
	c.cancelDeferred()
	if r.isLocalAlias(c) {
		r.aliases.count--
	}
	r.runner.Stop(id)
	r.exposure.release(c)
	r.remove(id)
	r.sync.Deregister(checkKey(id), c.token)
}

// selection has ids of registrations: services, which include their checks, and checks of other
// services or of the node.
type selection struct{ services, checks []string }

// drop deregisters a selection.
func (r *registry) drop(all selection) {
	for _, id := range all.services {
		r.dropService(id)
	}
	for _, id := range all.checks {
		if r.checks[id] != nil { // not deregistered with its service
			r.dropCheck(id)
		}
	}
	r.updateAliases()
}

// checksOf yields the checks that determine the health of an instance: those of the node and,
// unless serviceID is "", those of the service.
func (r *registry) checksOf(serviceID string) iter.Seq2[string, *check] {
	return func(yield func(string, *check) bool) {
		for id, c := range r.ofService[""] {
			if !yield(id, c) {
				return
			}
		}
		if serviceID == "" {
			return
		}
		for id, c := range r.ofService[serviceID] {
			if !yield(id, c) {
				return
			}
		}
	}
}

// replaced returns the ids of a service's checks that are not in list, except its maintenance.
func (r *registry) replaced(serviceID string, list map[string]*check) (ids []string) {
	for id, c := range r.ofService[serviceID] {
		if _, stays := list[id]; !stays && c.def != nil {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// foreignChecks returns the IDs of the checks that must not pass to i, because it replaces a service with another name
// and they were registered with another token. Their owner was never authorized for the new service.
func (r *registry) foreignChecks(i *instance) (ids []string) {
	if old := r.services[i.row.ID]; old == nil || old.row.Service == i.row.Service {
		return nil
	}
	for id, c := range r.ofService[i.row.ID] {
		if c.belongsToClient() && c.token != i.token {
			ids = append(ids, id)
		}
	}
	return ids
}
