package configentry

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/state/discochain"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Proposal is a client's requested change to one entry.
type Proposal struct {
	Kind, Name string
	// Entry is the new content, which entry.NormalizeAndValidate has completed; nil deletes the entry.
	Entry entry.Entry
	// Index, unless nil, is the ModifyIndex that the existing entry must have; 0 means that there must be none.
	Index *uint64
	// Datacenter is the servers' datacenter.
	Datacenter string
	// Time is the current time, for the status of API gateways and their routes.
	Time time.Time
	// Readable reports whether the client is allowed to read a service's entries. Errors do not describe the entries of
	// other services. nil allows all.
	Readable func(service string) bool
}

// isHiddenFromClient reports whether errors must not describe the entries of a service.
func (p *Proposal) isHiddenFromClient(service string) bool {
	return p.Readable != nil && !equalLowercased(service, p.Name) && !p.Readable(service)
}

var errBreaksHidden = failure.New(failure.Invalid,
	"this change would break a config entry that the token cannot read; for details, retry with a token that has service:read on all services")

// Prepare validates a proposal against a state and returns the Change for the log; nil if there is nothing to change.
// It returns false if the existing entry does not have the required index. It fails with Invalid if the change would
// break another entry or a service's discovery chain.
//
// A write with the existing content always succeeds, whatever the index.
func Prepare(tx *store.Txn, p *Proposal) (*Change, bool, error) {
	old, _, err := Get(nil, tx, p.Kind, p.Name)
	if err != nil {
		return nil, false, err
	}
	content := Content{Kind: p.Kind, Name: p.Name}
	if p.Entry != nil {
		copyStatusFromStored(p.Entry, old)
		if content.JSON, err = entry.Encode(p.Entry); err != nil {
			return nil, false, fmt.Errorf("encode config entry: %w", err)
		}
	}
	var index uint64
	if old != nil {
		index = old.ModifyIndex
	}
	switch {
	case old == nil && p.Entry == nil, old != nil && old.Name == p.Name && bytes.Equal(old.JSON, content.JSON):
		return nil, true, nil
	case p.Index != nil && *p.Index != index:
		return nil, false, nil
	}
	c := newValidator(tx, p)
	if err := c.validate(); err != nil {
		return nil, false, err
	}
	change := &Change{State: store.MaxIndex(tx, TableEntries), Entries: []Content{content}}
	return change, true, c.addAPIGatewayUpdates(change)
}

// validator validates a proposal against the current state.
type validator struct {
	*Proposal
	before Entries
}

func newValidator(tx *store.Txn, p *Proposal) *validator { return &validator{p, Entries{Tx: tx}} }

// isProposedEntry reports whether kind and name identify the entry that the proposal changes.
func (c *validator) isProposedEntry(kind, name string) bool {
	return kind == c.Kind && equalLowercased(name, c.Name)
}

// equalLowercased compares names as the store and ACL rules do. strings.EqualFold would also match names that they
// distinguish, such as "s" and U+017F, so that a proposal could pass for another service's entry.
func equalLowercased(a, b string) bool { return strings.ToLower(a) == strings.ToLower(b) } //nolint:staticcheck // see above

// proposedState is the state after the proposal.
type proposedState struct{ *validator }

// Entry implements discochain.Source.
func (s proposedState) Entry(kind, name string) entry.Entry {
	if s.isProposedEntry(kind, name) {
		return s.validator.Entry
	}
	return s.before.Entry(kind, name)
}

func (c *validator) validate() error {
	if err := c.checkConflicts(); err != nil {
		return err
	}
	services, err := c.affectedServices()
	if err != nil {
		return err
	}
	before, after := discochain.NewChecker(c.before, c.Datacenter), discochain.NewChecker(proposedState{c}, c.Datacenter)
	for _, s := range services {
		broken := c.validateChainAndProtocol(after, s)
		if broken == nil {
			broken = c.checkExportedTarget(s)
		} else if c.validateChainAndProtocol(before, s) != nil {
			continue // it was already broken, and could not be repaired in steps otherwise
		}
		if broken != nil && c.isHiddenFromClient(s) {
			return errBreaksHidden
		}
		if broken != nil {
			return broken
		}
	}
	return nil
}

// checkConflicts fails if the proposal contradicts another entry.
func (c *validator) checkConflicts() error {
	switch e := c.Entry.(type) {
	case *entry.IngressGateway:
		return c.checkNameUnusedByKind(entry.KindTerminatingGateway)
	case *entry.TerminatingGateway:
		return c.checkNameUnusedByKind(entry.KindIngressGateway)
	case *entry.ServiceDefaults:
		old, _ := c.before.Entry(c.Kind, c.Name).(*entry.ServiceDefaults)
		return c.checkPermissiveMTLS(e.MutualTLSMode, old != nil && old.MutualTLSMode == e.MutualTLSMode)
	case *entry.ProxyDefaults:
		old, _ := c.before.Entry(c.Kind, c.Name).(*entry.ProxyDefaults)
		return c.checkPermissiveMTLS(e.MutualTLSMode, old != nil && old.MutualTLSMode == e.MutualTLSMode)
	case *entry.ServiceIntentions:
		return c.checkJWTProvidersExist(jwtProviderNames(e))
	case nil:
		if c.Kind == entry.KindJWTProvider {
			return c.checkJWTProviderUnused()
		}
	}
	return nil
}

// checkJWTProvidersExist fails if one of the named JWT providers has no entry.
func (c *validator) checkJWTProvidersExist(names []string) error {
	var missing []string
	for _, name := range names {
		if c.before.Entry(entry.KindJWTProvider, name) == nil {
			missing = append(missing, "Referenced JWT Provider does not exist. Provider Name: "+name)
		}
	}
	if len(missing) == 0 {
		return nil
	}
	return failure.New(failure.Invalid, failure.FormatErrorList(missing...))
}

// checkNameUnusedByKind fails if there is an entry of another kind with the name.
func (c *validator) checkNameUnusedByKind(otherKind string) error {
	if c.before.Entry(otherKind, c.Name) == nil {
		return nil
	}
	return failure.Newf(failure.Invalid, "cannot create a %q config entry with name %q, a %q config entry with that name already exists", c.Kind, c.Name, otherKind)
}

// checkPermissiveMTLS fails if the proposal lets proxies accept connections without TLS although the mesh does not
// permit it.
func (c *validator) checkPermissiveMTLS(mode string, modeUnchanged bool) error {
	if mode != "permissive" || modeUnchanged {
		return nil
	}
	if m, _ := c.before.Entry(entry.KindMesh, entry.MeshName).(*entry.Mesh); m != nil && m.AllowEnablingPermissiveMutualTLS {
		return nil
	}
	return failure.New(failure.Invalid, "cannot set MutualTLSMode=permissive because AllowEnablingPermissiveMutualTLS=false in the mesh config entry")
}

// checkJWTProviderUnused fails if intentions reference the JWT provider that is being deleted.
func (c *validator) checkJWTProviderUnused() error {
	rows, err := referringEntries(c.before.Tx, reference{toJWTProvider, c.Name})
	if err != nil || len(rows) == 0 {
		return err
	}
	if c.isHiddenFromClient(rows[0].Name) {
		return errBreaksHidden
	}
	return failure.Newf(failure.Invalid, "cannot delete jwt provider config entry referenced by an intention. Provider name: %s, intention name: %s", c.Name, rows[0].Name)
}

// affectedServices returns the services that the proposal could break, starting with its own.
func (c *validator) affectedServices() ([]string, error) {
	switch c.Kind {
	case entry.KindServiceDefaults, entry.KindServiceResolver, entry.KindServiceSplitter, entry.KindServiceRouter:
		return ServicesRoutingTo(c.before.Tx, c.Name)
	case entry.KindServiceIntentions:
		return []string{c.Name}, nil
	case entry.KindIngressGateway:
		if c.Entry == nil {
			return nil, nil
		}
		var names []string
		for _, r := range referencesOf(c.Entry) {
			names = append(names, r.name)
		}
		return names, nil
	case entry.KindExportedServices:
		names := peerExports(c.Entry)
		if slices.Contains(names, entry.Wildcard) {
			return c.protocolDependentServices() // includes all services with a router, splitter or resolver
		}
		return names, nil
	case entry.KindProxyDefaults:
		if defaultProtocol(c.before.Entry(c.Kind, c.Name)) == defaultProtocol(c.Entry) {
			return nil, nil
		}
		return c.protocolDependentServices()
	default:
		return nil, nil
	}
}

// protocolDependentServices returns the services with an entry that depends on their protocol.
func (c *validator) protocolDependentServices() ([]string, error) {
	var names []string
	for _, kind := range []string{entry.KindServiceRouter, entry.KindServiceSplitter, entry.KindServiceResolver, entry.KindServiceIntentions, entry.KindIngressGateway} {
		rows, _, err := List(nil, c.before.Tx, kind)
		if err != nil {
			return nil, err
		}
		for _, r := range rows {
			if kind != entry.KindIngressGateway {
				names = append(names, r.Name)
				continue
			}
			if e, err := r.Entry(); err == nil {
				for _, ref := range referencesOf(e) {
					names = append(names, ref.name)
				}
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names), nil
}

// defaultProtocol returns the protocol set in a proxy-defaults entry, or "".
func defaultProtocol(e entry.Entry) string {
	p, _ := e.(*entry.ProxyDefaults)
	return p.DefaultProtocol()
}

// validateChainAndProtocol fails if a service's discovery chain is invalid or cannot be exported, or if its protocol is
// incompatible with its intentions or a gateway.
func (c *validator) validateChainAndProtocol(checker *discochain.Checker, service string) error {
	protocol, first, err := checker.Check(service)
	if err != nil || service == entry.Wildcard {
		return err
	}
	if err := checkExportedChain(checker, service); err != nil {
		return err
	}
	if i, _ := checker.Entry(entry.KindServiceIntentions, service).(*entry.ServiceIntentions); i != nil && !discochain.IsHTTP(protocol) {
		if slices.ContainsFunc(i.Sources, func(s *entry.Source) bool { return len(s.Permissions) > 0 }) {
			return failure.Newf(failure.Invalid, "service %q has protocol %q, which is incompatible with L7 intentions permissions", service, protocol)
		}
	}
	rows, err := referringEntries(c.before.Tx, reference{toService, service})
	if err != nil {
		return err
	}
	// A TCP listener can carry any protocol, so that a service and then its gateway can change to http. Only requests
	// that are routed or split need the protocol, and a new listener must match its service's.
	exact := c.Kind == entry.KindIngressGateway || first != discochain.TypeResolver
	names := make([]string, 0, len(rows)+1)
	for _, r := range rows {
		if r.Kind == entry.KindIngressGateway {
			names = append(names, r.Name)
		}
	}
	if c.Kind == entry.KindIngressGateway {
		names = append(names, c.Name)
	}
	for _, name := range names {
		if g, _ := checker.Entry(entry.KindIngressGateway, name).(*entry.IngressGateway); g != nil {
			if err := checkListenerProtocol(g, service, protocol, exact); err != nil {
				return err
			}
		}
	}
	return nil
}

// checkListenerProtocol fails if a gateway exposes a service with another protocol. Unless exact is set, TCP listeners
// match every service.
func checkListenerProtocol(g *entry.IngressGateway, service, protocol string, strictTCP bool) error {
	for _, l := range g.Listeners {
		for _, s := range l.Services {
			if strings.EqualFold(s.Name, service) && l.Protocol != protocol && (strictTCP || l.Protocol != "tcp") {
				return failure.Newf(failure.Invalid, "service %q has protocol %q, which does not match defined listener protocol %q", service, protocol, l.Protocol)
			}
		}
	}
	return nil
}
