package agentconn

import (
	"net/http"
	"slices"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/hashicorp/consul/api"
)

// Endpoint is one agent of a Target.
type Endpoint struct {
	// Address is the address as the operator wrote it, including the scheme.
	Address string
	// URL is the base URL for requests; for a unix socket it is http://localhost or
	// https://localhost.
	URL string
	// HTTP sends requests to this agent only, with the token and the HTTP basic auth password. If the context is
	// read-only, it rejects writes.
	HTTP *http.Client
}

// API returns a client for this agent. It reports a failed response as the official client does.
func (e Endpoint) API() *client.HTTPClient {
	return client.NewHTTP(client.Endpoint{URL: e.URL, HTTP: e.HTTP}.Send, consulErrors)
}

// Target is a cluster as selected by flags, environment and context, for components that need more than a few requests,
// such as the dashboard.
type Target struct {
	// Context is the name of the context in use; empty if there is none.
	Context string
	// AddressFrom and TokenFrom are the sources of address and token, for messages; TokenFrom is
	// empty without a token.
	AddressFrom, TokenFrom string
	// Endpoints are the agents in the order to try them. Never empty.
	Endpoints []Endpoint
	// Client is the official client. It fails over among the agents.
	Client *api.Client
	// Datacenter is the datacenter to query; empty means the agent's own. Stale allows any server to respond.
	Datacenter string
	Stale      bool
	// ReadOnly is the reason why writes are rejected; empty if they are allowed.
	ReadOnly string
	// Protected means that changes must be confirmed by typing the context's name.
	Protected bool
	// Color is the context's color; empty for none. See contextfile.Colors.
	Color string
	// Environ contains variables, as NAME=value, with which other processes connect to the same agents. It includes the
	// token.
	Environ []string

	conn *Conn
}

// WithToken returns a copy of the target with another token, which is kept only in memory and passed to other processes
// in their environment. from is its source, for messages. The result has no Client.
func (t *Target) WithToken(secret, from string) *Target {
	c, other := *t.conn, *t
	old := *c.http.Transport.(*roundTripper)
	old.token = secret
	c.http = &http.Client{Transport: &old}
	other.conn, other.Client, other.TokenFrom = &c, nil, from
	other.Endpoints = c.endpointPerAgent(c.agents)
	other.Environ = append(slices.Clone(t.Environ), ctlPrefix+"HTTP_TOKEN="+secret, consulPrefix+"HTTP_TOKEN="+secret)
	return &other
}

// NodeEndpoint is [Conn.NodeEndpoint] with the settings of the target.
func (t *Target) NodeEndpoint(via Endpoint, node Node) (Endpoint, error) {
	return t.conn.NodeEndpoint(via, node)
}

// ServerEndpoint is [Conn.ServerEndpoint] with the settings of the target.
func (t *Target) ServerEndpoint(address string) (Endpoint, error) {
	return t.conn.ServerEndpoint(address)
}

// Target resolves the settings of the command. It does not connect, but reads files and runs a
// token command. The error can be shown to the operator as it is.
func (c *Conn) Target() (*Target, error) {
	client, err := c.Client()
	if err != nil {
		return nil, err
	}
	t := &Target{
		AddressFrom: c.settings.describeSource("http-addr"),
		TokenFrom:   c.tokenSource,
		Client:      client,
		conn:        c,
		Datacenter:  c.options.Datacenter,
		Stale:       c.options.AllowStale,
	}
	if context := c.settings.activeContext(); context != nil {
		t.Context, t.Protected, t.Color = c.settings.context.name, context.Protected, context.Color
		if context.ReadOnly {
			t.ReadOnly = "the context " + t.Context + " is read-only"
		}
	}
	t.Endpoints = c.endpointPerAgent(c.agents)
	t.Environ = c.settings.childEnviron(c.http.Transport.(*roundTripper).token)
	return t, nil
}

// Endpoints returns the agents at addresses that the operator gave. They are reached with the settings of the
// command: its token, certificates and read-only mode. For addresses that the cluster reports, see
// [Conn.NodeEndpoint]. Client must have been called.
func (c *Conn) Endpoints(addresses []string) ([]Endpoint, error) {
	a, err := c.newAgentPool(addresses)
	if err != nil {
		return nil, err
	}
	return c.endpointPerAgent(a), nil
}

func (c *Conn) endpointPerAgent(a *agentPool) []Endpoint {
	var list []Endpoint
	token := c.http.Transport.(*roundTripper).token
	for _, agent := range a.list {
		list = append(list, Endpoint{
			Address: agent.address, URL: agent.base.String(),
			HTTP: &http.Client{Transport: &roundTripper{
				agents: &agentPool{list: []agentTransport{agent}}, token: token, auth: c.settings.basicAuth(), readOnlyErr: c.ReadOnlyError(), tracker: c.tracker,
			}},
		})
	}
	return list
}
