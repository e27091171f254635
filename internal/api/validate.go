package api

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// Limits of a service instance.
const (
	maxMetaPairs    = 64
	maxMetaKeyLen   = 128
	maxMetaValueLen = 512
	maxWeight       = 65535
)

// wanFederationMetaKey marks a mesh gateway that carries the traffic between servers.
const wanFederationMetaKey = ReservedMetaPrefix + "wan-federation"

// ValidateServiceMeta fails with Consul's message if meta is not valid for an instance of the kind.
func ValidateServiceMeta(kind string, meta map[string]string) error {
	if len(meta) > maxMetaPairs {
		return fmt.Errorf("Node metadata cannot contain more than %d key/value pairs", maxMetaPairs) //nolint:staticcheck // Consul's text
	}
	for _, key := range slices.Sorted(maps.Keys(meta)) {
		if problem := metaPairProblem(kind, key, meta[key]); problem != "" {
			//nolint:staticcheck // Consul's text
			return fmt.Errorf("Couldn't load metadata pair ('%s', '%s'): %s", key, meta[key], problem)
		}
	}
	return nil
}

func metaPairProblem(kind, key, value string) string {
	invalid := func(c rune) bool {
		return c != '-' && c != '_' && (c < '0' || c > '9') && (c < 'a' || c > 'z') && (c < 'A' || c > 'Z')
	}
	switch {
	case key == "":
		return "Key cannot be blank"
	case strings.ContainsFunc(key, invalid):
		return "Key contains invalid characters"
	case len(key) > maxMetaKeyLen:
		return fmt.Sprintf("Key is too long (limit: %d characters)", maxMetaKeyLen)
	case strings.HasPrefix(key, ReservedMetaPrefix) && (kind != KindMeshGateway || key != wanFederationMetaKey):
		return fmt.Sprintf("Key prefix '%s' is reserved for internal use", ReservedMetaPrefix)
	case len(value) > maxMetaValueLen:
		return fmt.Sprintf("Value is too long (limit: %d characters)", maxMetaValueLen)
	}
	return ""
}

// Validate fails with Consul's message if a weight is out of range.
func (w Weights) Validate() error {
	switch {
	case w.Passing < 1:
		return errors.New("Passing must be greater than 0") //nolint:staticcheck // Consul's text
	case w.Warning < 0:
		return errors.New("Warning must be greater or equal than 0") //nolint:staticcheck // Consul's text
	case w.Passing > maxWeight || w.Warning > maxWeight:
		return fmt.Errorf("DNS Weight must be between 0 and %d", maxWeight) // Consul's text
	}
	return nil
}
