package ca

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Provider is the name of the only supported CA provider: the built-in one.
const Provider = "consul"

// Types of keys.
const (
	KeyEC  = "ec"
	KeyRSA = "rsa"
)

// Limits for the leaf certificate TTL.
const (
	minLeafTTL = time.Hour
	maxLeafTTL = 8760 * time.Hour
)

// The bits of Settings.Chosen.
const (
	ChosenKeyType uint8 = 1 << iota
	ChosenKeyBits
	ChosenRequestsPerSecond
	ChosenRequestsAtOnce
)

const defaultRSABits = 2048

// DefaultSettings returns the default settings.
func DefaultSettings() Settings {
	return Settings{
		LeafTTL: 72 * time.Hour, IntermediateTTL: 8760 * time.Hour, RootTTL: 87600 * time.Hour,
		KeyType: KeyEC, KeyBits: 256, RequestsPerSecond: 50,
	}
}

// CheckProvider fails with Invalid unless name is Provider or empty.
func CheckProvider(name string) error {
	switch name {
	case Provider, "":
		return nil
	case "vault", "aws-pca":
		return failure.Newf(failure.Invalid, "could not initialize provider: CA provider %q is not supported; use the built-in provider, %q", name, Provider)
	}
	return failure.Newf(failure.Invalid, "could not initialize provider: unknown CA provider %q", name)
}

// Validate fails with Invalid if a setting is out of range.
func (s Settings) Validate() error {
	bits := []int{224, 256, 384, 521}
	if s.KeyType == KeyRSA {
		bits = []int{2048, 4096}
	}
	switch {
	case s.LeafTTL < minLeafTTL:
		return failure.Newf(failure.Invalid, "leaf cert TTL must be greater or equal than %s", formatDuration(minLeafTTL))
	case s.LeafTTL > maxLeafTTL:
		return failure.Newf(failure.Invalid, "leaf cert TTL must be less than or equal to %s", formatDuration(maxLeafTTL))
	case s.IntermediateTTL < 3*s.LeafTTL:
		return failure.Newf(failure.Invalid, "Intermediate Cert TTL must be greater or equal than 3 * LeafCertTTL (>=%s).", formatDuration(3*s.LeafTTL))
	case s.RootTTL < s.IntermediateTTL:
		return failure.Newf(failure.Invalid, "Root Cert TTL must be greater or equal than the Intermediate Cert TTL (>=%s).", formatDuration(s.IntermediateTTL))
	case s.KeyType != KeyEC && s.KeyType != KeyRSA:
		return failure.Newf(failure.Invalid, "private key type must be either 'ec' or 'rsa', not %q", s.KeyType)
	case !slices.Contains(bits, s.KeyBits):
		return failure.Newf(failure.Invalid, "%s private key bits must be one of %v, not %d", strings.ToUpper(s.KeyType), bits, s.KeyBits)
	case s.RequestsPerSecond < 0 || math.IsNaN(s.RequestsPerSecond) || math.IsInf(s.RequestsPerSecond, 0):
		return failure.New(failure.Invalid, "CSRMaxPerSecond must be positive, or 0 for no limit")
	case s.RequestsAtOnce < 0:
		return failure.New(failure.Invalid, "CSRMaxConcurrent must be positive, or 0 for no limit")
	}
	return nil
}

// ParsedConfig is the CA configuration supplied by an operator.
type ParsedConfig struct {
	Settings Settings
	// PrivateKey is the root's key in PEM format; "" keeps the existing one. Without Settings.RootCert, the CA creates
	// a certificate for it. It is a secret.
	PrivateKey string
	// ClusterID becomes the first part of a new cluster's trust domain; "" creates a random UUID.
	// It is ignored if the cluster already has a root.
	ClusterID string
	// Unknown lists the fields that have no effect, in sorted order.
	Unknown []string
}

// ParseConfig parses an operator's settings: an object with fields named LeafCertTTL, leaf_cert_ttl and so on. Missing
// and null fields take their defaults. Durations are strings ("72h") or nanoseconds; numbers may be strings. It fails
// with Invalid; the error never contains a secret.
func ParseConfig(fields map[string]any) (ParsedConfig, error) {
	g := ParsedConfig{Settings: DefaultSettings()}
	s := &g.Settings
	for _, name := range slices.Sorted(maps.Keys(fields)) {
		v := fields[name]
		if v == nil {
			continue
		}
		var err error
		switch normalizeFieldName(name) {
		case "leafcertttl":
			s.LeafTTL, err = asDuration(v)
		case "intermediatecertttl":
			s.IntermediateTTL, err = asDuration(v)
		case "rootcertttl":
			s.RootTTL, err = asDuration(v)
		case "privatekeytype":
			s.Chosen |= ChosenKeyType
			s.KeyType, err = asString(v)
		case "privatekeybits":
			s.Chosen |= ChosenKeyBits
			s.KeyBits, err = asInt(v)
		case "csrmaxpersecond":
			s.Chosen |= ChosenRequestsPerSecond
			s.RequestsPerSecond, err = asNumber(v)
			s.RequestsPerSecond = max(s.RequestsPerSecond, 0)
		case "csrmaxconcurrent":
			s.Chosen |= ChosenRequestsAtOnce
			s.RequestsAtOnce, err = asInt(v)
			s.RequestsAtOnce = max(s.RequestsAtOnce, 0)
		case "rootcert":
			s.RootCert, err = asString(v)
		case "privatekey":
			g.PrivateKey, err = asString(v)
		case "teststate": // tests of the official client set it and read it back as State
			s.State, err = asStringMapJSON(v)
		case "rotationperiod", "clusterid":
			// The first is an obsolete field, the second is returned by a cluster without a root.
		default:
			g.Unknown = append(g.Unknown, name)
		}
		if err != nil {
			return ParsedConfig{}, failure.Newf(failure.Invalid, "%s: %w", name, err)
		}
	}
	if s.KeyType == KeyRSA && s.Chosen&ChosenKeyBits == 0 {
		s.KeyBits = defaultRSABits
	}
	s.RootCert = strings.TrimSpace(s.RootCert)
	g.PrivateKey = strings.TrimSpace(g.PrivateKey)
	if s.IntermediateTTL < 3*s.LeafTTL && !hasField(fields, "intermediatecertttl") {
		s.IntermediateTTL = 3 * s.LeafTTL
	}
	if s.RootTTL < s.IntermediateTTL && !hasField(fields, "rootcertttl") {
		s.RootTTL = s.IntermediateTTL
	}
	if err := s.Validate(); err != nil {
		return ParsedConfig{}, err
	}
	return g, s.recordWritten(fields)
}

// recordWritten sets Written to fields without secrets, unless Config returns the same without it.
func (s *Settings) recordWritten(fields map[string]any) error {
	public := maps.Clone(fields)
	maps.DeleteFunc(public, func(name string, v any) bool {
		if v == nil || v == "" {
			return false
		}
		// The second condition finds a key under a misspelled name.
		return normalizeFieldName(name) == "privatekey" || strings.Contains(fmt.Sprint(v), "PRIVATE KEY")
	})
	written, err := json.Marshal(public)
	if err != nil {
		return failure.Newf(failure.Invalid, "encode the CA configuration: %w", err)
	}
	if derived, err := json.Marshal(s.Config()); err != nil || !bytes.Equal(written, derived) {
		s.Written = string(written)
	}
	return nil
}

// requiredFormat returns the oldest log format that has all the fields that are set.
func (s Settings) requiredFormat() uint64 {
	if s.Written != "" {
		return 7
	}
	return 0
}

// RequiredFormat implements store.Extended.
func (c *InstallRoot) RequiredFormat() uint64 { return c.Settings.requiredFormat() }

// RequiredFormat implements store.Extended.
func (c *Change) RequiredFormat() uint64 { return c.Settings.requiredFormat() }

// RequiredFormat implements store.Extended.
func (c *AdoptRoots) RequiredFormat() uint64 { return c.Settings.requiredFormat() }

func hasField(m map[string]any, normalizedName string) bool {
	for n, v := range m {
		if v != nil && normalizeFieldName(n) == normalizedName {
			return true
		}
	}
	return false
}

// normalizeFieldName converts CamelCase and snake_case to the same form.
func normalizeFieldName(name string) string {
	return strings.ToLower(strings.ReplaceAll(name, "_", ""))
}

func asString(v any) (string, error) {
	if s, ok := v.(string); ok {
		return s, nil
	}
	return "", failure.Newf(failure.Invalid, "must be a string, not %s", describeType(v))
}

func asNumber(v any) (float64, error) {
	switch n := v.(type) {
	case float64:
		return n, nil
	case int:
		return float64(n), nil
	case int64:
		return float64(n), nil
	case json.Number:
		return n.Float64()
	case string:
		f, err := strconv.ParseFloat(cmp.Or(n, "0"), 64)
		if err != nil {
			return 0, failure.New(failure.Invalid, "must be a number")
		}
		return f, nil
	}
	return 0, failure.Newf(failure.Invalid, "must be a number, not %s", describeType(v))
}

func asInt(v any) (int, error) {
	f, err := asNumber(v)
	if err != nil {
		return 0, err
	}
	if math.IsNaN(f) || math.Abs(f) > math.MaxInt32 {
		return 0, failure.New(failure.Invalid, "is out of range")
	}
	return int(f), nil
}

func asDuration(v any) (time.Duration, error) {
	if s, ok := v.(string); ok {
		d, err := time.ParseDuration(s)
		if err != nil {
			return 0, failure.Newf(failure.Invalid, "invalid duration %q: use a value such as \"72h\"", s)
		}
		return d, nil
	}
	f, err := asNumber(v)
	if err != nil || math.Abs(f) > math.MaxInt64/2 {
		return 0, failure.New(failure.Invalid, `must be a duration such as "72h"`)
	}
	return time.Duration(f), nil
}

// describeType returns the name of a value's type, without the value itself.
func describeType(v any) string {
	switch v.(type) {
	case nil:
		return "null"
	case bool:
		return "a boolean"
	case string:
		return "a string"
	case map[string]any:
		return "an object"
	case []any, []map[string]any:
		return "a list"
	}
	return "a number"
}

// Config returns the settings in the format that ParseConfig reads, without secrets. Clients compare the result with
// their own input, so settings from the API are returned as they were written. Settings from a configuration file are
// returned as the validity periods and those that were set or differ from their default.
func (s Settings) Config() map[string]any {
	if s.Written != "" {
		var written map[string]any
		_ = json.Unmarshal([]byte(s.Written), &written) // cannot fail: recordWritten encoded it
		return written
	}
	c := map[string]any{
		"LeafCertTTL": formatDuration(s.LeafTTL), "IntermediateCertTTL": formatDuration(s.IntermediateTTL), "RootCertTTL": formatDuration(s.RootTTL),
	}
	def := DefaultSettings()
	if s.KeyType == KeyRSA {
		def.KeyBits = defaultRSABits
	}
	for _, m := range []struct {
		bit        uint8
		name       string
		value, def any
	}{
		{ChosenKeyType, "PrivateKeyType", s.KeyType, def.KeyType},
		{ChosenKeyBits, "PrivateKeyBits", s.KeyBits, def.KeyBits},
		{ChosenRequestsPerSecond, "CSRMaxPerSecond", s.RequestsPerSecond, def.RequestsPerSecond},
		{ChosenRequestsAtOnce, "CSRMaxConcurrent", s.RequestsAtOnce, def.RequestsAtOnce},
	} {
		if s.Chosen&m.bit != 0 || m.value != m.def {
			c[m.name] = m.value
		}
	}
	if s.RootCert != "" {
		c["RootCert"] = s.RootCert
	}
	if state := s.ProviderState(); state != nil {
		c["test_state"] = state
	}
	return c
}

// ProviderState returns State in the format of the public API; nil if it is empty.
func (s Settings) ProviderState() (state map[string]string) {
	if s.State != "" {
		_ = json.Unmarshal([]byte(s.State), &state) // cannot fail: asStringMapJSON wrote it
	}
	return state
}

// asStringMapJSON returns an object of strings as JSON, or "" for an empty one.
func asStringMapJSON(v any) (string, error) {
	fields, ok := v.(map[string]any)
	if !ok {
		return "", failure.Newf(failure.Invalid, "must be an object of strings, not %s", describeType(v))
	}
	for name, value := range fields {
		if _, err := asString(value); err != nil {
			return "", fmt.Errorf("%s: %w", name, err)
		}
	}
	if len(fields) == 0 {
		return "", nil
	}
	text, err := json.Marshal(fields)
	return string(text), err
}

// formatDuration formats d without zero parts: 72h, not 72h0m0s.
func formatDuration(d time.Duration) string {
	text := d.String()
	if strings.HasSuffix(text, "m0s") {
		text = strings.TrimSuffix(text, "0s")
	}
	if strings.HasSuffix(text, "h0m") {
		text = strings.TrimSuffix(text, "0m")
	}
	return text
}

// NeedsRotation reports whether a change from the old to the new settings requires a new root.
func NeedsRotation(old, updated Settings) bool {
	return old.RootCert != updated.RootCert || updated.RootCert == "" && (old.KeyType != updated.KeyType || old.KeyBits != updated.KeyBits)
}
