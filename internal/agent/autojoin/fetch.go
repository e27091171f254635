package autojoin

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
)

// maxResponseBytes limits the size of one page. A thousand EC2 instances take about 6 MB.
const maxResponseBytes = 64 << 20

// newHTTPClient returns a client without keep-alives. tlsConfig may be nil.
func newHTTPClient(tlsConfig *tls.Config) *http.Client {
	return &http.Client{Transport: &http.Transport{
		Proxy: http.ProxyFromEnvironment, TLSClientConfig: tlsConfig, DisableKeepAlives: true, ForceAttemptHTTP2: true,
	}}
}

// newMetadataClient returns a client for the instance metadata server. It bypasses HTTP proxies.
func newMetadataClient() *http.Client {
	return &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
}

// fetchBody sends a request and returns the response body. If the status is not 200, the error includes the message
// that errorMessage extracts from the body.
func fetchBody(c *http.Client, req *http.Request, errorMessage func(body []byte) string) ([]byte, error) {
	resp, err := c.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxResponseBytes+1))
	label := req.Method + " " + (&url.URL{Scheme: req.URL.Scheme, Host: req.URL.Host, Path: req.URL.Path}).String()
	switch {
	case err != nil:
		return nil, fmt.Errorf("%s: %w", label, err)
	case resp.StatusCode != http.StatusOK:
		if msg := errorMessage(body); msg != "" {
			return nil, fmt.Errorf("%s: status %s: %s", label, resp.Status, msg)
		}
		return nil, fmt.Errorf("%s: status %s", label, resp.Status)
	case len(body) > maxResponseBytes:
		return nil, fmt.Errorf("%s: response exceeds %d MiB", label, maxResponseBytes>>20)
	}
	return body, nil
}

// fetchJSON sends a request and decodes the JSON response into v.
func fetchJSON(c *http.Client, req *http.Request, v any) error {
	body, err := fetchBody(c, req, jsonErrorMessage)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(body, v); err != nil {
		return fmt.Errorf("%s %s: cannot read the response: %w", req.Method, req.URL.Host, err)
	}
	return nil
}

// getJSON sends a GET request with an access token, and decodes the response into v.
func getJSON(ctx context.Context, reqURL, bearerToken string, v any) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, reqURL, nil)
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+bearerToken)
	return fetchJSON(newHTTPClient(nil), req, v)
}

// jsonErrorMessage extracts the message from a Google, Azure or Kubernetes error response.
func jsonErrorMessage(body []byte) string {
	var resp struct {
		Error       json.RawMessage `json:"error"`
		Description string          `json:"error_description"`
		Message     string          `json:"message"`
	}
	if json.Unmarshal(body, &resp) != nil {
		return ""
	}
	var inner struct {
		Message string `json:"message"`
	}
	if json.Unmarshal(resp.Error, &inner) == nil && inner.Message != "" {
		return inner.Message
	}
	if resp.Description != "" {
		return resp.Description
	}
	return resp.Message
}

var errPaginationLoop = errors.New("pagination loop: a page of results links to itself")
