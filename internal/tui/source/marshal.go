package source

// The JSON output of pages contains names instead of numbers.

// MarshalText implements encoding.TextMarshaler.
func (p Phase) MarshalText() ([]byte, error) { return []byte(p.String()), nil }

// MarshalText implements encoding.TextMarshaler.
func (k EventKind) MarshalText() ([]byte, error) { return []byte(k.String()), nil }

// String returns the name for display.
func (s Severity) String() string {
	return [...]string{"info", "good", "warning", "bad"}[min(s, Bad)]
}

// MarshalText implements encoding.TextMarshaler.
func (s Severity) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// String returns the name for display.
func (k ProblemKind) String() string {
	return [...]string{"other", "unreachable", "no-leader", "permission-denied", "conflict", "not-found", "refused", "outcome-unknown"}[min(k, Unknown)]
}

// MarshalText implements encoding.TextMarshaler.
func (k ProblemKind) MarshalText() ([]byte, error) { return []byte(k.String()), nil }
