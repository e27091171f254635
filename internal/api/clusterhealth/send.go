package clusterhealth

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"

	consulapi "github.com/hashicorp/consul/api"

	"github.com/ctl-sh/ctl/internal/api"
)

// SendFunc sends a request to the agent's HTTP API, decodes the response into out and returns its header. path is
// percent-encoded and may have a query. The method is GET if body is nil, and otherwise POST with body as JSON. It
// fails with an api.StatusError if the status is not 200.
type SendFunc func(ctx context.Context, path string, body, out any) (http.Header, error)

// GetFunc is a SendFunc for GET requests whose response header is not needed.
type GetFunc func(ctx context.Context, path string, out any) error

// Get sends a GET request.
func (send SendFunc) Get(ctx context.Context, path string, out any) error {
	_, err := send(ctx, path, nil, out)
	return err
}

// DoFunc sends a request and returns the response, whatever its status, like client.Transport.Do.
type DoFunc func(ctx context.Context, method, path string, query url.Values, body []byte) (int, http.Header, []byte, error)

// NewSendFunc returns a SendFunc that uses do.
func NewSendFunc(do DoFunc) SendFunc {
	return func(ctx context.Context, path string, body, out any) (http.Header, error) {
		path, rawQuery, _ := strings.Cut(path, "?")
		query, err := url.ParseQuery(rawQuery)
		if err != nil {
			return nil, err
		}
		method, encoded := http.MethodGet, []byte(nil)
		if body != nil {
			method = http.MethodPost
			if encoded, err = json.Marshal(body); err != nil {
				return nil, err
			}
		}
		status, header, response, err := do(ctx, method, path, query, encoded)
		if err != nil {
			return nil, err
		}
		if status != http.StatusOK {
			return nil, consulapi.StatusError{Code: status, Body: strings.TrimSpace(string(response))}
		}
		return header, json.Unmarshal(response, out)
	}
}

// IsACLFiltered reports whether a response header shows that ACLs have hidden results.
func IsACLFiltered(h http.Header) bool {
	return h.Get(api.IncompleteHeader) != "" || h.Get(api.FilteredHeader) == "true"
}

// hasStatus reports whether err is a response with one of the status codes.
func hasStatus(err error, codes ...int) bool {
	response, ok := errors.AsType[consulapi.StatusError](err)
	return ok && slices.Contains(codes, response.Code)
}

// DescribeError returns the reason why a request failed. For a denied request it is a phrase such as "the token lacks
// operator:read".
func DescribeError(err error) string {
	if response, ok := errors.AsType[consulapi.StatusError](err); ok && response.Code == http.StatusForbidden {
		if _, rest, found := strings.Cut(response.Body, "lacks permission '"); found { // the wording is part of Consul's API
			permission, _, _ := strings.Cut(rest, "'")
			return "the token lacks " + permission
		}
	}
	return err.Error()
}
