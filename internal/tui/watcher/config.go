package watcher

import (
	"time"

	"github.com/ctl-sh/ctl/internal/tui/api"
)

// Config contains the dependencies and settings of a Watcher. Only Endpoints is required.
type Config struct {
	// Endpoints are the addresses of one cluster, the preferred one first.
	Endpoints []api.Endpoint
	// Members returns the endpoint for the address of another member of the cluster, with the settings of
	// Endpoints. The members replace the configured agents while none of these responds. If there is a token,
	// they are only servers of the Raft configuration, and the endpoint must verify that. Nil disables this.
	Members func(address string) (api.Endpoint, error)
	// Node returns the endpoint for requests to the agent of a node itself, which do not have the token. via
	// is the agent in use. Nil disables such requests.
	Node func(via api.Endpoint, node, address string) (api.Endpoint, error)
	// Context is the name of the configured context, for display.
	Context string
	// Datacenter is the requested datacenter; "" is that of the agent.
	Datacenter string
	// TokenSource is the origin of the token, for display; "" if there is none.
	TokenSource string
	// NoStream disables the change stream.
	NoStream bool
	// ReadOnly is the reason why all actions are refused; "" allows them.
	ReadOnly string
	// Settle is the time after the first rows in which nothing else is read, so that they are displayed
	// as soon as possible.
	Settle time.Duration
	// Fault receives panics of the watcher's goroutines, with their stack. If it is nil, they end
	// the process.
	Fault func(value any, stack []byte)
	// Pause is the minimum time between two signals of Changed; zero means 16 ms.
	Pause time.Duration
	// Now is the clock; nil means time.Now.
	Now func() time.Time
}
