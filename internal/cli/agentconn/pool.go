package agentconn

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// failoverDialTimeout is the connect timeout when another agent can be tried instead.
const failoverDialTimeout = 2 * time.Second

// agentPool is the list of agents that a command may use. Requests go to the agent that responded last and fail over to
// the next ones if it is unreachable. It is safe for concurrent use.
type agentPool struct {
	list []agentTransport // never empty, never modified

	mu           sync.Mutex
	currentIndex int // index of the agent used last
}

// agentTransport is the address and HTTP transport of one agent.
type agentTransport struct {
	address   string // as the operator wrote it
	base      *url.URL
	transport http.RoundTripper
}

// newConfiguredAgentPool returns a pool of the configured agents. It does not connect to them.
func (c *Conn) newConfiguredAgentPool() (*agentPool, error) {
	return c.newAgentPool(c.settings.agentAddresses())
}

// newAgentPool returns a pool of the agents at addresses. It does not connect to them.
func (c *Conn) newAgentPool(addresses []string) (*agentPool, error) {
	a := &agentPool{}
	transport, err := c.settings.newHTTPTransport()
	if err != nil {
		return nil, err
	}
	switch {
	case c.env.Dial != nil:
		transport.DialContext = c.env.Dial
	case len(addresses) > 1:
		transport.DialContext = (&net.Dialer{Timeout: failoverDialTimeout, KeepAlive: 30 * time.Second}).DialContext
	}
	for _, address := range addresses {
		scheme, rest, err := c.settings.resolveAddressScheme(address)
		if err != nil {
			return nil, err
		}
		agent := agentTransport{address: scheme + "://" + rest, transport: transport}
		target := agent.address
		if scheme == "unix" {
			socket := transport.Clone()
			socket.Proxy = nil
			socket.DialContext = func(ctx context.Context, _, _ string) (net.Conn, error) {
				return (&net.Dialer{}).DialContext(ctx, "unix", rest)
			}
			ssl, err := c.settings.getBool("http-ssl")
			if err != nil {
				return nil, err
			}
			agent.transport, target = socket, "http://localhost"
			if ssl {
				target = "https://localhost"
			}
		}
		if agent.base, err = url.Parse(target); err != nil {
			return nil, fmt.Errorf("address %q from %s: %w", address, c.settings.describeSource("http-addr"), err)
		}
		a.list = append(a.list, agent)
	}
	return a, nil
}

// baseURL returns the URL that requests are built for; sendWithFailover rewrites it for the agent it uses.
func (a *agentPool) baseURL() string { return a.list[0].base.String() }

// currentAddress returns the address of the agent used last.
func (a *agentPool) currentAddress() string { return a.list[a.current()].address }

// current returns the index of the agent used last.
func (a *agentPool) current() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.currentIndex
}

func (a *agentPool) setCurrent(index int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.currentIndex = index
}

// addresses returns the addresses of all agents.
func (a *agentPool) addresses() []string {
	list := make([]string, len(a.list))
	for i, agent := range a.list {
		list[i] = agent.address
	}
	return list
}

// sendWithFailover sends req to the agent used last and, while agents are unreachable, tries each of the others once. A
// request that may have arrived is retried only if it is a read.
func (a *agentPool) sendWithFailover(req *http.Request) (*http.Response, error) {
	first := a.current()
	var failures []error
	for i := range a.list {
		index := (first + i) % len(a.list)
		a.setCurrent(index)
		attempt, err := a.list[index].retargetRequest(req, a.list[0].base, i > 0)
		if err != nil {
			return nil, err
		}
		resp, err := a.list[index].roundTrip(attempt)
		if err == nil {
			return resp, nil
		}
		var unreach *unreachableError
		if !errors.As(err, &unreach) || req.Context().Err() != nil || (req.Body != nil && req.GetBody == nil) {
			return nil, err
		}
		failures = append(failures, err)
	}
	if len(failures) == 1 {
		return nil, failures[0]
	}
	texts := make([]string, len(failures))
	for i, err := range failures {
		texts[i] = a.list[(first+i)%len(a.list)].address + ": " + err.Error()
	}
	return nil, &unreachableError{fmt.Errorf("none of the %d addresses could be reached: %s", len(failures), strings.Join(texts, "; "))}
}

// retargetRequest returns a copy of req addressed to this agent. On a retry, it rewinds the body.
func (a *agentTransport) retargetRequest(req *http.Request, base *url.URL, isRetry bool) (*http.Request, error) {
	req = req.Clone(req.Context())
	req.URL.Scheme, req.URL.Host, req.Host = a.base.Scheme, a.base.Host, ""
	req.URL.Path = strings.TrimSuffix(a.base.Path, "/") + strings.TrimPrefix(req.URL.Path, strings.TrimSuffix(base.Path, "/"))
	if req.URL.RawPath != "" {
		req.URL.RawPath = strings.TrimSuffix(a.base.EscapedPath(), "/") + strings.TrimPrefix(req.URL.RawPath, strings.TrimSuffix(base.EscapedPath(), "/"))
	}
	if isRetry && req.GetBody != nil {
		body, err := req.GetBody()
		if err != nil {
			return nil, err
		}
		req.Body = body
	}
	return req, nil
}

func (a *agentTransport) roundTrip(req *http.Request) (*http.Response, error) {
	var sent atomic.Bool
	trace := &httptrace.ClientTrace{WroteHeaders: func() { sent.Store(true) }}
	resp, err := a.transport.RoundTrip(req.WithContext(httptrace.WithClientTrace(req.Context(), trace)))
	if err == nil {
		return resp, nil
	}
	if sent.Load() && req.Method != http.MethodGet {
		return nil, outcomeUnknownError(fmt.Errorf("the request was sent, but no response was received: %w", err))
	}
	return nil, &unreachableError{err}
}
