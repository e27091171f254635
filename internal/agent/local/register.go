package local

import (
	"fmt"

	"github.com/ctl-sh/ctl/internal/agent/checks"
	"github.com/ctl-sh/ctl/internal/agent/local/journal"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// RegisterService registers a validated service with its checks. It replaces a service with the
// same id. Existing checks of that service remain unless replace is set; those that are registered
// again keep their status. If the name changes, the checks of other clients do not remain. If the
// definition has a sidecar, the same applies to the sidecar.
//
// It returns when the registration survives a power failure. Registrations at the same time share a
// flush. If the write fails, nothing changes. If only the flush fails, the registration is active
// but may be missing after a restart, so RegisterService returns an error.
//
// If meanwhile is not nil, it is called once the registration is active: during the flush or, if
// others already wait for a flush, after it. The registration may be sent to the catalog then.
// After a power failure the data directory decides, and the next full sync corrects the catalog.
func (s *State) RegisterService(d *ServiceDefinition, from Source, replace bool, meanwhile func()) error {
	own, err := s.registration(d, from)
	if err != nil {
		return err
	}
	mark, err := s.addService(own, d.sidecar, replace)
	if err != nil {
		return err
	}
	if what := d.Unfindable(); what != "" && own.isNew {
		s.log.Warn("a service cannot be found by DNS: "+what+" is not a valid DNS label", logging.KeyService, d.ID)
	}
	return s.disk.flush(mark, meanwhile)
}

// registration is a service with its checks, before it is registered.
type registration struct {
	instance *instance
	checks   map[string]*check
	records  []journal.Record // the same for the disk
	replaced []string         // existing checks to deregister
	isNew    bool             // whether no service had its ID
}

func (s *storage) registration(d *ServiceDefinition, from Source) (*registration, error) {
	i := &instance{row: d.service(), tags: d.Tags, token: d.Token, source: from, sidecar: d.parent != ""}
	i.registered = i.row.Proxy
	list := s.registry.serviceChecks(d, i, from)
	records, err := s.disk.records(i, list)
	return &registration{instance: i, checks: list, records: records}, err
}

// addService writes a service and its sidecar, which may be nil, to disk and to the registry.
func (s *State) addService(own *registration, sidecar *ServiceDefinition, replace bool) (journal.Mark, error) {
	s.registering.Lock()
	defer s.registering.Unlock()
	all, err := s.planService(own, sidecar, replace)
	if err != nil {
		return 0, err
	}
	var records []journal.Record
	for _, one := range all {
		for _, id := range one.replaced {
			records = append(records, withoutCheck(id)...)
		}
	}
	for _, one := range all {
		records = append(records, one.records...)
	}
	mark, err := s.disk.write(records)
	if err != nil {
		return 0, err
	}
	r := s.registry
	r.mu.Lock()
	defer r.mu.Unlock()
	r.put(all)
	return mark, nil
}

// planService authorizes the registration of a service and its sidecar, which may be nil, and returns them with the
// checks that they deregister. The caller holds registering.
func (s *State) planService(own *registration, sidecar *ServiceDefinition, replace bool) ([]*registration, error) {
	r := s.registry
	r.mu.Lock()
	defer r.mu.Unlock()
	if err := s.authorizeService(own); err != nil {
		return nil, err
	}
	all := []*registration{own}
	if sidecar != nil {
		with, err := s.sidecarOf(sidecar, own.instance.source)
		if err != nil {
			return nil, err
		}
		all = append(all, with)
	}
	for _, one := range all {
		id := one.instance.row.ID
		one.isNew = r.services[id] == nil
		one.replaced = r.foreignChecks(one.instance)
		if replace {
			one.replaced = append(one.replaced, r.replaced(id, one.checks)...)
		}
	}
	return all, nil
}

// put registers services with their checks.
func (r *registry) put(all []*registration) {
	for _, one := range all {
		for _, id := range one.replaced {
			if r.checks[id] != nil { // it can be listed twice
				r.dropCheck(id)
			}
		}
	}
	for _, one := range all {
		r.putService(one.instance)
		for id, c := range one.checks {
			r.putCheck(id, c)
		}
	}
	r.updateAliases()
}

// addCheck writes a check to disk and to the registry. The caller holds registering.
func (s *storage) addCheck(id string, c *check) (journal.Mark, error) {
	records, err := s.disk.records(nil, map[string]*check{id: c})
	if err != nil {
		return 0, err
	}
	mark, err := s.disk.write(records)
	if err != nil {
		return 0, err
	}
	s.registry.mu.Lock()
	defer s.registry.mu.Unlock()
	s.registry.putCheck(id, c)
	s.registry.updateAliases()
	return mark, nil
}

// DeregisterService removes a service with its checks and its sidecar permanently. It fails with
// NotFound if there is no such service. meanwhile has the same meaning as in RegisterService.
func (s *State) DeregisterService(id string, meanwhile func()) error {
	return s.remove(func(r *registry) (selection, error) {
		if r.services[id] == nil {
			return selection{}, errUnknownService(id)
		}
		return selection{services: []string{id}}, s.authorizeDeregistration(r.services[id])
	}, meanwhile)
}

// DeregisterCheck removes a check permanently. It fails with NotFound if there is none. meanwhile
// has the same meaning as in RegisterService.
func (s *State) DeregisterCheck(id string, meanwhile func()) error {
	return s.remove(func(r *registry) (selection, error) {
		if r.checks[id] == nil {
			return selection{}, errUnknownCheck(id)
		}
		return selection{checks: []string{id}}, s.requireWrite(r.checks[id].row.ServiceName)
	}, meanwhile)
}

// remove deletes the selection that find returns from disk and from the registry.
func (s *storage) remove(find func(r *registry) (selection, error), meanwhile func()) error {
	mark, err := func() (journal.Mark, error) {
		s.registering.Lock()
		defer s.registering.Unlock()
		s.registry.mu.Lock()
		defer s.registry.mu.Unlock()
		found, err := find(s.registry)
		if err != nil {
			return 0, err
		}
		found = s.registry.withSidecars(found)
		mark, err := s.disk.write(s.registry.without(found))
		if err != nil {
			return 0, err
		}
		s.registry.drop(found)
		return mark, nil
	}()
	if err != nil {
		return err
	}
	return s.disk.flush(mark, meanwhile)
}

// RegisterCheck registers a validated check. It replaces a check with the same id and keeps its
// status. It fails with NotFound if its service is not registered. Other errors and meanwhile are
// those of RegisterService.
func (s *State) RegisterCheck(d *checks.Definition, from Source, meanwhile func()) error {
	mark, err := func() (journal.Mark, error) {
		s.registering.Lock()
		defer s.registering.Unlock()
		c, err := s.planCheck(d, from)
		if err != nil {
			return 0, err
		}
		return s.addCheck(d.ID, c)
	}()
	if err != nil {
		return err
	}
	return s.disk.flush(mark, meanwhile)
}

// AuthorizeCheck returns the error with which RegisterCheck would reject a check now. It changes nothing.
func (s *State) AuthorizeCheck(d *checks.Definition) error {
	_, err := s.planCheck(d, FromAPI)
	return err
}

// planCheck authorizes the registration of a check, and returns it. The result is valid while the caller holds
// registering.
func (cl caller) planCheck(d *checks.Definition, from Source) (*check, error) {
	r := cl.target
	r.mu.Lock()
	defer r.mu.Unlock()
	var of *Service
	if i := r.services[d.ServiceID]; i != nil {
		of = i.row
	}
	c := r.newCheck(d.ID, d, of, from)
	if err := cl.requireWrite(c.row.ServiceName); err != nil {
		return nil, err
	}
	if d.ServiceID != "" && of == nil {
		return nil, failure.Newf(failure.NotFound, "ServiceID %q does not exist", d.ServiceID)
	}
	return c, cl.authorizeCheck(d.ID, c)
}

// Usable returns the error with which Reload would refuse the definitions. It changes nothing.
func (s *State) Usable(services []*ServiceDefinition, list []*checks.Definition) error {
	known := map[string]bool{}
	for _, d := range services {
		if err := d.Validate(); err != nil {
			return fmt.Errorf("service %q: %w", d.Name, err)
		}
		if known[d.ID] {
			return fmt.Errorf("service id %q is defined twice", d.ID)
		}
		known[d.ID] = true
	}
	for _, d := range list {
		err := ValidateCheck(d)
		if err == nil && d.ServiceID != "" && !known[d.ServiceID] && s.Service(d.ServiceID) == nil {
			err = fmt.Errorf("ServiceID %q does not exist", d.ServiceID)
		}
		if err != nil {
			return fmt.Errorf("check %q: %w", d.Name, err)
		}
	}
	return nil
}

// Reload registers the definitions in the configuration files, and deregisters earlier ones that
// the files no longer contain. Unchanged definitions keep their state. If a definition is invalid,
// nothing changes.
func (s *State) Reload(services []*ServiceDefinition, list []*checks.Definition) error {
	if err := s.Usable(services, list); err != nil {
		return err
	}
	known, defined := map[string]bool{}, map[string]bool{}
	for _, d := range services {
		if err := s.RegisterService(d, FromFile, false, nil); err != nil {
			return err
		}
		known[d.ID] = true
		if d.sidecar != nil {
			known[d.sidecar.ID] = true
		}
		for _, id := range d.allCheckIDs() {
			defined[id] = true
		}
	}
	for _, d := range list {
		if err := s.RegisterCheck(d, FromFile, nil); err != nil {
			return err
		}
		defined[d.ID] = true
	}
	return s.remove(func(r *registry) (selection, error) { return r.undefined(known, defined), nil }, nil)
}

// undefined selects the registrations that files defined before, but not now. services and list
// have the ids that files define now.
func (r *registry) undefined(services, list map[string]bool) (found selection) {
	dropped := func(id string) bool {
		i := r.services[id]
		return i != nil && i.source == FromFile && !services[id]
	}
	for id := range r.services {
		if dropped(id) {
			found.services = append(found.services, id)
		}
	}
	for id, c := range r.checks {
		if c.source == FromFile && c.def != nil && !list[id] && !dropped(c.row.ServiceID) {
			found.checks = append(found.checks, id)
		}
	}
	return found
}

// Default reasons for maintenance.
const (
	nodeReason    = "Maintenance mode is enabled for this node, but no reason was provided. This is a default message."
	serviceReason = "Maintenance mode is enabled for this service, but no reason was provided. This is a default message."
)

// SetNodeMaintenance starts or ends the maintenance of the node. If it is already in that state,
// nothing changes. meanwhile has the same meaning as in RegisterService.
func (s *State) SetNodeMaintenance(on bool, reason string, meanwhile func()) error {
	if reason == "" {
		reason = nodeReason
	}
	d := &checks.Definition{ID: NodeMaintenance, Name: "Node Maintenance Mode", Notes: reason}
	return s.maintain(d, on, meanwhile)
}

// SetServiceMaintenance starts or ends the maintenance of a service. It fails with NotFound if
// there is no such service. meanwhile has the same meaning as in RegisterService.
func (s *State) SetServiceMaintenance(serviceID string, on bool, reason string, meanwhile func()) error {
	if serviceID == "" {
		return errUnknownService(serviceID)
	}
	if reason == "" {
		reason = serviceReason
	}
	d := &checks.Definition{
		ID:        serviceMaintenance + serviceID,
		Name:      "Service Maintenance Mode",
		Notes:     reason,
		ServiceID: serviceID,
	}
	return s.maintain(d, on, meanwhile)
}

// maintain registers or removes the check for the maintenance of a service or the node.
func (s *State) maintain(d *checks.Definition, on bool, meanwhile func()) error {
	if !on {
		return s.remove(func(r *registry) (found selection, err error) {
			if r.checks[d.ID] != nil {
				found.checks = []string{d.ID}
			}
			_, err = s.planMaintenance(d)
			return found, err
		}, meanwhile)
	}
	mark, err := func() (journal.Mark, error) {
		s.registering.Lock()
		defer s.registering.Unlock()
		s.registry.mu.Lock()
		c, err := s.planMaintenance(d)
		s.registry.mu.Unlock()
		if err != nil || s.Check(d.ID) != nil {
			return 0, err
		}
		return s.addCheck(d.ID, c)
	}()
	if err != nil {
		return err
	}
	return s.disk.flush(mark, meanwhile)
}

// planMaintenance authorizes a change of maintenance mode, and returns the check that represents it. The caller holds
// registering and registry.mu.
func (cl caller) planMaintenance(d *checks.Definition) (*check, error) {
	var of *Service
	token := ""
	if i := cl.target.services[d.ServiceID]; i != nil {
		of, token = i.row, i.token
	} else if d.ServiceID != "" {
		return nil, errUnknownService(d.ServiceID)
	}
	c := cl.target.newCheck(d.ID, d, of, FromAPI)
	c.def, c.token = nil, token
	c.row.Type, c.row.Interval, c.row.Timeout = typeMaintenance, "", ""
	return c, cl.requireWrite(c.row.ServiceName)
}
