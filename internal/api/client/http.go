package client

import (
	"bytes"
	"context"
	"io"
	"maps"
	"net/http"
	"net/url"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
)

// SendFunc is a Transport over HTTP. It returns the response, whatever its status; the caller must close the body.
type SendFunc func(ctx context.Context, method, path string, query url.Values, body []byte) (*http.Response, error)

// Do implements Transport.
func (send SendFunc) Do(
	ctx context.Context, method, path string, query url.Values, body []byte,
) (int, http.Header, []byte, error) {
	resp, err := send(ctx, method, path, query, body)
	if err != nil {
		return 0, nil, nil, err
	}
	if !isSuccess(resp.StatusCode) {
		return resp.StatusCode, resp.Header, []byte(ReadErrorText(resp)), nil
	}
	defer resp.Body.Close()
	respBody, err := io.ReadAll(resp.Body)
	return resp.StatusCode, resp.Header, respBody, err
}

// maxErrorText limits how much of a failed response is read.
const maxErrorText = 64 << 10

// ReadErrorText returns the text of a failed response and closes its body.
func ReadErrorText(resp *http.Response) string {
	defer resp.Body.Close()
	text, _ := io.ReadAll(io.LimitReader(resp.Body, maxErrorText)) // if reading fails, the part received is shown
	return strings.TrimSpace(string(text))
}

// Endpoint is the HTTP API of one agent.
type Endpoint struct {
	// URL is the base URL, such as http://127.0.0.1:8500.
	URL  string
	HTTP *http.Client
	// Header is added to every request.
	Header http.Header
}

// Send is a SendFunc. It moves the token from the query to a header, because URLs appear in errors and logs.
func (e Endpoint) Send(
	ctx context.Context, method, path string, query url.Values, body []byte,
) (*http.Response, error) {
	token := query.Get("token")
	query = maps.Clone(query)
	query.Del("token")
	target := strings.TrimSuffix(e.URL, "/") + path
	if encoded := query.Encode(); encoded != "" {
		target += "?" + encoded
	}
	req, err := http.NewRequestWithContext(ctx, method, target, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	maps.Copy(req.Header, e.Header)
	if token != "" {
		req.Header.Set(api.TokenHeader, token)
	}
	return e.HTTP.Do(req)
}

// EscapePath percent-encodes a path whose slashes are separators, such as one that ends in a KV key.
func EscapePath(path string) string { return (&url.URL{Path: path}).EscapedPath() }

// HTTPClient is a Client over HTTP, which can also stream responses.
type HTTPClient struct {
	*Client
	send SendFunc
}

// NewHTTP returns a client that sends its requests with send and reports errors in the format f.
func NewHTTP(send SendFunc, f ErrorFormat) *HTTPClient {
	return &HTTPClient{New(send).WithErrors(f), send}
}

// Open sends a request whose response is endless or too large for memory. The caller must close the body unless there
// is an error. A non-2xx response is returned along with its error, for its headers.
func (c *HTTPClient) Open(
	ctx context.Context, method, path string, query url.Values, body []byte,
) (*http.Response, error) {
	resp, err := c.send(ctx, method, path, query, body)
	if err == nil && !isSuccess(resp.StatusCode) {
		err = c.errors.Status(resp.StatusCode, resp.Header, ReadErrorText(resp))
	}
	return resp, err
}
