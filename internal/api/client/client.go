// Package client is the client for an agent's HTTP API. Agent components use it in process, commands and the dashboard
// over HTTP; see [NewHTTP]. Commands use Consul's official Go client where that has a method.
//
// Routes under /v1/ctl/ have typed methods, such as [Client.ServiceSummaries]; [Client.Get] and [Client.Do] reach all
// others. By default, an error keeps the failure kind that the server set, even if other agents forwarded it, so
// callers never match on its text. [Watch] repeats a blocking query.
package client

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
)

// Transport sends a request to the HTTP API and returns the response, whatever its status. It fails only if there is no
// response. path is percent-encoded; the token is passed in query. Do may be called concurrently.
type Transport interface {
	Do(ctx context.Context, method, path string, query url.Values, body []byte) (status int, header http.Header, respBody []byte, err error)
}

// Client sends requests to the HTTP API. It is safe for concurrent use.
type Client struct {
	transport Transport
	errors    ErrorFormat
	token     string
	timeout   time.Duration
}

// New returns a client that sends its requests through t. It reports a non-2xx response as a [StatusError].
func New(t Transport) *Client { return &Client{transport: t, errors: agentErrors} }

// WithErrors returns a copy of c that reports errors in the format f.
func (c Client) WithErrors(f ErrorFormat) *Client {
	c.errors = f
	return &c
}

// WithToken returns a copy of c that sends token unless Options has one.
func (c Client) WithToken(token string) *Client {
	c.token = token
	return &c
}

// WithTimeout returns a copy of c that limits each request to d.
func (c Client) WithTimeout(d time.Duration) *Client {
	c.timeout = d
	return &c
}

// Options holds the parameters common to many routes. The zero value requests the latest state from the local
// datacenter with the agent's token.
type Options struct {
	Token      string
	Datacenter string
	// Stale allows a response from any server, even one that lags behind the leader.
	Stale bool
	// Index makes a read block until the response's index is higher; Hash, on routes with a content hash, until the
	// hash differs. Wait limits how long. If Index is 0 and Hash is empty, the read does not block.
	Index uint64
	Hash  string
	Wait  time.Duration
	// Query holds route-specific parameters. It is not modified.
	Query url.Values
}

// Values returns the options as query parameters.
func (o *Options) Values() url.Values {
	q := make(url.Values, len(o.Query)+5)
	maps.Copy(q, o.Query)
	if o.Token != "" {
		q.Set("token", o.Token)
	}
	if o.Datacenter != "" {
		q.Set("dc", o.Datacenter)
	}
	if o.Stale {
		q.Set("stale", "")
	}
	if o.Index > 0 {
		q.Set("index", strconv.FormatUint(o.Index, 10))
	}
	if o.Hash != "" {
		q.Set("hash", o.Hash)
	}
	if o.Wait > 0 && (o.Index > 0 || o.Hash != "") {
		q.Set("wait", o.Wait.String())
	}
	return q
}

// Response is an API response with the metadata parsed from its headers.
type Response struct {
	// Body is the unmodified body. The caller may change it.
	Body []byte
	// Index and Hash are the values to pass in Options to wait for the next change; 0 and "" if the response has none.
	Index uint64
	Hash  string
	// KnownLeader reports whether the responding server knows a leader, and LastContact the time since it last
	// heard from it.
	KnownLeader bool
	LastContact time.Duration
	// Header contains all headers.
	Header http.Header
}

// IsFiltered reports whether ACLs have hidden results.
func (r Response) IsFiltered() bool {
	return r.Header.Get(api.IncompleteHeader) != "" || r.Header.Get(api.FilteredHeader) == "true"
}

// Get requests path, which is percent-encoded, and decodes the JSON response into out. If out is nil, nothing is
// decoded and the caller uses Body. The Response is also returned along with a StatusError.
func (c *Client) Get(ctx context.Context, path string, o Options, out any) (Response, error) {
	return c.Do(ctx, http.MethodGet, path, o, nil, out)
}

// Put is Do with the PUT method.
func (c *Client) Put(ctx context.Context, path string, o Options, body, out any) (Response, error) {
	return c.Do(ctx, http.MethodPut, path, o, body, out)
}

// Post is Do with the POST method.
func (c *Client) Post(ctx context.Context, path string, o Options, body, out any) (Response, error) {
	return c.Do(ctx, http.MethodPost, path, o, body, out)
}

// Do sends a request with body as JSON. A []byte or json.RawMessage is sent unmodified, and nil is no body. See Get
// for the response.
func (c *Client) Do(ctx context.Context, method, path string, o Options, body, out any) (Response, error) {
	encoded, err := encodeBody(body)
	if err != nil {
		return Response{}, fmt.Errorf("encode request body for %s: %w", path, err)
	}
	if c.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.timeout)
		defer cancel()
	}
	o.Token = cmp.Or(o.Token, c.token)
	query, clusters := o.Values(), clusterIDsFromContext(ctx)
	if id := clusters.get(o.Datacenter); id != "" && o.Index > 0 {
		query.Set(api.ClusterParam, id)
	}
	status, header, respBody, err := c.transport.Do(ctx, method, path, query, encoded)
	if err != nil {
		return Response{}, err
	}
	resp := Response{Body: respBody, Header: header, Hash: header.Get(api.ContentHashHeader), KnownLeader: header.Get(api.KnownLeaderHeader) == "true"}
	resp.Index, _ = strconv.ParseUint(header.Get(api.IndexHeader), 10, 64)
	contact, _ := strconv.ParseInt(header.Get(api.LastContactHeader), 10, 64)
	resp.LastContact = time.Duration(contact) * time.Millisecond
	if resp.Index > 0 {
		clusters.set(o.Datacenter, header.Get(api.ClusterHeader))
	}
	if !isSuccess(status) {
		return resp, c.errors.Status(status, header, strings.TrimSpace(string(respBody)))
	}
	if out != nil {
		if err = json.Unmarshal(respBody, out); err != nil && c.errors.Decode != nil {
			err = c.errors.Decode(method, path, err)
		}
	}
	return resp, err
}

func encodeBody(body any) ([]byte, error) {
	switch body := body.(type) {
	case nil:
		return nil, nil
	case []byte:
		return body, nil
	case json.RawMessage:
		return body, nil
	}
	return json.Marshal(body)
}

func isSuccess(status int) bool { return status >= 200 && status <= 299 }
