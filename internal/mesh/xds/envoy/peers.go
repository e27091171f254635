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

// exportedToPeers returns those of a service's peers that it is exported to, sorted by name. peers may be nil.
func (t *translation) exportedToPeers(peers *proxycfg.Peers) (all []*proxycfg.Peer) {
	if peers == nil {
		return nil
	}
	for _, name := range slices.Sorted(maps.Keys(peers.ByName)) {
		if p := peers.ByName[name]; p.Exported && !strings.EqualFold(p.Roots.TrustDomain, t.Roots.TrustDomain) {
			all = append(all, p)
		}
	}
	return all
}

// trustPeerRoots trusts the peers' roots, each only for its own trust domain.
func (t *translation) trustPeerRoots(c *tls.CommonTlsContext, servicePeers *proxycfg.Peers) {
	peers := t.exportedToPeers(servicePeers)
	if len(peers) == 0 {
		return
	}
	domains := []*tls.SPIFFECertValidatorConfig_TrustDomain{{Name: t.Roots.TrustDomain, TrustBundle: inlineDataSource(t.Roots.PEM)}}
	for i, p := range peers {
		same := func(o *proxycfg.Peer) bool { return strings.EqualFold(o.Roots.TrustDomain, p.Roots.TrustDomain) }
		if slices.ContainsFunc(peers[:i], same) {
			continue
		}
		// Several datacenters can share a CA. Envoy verifies them alike, so only roots that all of them list are
		// trusted: one of them could list a root of its own.
		roots := p.Roots.PEM
		for _, o := range peers[i+1:] {
			if same(o) {
				roots = intersectPEMBundles(roots, o.Roots.PEM)
			}
		}
		if roots != "" {
			domains = append(domains, &tls.SPIFFECertValidatorConfig_TrustDomain{Name: p.Roots.TrustDomain, TrustBundle: inlineDataSource(roots)})
		}
	}
	c.ValidationContextType = &tls.CommonTlsContext_ValidationContext{ValidationContext: &tls.CertificateValidationContext{
		CustomValidatorConfig: &core.TypedExtensionConfig{
			Name: "envoy.tls.cert_validator.spiffe", TypedConfig: MustMarshalAny(&tls.SPIFFECertValidatorConfig{TrustDomains: domains}),
		},
	}}
}

// intersectPEMBundles returns the certificates that are in both bundles, which have the form of proxycfg.Roots.PEM.
func intersectPEMBundles(a, b string) string {
	var both strings.Builder
	for one := range strings.SplitAfterSeq(a, "-----END CERTIFICATE-----\n") {
		if strings.Contains(b, one) {
			both.WriteString(one)
		}
	}
	return both.String()
}

// trustDomainPrincipal matches any certificate in a trust domain.
func trustDomainPrincipal(name string) *rbac.Principal {
	return spiffeRegexPrincipal(regexp.QuoteMeta(spiffe.ID{Kind: spiffe.TrustDomain, TrustDomain: name}.String()) + "/.+")
}

// principalExcept matches certificates that match p and none of the others.
func principalExcept(p *rbac.Principal, others ...*rbac.Principal) *rbac.Principal {
	if len(others) == 0 {
		return p
	}
	ids := []*rbac.Principal{p}
	for _, o := range others {
		ids = append(ids, &rbac.Principal{Identifier: &rbac.Principal_NotId{NotId: o}})
	}
	return &rbac.Principal{Identifier: &rbac.Principal_AndIds{AndIds: &rbac.Principal_Set{Ids: ids}}}
}

// unknownClientsPrincipal matches certificates that belong neither to this cluster nor to a peer's service. A peer's CA
// may also have signed services in datacenters to which nothing is exported.
func unknownClientsPrincipal(trustDomain string, peers []*proxycfg.Peer) *rbac.Principal {
	known := []*rbac.Principal{trustDomainPrincipal(trustDomain)}
	for _, p := range peers {
		known = append(known, servicePrincipal(entry.Wildcard, spiffe.ID{TrustDomain: p.Roots.TrustDomain, Datacenter: p.Datacenter}))
	}
	return principalExcept(&rbac.Principal{Identifier: &rbac.Principal_Any{Any: true}}, known...)
}

// otherDomainPrincipals matches certificates that also contain a SAN from another trust domain. Envoy matches all SANs
// in a certificate but verifies only the first, so a peer's CA could add a SAN from this cluster.
func otherDomainPrincipals(sourceDomain, trustDomain string, peers []*proxycfg.Peer) (others []*rbac.Principal) {
	seen := []string{sourceDomain}
	for _, p := range append([]*proxycfg.Peer{{Roots: &proxycfg.Roots{TrustDomain: trustDomain}}}, peers...) {
		if domain := p.Roots.TrustDomain; !slices.Contains(seen, domain) {
			seen, others = append(seen, domain), append(others, trustDomainPrincipal(domain))
		}
	}
	return others
}
