package envoy

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	core "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	rbac "github.com/envoyproxy/go-control-plane/envoy/config/rbac/v3"
	tls "github.com/envoyproxy/go-control-plane/envoy/extensions/transport_sockets/tls/v3"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/pki/spiffe"
)

// callers returns the other clusters that may call the represented service, by name.
func (t *translation) callers() (all []*proxycfg.Peer) {
	if t.Peers == nil || t.Registration.Kind != proxycfg.Sidecar {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(t.Peers.ByName)) {
		if p := t.Peers.ByName[name]; p.Exported && !strings.EqualFold(p.Roots.TrustDomain, t.Roots.TrustDomain) {
			all = append(all, p)
		}
	}
	return all
}

// trustCallers lets the certificates of other clusters be valid, each only for its own trust domain.
func (t *translation) trustCallers(c *tls.CommonTlsContext) {
	callers := t.callers()
	if len(callers) == 0 {
		return
	}
	domains := []*tls.SPIFFECertValidatorConfig_TrustDomain{{Name: t.Roots.TrustDomain, TrustBundle: inline(t.Roots.PEM)}}
	for i, p := range callers {
		same := func(o *proxycfg.Peer) bool { return strings.EqualFold(o.Roots.TrustDomain, p.Roots.TrustDomain) }
		if slices.ContainsFunc(callers[:i], same) {
			continue
		}
		// Several datacenters can have one authority. Envoy verifies them alike, so only what all of them name is valid:
		// one of them could name a root of its own.
		roots := p.Roots.PEM
		for _, o := range callers[i+1:] {
			if same(o) {
				roots = common(roots, o.Roots.PEM)
			}
		}
		if roots != "" {
			domains = append(domains, &tls.SPIFFECertValidatorConfig_TrustDomain{Name: p.Roots.TrustDomain, TrustBundle: inline(roots)})
		}
	}
	c.ValidationContextType = &tls.CommonTlsContext_ValidationContext{ValidationContext: &tls.CertificateValidationContext{
		CustomValidatorConfig: &core.TypedExtensionConfig{
			Name: "envoy.tls.cert_validator.spiffe", TypedConfig: Packed(&tls.SPIFFECertValidatorConfig{TrustDomains: domains}),
		},
	}}
}

// common returns the certificates that are in both texts, which have the form of proxycfg.Roots.PEM.
func common(a, b string) string {
	var both strings.Builder
	for one := range strings.SplitAfterSeq(a, "-----END CERTIFICATE-----\n") {
		if strings.Contains(b, one) {
			both.WriteString(one)
		}
	}
	return both.String()
}

// inDomain returns a condition for certificates of a trust domain.
func inDomain(name string) *rbac.Principal {
	return identity(regexp.QuoteMeta(spiffe.ID{Kind: spiffe.TrustDomain, TrustDomain: name}.String()) + "/.+")
}

// except returns a condition for certificates that meet the first condition and none of the others.
func except(p *rbac.Principal, others ...*rbac.Principal) *rbac.Principal {
	if len(others) == 0 {
		return p
	}
	ids := []*rbac.Principal{p}
	for _, o := range others {
		ids = append(ids, &rbac.Principal{Identifier: &rbac.Principal_NotId{NotId: o}})
	}
	return &rbac.Principal{Identifier: &rbac.Principal_AndIds{AndIds: &rbac.Principal_Set{Ids: ids}}}
}

// unknownCallers returns a condition for certificates that belong neither to this cluster nor to a service of the callers. The
// authority of a caller can also have certified services of datacenters to which nothing is exported.
func unknownCallers(trustDomain string, callers []*proxycfg.Peer) *rbac.Principal {
	known := []*rbac.Principal{inDomain(trustDomain)}
	for _, p := range callers {
		known = append(known, certificate(entry.Wildcard, spiffe.ID{TrustDomain: p.Roots.TrustDomain, Datacenter: p.Datacenter}))
	}
	return except(&rbac.Principal{Identifier: &rbac.Principal_Any{Any: true}}, known...)
}

// otherDomains returns conditions for certificates that also contain a name of another trust domain. Envoy compares all names in
// a certificate, but verifies only the first: the authority of another cluster could add a name of this one.
func otherDomains(own, trustDomain string, callers []*proxycfg.Peer) (others []*rbac.Principal) {
	seen := []string{own}
	for _, p := range append([]*proxycfg.Peer{{Roots: &proxycfg.Roots{TrustDomain: trustDomain}}}, callers...) {
		if domain := p.Roots.TrustDomain; !slices.Contains(seen, domain) {
			seen, others = append(seen, domain), append(others, inDomain(domain))
		}
	}
	return others
}
