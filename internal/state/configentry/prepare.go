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

// Proposal is a change of one entry that a client wants.
type Proposal struct {
	Kind, Name string
	// Entry is the new content, which entry.NormalizeAndValidate has completed; nil deletes the entry.
	Entry entry.Entry
	// Index, unless nil, is the ModifyIndex that the existing entry must have; 0 means that there must be none.
	Index *uint64
	// Datacenter is that of the servers.
	Datacenter string
	// Time is the current time, for the status of API gateways and their routes.
	Time time.Time
	// Readable reports whether the client may read the entries of a service. Errors do not describe the entries of other
	// services. nil allows all.
	Readable func(service string) bool
}

// hides reports whether errors must not describe the entries of a service.
func (p *Proposal) hides(service string) bool {
	return p.Readable != nil && !sameName(service, p.Name) && !p.Readable(service)
}

var errBreaksHidden = failure.New(failure.Invalid,
	"the change would break a config entry that the token may not read: repeat it with service:read on all services to see which")

// Prepare checks a proposal against a state and returns the Change for the log; nil if there is nothing to change. It
// returns false if the existing entry does not have the required index. It fails as Invalid if the change would break
// another entry, or the way to a service.
//
// A write with the existing content always succeeds, whatever the index.
func Prepare(tx *store.Txn, p *Proposal) (*Change, bool, error) {
	old, _, err := Get(nil, tx, p.Kind, p.Name)
	if err != nil {
		return nil, false, err
	}
	content := Content{Kind: p.Kind, Name: p.Name}
	if p.Entry != nil {
		keepStatus(p.Entry, old)
		if content.JSON, err = entry.Encode(p.Entry); err != nil {
			return nil, false, fmt.Errorf("encode configuration entry: %w", err)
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
	c := newCheck(tx, p)
	if err := c.all(); err != nil {
		return nil, false, err
	}
	change := &Change{State: store.MaxIndex(tx, TableEntries), Entries: []Content{content}}
	return change, true, c.updateGateways(change)
}

// check decides whether the state permits a proposal.
type check struct {
	*Proposal
	before Entries
}

func newCheck(tx *store.Txn, p *Proposal) *check { return &check{p, Entries{Tx: tx}} }

// is reports whether the proposal is about an entry.
func (c *check) is(kind, name string) bool { return kind == c.Kind && sameName(name, c.Name) }

// sameName compares names as the store and ACL rules do. strings.EqualFold would also match names that they distinguish,
// such as "s" and U+017F, so that a proposal could pass for another service's entry.
func sameName(a, b string) bool { return strings.ToLower(a) == strings.ToLower(b) } //nolint:staticcheck // see above

// changed is the state after the proposal.
type changed struct{ *check }

// Entry implements discochain.Source.
func (s changed) Entry(kind, name string) entry.Entry {
	if s.is(kind, name) {
		return s.check.Entry
	}
	return s.before.Entry(kind, name)
}

func (c *check) all() error {
	if err := c.conflicts(); err != nil {
		return err
	}
	services, err := c.services()
	if err != nil {
		return err
	}
	before, after := discochain.NewChecker(c.before, c.Datacenter), discochain.NewChecker(changed{c}, c.Datacenter)
	for _, s := range services {
		broken := c.works(after, s)
		// A service that did not work before does not count: otherwise it could not be mended in steps.
		if broken != nil && c.works(before, s) == nil {
			if c.hides(s) {
				return errBreaksHidden
			}
			return broken
		}
	}
	return nil
}

// conflicts fails if the proposal contradicts another entry.
func (c *check) conflicts() error {
	switch e := c.Entry.(type) {
	case *entry.IngressGateway:
		return c.unique(entry.KindTerminatingGateway)
	case *entry.TerminatingGateway:
		return c.unique(entry.KindIngressGateway)
	case *entry.ServiceDefaults:
		old, _ := c.before.Entry(c.Kind, c.Name).(*entry.ServiceDefaults)
		return c.permissive(e.MutualTLSMode, old != nil && old.MutualTLSMode == e.MutualTLSMode)
	case *entry.ProxyDefaults:
		old, _ := c.before.Entry(c.Kind, c.Name).(*entry.ProxyDefaults)
		return c.permissive(e.MutualTLSMode, old != nil && old.MutualTLSMode == e.MutualTLSMode)
	case *entry.ServiceIntentions:
		return c.provided(providers(e))
	case nil:
		if c.Kind == entry.KindJWTProvider {
			return c.unused()
		}
	}
	return nil
}

// provided fails if there are no entries for providers of tokens.
func (c *check) provided(names []string) error {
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

// unique fails if there is an entry of another kind with the name.
func (c *check) unique(other string) error {
	if c.before.Entry(other, c.Name) == nil {
		return nil
	}
	return failure.Newf(failure.Invalid, "cannot create a %q config entry with name %q, a %q config entry with that name already exists", c.Kind, c.Name, other)
}

// permissive fails if the proposal lets proxies accept connections without TLS although the mesh does not permit it.
func (c *check) permissive(mode string, unchanged bool) error {
	if mode != "permissive" || unchanged {
		return nil
	}
	if m, _ := c.before.Entry(entry.KindMesh, entry.MeshName).(*entry.Mesh); m != nil && m.AllowEnablingPermissiveMutualTLS {
		return nil
	}
	return failure.New(failure.Invalid, "cannot set MutualTLSMode=permissive because AllowEnablingPermissiveMutualTLS=false in the mesh config entry")
}

// unused fails if intentions name the provider of tokens that is to be deleted.
func (c *check) unused() error {
	rows, err := referring(c.before.Tx, reference{toJWTProvider, c.Name})
	if err != nil || len(rows) == 0 {
		return err
	}
	if c.hides(rows[0].Name) {
		return errBreaksHidden
	}
	return failure.Newf(failure.Invalid, "cannot delete jwt provider config entry referenced by an intention. Provider name: %s, intention name: %s", c.Name, rows[0].Name)
}

// services returns the services that could stop working, first the one that the proposal is about.
func (c *check) services() ([]string, error) {
	switch c.Kind {
	case entry.KindServiceDefaults, entry.KindServiceResolver, entry.KindServiceSplitter, entry.KindServiceRouter:
		return Reaching(c.before.Tx, c.Name)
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
	case entry.KindProxyDefaults:
		if protocol(c.before.Entry(c.Kind, c.Name)) == protocol(c.Entry) {
			return nil, nil
		}
		return c.configured()
	default:
		return nil, nil
	}
}

// configured returns the services with an entry that depends on their protocol.
func (c *check) configured() ([]string, error) {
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

// protocol returns the default protocol in the settings of all proxies.
func protocol(e entry.Entry) string {
	p, _ := e.(*entry.ProxyDefaults)
	if p == nil {
		return ""
	}
	text, _ := p.Config["protocol"].(string)
	return text
}

// works fails if calls to a service have no way, or if its protocol does not fit its intentions or a gateway.
func (c *check) works(entries *discochain.Checker, service string) error {
	if service == entry.Wildcard {
		return nil
	}
	protocol, first, err := entries.Check(service)
	if err != nil {
		return err
	}
	if i, _ := entries.Entry(entry.KindServiceIntentions, service).(*entry.ServiceIntentions); i != nil && !discochain.IsHTTP(protocol) {
		if slices.ContainsFunc(i.Sources, func(s *entry.Source) bool { return len(s.Permissions) > 0 }) {
			return failure.Newf(failure.Invalid, "service %q has protocol %q, which is incompatible with L7 intentions permissions", service, protocol)
		}
	}
	rows, err := referring(c.before.Tx, reference{toService, service})
	if err != nil {
		return err
	}
	// A port for tcp can carry any protocol, so that a service and then its gateway can change to http. Only requests that
	// are routed or split need the protocol, and a new port must have that of its service.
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
		if g, _ := entries.Entry(entry.KindIngressGateway, name).(*entry.IngressGateway); g != nil {
			if err := fits(g, service, protocol, exact); err != nil {
				return err
			}
		}
	}
	return nil
}

// fits fails if a gateway offers a service with another protocol. Unless exact is set, ports for tcp fit every service.
func fits(g *entry.IngressGateway, service, protocol string, exact bool) error {
	for _, l := range g.Listeners {
		for _, s := range l.Services {
			if strings.EqualFold(s.Name, service) && l.Protocol != protocol && (exact || l.Protocol != "tcp") {
				return failure.Newf(failure.Invalid, "service %q has protocol %q, which does not match defined listener protocol %q", service, protocol, l.Protocol)
			}
		}
	}
	return nil
}
