package api

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/util/failure"
	"github.com/ctl-sh/ctl/internal/util/lazyregexp"
)

// Endpoint is an address of an agent.
type Endpoint struct {
	// Name is the address for display, as configured.
	Name string
	// URL is the address without a path, such as http://127.0.0.1:8500.
	URL string
	// HTTP sends the requests and adds the token. It must not have a timeout. Nil means a default
	// client.
	HTTP *http.Client
}

// Client sends requests to one address.
type Client struct {
	Endpoint    Endpoint
	dc          string
	tokenSource string
	Now         func() time.Time
}

// NewClient returns a client for an endpoint.
func NewClient(endpoint Endpoint, dc, tokenSource string, now func() time.Time) *Client {
	if endpoint.HTTP == nil {
		endpoint.HTTP = http.DefaultClient
	}
	return &Client{Endpoint: endpoint, dc: dc, tokenSource: tokenSource, Now: now}
}

// Datacenter returns the datacenter that requests are sent to; "" means the agent's datacenter.
func (c *Client) Datacenter() string { return c.dc }

// ResponseMeta holds a response's headers and timings.
type ResponseMeta struct {
	Index    uint64
	Latency  time.Duration // time until the headers arrived
	ReadTime time.Duration // time spent reading the body
	Date     time.Time
}

// StreamPath is the path of the change stream; see docs/reference/stream.md.
const StreamPath = "/v1/ctl/stream"

// Request sends a request and returns its response, whose body the caller must close. If the status
// is not 2xx or there is no response, the error is a *Problem; the headers are returned in any
// case.
func (c *Client) Request(ctx context.Context, method, path string, query url.Values, body []byte) (*http.Response, error) {
	return c.typedClient().Open(ctx, method, path, query, body)
}

// HealthClient returns a client for package clusterhealth.
func (c *Client) HealthClient() *client.Client {
	return client.NewHTTP(c.send, client.ErrorFormat{Status: client.ConsulStatusError}).WithTimeout(RequestTimeout)
}

// send is a client.SendFunc whose error is a *Problem.
func (c *Client) send(ctx context.Context, method, path string, query url.Values, body []byte) (*http.Response, error) {
	var sent atomic.Bool
	if method != http.MethodGet {
		ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{WroteHeaders: func() { sent.Store(true) }})
	}
	endpoint := client.Endpoint{URL: c.Endpoint.URL, HTTP: c.Endpoint.HTTP}
	if ip := net.ParseIP(hostOrLoopback(c.Endpoint.URL)); ip != nil && ip.IsLoopback() {
		endpoint.Header = http.Header{"Accept-Encoding": {"identity"}} // compression costs more than it saves
	}
	o := client.Options{Datacenter: c.dc, Query: query}
	resp, err := endpoint.Send(ctx, method, path, o.Values(), body)
	if urlErr, ok := errors.AsType[*url.Error](err); ok && urlErr.Op == "parse" {
		return nil, &source.Problem{Kind: source.Rejected, Text: err.Error(), At: c.Now()}
	}
	if err != nil {
		return nil, c.problemFromTransportError(err, sent.Load())
	}
	return resp, nil
}

func (c *Client) problemFromTransportError(err error, requestSent bool) *source.Problem {
	p := &source.Problem{Kind: source.Unreachable, At: c.Now(), Hint: "check that the agent is running, or run `ctl doctor`"}
	if ue, ok := errors.AsType[*url.Error](err); ok {
		err = ue.Err // without the method and URL, which are known
	}
	p.Text = fmt.Sprintf("the agent at %s is unreachable: %v", c.Endpoint.Name, err)
	if requestSent {
		p.Kind = source.Unknown
		p.Text = "the request was sent, but no response was received: " + err.Error()
		p.Hint = "check whether the change was applied before you retry"
	}
	return p
}

var missingPermissionPattern = lazyregexp.New(`lacks permission '([^']+)'(?: on ("[^"]*"|\S+))?`)

func (c *Client) problemFromResponse(status int, header http.Header, text string) error {
	p := &source.Problem{Kind: source.Rejected, Text: text, HTTP: status, At: c.Now()}
	if text == "" {
		p.Text = fmt.Sprintf("%d %s", status, http.StatusText(status))
	}
	switch kind := failure.KindOfResponse(status, header.Get, text); kind {
	case failure.OutcomeUnknown:
		p.Kind, p.Hint = source.Unknown, "check whether the change was applied before you retry"
	case failure.PermissionDenied:
		p = c.DeniedError(p.Text)
		p.HTTP = status
	case failure.NotFound:
		p.Kind = source.Missing
	case failure.NoServer:
		p.Kind, p.Hint = source.NoLeader, "run `ctl members` to see which servers the agent knows about"
	case failure.NoLeader:
		p.Kind, p.Hint = source.NoLeader, "run `ctl operator raft list-peers -stale` to list the servers"
	default:
		if kind == failure.RateLimited || status >= 500 {
			p.Kind = source.Other
		}
	}
	return p
}

// DeniedError returns the Problem for a permission-denied response.
func (c *Client) DeniedError(text string) *source.Problem {
	p := &source.Problem{Kind: source.Denied, Text: text, Token: c.tokenSource, At: c.Now()}
	if m := missingPermissionPattern().FindStringSubmatch(text); m != nil {
		p.Rule = m[1]
		if m[2] != "" {
			p.Rule += " on " + m[2]
		}
	}
	return p
}

// RequestTimeout is the timeout for non-blocking requests.
const RequestTimeout = 15 * time.Second

// Get sends a non-blocking GET request and decodes the JSON response.
func (c *Client) Get(ctx context.Context, path string, query url.Values, into any) (ResponseMeta, error) {
	ctx, cancel := context.WithTimeout(ctx, RequestTimeout)
	defer cancel()
	return c.GetBlocking(ctx, path, query, into)
}

// GetBlocking is like Get without a timeout, so a blocking query can wait until ctx is done.
func (c *Client) GetBlocking(ctx context.Context, path string, query url.Values, into any) (ResponseMeta, error) {
	start := c.Now()
	resp, err := c.Request(ctx, http.MethodGet, path, query, nil)
	if err != nil {
		return ResponseMeta{Index: responseIndex(resp)}, err
	}
	defer resp.Body.Close()
	responded := c.Now()
	m := ResponseMeta{Latency: responded.Sub(start), Index: responseIndex(resp)}
	m.Date, _ = http.ParseTime(resp.Header.Get("Date"))
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return m, c.problemFromTransportError(err, false)
	}
	if err := json.Unmarshal(body, into); err != nil {
		return m, &source.Problem{Kind: source.Other, Text: fmt.Sprintf("GET %s: unexpected response: %v", path, err), At: c.Now()}
	}
	m.ReadTime = c.Now().Sub(responded)
	return m, nil
}

// responseIndex returns a response's X-Consul-Index, or zero.
func responseIndex(resp *http.Response) uint64 {
	if resp == nil {
		return 0
	}
	n, _ := strconv.ParseUint(resp.Header.Get(api.IndexHeader), 10, 64) // 0 means none
	return n
}

// maxWriteResponse limits how much of the response to a write is read.
const maxWriteResponse = 64 << 10

// requestText sends a non-GET request and returns the response body as trimmed text.
func (c *Client) requestText(ctx context.Context, method, path string, query url.Values, body []byte) (string, error) {
	resp, err := c.Request(ctx, method, path, query, body)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxWriteResponse))
	if err != nil {
		return "", c.problemFromTransportError(err, true)
	}
	return strings.TrimSpace(string(text)), nil
}
