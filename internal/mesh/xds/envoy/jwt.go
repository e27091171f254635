package envoy

import (
	"encoding/base64"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"time"

	cluster "github.com/envoyproxy/go-control-plane/envoy/config/cluster/v3"
	core "github.com/envoyproxy/go-control-plane/envoy/config/core/v3"
	rbac "github.com/envoyproxy/go-control-plane/envoy/config/rbac/v3"
	jwt "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/jwt_authn/v3"
	httprbac "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/http/rbac/v3"
	hcm "github.com/envoyproxy/go-control-plane/envoy/extensions/filters/network/http_connection_manager/v3"
	tls "github.com/envoyproxy/go-control-plane/envoy/extensions/transport_sockets/tls/v3"
	matcher "github.com/envoyproxy/go-control-plane/envoy/type/matcher/v3"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
	"github.com/ctl-sh/ctl/internal/mesh/xds"
	"github.com/ctl-sh/ctl/internal/state/intention"
)

// jwtFilterName is the name of the filter that verifies JSON Web Tokens, and of the metadata that it adds to requests.
const jwtFilterName = "envoy.filters.http.jwt_authn"

// Key prefixes in the filter's metadata, followed by the provider name.
const (
	jwtPayloadPrefix = "jwt_payload_" // the claims
	jwtHeaderPrefix  = "jwt_header_"
)

// Defaults for fetching a provider's JWKS.
const (
	defaultJWKSTimeout       = 5 * time.Second
	defaultJWKSCacheDuration = 5 * time.Minute
)

// buildJWTAndRBACFilters returns the filters that authorize requests. The first verifies JWTs if an intention requires
// them; it rejects no request, because the required tokens depend on the downstream.
func (t *translation) buildJWTAndRBACFilters(r *intention.Rules, peers *proxycfg.Peers) []*hcm.HttpFilter {
	var filters []*hcm.HttpFilter
	known := *r
	known.Providers = nil
	config := &jwt.JwtAuthentication{Providers: map[string]*jwt.JwtProvider{}}
	var all []*jwt.JwtRequirement
	for _, p := range r.Providers {
		provider, keys, err := buildJWTProvider(p)
		if keys != nil {
			t.addResource(xds.Clusters, keys.GetName(), keys)
		}
		if err != nil {
			t.addProblem("denying requests that require a JWT from jwt-provider %s: %w", p.Name, err)
			continue
		}
		known.Providers = append(known.Providers, p)
		config.Providers[p.Name] = provider
		all = append(all, &jwt.JwtRequirement{RequiresType: &jwt.JwtRequirement_RequiresAny{RequiresAny: &jwt.JwtRequirementOrList{
			Requirements: []*jwt.JwtRequirement{
				{RequiresType: &jwt.JwtRequirement_ProviderName{ProviderName: p.Name}},
				{RequiresType: &jwt.JwtRequirement_AllowMissingOrFailed{AllowMissingOrFailed: &emptypb.Empty{}}},
			},
		}}})
	}
	if len(all) > 0 {
		requirement := all[0]
		if len(all) > 1 {
			requirement = &jwt.JwtRequirement{RequiresType: &jwt.JwtRequirement_RequiresAll{RequiresAll: &jwt.JwtRequirementAndList{Requirements: all}}}
		}
		config.Rules = []*jwt.RequirementRule{{Match: matchAllRequests(), RequirementType: &jwt.RequirementRule_Requires{Requires: requirement}}}
		filters = append(filters, HTTPFilter(jwtFilterName, config))
	}
	rules := RBACRules(&known, t.Roots.TrustDomain, true, t.exportedToPeers(peers)...)
	return append(filters, HTTPFilter("envoy.filters.http.rbac", &httprbac.RBAC{Rules: rules}))
}

// buildJWTProvider returns a JWT provider's settings, and the cluster from which Envoy fetches its JWKS, or nil.
func buildJWTProvider(e *entry.JWTProvider) (p *jwt.JwtProvider, jwksCluster *cluster.Cluster, err error) {
	p = &jwt.JwtProvider{
		Issuer:            e.Issuer,
		Audiences:         e.Audiences,
		ClockSkewSeconds:  uint32(max(e.ClockSkewSeconds, 0)),
		PayloadInMetadata: jwtPayloadPrefix + e.Name,
		HeaderInMetadata:  jwtHeaderPrefix + e.Name,
	}
	for _, l := range e.Locations {
		switch {
		case l.Header != nil:
			p.FromHeaders = append(p.FromHeaders, &jwt.JwtHeader{Name: l.Header.Name, ValuePrefix: l.Header.ValuePrefix})
			p.Forward = p.Forward || l.Header.Forward
		case l.QueryParam != nil:
			p.FromParams = append(p.FromParams, l.QueryParam.Name)
		case l.Cookie != nil:
			p.FromCookies = append(p.FromCookies, l.Cookie.Name)
		}
	}
	if f := e.Forwarding; f != nil {
		p.ForwardPayloadHeader, p.PadForwardPayloadHeader = f.HeaderName, f.PadForwardPayloadHeader
	}
	if c := e.CacheConfig; c != nil && c.Size > 0 {
		p.JwtCacheConfig = &jwt.JwtCacheConfig{JwtCacheSize: uint32(c.Size)}
	}
	switch keys := e.JSONWebKeySet; {
	case keys == nil:
		return nil, nil, errNoJWKS
	case keys.Remote != nil:
		var remote *jwt.RemoteJwks
		if remote, jwksCluster, err = buildRemoteJWKS("jwks_cluster_"+e.Name, keys.Remote); err != nil {
			return nil, nil, err
		}
		p.JwksSourceSpecifier = &jwt.JwtProvider_RemoteJwks{RemoteJwks: remote}
	case keys.Local == nil:
		return nil, nil, errNoJWKS
	case keys.Local.Filename != "":
		p.JwksSourceSpecifier = &jwt.JwtProvider_LocalJwks{LocalJwks: fileDataSource(keys.Local.Filename)}
	default:
		text, err := base64.StdEncoding.DecodeString(keys.Local.JWKS)
		if err != nil {
			return nil, nil, fmt.Errorf("decode JWKS: %w", err)
		}
		p.JwksSourceSpecifier = &jwt.JwtProvider_LocalJwks{LocalJwks: inlineDataSource(string(text))}
	}
	return p, jwksCluster, p.ValidateAll()
}

var errNoJWKS = errors.New("no JWKS is configured")

// buildRemoteJWKS returns the settings and the cluster for fetching a JWKS from a URL.
func buildRemoteJWKS(name string, r *entry.RemoteJWKS) (*jwt.RemoteJwks, *cluster.Cluster, error) {
	if err := r.CheckEnforced(); err != nil {
		return nil, nil, err
	}
	u, err := url.Parse(r.URI)
	if err != nil {
		return nil, nil, fmt.Errorf("invalid JWKS URI: %w", err)
	}
	if u.Hostname() == "" {
		return nil, nil, fmt.Errorf("invalid JWKS URI %q: missing host", r.URI)
	}
	port := 80
	if u.Scheme == "https" {
		port = 443
	}
	if text := u.Port(); text != "" {
		if port, err = strconv.Atoi(text); err != nil {
			return nil, nil, fmt.Errorf("invalid port in JWKS URI: %w", err)
		}
	}
	timeout, lifetime := defaultJWKSTimeout, defaultJWKSCacheDuration
	if r.RequestTimeoutMs > 0 {
		timeout = time.Duration(r.RequestTimeoutMs) * time.Millisecond
	}
	if r.CacheDuration > 0 {
		lifetime = time.Duration(r.CacheDuration)
	}
	keys := &jwt.RemoteJwks{
		HttpUri: &core.HttpUri{
			Uri: r.URI, HttpUpstreamType: &core.HttpUri_Cluster{Cluster: name}, Timeout: protoDuration(timeout),
		},
		CacheDuration: protoDuration(lifetime),
	}
	if r.FetchAsynchronously {
		keys.AsyncFetch = &jwt.JwksAsyncFetch{}
	}
	if p := r.RetryPolicy; p != nil {
		keys.RetryPolicy = &core.RetryPolicy{NumRetries: uint32Value(max(p.NumRetries, 0))}
		if b := p.RetryPolicyBackOff; b != nil && b.BaseInterval > 0 {
			keys.RetryPolicy.RetryBackOff = &core.BackoffStrategy{
				BaseInterval: protoDuration(time.Duration(b.BaseInterval)), MaxInterval: durationOrNil(time.Duration(b.MaxInterval)),
			}
		}
	}
	connect := connectTimeout
	settings := r.JWKSCluster
	if settings == nil {
		settings = &entry.JWKSCluster{}
	}
	if settings.ConnectTimeout > 0 {
		connect = time.Duration(settings.ConnectTimeout)
	}
	c := staticCluster(name, connect, TCPAddress(u.Hostname(), port))
	if settings.DiscoveryType == "LOGICAL_DNS" && !isIP(u.Hostname()) {
		c.ClusterDiscoveryType = &cluster.Cluster_Type{Type: cluster.Cluster_LOGICAL_DNS}
	}
	if u.Scheme == "https" {
		c.TransportSocket = jwksTLSSocket(u.Hostname(), settings.TLSCertificates)
	}
	return keys, c, nil
}

// jwksTLSSocket returns the TLS settings for fetching a JWKS. Envoy verifies the server only if the config entry
// specifies a CA.
func jwksTLSSocket(host string, c *entry.JWKSTLSCertificates) *core.TransportSocket {
	config := &tls.UpstreamTlsContext{CommonTlsContext: &tls.CommonTlsContext{}}
	if !isIP(host) {
		config.Sni = host
	}
	if c != nil {
		validation := &tls.CertificateValidationContext{MatchTypedSubjectAltNames: hostSANMatchers(host)}
		if p := c.CaCertificateProviderInstance; p != nil {
			validation.CaCertificateProviderInstance = &tls.CertificateProviderPluginInstance{
				InstanceName: p.InstanceName, CertificateName: p.CertificateName,
			}
		}
		if a := c.TrustedCA; a != nil {
			validation.TrustedCa = trustedCADataSource(a)
		}
		config.CommonTlsContext.ValidationContextType = &tls.CommonTlsContext_ValidationContext{ValidationContext: validation}
	}
	return transportSocket(MustMarshalAny(config))
}

// hostSANMatchers matches certificates that are valid for a hostname or IP address.
func hostSANMatchers(host string) []*tls.SubjectAltNameMatcher {
	kind := tls.SubjectAltNameMatcher_DNS
	if isIP(host) {
		kind = tls.SubjectAltNameMatcher_IP_ADDRESS
	}
	return []*tls.SubjectAltNameMatcher{{
		SanType: kind, Matcher: &matcher.StringMatcher{MatchPattern: &matcher.StringMatcher_Exact{Exact: host}},
	}}
}

func trustedCADataSource(a *entry.JWKSTrustedCA) *core.DataSource {
	switch {
	case a.Filename != "":
		return fileDataSource(a.Filename)
	case a.EnvironmentVariable != "":
		return &core.DataSource{Specifier: &core.DataSource_EnvironmentVariable{EnvironmentVariable: a.EnvironmentVariable}}
	case a.InlineString != "":
		return inlineDataSource(a.InlineString)
	default:
		return &core.DataSource{Specifier: &core.DataSource_InlineBytes{InlineBytes: a.InlineBytes}}
	}
}

// verifiedJWTPermission matches requests that carry one of the JWTs. It is nil if the proxy can verify none of them.
func verifiedJWTPermission(r *intention.Rules, j *entry.IntentionJWT) *rbac.Permission {
	var list []*rbac.Permission
	for _, p := range j.Providers {
		if r.Provider(p.Name) == nil {
			continue
		}
		// Every JWT has alg in its header, and only a valid one appears in the metadata.
		rules := []*rbac.Permission{jwtMetadataPermission(&matcher.ValueMatcher{MatchPattern: &matcher.ValueMatcher_PresentMatch{PresentMatch: true}}, jwtHeaderPrefix+p.Name, "alg")}
		for _, c := range p.VerifyClaims {
			text := &matcher.ValueMatcher{MatchPattern: &matcher.ValueMatcher_StringMatch{
				StringMatch: &matcher.StringMatcher{MatchPattern: &matcher.StringMatcher_Exact{Exact: c.Value}},
			}}
			member := &matcher.ValueMatcher{MatchPattern: &matcher.ValueMatcher_ListMatch{
				ListMatch: &matcher.ListMatcher{MatchPattern: &matcher.ListMatcher_OneOf{OneOf: text}},
			}}
			path := append([]string{jwtPayloadPrefix + p.Name}, c.Path...)
			rules = append(rules, orPermissions([]*rbac.Permission{jwtMetadataPermission(text, path...), jwtMetadataPermission(member, path...)}))
		}
		list = append(list, andPermissions(rules))
	}
	if len(list) == 0 {
		return nil
	}
	return orPermissions(list)
}

// jwtMetadataPermission matches a value in the JWT filter's metadata.
func jwtMetadataPermission(value *matcher.ValueMatcher, path ...string) *rbac.Permission {
	m := &matcher.MetadataMatcher{Filter: jwtFilterName, Value: value}
	for _, key := range path {
		m.Path = append(m.Path, &matcher.MetadataMatcher_PathSegment{Segment: &matcher.MetadataMatcher_PathSegment_Key{Key: key}})
	}
	return &rbac.Permission{Rule: &rbac.Permission_SourcedMetadata{SourcedMetadata: &rbac.SourcedMetadata{MetadataMatcher: m}}}
}
