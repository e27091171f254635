package workload

import (
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
)

// requestTimeout bounds every request that is not a blocking query.
const requestTimeout = 5 * time.Second

// Cluster sends requests to servers, which are numbered from 0. Safe for concurrent use.
type Cluster interface {
	// Len returns the number of servers.
	Len() int
	// StartCount returns how often server i's process has been started.
	StartCount(i int) int
	// Request sends one HTTP request to server i and reads the whole response. A request that was never sent fails with
	// a *net.OpError whose Op is "dial".
	Request(ctx context.Context, i int, method, path, body string) (Response, error)
}

// Response is a fully read HTTP response.
type Response struct {
	Status int
	Header http.Header
	Body   []byte
}

// SendRequest sends one HTTP request to addr (host:port) and reads the whole response.
func SendRequest(ctx context.Context, client *http.Client, addr, method, path, body string) (Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, "http://"+addr+path, strings.NewReader(body))
	if err != nil {
		return Response{}, err
	}
	resp, err := client.Do(req)
	if err != nil {
		return Response{}, err
	}
	defer resp.Body.Close()
	data, err := io.ReadAll(resp.Body)
	if err != nil {
		return Response{}, err
	}
	return Response{Status: resp.StatusCode, Header: resp.Header, Body: data}, nil
}

// Client runs operations against one server and returns them as Ops. Only one goroutine may use it, because its
// operations must be sequential.
type Client struct {
	Cluster Cluster
	ID      int                  // distinguishes clients in a history
	Server  int                  // the server that receives the requests
	Clock   func() time.Duration // time since the run began
}

func (c *Client) newOp(kind Kind, mode Mode, key string) Op {
	return Op{
		Kind: kind, Mode: mode, Key: key, Client: c.ID, Server: c.Server,
		Run: c.Cluster.StartCount(c.Server), Call: c.Clock(),
	}
}

func (m Mode) queryParam() string {
	if m == Default {
		return ""
	}
	return string(m)
}

// Get reads a key. ok is false if the read failed, or if the server was restarted meanwhile.
func (c *Client) Get(ctx context.Context, key string, mode Mode) (op Op, ok bool) {
	op = c.newOp(Get, mode, key)
	listed, index, err := c.Read(ctx, key, mode.queryParam())
	op.Return = c.Clock()
	if err != nil {
		return op, false
	}
	op.Got, op.Index = listed[key], index
	return op, op.Run == c.Cluster.StartCount(c.Server)
}

// List reads all keys below prefix. ok is as in Get.
func (c *Client) List(ctx context.Context, prefix string, mode Mode) (op Op, ok bool) {
	op = c.newOp(List, mode, prefix)
	listed, index, err := c.Read(ctx, prefix, strings.Trim("recurse&"+mode.queryParam(), "&"))
	op.Return = c.Clock()
	op.Listed, op.Index = listed, index
	return op, err == nil && op.Run == c.Cluster.StartCount(c.Server)
}

// Read reads a key, or all keys below it if query contains "recurse", and returns the entries and X-Consul-Index. query
// is the URL query string.
func (c *Client) Read(ctx context.Context, key, query string) (map[string]Entry, uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	a, err := c.Cluster.Request(ctx, c.Server, http.MethodGet, kvPath(key, query), "")
	if err != nil {
		return nil, 0, err
	}
	return decodeEntries(a)
}

func kvPath(key, query string) string {
	p := "/v1/kv/" + (&url.URL{Path: key}).EscapedPath()
	if query != "" {
		p += "?" + query
	}
	return p
}

// decodeEntries decodes the response to a KV read. Status 404 is an empty map, and every other status except 200 is an
// error.
func decodeEntries(a Response) (map[string]Entry, uint64, error) {
	if a.Status != http.StatusOK && a.Status != http.StatusNotFound {
		return nil, 0, fmt.Errorf("status %d: %s", a.Status, a.Body)
	}
	index, err := strconv.ParseUint(a.Header.Get("X-Consul-Index"), 10, 64)
	if err != nil {
		return nil, 0, fmt.Errorf("X-Consul-Index: %w", err)
	}
	out := map[string]Entry{}
	if a.Status == http.StatusNotFound {
		return out, index, nil
	}
	var rows []struct {
		Key         string
		Value       string
		ModifyIndex uint64
	}
	if err := json.Unmarshal(a.Body, &rows); err != nil {
		return nil, 0, fmt.Errorf("decode entries: %w", err)
	}
	for _, row := range rows {
		value, err := base64.StdEncoding.DecodeString(row.Value)
		if err != nil {
			return nil, 0, fmt.Errorf("decode value of %s: %w", row.Key, err)
		}
		out[row.Key] = Entry{Value: string(value), Modify: row.ModifyIndex}
	}
	return out, index, nil
}

// Put writes a key.
func (c *Client) Put(ctx context.Context, key, value string) Op {
	op := c.newOp(Put, "", key)
	op.Value = value
	return c.sendWrite(ctx, op, http.MethodPut, kvPath(key, ""), value)
}

// CAS writes a key if its entry is still prev.
func (c *Client) CAS(ctx context.Context, key, value string, prev Entry) Op {
	op := c.newOp(CAS, "", key)
	op.Value, op.Expect = value, prev.Value
	return c.sendWrite(ctx, op, http.MethodPut, kvPath(key, "cas="+strconv.FormatUint(prev.Modify, 10)), value)
}

// Delete deletes a key.
func (c *Client) Delete(ctx context.Context, key string) Op {
	op := c.newOp(Delete, "", key)
	return c.sendWrite(ctx, op, http.MethodDelete, kvPath(key, ""), "")
}

func (c *Client) sendWrite(ctx context.Context, op Op, method, path, body string) Op {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	a, err := c.Cluster.Request(ctx, c.Server, method, path, body)
	op.Return = c.Clock()
	op.Outcome, op.Swapped = classifyWrite(a, err)
	return op
}

// classifyWrite returns a write's outcome according to the HTTP API's documented contract, and whether the response was
// true.
func classifyWrite(a Response, err error) (Outcome, bool) {
	if err != nil {
		var op *net.OpError
		if errors.As(err, &op) && op.Op == "dial" {
			return Rejected, false // the request was never sent
		}
		return Unknown, false
	}
	text := strings.TrimSpace(string(a.Body))
	switch {
	case a.Status == http.StatusOK:
		return Done, text == "true"
	case a.Header.Get("X-Ctl-Outcome") != "":
		return Unknown, false
	case a.Status == http.StatusServiceUnavailable, a.Status == http.StatusTooManyRequests, a.Status == http.StatusInsufficientStorage:
		return Rejected, false
	case a.Status == http.StatusInternalServerError &&
		(strings.Contains(text, "No cluster leader") || strings.Contains(text, "No known Consul servers")):
		return Rejected, false
	default:
		return Unknown, false
	}
}
