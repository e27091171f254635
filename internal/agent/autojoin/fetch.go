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

// maxAnswerBytes limits the size of one page. A thousand machines of AWS take about 6 MB.
const maxAnswerBytes = 64 << 20

// client returns a client that closes its connections after each request. settings may be nil.
func client(settings *tls.Config) *http.Client {
	return &http.Client{Transport: &http.Transport{
		Proxy: http.ProxyFromEnvironment, TLSClientConfig: settings, DisableKeepAlives: true, ForceAttemptHTTP2: true,
	}}
}

// machine returns a client for the metadata server of this machine, which is not behind a proxy.
func machine() *http.Client {
	return &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
}

// fetch sends a request and returns the body of the response. If the status is not 200, the error
// ends with the reason that the function reason finds in the body.
func fetch(c *http.Client, req *http.Request, reason func(body []byte) string) ([]byte, error) {
	resp, err := c.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswerBytes+1))
	at := req.Method + " " + (&url.URL{Scheme: req.URL.Scheme, Host: req.URL.Host, Path: req.URL.Path}).String()
	switch {
	case err != nil:
		return nil, fmt.Errorf("%s: %w", at, err)
	case resp.StatusCode != http.StatusOK:
		if why := reason(body); why != "" {
			return nil, fmt.Errorf("%s: status %s: %s", at, resp.Status, why)
		}
		return nil, fmt.Errorf("%s: status %s", at, resp.Status)
	case len(body) > maxAnswerBytes:
		return nil, fmt.Errorf("%s: the response has more than %d MiB", at, maxAnswerBytes>>20)
	}
	return body, nil
}

// fetchJSON sends a request and decodes the JSON response into v.
func fetchJSON(c *http.Client, req *http.Request, v any) error {
	body, err := fetch(c, req, jsonReason)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(body, v); err != nil {
		return fmt.Errorf("%s %s: cannot read the response: %w", req.Method, req.URL.Host, err)
	}
	return nil
}

// getJSON sends a GET request with an access token, and decodes the response into v.
func getJSON(ctx context.Context, address, token string, v any) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+token)
	return fetchJSON(client(nil), req, v)
}

// jsonReason returns the reason in an error of Google, Azure or Kubernetes.
func jsonReason(body []byte) string {
	var answer struct {
		Error       json.RawMessage `json:"error"`
		Description string          `json:"error_description"`
		Message     string          `json:"message"`
	}
	if json.Unmarshal(body, &answer) != nil {
		return ""
	}
	var inner struct {
		Message string `json:"message"`
	}
	if json.Unmarshal(answer.Error, &inner) == nil && inner.Message != "" {
		return inner.Message
	}
	if answer.Description != "" {
		return answer.Description
	}
	return answer.Message
}

var errEndless = errors.New("the response is endless: a page refers to itself")
