package manifest

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"github.com/hashicorp/consul/api"
	"golang.org/x/sync/errgroup"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

// call sends a request with the JSON of body, if any, and decodes the response into answer, unless it is nil. A status
// other than 200 is an api.StatusError.
func call(ctx context.Context, a Agent, method, path string, query url.Values, body, answer any) error {
	var sent []byte
	if raw, ok := body.([]byte); ok {
		sent = raw
	} else if body != nil {
		var err error
		if sent, err = json.Marshal(body); err != nil {
			return fmt.Errorf("encode the request for %s: %w", path, err)
		}
	}
	resp, err := a.Do(ctx, method, path, query, sent)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	switch {
	case err != nil:
		return fmt.Errorf("read the response to %s %s: %w", method, path, err)
	case resp.StatusCode != http.StatusOK:
		return api.StatusError{Code: resp.StatusCode, Body: strings.TrimSpace(string(text))}
	case answer == nil:
		return nil
	}
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber() // fields of any type keep large numbers
	if err := d.Decode(answer); err != nil {
		return fmt.Errorf("decode the response to %s %s: %w", method, path, err)
	}
	return nil
}

// get reads an object. found is false if the agent responds that it does not exist.
func get(ctx context.Context, a Agent, path string, answer any) (found bool, err error) {
	err = call(ctx, a, http.MethodGet, path, nil, nil, answer)
	if isNotFound(err) {
		return false, nil
	}
	return err == nil, err
}

// isNotFound reports whether an agent responded that an object does not exist.
func isNotFound(err error) bool {
	refusal, ok := errors.AsType[api.StatusError](err)
	return ok && refusal.Code == http.StatusNotFound
}

// disabled reports whether an agent refused a request because the cluster has no access control.
func disabled(err error) bool {
	refusal, ok := errors.AsType[api.StatusError](err)
	return ok && refusal.Code == http.StatusUnauthorized && strings.Contains(refusal.Body, failure.TextACLDisabled)
}

// conflict returns the error for an object that is no longer the one that was read.
func conflict(d Document) error {
	return failure.Newf(failure.Conflict, "%s was changed by another client in the meantime, and was not overwritten", d.Title())
}

// changed returns the error for a response that refuses a write because of the parameter cas; other errors stay as they are.
func changed(err error, d Document) error {
	if refusal, ok := errors.AsType[api.StatusError](err); ok && refusal.Code == http.StatusConflict {
		return conflict(d)
	}
	return err
}

// ifIndex returns the parameters of a write that requires the ModifyIndex of have; nil requires that there is no object.
func ifIndex(have *Document) url.Values {
	index := uint64(0)
	if have != nil {
		index = have.Index
	}
	return url.Values{"cas": {strconv.FormatUint(index, 10)}}
}

// parallel is the number of requests that are sent at the same time.
const parallel = 16

// each calls read for each element, several at a time, and returns the results in order, without those that are nil. It
// returns the first error.
func each[E, T any](ctx context.Context, list []E, read func(context.Context, E) (*T, error)) ([]T, error) {
	found := make([]*T, len(list))
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallel)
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

// checkAndSet sends a write that the agent answers with true, or with false if the object has another index than query
// requires.
func checkAndSet(ctx context.Context, a Agent, method, path string, query url.Values, body any, d Document) error {
	var done bool
	if err := call(ctx, a, method, path, query, body, &done); err != nil {
		return err
	}
	if !done {
		return conflict(d)
	}
	return nil
}

// strict decodes a spec and refuses unknown fields. Numbers in fields of any type keep their digits.
func strict(spec json.RawMessage, into any) error {
	d := json.NewDecoder(bytes.NewReader(spec))
	d.DisallowUnknownFields()
	d.UseNumber()
	return d.Decode(into)
}
