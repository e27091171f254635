package migrate

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	consulapi "github.com/hashicorp/consul/api"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/cli/manifest"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// sendJSON sends a request with body, as is if it is a []byte and otherwise as JSON, decodes the response into out
// unless it is nil, and returns the response's index. A failed response is a consulapi.StatusError.
func sendJSON(ctx context.Context, a manifest.Agent, method, path string, query url.Values, body, out any) (index uint64, err error) {
	resp, err := manifest.NewClient(a).Do(ctx, method, path, client.Options{Query: query}, body, out)
	return resp.Index, err
}

// streamJSONArray is getJSON for a list that need not fit in memory: it passes each element to use.
func streamJSONArray[T any](ctx context.Context, a manifest.Agent, path string, query url.Values, use func(T) error) error {
	resp, err := manifest.NewClient(a).Open(ctx, http.MethodGet, path, query, nil)
	if client.StatusCode(err) == http.StatusNotFound {
		return nil
	}
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if err := forEachArrayElement(json.NewDecoder(resp.Body), use); err != nil {
		return fmt.Errorf("decode the response to GET %s: %w", path, err)
	}
	return nil
}

func forEachArrayElement[T any](d *json.Decoder, use func(T) error) error {
	if begin, err := d.Token(); err != nil || begin != json.Delim('[') {
		return cmp.Or(err, errors.New("expected a JSON array"))
	}
	for d.More() {
		var element T
		if err := d.Decode(&element); err != nil {
			return err
		}
		if err := use(element); err != nil {
			return err
		}
	}
	_, err := d.Token() // fails if the response was cut off
	return err
}

// getJSON reads a list. A 404 response counts as an empty list.
func getJSON(ctx context.Context, a manifest.Agent, path string, query url.Values, out any) (index uint64, err error) {
	index, err = sendJSON(ctx, a, http.MethodGet, path, query, nil, out)
	if client.StatusCode(err) == http.StatusNotFound {
		err = nil
	}
	return index, err
}

// getJSONBlocking is getJSON as a blocking query from index.
func getJSONBlocking(
	ctx context.Context, a manifest.Agent, path string, query url.Values, index uint64, out any,
) (newIndex uint64, err error) {
	ctx, cancel := context.WithTimeout(ctx, blockingWait+responseTimeout)
	defer cancel()
	o := client.Options{
		Query: query,
		Index: index,
		Wait:  blockingWait,
	}
	return getJSON(ctx, a, path, o.Values(), out)
}

// isACLDisabled reports whether an agent rejected a request because ACLs are disabled.
func isACLDisabled(err error) bool {
	statusErr, _ := errors.AsType[consulapi.StatusError](err)
	return statusErr.Code == http.StatusUnauthorized && strings.Contains(statusErr.Body, failure.TextACLDisabled)
}

// unfilteredAgent wraps the old cluster's agent. It rejects ACL-filtered lists, because a filtered object would appear
// to be deleted.
type unfilteredAgent struct{ manifest.Agent }

// Do implements manifest.Agent.
func (c unfilteredAgent) Do(ctx context.Context, method, path string, query url.Values, body []byte) (*http.Response, error) {
	resp, err := c.Agent.Do(ctx, method, path, query, body)
	switch {
	case err != nil:
		return nil, err
	case resp.StatusCode == http.StatusForbidden, resp.Header.Get(api.FilteredHeader) != "":
		resp.Body.Close()
		return nil, failure.Newf(failure.PermissionDenied, "the token for the old cluster lacks permissions for %s; use a "+
			"management token from that cluster", path)
	}
	return resp, nil
}

// electionTimeout is how long a request is retried while a cluster has no leader.
const electionTimeout = time.Minute

// retryingAgent retries requests that were not processed because of a leader election. A write may arrive twice; a
// migration's writes are idempotent.
type retryingAgent struct{ manifest.Agent }

// Do implements manifest.Agent.
func (p retryingAgent) Do(ctx context.Context, method, path string, query url.Values, body []byte) (*http.Response, error) {
	delays := backoff.New(minBackoff/4, maxBackoff/4)
	for start := time.Now(); ; {
		resp, err := p.doWithTimeout(ctx, method, path, query, body)
		if err != nil || resp.StatusCode < http.StatusTooManyRequests {
			return resp, err
		}
		text, _ := io.ReadAll(io.LimitReader(resp.Body, 4<<10)) // if reading fails, the part received is shown
		resp.Body.Close()
		resp.Body = io.NopCloser(bytes.NewReader(text))
		switch failure.KindOfResponse(resp.StatusCode, resp.Header.Get, string(text)) {
		case failure.NoLeader, failure.Unavailable, failure.OutcomeUnknown, failure.RateLimited:
			if time.Since(start) < electionTimeout && backoff.Sleep(ctx, delays.Next()) {
				continue
			}
		default:
		}
		return resp, nil
	}
}

// requestTimeout is how long an agent may take to start responding. It is long because one response contains all keys.
const requestTimeout = 3 * time.Minute

// doWithTimeout sends a request once and fails if there is no response within requestTimeout, as when a host is
// suspended.
func (p retryingAgent) doWithTimeout(ctx context.Context, method, path string, query url.Values, body []byte) (*http.Response, error) {
	reqCtx, cancel := context.WithCancel(ctx)
	timer := time.AfterFunc(requestTimeout, cancel)
	resp, err := p.Agent.Do(reqCtx, method, path, query, body)
	if !timer.Stop() && ctx.Err() == nil && err != nil {
		err = &url.Error{Op: method, URL: path, Err: fmt.Errorf("no response within %s", requestTimeout)}
	}
	if err != nil {
		cancel()
		return nil, err
	}
	resp.Body = cancelOnClose{resp.Body, cancel}
	return resp, nil
}

// cancelOnClose is a response body that cancels its request when closed.
type cancelOnClose struct {
	io.ReadCloser
	cancel func()
}

// Close implements io.Closer.
func (c cancelOnClose) Close() error {
	defer c.cancel()
	return c.ReadCloser.Close()
}

// listServerIDs returns the IDs of a cluster's servers.
func listServerIDs(ctx context.Context, a manifest.Agent) ([]string, error) {
	var list []struct{ ID string }
	if _, err := getJSON(ctx, a, "/v1/catalog/service/"+api.ConsulService, nil, &list); err != nil {
		return nil, err
	}
	var ids []string
	for _, s := range list {
		if s.ID != "" {
			ids = append(ids, s.ID)
		}
	}
	return ids, nil
}

// SameCluster reports whether two agents belong to the same cluster: one of its servers is in the catalog of both.
func SameCluster(ctx context.Context, a, b manifest.Agent) (bool, error) {
	first, err := listServerIDs(ctx, a)
	if err != nil {
		return false, err
	}
	second, err := listServerIDs(ctx, b)
	return slices.ContainsFunc(second, func(id string) bool { return slices.Contains(first, id) }), err
}

// UnsupportedFeatures describes what a migration does not copy from a cluster: features of Consul Enterprise and of old
// versions.
func UnsupportedFeatures(ctx context.Context, from manifest.Agent) (features []string, err error) {
	from = retryingAgent{from}
	for _, kind := range []string{"partition", "namespace"} {
		var list []struct{ Name string }
		if _, err := getJSON(ctx, from, "/v1/"+kind+"s", nil, &list); err != nil {
			return nil, fmt.Errorf("list the %ss in the old cluster: %w", kind, err)
		}
		for _, p := range list {
			if p.Name != "default" {
				features = append(features, kind+" "+p.Name+" (Consul Enterprise only)")
			}
		}
	}
	if _, err := getJSON(ctx, from, "/v1/config/service-intentions", nil, nil); client.StatusCode(err) == 0 || client.StatusCode(err) == http.StatusForbidden {
		return features, nil // the comparison reports missing permissions
	}
	var intentions []struct{}
	if _, err := getJSON(ctx, from, "/v1/connect/intentions", nil, &intentions); err != nil {
		return nil, fmt.Errorf("list the intentions in the old cluster: %w", err)
	}
	if len(intentions) > 0 {
		features = append(features, fmt.Sprintf("%d intentions in the format used before Consul 1.9; upgrade the old cluster to migrate them", len(intentions)))
	}
	return features, nil
}
