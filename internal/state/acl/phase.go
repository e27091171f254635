package acl

import (
	"fmt"
	"slices"
)

var phases = []string{"off", "permissive", "enforcing"}

// String returns the name of the phase.
func (p Phase) String() string {
	if int(p) >= len(phases) {
		return fmt.Sprintf("phase %d", p)
	}
	return phases[p]
}

// MarshalText implements encoding.TextMarshaler.
func (p Phase) MarshalText() ([]byte, error) { return []byte(p.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (p *Phase) UnmarshalText(text []byte) error {
	i := slices.Index(phases, string(text))
	if i < 0 {
		return fmt.Errorf("the phase %q is not off, permissive or enforcing", text)
	}
	*p = Phase(i)
	return nil
}
