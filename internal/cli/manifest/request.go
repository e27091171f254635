package manifest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/hashicorp/consul/api"
	"golang.org/x/sync/errgroup"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// sendJSON sends a request with body, as is if it is a []byte and otherwise as JSON, and decodes the response into out
// unless it is nil. A failed response is an api.StatusError.
func sendJSON(ctx context.Context, a Agent, method, path string, query url.Values, body, out any) error {
	resp, err := NewClient(a).Do(ctx, method, path, client.Options{Query: query}, body, nil)
	if err != nil || out == nil {
		return err
	}
	d := json.NewDecoder(bytes.NewReader(resp.Body))
	d.UseNumber() // preserve large numbers in untyped fields
	if err := d.Decode(out); err != nil {
		return fmt.Errorf("decode the response to %s %s: %w", method, path, err)
	}
	return nil
}

// NewClient returns a client for a. Like a, it takes paths that are not percent-encoded.
func NewClient(a Agent) *client.HTTPClient {
	return client.NewHTTP(a.Do, client.ErrorFormat{
		Status: client.ConsulStatusError,
		Decode: func(method, path string, err error) error {
			return fmt.Errorf("decode the response to %s %s: %w", method, path, err)
		},
	})
}

// getJSONIfExists reads an object. found is false if the agent responds that it does not exist.
func getJSONIfExists(ctx context.Context, a Agent, path string, out any) (found bool, err error) {
	err = sendJSON(ctx, a, http.MethodGet, path, nil, nil, out)
	if isNotFound(err) {
		return false, nil
	}
	return err == nil, err
}

// isNotFound reports whether an agent responded that an object does not exist.
func isNotFound(err error) bool { return client.StatusCode(err) == http.StatusNotFound }

// isACLDisabled reports whether an agent rejected a request because ACLs are disabled.
func isACLDisabled(err error) bool {
	statusErr, ok := errors.AsType[api.StatusError](err)
	return ok && statusErr.Code == http.StatusUnauthorized && strings.Contains(statusErr.Body, failure.TextACLDisabled)
}

// conflictError returns the error for an object that has changed since it was read.
func conflictError(d Document) error {
	return failure.Newf(failure.Conflict, "%s was modified concurrently by another client and was not overwritten", d.Title())
}

// convertCASError converts a check-and-set rejection to conflictError and returns other errors unchanged.
func convertCASError(err error, d Document) error {
	if client.StatusCode(err) == http.StatusConflict {
		return conflictError(d)
	}
	return err
}

// casQueryParams returns the parameters of a write that requires the ModifyIndex of have; nil requires that there is no
// object.
func casQueryParams(have *Document) url.Values {
	index := uint64(0)
	if have != nil {
		index = have.Index
	}
	return url.Values{"cas": {strconv.FormatUint(index, 10)}}
}

// maxConcurrency is the maximum number of concurrent requests.
const maxConcurrency = 16

// mapConcurrently calls read concurrently for each element and returns the non-nil results in order, or the first
// error.
func mapConcurrently[E, T any](ctx context.Context, list []E, read func(context.Context, E) (*T, error)) ([]T, error) {
	found := make([]*T, len(list))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(maxConcurrency)
	for i, e := range list {
		group.Go(func() (err error) {
			found[i], err = read(ctx, e)
			return err
		})
	}
	if err := group.Wait(); err != nil {
		return nil, err
	}
	var all []T
	for _, f := range found {
		if f != nil {
			all = append(all, *f)
		}
	}
	return all, nil
}

// sendCASRequest sends a write to which the agent responds true, or false if the object's index differs from the one in
// query.
func sendCASRequest(ctx context.Context, a Agent, method, path string, query url.Values, body any, d Document) error {
	var done bool
	if err := sendJSON(ctx, a, method, path, query, body, &done); err != nil {
		return err
	}
	if !done {
		return conflictError(d)
	}
	return nil
}

// decodeStrict decodes a spec and rejects unknown fields. Numbers in untyped fields keep their precision.
func decodeStrict(spec json.RawMessage, into any) error {
	d := json.NewDecoder(bytes.NewReader(spec))
	d.DisallowUnknownFields()
	d.UseNumber()
	return d.Decode(into)
}
