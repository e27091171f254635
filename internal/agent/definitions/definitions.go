// Package definitions reads the services and checks that configuration files define.
//
// Package config has validated their keys and the types of their values. This package validates
// their meaning and their combination, and reports all problems with their positions, so that files
// can be checked without an agent. It does not know the state of an agent, for example whether a
// service was registered over HTTP.
package definitions

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/agent/checks"
	"github.com/ctl-sh/ctl/internal/agent/local"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/config/schema"
)

// Definitions are the services and checks of the configuration files, with their defaults.
type Definitions struct {
	Services []*local.ServiceDefinition
	Checks   []*checks.Definition
	// Warnings describe the settings without effect.
	Warnings []config.Warning
	// Orphans are the checks whose service is not in any file. An agent starts with such a check
	// only if the service was registered over HTTP.
	Orphans config.Problems
}

const errScriptsDisabled = "Scripts are disabled on this agent; to enable, configure 'enable_script_checks' or 'enable_local_script_checks' to true"

const (
	keyService = "service"
	keyCheck   = "check"
)

// Read returns the services and checks of c. Its error is of type config.Problems and contains all
// problems in the order of the sources, those of services first. If several definitions have the
// same id, the last one is used; if a check has several types, the first one is used, as in Consul.
func Read(c *config.Config) (Definitions, error) {
	r := parser{allowScripts: c.EnableLocalScriptChecks}
	services := r.parseServices(c.Services)
	standalone := r.parseChecks(c.Checks)
	services = r.dedupeServices(services)
	standalone = r.dedupeChecks(services, standalone)
	for _, s := range services {
		r.validateAndAddService(s)
	}
	for _, c := range standalone {
		r.validateAndAddCheck(c)
	}
	if len(r.problems) > 0 {
		return Definitions{}, r.problems
	}
	r.recordOrphanChecks(standalone)
	return r.definitions, nil
}

type parser struct {
	allowScripts bool // whether script checks are allowed
	definitions  Definitions
	problems     config.Problems
}

type locatedService struct {
	at config.Origin
	*local.ServiceDefinition
}

type locatedCheck struct {
	at config.Origin
	*checks.Definition
}

func (r *parser) addProblem(at config.Origin, key, message string) {
	r.problems = append(r.problems, config.Problem{Where: at, Key: key, What: message})
}

func (r *parser) addWarning(at config.Origin, key, text string, args ...any) {
	r.definitions.Warnings = append(r.definitions.Warnings, config.Warning{Where: at, Key: key, Text: fmt.Sprintf(text, args...)})
}

func (r *parser) parseServices(list []schema.Definition) []locatedService {
	var services []locatedService
	for _, from := range list {
		body, warnings, err := ServiceRequest(from)
		r.definitions.Warnings = append(r.definitions.Warnings, warnings...)
		var def *local.ServiceDefinition
		if err == nil {
			def, err = local.ParseService(body)
		}
		if err != nil {
			r.addProblem(from.At, keyService, err.Error())
			continue
		}
		if def.Connect != nil && def.Connect.SidecarService != nil {
			for _, c := range def.Connect.SidecarService.AllChecks() {
				r.repairCheck(from.At, keyService, c)
			}
			r.dropUnboundUpstreams(from.At, def.Connect.SidecarService)
		}
		if ip, err := netip.ParseAddr(strings.Trim(def.Address, "[]")); err == nil && ip.IsUnspecified() {
			r.addWarning(from.At, keyService, "address %s is not routable; using the agent's address instead", def.Address)
			def.Address = ""
		}
		if def.ID == "" {
			def.ID = def.Name
		}
		for _, c := range def.AllChecks() {
			if c.ServiceID != "" && c.ServiceID != def.ID {
				r.addWarning(from.At, keyService, "ignoring service_id %q in a check of service %q", c.ServiceID, def.ID)
				c.ServiceID = ""
			}
		}
		services = append(services, locatedService{from.At, def})
	}
	return services
}

// dropUnboundUpstreams removes a sidecar's upstreams that have no local port or socket.
func (r *parser) dropUnboundUpstreams(at config.Origin, sidecar *local.ServiceDefinition) {
	if sidecar.Proxy == nil {
		return
	}
	sidecar.Proxy.Upstreams = slices.DeleteFunc(sidecar.Proxy.Upstreams, func(u local.Upstream) bool {
		unbound := u.LocalBindPort == 0 && u.LocalBindSocketPath == ""
		if unbound {
			r.addWarning(at, keyService, "ignoring upstream %q because it has no local_bind_port", u.DestinationName)
		}
		return unbound
	})
}

func (r *parser) parseChecks(list []schema.Definition) []locatedCheck {
	var standalone []locatedCheck
	for _, from := range list {
		def, err := local.ParseCheck([]byte(from.JSON))
		if err != nil {
			r.addProblem(from.At, keyCheck, err.Error())
			continue
		}
		if def.ID = def.EffectiveID(); def.ID == "" {
			def.ID = def.Name
		}
		def.Name = cmp.Or(def.Name, def.ID)
		r.repairCheck(from.At, keyCheck, def)
		standalone = append(standalone, locatedCheck{from.At, def})
	}
	return standalone
}

// dedupeServices removes services whose ID is reused by a later one.
func (r *parser) dedupeServices(services []locatedService) []locatedService {
	last := map[string]config.Origin{}
	for _, s := range services {
		last[s.ID] = s.at
	}
	return slices.DeleteFunc(services, func(s locatedService) bool {
		overridden := s.ID != "" && last[s.ID] != s.at
		if overridden {
			r.addWarning(s.at, keyService, "service ID %q is redefined at %s; ignoring this definition", s.ID, last[s.ID])
		}
		return overridden
	})
}

// dedupeChecks removes checks whose ID is reused by a later one, including checks in services. Standalone checks count
// as later than those in services.
func (r *parser) dedupeChecks(services []locatedService, standalone []locatedCheck) []locatedCheck {
	type place struct {
		at config.Origin
		n  int // index of the check in its service
	}
	last := map[string]place{}
	for _, s := range services {
		for n, id := range s.CheckIDs() {
			last[id] = place{s.at, n}
		}
	}
	for _, c := range standalone {
		last[c.ID] = place{c.at, 0}
	}
	overridden := func(key, id string, at place) bool {
		if id == "" || last[id] == at {
			return false
		}
		r.addWarning(at.at, key, "check ID %q is redefined at %s; ignoring this definition", id, last[id].at)
		return true
	}
	for _, s := range services {
		ids, all := s.CheckIDs(), s.AllChecks()
		var kept []*checks.Definition
		for n, c := range all {
			r.repairCheck(s.at, keyService, c)
			if !overridden(keyService, ids[n], place{s.at, n}) {
				kept = append(kept, c)
			}
		}
		if len(kept) == len(all) {
			continue
		}
		for n, c := range all {
			c.ID = ids[n] // the default id depends on the index of the check
		}
		s.Check, s.Checks = nil, kept
	}
	return slices.DeleteFunc(standalone, func(c locatedCheck) bool { return overridden(keyCheck, c.ID, place{c.at, 0}) })
}

// repairCheck warns about the settings of a check that have no effect, and removes an invalid status.
func (r *parser) repairCheck(at config.Origin, key string, d *checks.Definition) {
	if kinds := d.Kinds(); len(kinds) > 1 {
		r.addWarning(at, key, "a check can have only one type; using %s and ignoring %s", kinds[0], kinds[1])
	}
	if d.Kind() == checks.Alias && d.Interval != 0 {
		r.addWarning(at, key, "interval is ignored for alias checks, which update immediately")
	}
	if d.Status != "" && !checks.ValidStatus(d.Status) {
		r.addWarning(at, key, "unknown status %q; the check starts as critical", d.Status)
		d.Status = ""
	}
}

func (r *parser) validateAndAddService(s locatedService) {
	if s.RunsScript() && !r.allowScripts {
		r.addProblem(s.at, keyService, errScriptsDisabled)
		return
	}
	err := cmp.Or(s.ValidateFromFile(), s.RestrictedSettings().Unenforced)
	if violations, ok := errors.AsType[local.Violations](err); ok {
		for _, rule := range violations {
			r.addProblem(s.at, keyService, "Validation failed: "+rule)
		}
		return
	}
	if err != nil {
		r.addProblem(s.at, keyService, err.Error())
		return
	}
	for _, rule := range s.SidecarViolations() {
		r.addWarning(s.at, keyService, "invalid sidecar_service: %s", rule)
	}
	r.definitions.Services = append(r.definitions.Services, s.ServiceDefinition)
}

func (r *parser) validateAndAddCheck(c locatedCheck) {
	if c.RunsScript() && !r.allowScripts {
		r.addProblem(c.at, keyCheck, errScriptsDisabled)
		return
	}
	if err := local.ValidateCheck(c.Definition); err != nil {
		r.addProblem(c.at, keyCheck, err.Error())
		return
	}
	r.definitions.Checks = append(r.definitions.Checks, c.Definition)
}

func (r *parser) recordOrphanChecks(standalone []locatedCheck) {
	for _, c := range standalone {
		known := slices.ContainsFunc(r.definitions.Services, func(s *local.ServiceDefinition) bool {
			return slices.Contains(s.ServiceIDs(), c.ServiceID)
		})
		if c.ServiceID != "" && !known {
			r.definitions.Orphans = append(r.definitions.Orphans, config.Problem{
				Where: c.at, Key: keyCheck, What: fmt.Sprintf("service %q is not defined in any configuration file", c.ServiceID), Do: "define the service, or fix service_id",
			})
		}
	}
}
