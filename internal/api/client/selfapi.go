// Package client is a client for the HTTP API of the agent itself. The components of an agent use it to query the
// cluster.
//
// Commands and the dashboard do not use it, but the official Go client of Consul; only `ctl kv mirror` runs a component of
// agents. Two rules: an error keeps the failure kind that the server set, even if other agents forwarded it, so that
// callers never search its text; and all blocking queries of an agent's components use [Watch].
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
// response. path is percent-encoded; the token is a parameter of query. Do may be called concurrently.
type Transport interface {
	Do(ctx context.Context, method, path string, query url.Values, body []byte) (status int, header http.Header, answer []byte, err error)
}

// Client sends requests to the HTTP API. It may be used concurrently.
type Client struct{ transport Transport }

// New returns a client that sends its requests through t.
func New(t Transport) *Client { return &Client{t} }

// Options are the parameters that many routes have in common. The zero value requests the newest state, with the agent's
// token, from its datacenter.
type Options struct {
	Token      string
	Datacenter string
	// Stale allows a response from any server, even one that lags behind the leader.
	Stale bool
	// Index makes a read block until the index of the response is higher; Hash, on routes with a content hash,
	// until the hash differs. Wait limits the time. With an Index of 0 and no Hash, the read does not block.
	Index uint64
	Hash  string
	Wait  time.Duration
	// Query contains the parameters that are specific to the route. It is not modified.
	Query url.Values
}

func (o *Options) values() url.Values {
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
	if o.Index > 0 || o.Hash != "" {
		q.Set("wait", o.Wait.String())
	}
	return q
}

// Answer is a response with the metadata from its headers.
type Answer struct {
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

// StatusError is a response with a status other than 2xx. Errors of Get and Put that wrap one come from the API and have
// the failure kind that the server set. All other errors mean that there is no response, or an invalid one.
type StatusError struct {
	Status int
	Text   string
}

// Error implements error.
func (e *StatusError) Error() string { return fmt.Sprintf("%d: %s", e.Status, e.Text) }

// TextOnly reduces a response in err to its text, for a program that requested the same from this agent. It returns other
// errors unchanged.
func TextOnly(err error) error {
	if answer, ok := errors.AsType[*StatusError](err); ok {
		return failure.New(failure.KindOf(err), answer.Text)
	}
	return err
}

// Get requests path, which is percent-encoded, and decodes the JSON response into the value that into points to. If into
// is nil, nothing is decoded: the caller uses the Body. The Answer is also returned with a StatusError.
func (c *Client) Get(ctx context.Context, path string, o Options, into any) (Answer, error) {
	return c.do(ctx, http.MethodGet, path, o, nil, into)
}

// Put sends body to path as JSON; a json.RawMessage is sent unmodified. See Get for the response.
func (c *Client) Put(ctx context.Context, path string, o Options, body, into any) (Answer, error) {
	return c.send(ctx, http.MethodPut, path, o, body, into)
}

// Post is Put with the method POST.
func (c *Client) Post(ctx context.Context, path string, o Options, body, into any) (Answer, error) {
	return c.send(ctx, http.MethodPost, path, o, body, into)
}

func (c *Client) send(ctx context.Context, method, path string, o Options, body, into any) (Answer, error) {
	encoded, ok := body.(json.RawMessage)
	if !ok {
		var err error
		if encoded, err = json.Marshal(body); err != nil {
			return Answer{}, fmt.Errorf("encode the body for %s: %w", path, err)
		}
	}
	return c.do(ctx, method, path, o, encoded, into)
}

func (c *Client) do(ctx context.Context, method, path string, o Options, body []byte, into any) (Answer, error) {
	query, clusters := o.values(), clustersOf(ctx)
	if id := clusters.get(o.Datacenter); id != "" && o.Index > 0 {
		query.Set(api.ClusterParam, id)
	}
	status, header, answer, err := c.transport.Do(ctx, method, path, query, body)
	if err != nil {
		return Answer{}, err
	}
	a := Answer{Body: answer, Header: header, Hash: header.Get("X-Consul-Contenthash"), KnownLeader: header.Get("X-Consul-Knownleader") == "true"}
	a.Index, _ = strconv.ParseUint(header.Get("X-Consul-Index"), 10, 64)
	contact, _ := strconv.ParseInt(header.Get("X-Consul-Lastcontact"), 10, 64)
	a.LastContact = time.Duration(contact) * time.Millisecond
	if a.Index > 0 {
		clusters.set(o.Datacenter, header.Get(api.ClusterHeader))
	}
	if status < 200 || status > 299 {
		return a, failure.Wrap(failure.KindOfAnswer(status, header.Get, string(answer)), &StatusError{status, strings.TrimSpace(string(answer))})
	}
	if into != nil {
		if err := json.Unmarshal(answer, into); err != nil {
			return a, failure.Newf(failure.Internal, "decode the response of %s: %w", path, err)
		}
	}
	return a, nil
}
