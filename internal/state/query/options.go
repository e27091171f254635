package query

import "time"

// Mode is the required freshness of a read.
type Mode uint8

const (
	// Default reads are linearizable: the result includes every write acknowledged before the read
	// began.
	Default Mode = iota
	// Stale reads are served by this server immediately, however old its data is.
	Stale
	// Consistent is the same as Default; clients of Consul request it by name.
	Consistent
)

// String returns the value of the X-Consul-Effective-Consistency header.
func (m Mode) String() string {
	switch m {
	case Stale:
		return "stale"
	case Consistent:
		return "consistent"
	default:
		return "leader"
	}
}

// Options are the read parameters common to all resources. The zero value is a non-blocking read in the default mode.
type Options struct {
	Datacenter string // "" is the local datacenter
	Token      string // the caller's secret ID; "" is anonymous
	Mode       Mode
	// MaxStale is the maximum time since the responding server's last contact with the leader, for Stale reads; zero
	// means no limit. If it is exceeded, the read becomes a default read.
	MaxStale time.Duration
	// MinIndex makes the read block until its index is above it; zero does
	// not block.
	MinIndex uint64
	// MaxWait limits the duration of a blocking read; zero uses the engine's default. The engine
	// applies its own limit and jitter.
	MaxWait time.Duration
	// Cached allows a response from the agent's cache.
	Cached bool
	// MustRevalidate and MaxAge are from Cache-Control and restrict cached responses; a MaxAge of
	// zero means no limit.
	MustRevalidate bool
	MaxAge         time.Duration
	// StaleIfError is the maximum age of a cached response that may be used if a fresh one is
	// required but cannot be obtained.
	StaleIfError time.Duration
}

// Meta describes the freshness of a response. It is sent in the X-Consul-* headers.
type Meta struct {
	// Index is the value that a client passes as MinIndex to wait for a change. It is never zero in
	// a response.
	Index uint64
	// Restored is the index of the last snapshot restore, or 0.
	Restored uint64
	// KnownLeader reports whether the responding server knew a leader.
	KnownLeader bool
	// LastContact is the time since the responding server's last contact with the leader; zero on the leader itself.
	LastContact time.Duration
	// Mode is the mode that was used.
	Mode Mode
}
