package login

import (
	"context"
	"crypto"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/cap/jwt"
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
	ExpirationLeeway, NotBeforeLeeway, ClockSkewLeeway leeway

	keys []crypto.PublicKey
}

// leeway is a duration encoded as a string or a number of nanoseconds.
type leeway time.Duration

// UnmarshalJSON implements json.Unmarshaler.
func (l *leeway) UnmarshalJSON(b []byte) error {
	text := string(b)
	if quoted, err := strconv.Unquote(text); err == nil {
		d, err := time.ParseDuration(quoted)
		*l = leeway(d)
		return err
	}
	n, err := strconv.ParseInt(text, 10, 64)
	*l = leeway(n)
	return err
}

func parseJWTMethod(config []byte) (authenticator, error) {
	m := &jwtMethod{}
	if err := decodeStrict(config, m); err != nil {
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

func (m *jwtMethod) signingAlgorithms() []jwt.Alg {
	if len(m.JWTSupportedAlgs) == 0 {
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
		ExpirationLeeway: time.Duration(m.ExpirationLeeway), NotBeforeLeeway: time.Duration(m.NotBeforeLeeway), ClockSkewLeeway: time.Duration(m.ClockSkewLeeway),
	})
	if err != nil {
		return nil, err
	}
	if _, has := claims["aud"]; has && len(m.BoundAudiences) == 0 {
		return nil, errors.New("audience claim found in JWT but no audiences are bound; set BoundAudiences")
	}
	id := &Identity{Value: map[string]string{}, List: map[string][]string{}}
	for claim, name := range m.ClaimMappings {
		if v, ok := lookupClaim(claims, claim); ok {
			if id.Value[name], ok = claimToString(v); !ok {
				return nil, fmt.Errorf("claim %q must be a string or a number", claim)
			}
		}
	}
	for claim, name := range m.ListClaimMappings {
		v, ok := lookupClaim(claims, claim)
		if !ok {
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

// lookupClaim returns a claim by name or, if name starts with a slash, by JSON Pointer.
func lookupClaim(claims map[string]any, name string) (any, bool) {
	if !strings.HasPrefix(name, "/") {
		v, ok := claims[name]
		return v, ok
	}
	var node any = claims
	for part := range strings.SplitSeq(name[1:], "/") {
		part = strings.ReplaceAll(strings.ReplaceAll(part, "~1", "/"), "~0", "~")
		switch v := node.(type) {
		case map[string]any:
			next, ok := v[part]
			if !ok {
				return nil, false
			}
			node = next
		case []any:
			i, err := strconv.Atoi(part)
			if err != nil || i < 0 || i >= len(v) {
				return nil, false
			}
			node = v[i]
		default:
			return nil, false
		}
	}
	return node, true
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
