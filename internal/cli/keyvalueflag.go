package cli

import (
	"errors"
	"strings"
)

// KeyValues is the value of a repeatable KEY=VALUE flag. Unlike in pflag's map flags, commas and quotes are part of
// the value. It is nil until the flag is set.
type KeyValues map[string]string

// Set implements pflag.Value.
func (m *KeyValues) Set(pair string) error {
	key, value, ok := strings.Cut(pair, "=")
	if !ok {
		return errors.New("expected KEY=VALUE")
	}
	if *m == nil {
		*m = KeyValues{}
	}
	(*m)[key] = value
	return nil
}

// String implements pflag.Value. The flag has no default to show.
func (*KeyValues) String() string { return "" }

// Type implements pflag.Value.
func (*KeyValues) Type() string { return "string" }
