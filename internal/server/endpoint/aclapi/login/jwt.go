package login

import (
	"cmp"
	"context"
	"crypto"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/cap/jwt"

	"github.com/ctl-sh/ctl/internal/util/filter"
)

// jwtMethod validates JSON Web Tokens. Its field names match the public API.
type jwtMethod struct {
	JWTValidationPubKeys                               []string
	JWKSURL, JWKSCACert                                string
	OIDCDiscoveryURL, OIDCDiscoveryCACert              string
	JWTSupportedAlgs                                   []string
	BoundIssuer                                        string
	BoundAudiences                                     []string
	ClaimMappings, ListClaimMappings                   map[string]string
	ExpirationLeeway, NotBeforeLeeway, ClockSkewLeeway time.Duration

	keys []crypto.PublicKey
}

func parseJWTMethod(config []byte) (authenticator, error) {
	m := &jwtMethod{}
	if err := decodeConfig(config, m); err != nil {
		return nil, err
	}
	sources := 0
	for _, given := range []bool{len(m.JWTValidationPubKeys) > 0, m.JWKSURL != "", m.OIDCDiscoveryURL != ""} {
		if given {
			sources++
		}
	}
	if sources != 1 {
		return nil, errors.New("exactly one of 'JWTValidationPubKeys', 'JWKSURL', or 'OIDCDiscoveryURL' must be set for type \"jwt\"")
	}
	for _, pem := range m.JWTValidationPubKeys {
		key, err := jwt.ParsePublicKeyPEM([]byte(pem))
		if err != nil {
			return nil, fmt.Errorf("error parsing public key PEM in JWTValidationPubKeys: %w", err)
		}
		m.keys = append(m.keys, key)
	}
	if err := jwt.SupportedSigningAlgorithm(m.signingAlgorithms()...); err != nil {
		return nil, fmt.Errorf("JWTSupportedAlgs: %w", err)
	}
	return m, nil
}

func (m *jwtMethod) validateConfig() error {
	return cmp.Or(
		validateKeySource("JWKS", m.JWKSURL, m.JWKSCACert),
		validateKeySource("OIDCDiscovery", m.OIDCDiscoveryURL, m.OIDCDiscoveryCACert),
		validateMappings("ClaimMappings", m.ClaimMappings),
		validateMappings("ListClaimMappings", m.ListClaimMappings),
	)
}

// validateKeySource validates the optional fields whose names are prefix followed by URL and CACert.
func validateKeySource(prefix, address, caCert string) error {
	switch u, err := url.Parse(address); {
	case address == "" && caCert != "":
		return fmt.Errorf("'%sCACert' should not be set unless '%[1]sURL' is set", prefix)
	case caCert != "" && !x509.NewCertPool().AppendCertsFromPEM([]byte(caCert)):
		return fmt.Errorf("error checking %sCACert: no PEM-encoded certificate found", prefix)
	case address != "" && (err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https"):
		return fmt.Errorf("error checking %sURL: %q is not an HTTP or HTTPS URL", prefix, address)
	default:
		return nil
	}
}

// validateMappings fails if two claims map to the same attribute.
func validateMappings(field string, mappings map[string]string) error {
	names := slices.Sorted(maps.Values(mappings))
	for i := 1; i < len(names); i++ {
		if names[i] == names[i-1] {
			return fmt.Errorf("%s contains multiple mappings for key %q", field, names[i])
		}
	}
	return nil
}

func (*jwtMethod) validateSelector(selector string) error {
	_, err := filter.Compile[struct {
		Value map[string]string   `bexpr:"value"`
		List  map[string][]string `bexpr:"list"`
	}](selector)
	return err
}

func (m *jwtMethod) signingAlgorithms() []jwt.Alg {
	switch {
	case len(m.JWTSupportedAlgs) > 0:
	case len(m.keys) > 0: // the type of a key determines its algorithms
		return []jwt.Alg{
			jwt.RS256, jwt.RS384, jwt.RS512, jwt.PS256, jwt.PS384, jwt.PS512, jwt.ES256, jwt.ES384, jwt.ES512, jwt.EdDSA,
		}
	default:
		return []jwt.Alg{jwt.RS256}
	}
	algs := make([]jwt.Alg, len(m.JWTSupportedAlgs))
	for i, a := range m.JWTSupportedAlgs {
		algs[i] = jwt.Alg(a)
	}
	return algs
}

func (m *jwtMethod) attributeNames() []string {
	var names []string
	for _, name := range m.ClaimMappings {
		names = append(names, "value."+name)
	}
	slices.Sort(names)
	return names
}

func (m *jwtMethod) authenticate(ctx context.Context, bearerToken string) (*Identity, error) {
	var keys jwt.KeySet
	var err error
	issuer := m.BoundIssuer
	switch {
	case len(m.keys) > 0:
		keys, err = jwt.NewStaticKeySet(m.keys)
	case m.JWKSURL != "":
		keys, err = jwt.NewJSONWebKeySet(ctx, m.JWKSURL, m.JWKSCACert)
	default:
		keys, err = jwt.NewOIDCDiscoveryKeySet(ctx, m.OIDCDiscoveryURL, m.OIDCDiscoveryCACert)
		if issuer == "" {
			issuer = m.OIDCDiscoveryURL
		}
	}
	if err != nil {
		return nil, fmt.Errorf("load JWT signing keys: %w", err)
	}
	validator, err := jwt.NewValidator(keys)
	if err != nil {
		return nil, err
	}
	claims, err := validator.Validate(ctx, bearerToken, jwt.Expected{
		Issuer: issuer, Audiences: m.BoundAudiences, SigningAlgorithms: m.signingAlgorithms(),
		ExpirationLeeway: m.ExpirationLeeway, NotBeforeLeeway: m.NotBeforeLeeway, ClockSkewLeeway: m.ClockSkewLeeway,
	})
	if err != nil {
		return nil, err
	}
	if audiences, isList := claims["aud"].([]any); claims["aud"] != nil && (!isList || len(audiences) > 0) && len(m.BoundAudiences) == 0 {
		return nil, errors.New("audience claim found in JWT but no audiences are bound; set BoundAudiences")
	}
	id := &Identity{Value: map[string]string{}, List: map[string][]string{}}
	for claim, name := range m.ClaimMappings {
		if v := lookupClaim(claims, claim); v != nil {
			var ok bool
			if id.Value[name], ok = claimToString(v); !ok {
				return nil, fmt.Errorf("claim %q must be a string or a number", claim)
			}
		}
	}
	for claim, name := range m.ListClaimMappings {
		v := lookupClaim(claims, claim)
		if v == nil {
			continue
		}
		list, isList := v.([]any)
		if !isList {
			list = []any{v}
		}
		for _, e := range list {
			t, ok := claimToString(e)
			if !ok {
				return nil, fmt.Errorf("claim %q must contain only strings or numbers", claim)
			}
			id.List[name] = append(id.List[name], t)
		}
	}
	return id, nil
}

// lookupClaim returns a claim by name or, if name starts with a slash, by JSON Pointer. It is nil if missing.
func lookupClaim(claims map[string]any, name string) any {
	if !strings.HasPrefix(name, "/") {
		return claims[name]
	}
	var node any = claims
	for part := range strings.SplitSeq(name[1:], "/") {
		part = strings.ReplaceAll(strings.ReplaceAll(part, "~1", "/"), "~0", "~")
		switch v := node.(type) {
		case map[string]any:
			node = v[part]
		case []any:
			i, err := strconv.Atoi(part)
			if err != nil || i < 0 || i >= len(v) {
				return nil
			}
			node = v[i]
		default:
			return nil
		}
	}
	return node
}

func claimToString(v any) (string, bool) {
	switch v := v.(type) {
	case string:
		return v, true
	case bool:
		return strconv.FormatBool(v), true
	case float64:
		return strconv.FormatFloat(v, 'f', -1, 64), true
	default:
		return "", false
	}
}
