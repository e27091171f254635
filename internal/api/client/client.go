// Package client is a client for the local agent's HTTP API. Agent components use it to query the cluster.
//
// Commands and the dashboard use Consul's official Go client instead; only `ctl kv mirror` runs an agent component. Two
// rules apply: an error keeps the failure kind that the server set, even if other agents forwarded it, so callers never
// match on its text; and agent components use [Watch] for all blocking queries.
package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Transport sends a request to the HTTP API and returns the response, whatever its status. It fails only if there is no
// response. path is percent-encoded; the token is passed in query. Do may be called concurrently.
type Transport interface {
	Do(ctx context.Context, method, path string, query url.Values, body []byte) (status int, header http.Header, respBody []byte, err error)
}

// Client sends requests to the HTTP API. It is safe for concurrent use.
type Client struct{ transport Transport }

// New returns a client that sends its requests through t.
func New(t Transport) *Client { return &Client{t} }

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

// StatusError is a non-2xx response. Errors from Get and Put that wrap one come from the API and carry the failure kind
// that the server set. Any other error means that the response was missing or invalid.
type StatusError struct {
	Status int
	Text   string
}

// Error implements error.
func (e *StatusError) Error() string { return fmt.Sprintf("%d: %s", e.Status, e.Text) }

// StripStatus reduces a StatusError in err to its text and kind, for relaying to a client that made the same request to
// this agent. It returns other errors unchanged.
func StripStatus(err error) error {
	if statusErr, ok := errors.AsType[*StatusError](err); ok {
		return failure.New(failure.KindOf(err), statusErr.Text)
	}
	return err
}

// Get requests path, which is percent-encoded, and decodes the JSON response into out. If out is nil, nothing is
// decoded and the caller uses Body. The Response is also returned along with a StatusError.
func (c *Client) Get(ctx context.Context, path string, o Options, out any) (Response, error) {
	return c.do(ctx, http.MethodGet, path, o, nil, out)
}

// Put sends body to path as JSON; a json.RawMessage is sent unmodified. See Get for the response.
func (c *Client) Put(ctx context.Context, path string, o Options, body, out any) (Response, error) {
	return c.doJSON(ctx, http.MethodPut, path, o, body, out)
}

// Post is like Put but uses the POST method.
func (c *Client) Post(ctx context.Context, path string, o Options, body, out any) (Response, error) {
	return c.doJSON(ctx, http.MethodPost, path, o, body, out)
}

func (c *Client) doJSON(ctx context.Context, method, path string, o Options, body, out any) (Response, error) {
	encoded, ok := body.(json.RawMessage)
	if !ok {
		var err error
		if encoded, err = json.Marshal(body); err != nil {
			return Response{}, fmt.Errorf("encode the body for %s: %w", path, err)
		}
	}
	return c.do(ctx, method, path, o, encoded, out)
}

func (c *Client) do(ctx context.Context, method, path string, o Options, body []byte, out any) (Response, error) {
	query, clusters := o.Values(), clusterIDsFromContext(ctx)
	if id := clusters.get(o.Datacenter); id != "" && o.Index > 0 {
		query.Set(api.ClusterParam, id)
	}
	status, header, respBody, err := c.transport.Do(ctx, method, path, query, body)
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
	if status < 200 || status > 299 {
		return resp, failure.Wrap(failure.KindOfResponse(status, header.Get, string(respBody)), &StatusError{status, strings.TrimSpace(string(respBody))})
	}
	if out != nil {
		if err := json.Unmarshal(respBody, out); err != nil {
			return resp, failure.Newf(failure.Internal, "decode the response of %s: %w", path, err)
		}
	}
	return resp, nil
}
