package envoy

import (
	"encoding/base64"
	"slices"
	"strings"
	"testing"

	rbac "github.com/envoyproxy/go-control-plane/envoy/config/rbac/v3"
	matcher "github.com/envoyproxy/go-control-plane/envoy/type/matcher/v3"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/mesh/xds"
	"github.com/ctl-sh/ctl/internal/state/intention"
)

// requireJWT returns the condition for a token of a provider, with a claim if path is not empty.
func requireJWT(provider, value string, path ...string) *entry.IntentionJWT {
	p := &entry.IntentionJWTProvider{Name: provider}
	if len(path) > 0 {
		p.VerifyClaims = []*entry.VerifyClaim{{Path: path, Value: value}}
	}
	return &entry.IntentionJWT{Providers: []*entry.IntentionJWTProvider{p}}
}

// provider returns a provider whose keys are in its entry.
func provider(name string) *entry.JWTProvider {
	p := &entry.JWTProvider{JSONWebKeySet: &entry.JSONWebKeySet{Local: &entry.LocalJWKS{JWKS: base64.StdEncoding.EncodeToString([]byte(`{"keys":[]}`))}}}
	p.Name = name
	return p
}

// request is an input to an RBAC filter, with the metadata of its valid JWTs.
type request struct {
	path   string
	tokens map[string]any
}

// matchesPermission evaluates a condition as the documentation of Envoy describes it.
func (q request) matchesPermission(t *testing.T, p *rbac.Permission) bool {
	t.Helper()
	all := func(set *rbac.Permission_Set, want bool) bool {
		return slices.ContainsFunc(set.GetRules(), func(p *rbac.Permission) bool { return q.matchesPermission(t, p) == want })
	}
	switch r := p.GetRule().(type) {
	case *rbac.Permission_Any:
		return true
	case *rbac.Permission_AndRules:
		return !all(r.AndRules, false)
	case *rbac.Permission_OrRules:
		return all(r.OrRules, true)
	case *rbac.Permission_NotRule:
		return !q.matchesPermission(t, r.NotRule)
	case *rbac.Permission_UrlPath:
		return strings.HasPrefix(q.path, r.UrlPath.GetPath().GetPrefix())
	case *rbac.Permission_SourcedMetadata:
		m := r.SourcedMetadata.GetMetadataMatcher()
		var value any = q.tokens
		for _, s := range m.GetPath() {
			members, _ := value.(map[string]any)
			value = members[s.GetKey()]
		}
		return m.GetFilter() == jwtFilterName && matchesValue(value, m.GetValue())
	default:
		t.Fatalf("unexpected condition %T", r)
		return false
	}
}

func matchesValue(value any, m *matcher.ValueMatcher) bool {
	switch p := m.GetMatchPattern().(type) {
	case *matcher.ValueMatcher_PresentMatch:
		_, text := value.(string)
		return text
	case *matcher.ValueMatcher_StringMatch:
		return value == any(p.StringMatch.GetExact())
	case *matcher.ValueMatcher_ListMatch:
		list, _ := value.([]any)
		return slices.ContainsFunc(list, func(v any) bool { return matchesValue(v, p.ListMatch.GetOneOf()) })
	default:
		return false
	}
}

// TestRequestsWithJWT checks which requests of web the rules allow, whatever the default is.
func TestRequestsWithJWT(t *testing.T) {
	admin, all := pathPermission("allow", "/admin"), pathPermission("allow", "/")
	admin.JWT = requireJWT("okta", "admin", "roles")
	valid := func(provider string, claims map[string]any) map[string]any {
		return map[string]any{jwtHeaderPrefix + provider: map[string]any{"alg": "RS256"}, jwtPayloadPrefix + provider: claims}
	}
	protected, whole := intentionFrom("web", "", admin, all), intentionFrom("web", "allow")
	whole.JWT = requireJWT("okta", "")
	both := protected
	both.JWT = requireJWT("corp", "")
	denied := intentionFrom("web", "deny")
	denied.JWT = requireJWT("okta", "")
	for _, c := range []struct {
		name      string
		intention intention.Intention
		request   request
		want      bool
	}{
		{"no token, protected path", protected, request{path: "/admin"}, false},
		{"no token, other path", protected, request{path: "/"}, true},
		{"token without the claim", protected, request{"/admin", valid("okta", nil)}, false},
		{"token with another value", protected, request{"/admin", valid("okta", map[string]any{"roles": "user"})}, false},
		{"token with the claim", protected, request{"/admin", valid("okta", map[string]any{"roles": "admin"})}, true},
		{"token with the claim in a list", protected, request{"/admin", valid("okta", map[string]any{"roles": []any{"user", "admin"}})}, true},
		{"token of another provider", protected, request{"/admin", valid("corp", map[string]any{"roles": "admin"})}, false},
		{"no token for the whole service", whole, request{path: "/"}, false},
		{"token for the whole service", whole, request{"/", valid("okta", nil)}, true},
		{"token, but calls are denied", denied, request{"/", valid("okta", nil)}, false},
		{"no token for the service, path without one", both, request{path: "/"}, false},
		{"token for the service, path without one", both, request{"/", valid("corp", nil)}, true},
		{"token for the service, protected path", both, request{"/admin", valid("corp", nil)}, false},
	} {
		for _, byDefault := range []bool{true, false} {
			r := RBACRules(&intention.Rules{
				Allow: byDefault, Intentions: []intention.Intention{c.intention}, Providers: []*entry.JWTProvider{provider("okta"), provider("corp")},
			}, "TD.consul", true)
			if err := r.ValidateAll(); err != nil {
				t.Error(err)
			}
			matches := false
			for _, p := range r.GetPolicies() {
				matches = matches || slices.ContainsFunc(p.GetPermissions(), func(p *rbac.Permission) bool { return c.request.matchesPermission(t, p) })
			}
			if got := matches == (r.GetAction() == rbac.RBAC_ALLOW); got != c.want {
				t.Errorf("%s, default %t: allowed %t, want %t\n%v", c.name, byDefault, got, c.want, r)
			}
		}
	}
}

func TestJWTFilter(t *testing.T) {
	okta := provider("okta")
	okta.Issuer, okta.Audiences, okta.ClockSkewSeconds = "https://okta.example.com", []string{"api"}, 30
	okta.Locations = []*entry.JWTLocation{
		{Header: &entry.JWTHeader{Name: "x-token", ValuePrefix: "T ", Forward: true}}, {QueryParam: &entry.JWTQueryParam{Name: "token"}}, {Cookie: &entry.JWTCookie{Name: "t"}},
	}
	okta.Forwarding = &entry.JWTForwarding{HeaderName: "x-claims", PadForwardPayloadHeader: true}
	okta.CacheConfig = &entry.JWTCacheConfig{Size: 9}
	corp := provider("corp")
	corp.JSONWebKeySet = &entry.JSONWebKeySet{Remote: &entry.RemoteJWKS{
		URI: "https://keys.example.com/jwks", RequestTimeoutMs: 900, FetchAsynchronously: true,
		RetryPolicy: &entry.JWKSRetryPolicy{NumRetries: 2, RetryPolicyBackOff: &entry.JWKSRetryBackOff{BaseInterval: 1e9, MaxInterval: 3e9}},
		JWKSCluster: &entry.JWKSCluster{DiscoveryType: "LOGICAL_DNS", ConnectTimeout: 2e9, TLSCertificates: &entry.JWKSTLSCertificates{
			TrustedCA: &entry.JWKSTrustedCA{Filename: "/ca.pem"},
		}},
	}}
	whole := intentionFrom("web", "allow")
	whole.JWT = &entry.IntentionJWT{Providers: []*entry.IntentionJWTProvider{{Name: "okta"}, {Name: "corp"}}}
	s := snapshot("api", 21000, map[string]any{"protocol": "http"}, &intention.Rules{
		Intentions: []intention.Intention{whole}, Providers: []*entry.JWTProvider{okta, corp},
	})
	all := translate(t, s)
	checkResource(t, all, xds.Clusters, "jwks_cluster_corp", map[string]any{
		"name": "jwks_cluster_corp", "type": "LOGICAL_DNS", "connect_timeout": "2s",
		"load_assignment": map[string]any{"cluster_name": "jwks_cluster_corp", "endpoints": []any{map[string]any{"lb_endpoints": []any{map[string]any{
			"endpoint": map[string]any{"address": map[string]any{"socket_address": map[string]any{"address": "keys.example.com", "port_value": 443}}},
		}}}}},
		"transport_socket": map[string]any{"name": "tls", "typed_config": map[string]any{
			"@type": "type.googleapis.com/envoy.extensions.transport_sockets.tls.v3.UpstreamTlsContext", "sni": "keys.example.com",
			"common_tls_context": map[string]any{"validation_context": map[string]any{
				"trusted_ca":                    map[string]any{"filename": "/ca.pem"},
				"match_typed_subject_alt_names": []any{map[string]any{"san_type": "DNS", "matcher": map[string]any{"exact": "keys.example.com"}}},
			}},
		}},
	})
	optional := func(name string) any {
		return map[string]any{"requires_any": map[string]any{"requirements": []any{
			map[string]any{"provider_name": name}, map[string]any{"allow_missing_or_failed": map[string]any{}},
		}}}
	}
	filter := (&Translator{}).newTranslation(s).buildJWTAndRBACFilters(s.Rules, nil)[0]
	if filter.GetName() != jwtFilterName {
		t.Fatalf("the first filter is %s, want %s", filter.GetName(), jwtFilterName)
	}
	m, err := filter.GetTypedConfig().UnmarshalNew()
	if err != nil {
		t.Fatal(err)
	}
	compareMessage(t, jwtFilterName, m, map[string]any{
		"providers": map[string]any{
			"okta": map[string]any{
				"issuer": "https://okta.example.com", "audiences": []any{"api"}, "clock_skew_seconds": 30, "forward": true,
				"from_headers": []any{map[string]any{"name": "x-token", "value_prefix": "T "}}, "from_params": []any{"token"}, "from_cookies": []any{"t"},
				"forward_payload_header": "x-claims", "pad_forward_payload_header": true, "jwt_cache_config": map[string]any{"jwt_cache_size": 9},
				"payload_in_metadata": "jwt_payload_okta", "header_in_metadata": "jwt_header_okta",
				"local_jwks": map[string]any{"inline_string": `{"keys":[]}`},
			},
			"corp": map[string]any{
				"payload_in_metadata": "jwt_payload_corp", "header_in_metadata": "jwt_header_corp",
				"remote_jwks": map[string]any{
					"http_uri":       map[string]any{"uri": "https://keys.example.com/jwks", "cluster": "jwks_cluster_corp", "timeout": "0.9s"},
					"cache_duration": "300s", "async_fetch": map[string]any{},
					"retry_policy": map[string]any{"num_retries": 2, "retry_back_off": map[string]any{"base_interval": "1s", "max_interval": "3s"}},
				},
			},
		},
		"rules": []any{map[string]any{"match": map[string]any{"prefix": "/"}, "requires": map[string]any{
			"requires_all": map[string]any{"requirements": []any{optional("okta"), optional("corp")}},
		}}},
	})
}

// TestProviderWithoutUsableKeys checks that requests are denied and the reason is reported.
func TestProviderWithoutUsableKeys(t *testing.T) {
	broken := provider("okta")
	broken.JSONWebKeySet = &entry.JSONWebKeySet{Remote: &entry.RemoteJWKS{URI: "https://a:b/"}}
	whole := intentionFrom("web", "allow")
	whole.JWT = requireJWT("okta", "")
	var x Translator
	all, problems := x.Translate(snapshot("api", 21000, map[string]any{"protocol": "http"}, &intention.Rules{
		Intentions: []intention.Intention{whole}, Providers: []*entry.JWTProvider{broken},
	}))
	if len(all[xds.Listeners]) != 1 || len(problems) != 1 || !strings.Contains(problems[0].Error(), "okta") {
		t.Errorf("listeners %v, problems %v, want one listener, and one problem that names okta", all[xds.Listeners], problems)
	}
}
