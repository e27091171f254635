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
	"github.com/ctl-sh/ctl/internal/mesh/xds"
	"github.com/ctl-sh/ctl/internal/state/intention"
)

// tokenFilter is the name of the filter that verifies JSON Web Tokens, and of the metadata that it adds to requests.
const tokenFilter = "envoy.filters.http.jwt_authn"

// Keys in the metadata of the filter. The name of the provider follows.
const (
	tokenPayload = "jwt_payload_" // the claims
	tokenHeader  = "jwt_header_"
)

// Defaults for the keys of a provider.
const (
	keysTimeout  = 5 * time.Second
	keysLifetime = 5 * time.Minute
)

// requestRules returns the filters that decide about requests. The first one verifies JSON Web Tokens if an intention requires
// them; it refuses no request, because the tokens that are needed depend on the caller.
func (t *translation) requestRules(r *intention.Rules) []*hcm.HttpFilter {
	var filters []*hcm.HttpFilter
	known := *r
	known.Providers = nil
	config := &jwt.JwtAuthentication{Providers: map[string]*jwt.JwtProvider{}}
	var all []*jwt.JwtRequirement
	for _, p := range r.Providers {
		provider, keys, err := tokenProvider(p)
		if keys != nil {
			t.add(xds.Clusters, keys.GetName(), keys)
		}
		if err != nil {
			t.problem("requests that need a token of the jwt-provider %s are refused: %w", p.Name, err)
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
		config.Rules = []*jwt.RequirementRule{{Match: allRequests(), RequirementType: &jwt.RequirementRule_Requires{Requires: requirement}}}
		filters = append(filters, HTTPFilter(tokenFilter, config))
	}
	return append(filters, HTTPFilter("envoy.filters.http.rbac", &httprbac.RBAC{Rules: AccessRules(&known, t.Roots.TrustDomain, true, t.callers()...)}))
}

// tokenProvider returns the settings for the tokens of a provider, and the cluster from which Envoy reads its keys, or nil.
func tokenProvider(e *entry.JWTProvider) (p *jwt.JwtProvider, from *cluster.Cluster, err error) {
	p = &jwt.JwtProvider{
		Issuer:            e.Issuer,
		Audiences:         e.Audiences,
		ClockSkewSeconds:  uint32(max(e.ClockSkewSeconds, 0)), //nolint:gosec // seconds
		PayloadInMetadata: tokenPayload + e.Name,
		HeaderInMetadata:  tokenHeader + e.Name,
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
		p.JwtCacheConfig = &jwt.JwtCacheConfig{JwtCacheSize: uint32(c.Size)} //nolint:gosec // a number of tokens
	}
	switch keys := e.JSONWebKeySet; {
	case keys == nil:
		return nil, nil, errNoKeys
	case keys.Remote != nil:
		var remote *jwt.RemoteJwks
		if remote, from, err = remoteKeys("jwks_cluster_"+e.Name, keys.Remote); err != nil {
			return nil, nil, err
		}
		p.JwksSourceSpecifier = &jwt.JwtProvider_RemoteJwks{RemoteJwks: remote}
	case keys.Local == nil:
		return nil, nil, errNoKeys
	case keys.Local.Filename != "":
		p.JwksSourceSpecifier = &jwt.JwtProvider_LocalJwks{LocalJwks: file(keys.Local.Filename)}
	default:
		text, err := base64.StdEncoding.DecodeString(keys.Local.JWKS)
		if err != nil {
			return nil, nil, fmt.Errorf("decode JWKS: %w", err)
		}
		p.JwksSourceSpecifier = &jwt.JwtProvider_LocalJwks{LocalJwks: inline(string(text))}
	}
	return p, from, p.ValidateAll()
}

var errNoKeys = errors.New("it has no keys")

// remoteKeys returns how Envoy reads keys from a URL, and the cluster for it.
func remoteKeys(name string, r *entry.RemoteJWKS) (*jwt.RemoteJwks, *cluster.Cluster, error) {
	if err := r.CheckEnforced(); err != nil {
		return nil, nil, err
	}
	u, err := url.Parse(r.URI)
	if err != nil {
		return nil, nil, fmt.Errorf("the URI of the keys is invalid: %w", err)
	}
	port := 80
	if u.Scheme == "https" {
		port = 443
	}
	if text := u.Port(); text != "" {
		if port, err = strconv.Atoi(text); err != nil {
			return nil, nil, fmt.Errorf("the URI of the keys has an invalid port: %w", err)
		}
	}
	timeout, lifetime := keysTimeout, keysLifetime
	if r.RequestTimeoutMs > 0 {
		timeout = time.Duration(r.RequestTimeoutMs) * time.Millisecond
	}
	if r.CacheDuration > 0 {
		lifetime = time.Duration(r.CacheDuration)
	}
	keys := &jwt.RemoteJwks{
		HttpUri: &core.HttpUri{
			Uri: r.URI, HttpUpstreamType: &core.HttpUri_Cluster{Cluster: name}, Timeout: duration(timeout),
		},
		CacheDuration: duration(lifetime),
	}
	if r.FetchAsynchronously {
		keys.AsyncFetch = &jwt.JwksAsyncFetch{}
	}
	if p := r.RetryPolicy; p != nil {
		keys.RetryPolicy = &core.RetryPolicy{NumRetries: number(max(p.NumRetries, 0))}
		if b := p.RetryPolicyBackOff; b != nil && b.BaseInterval > 0 {
			keys.RetryPolicy.RetryBackOff = &core.BackoffStrategy{
				BaseInterval: duration(time.Duration(b.BaseInterval)), MaxInterval: orNil(time.Duration(b.MaxInterval)),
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
	c := static(name, connect, Address(u.Hostname(), port))
	if settings.DiscoveryType == "LOGICAL_DNS" && !isIP(u.Hostname()) {
		c.ClusterDiscoveryType = &cluster.Cluster_Type{Type: cluster.Cluster_LOGICAL_DNS}
	}
	if u.Scheme == "https" {
		c.TransportSocket = keysTLS(u.Hostname(), settings.TLSCertificates)
	}
	return keys, c, nil
}

// keysTLS returns the TLS settings for reading keys. Envoy only verifies the server if the entry names an authority.
func keysTLS(host string, c *entry.JWKSTLSCertificates) *core.TransportSocket {
	config := &tls.UpstreamTlsContext{CommonTlsContext: &tls.CommonTlsContext{}}
	if !isIP(host) {
		config.Sni = host
	}
	if c != nil {
		validation := &tls.CertificateValidationContext{MatchTypedSubjectAltNames: hostMatchers(host)}
		if p := c.CaCertificateProviderInstance; p != nil {
			validation.CaCertificateProviderInstance = &tls.CertificateProviderPluginInstance{
				InstanceName: p.InstanceName, CertificateName: p.CertificateName,
			}
		}
		if a := c.TrustedCA; a != nil {
			validation.TrustedCa = authority(a)
		}
		config.CommonTlsContext.ValidationContextType = &tls.CommonTlsContext_ValidationContext{ValidationContext: validation}
	}
	return transportSocket(Packed(config))
}

// hostMatchers returns the condition that a certificate is valid for a host name or IP address.
func hostMatchers(host string) []*tls.SubjectAltNameMatcher {
	kind := tls.SubjectAltNameMatcher_DNS
	if isIP(host) {
		kind = tls.SubjectAltNameMatcher_IP_ADDRESS
	}
	return []*tls.SubjectAltNameMatcher{{
		SanType: kind, Matcher: &matcher.StringMatcher{MatchPattern: &matcher.StringMatcher_Exact{Exact: host}},
	}}
}

// authority returns where the certificate of an authority is.
func authority(a *entry.JWKSTrustedCA) *core.DataSource {
	switch {
	case a.Filename != "":
		return file(a.Filename)
	case a.EnvironmentVariable != "":
		return &core.DataSource{Specifier: &core.DataSource_EnvironmentVariable{EnvironmentVariable: a.EnvironmentVariable}}
	case a.InlineString != "":
		return inline(a.InlineString)
	default:
		return &core.DataSource{Specifier: &core.DataSource_InlineBytes{InlineBytes: a.InlineBytes}}
	}
}

// verified returns a condition for requests with one of the tokens. It is nil if the proxy can verify none of them.
func verified(r *intention.Rules, j *entry.IntentionJWT) *rbac.Permission {
	var list []*rbac.Permission
	for _, p := range j.Providers {
		if r.Provider(p.Name) == nil {
			continue
		}
		// Every token has the member alg in its header, and only a valid one is in the metadata.
		rules := []*rbac.Permission{tokenMetadata(&matcher.ValueMatcher{MatchPattern: &matcher.ValueMatcher_PresentMatch{PresentMatch: true}}, tokenHeader+p.Name, "alg")}
		for _, c := range p.VerifyClaims {
			text := &matcher.ValueMatcher{MatchPattern: &matcher.ValueMatcher_StringMatch{
				StringMatch: &matcher.StringMatcher{MatchPattern: &matcher.StringMatcher_Exact{Exact: c.Value}},
			}}
			member := &matcher.ValueMatcher{MatchPattern: &matcher.ValueMatcher_ListMatch{
				ListMatch: &matcher.ListMatcher{MatchPattern: &matcher.ListMatcher_OneOf{OneOf: text}},
			}}
			path := append([]string{tokenPayload + p.Name}, c.Path...)
			rules = append(rules, or([]*rbac.Permission{tokenMetadata(text, path...), tokenMetadata(member, path...)}))
		}
		list = append(list, and(rules))
	}
	if len(list) == 0 {
		return nil
	}
	return or(list)
}

// tokenMetadata returns a condition for what the filter for tokens has found.
func tokenMetadata(value *matcher.ValueMatcher, path ...string) *rbac.Permission {
	m := &matcher.MetadataMatcher{Filter: tokenFilter, Value: value}
	for _, key := range path {
		m.Path = append(m.Path, &matcher.MetadataMatcher_PathSegment{Segment: &matcher.MetadataMatcher_PathSegment_Key{Key: key}})
	}
	return &rbac.Permission{Rule: &rbac.Permission_SourcedMetadata{SourcedMetadata: &rbac.SourcedMetadata{MetadataMatcher: m}}}
}
