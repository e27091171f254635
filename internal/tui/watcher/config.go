package watcher

import (
	"time"

	"github.com/ctl-sh/ctl/internal/tui/api"
)

// Config contains the dependencies and settings of a Watcher. Only Endpoints is required.
type Config struct {
	// Endpoints are the addresses of one cluster, the preferred one first.
	Endpoints []api.Endpoint
	// MemberEndpoint returns the endpoint for another cluster member's address, with the settings of Endpoints. Members
	// are used as a fallback while no configured agent responds. If there is a token, only servers in the Raft
	// configuration are used, and the endpoint must verify that. Nil disables the fallback.
	MemberEndpoint func(address string) (api.Endpoint, error)
	// NodeEndpoint returns the endpoint for direct requests to a node's agent, which are sent without the token. via is
	// the agent in use. Nil disables such requests.
	NodeEndpoint func(via api.Endpoint, node, address string) (api.Endpoint, error)
	// Context is the name of the configured context, for display.
	Context string
	// Datacenter is the requested datacenter; "" means the agent's.
	Datacenter string
	// TokenSource says where the token came from, for display; "" if there is none.
	TokenSource string
	// NoStream disables the change stream.
	NoStream bool
	// ReadOnly is the reason why all actions are rejected; "" allows them.
	ReadOnly string
	// StartupDelay is how long nothing else is read after the first rows, so that they are displayed as soon as
	// possible.
	StartupDelay time.Duration
	// OnPanic receives panics from the watcher's goroutines, with their stack. If it is nil, they crash the process.
	OnPanic func(value any, stack []byte)
	// MinSignalInterval is the minimum time between two signals of Changed; zero means 16 ms.
	MinSignalInterval time.Duration
	// Now is the clock; nil means time.Now.
	Now func() time.Time
}
