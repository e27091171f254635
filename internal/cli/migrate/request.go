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
	"strconv"
	"strings"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/ctl-sh/ctl/internal/cli/manifest"
	"github.com/ctl-sh/ctl/internal/util/backoff"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// request sends a request with the JSON of body, if any, and decodes the response into answer, unless it is nil. answer may
// also be a function that each has returned. A status other than 200 is an api.StatusError. It returns the index of the response.
func request(ctx context.Context, a manifest.Agent, method, path string, query url.Values, body, answer any) (index uint64, err error) {
	sent, ok := body.([]byte)
	if !ok && body != nil {
		if sent, err = json.Marshal(body); err != nil {
			return 0, fmt.Errorf("encode the request for %s: %w", path, err)
		}
	}
	resp, err := a.Do(ctx, method, path, query, sent)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()
	index, _ = strconv.ParseUint(resp.Header.Get("X-Consul-Index"), 10, 64) // 0 if there is none
	if resp.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(io.LimitReader(resp.Body, 4<<10)) // if reading fails, the part received is shown
		return index, api.StatusError{Code: resp.StatusCode, Body: strings.TrimSpace(string(text))}
	}
	if answer == nil {
		return index, nil
	}
	d := json.NewDecoder(resp.Body)
	if decode, ok := answer.(func(*json.Decoder) error); ok {
		err = decode(d)
	} else {
		err = d.Decode(answer)
	}
	if err != nil {
		return index, fmt.Errorf("decode the response to %s %s: %w", method, path, err)
	}
	return index, nil
}

// each returns an answer for request that decodes a list one element after the other, so that its text need not fit in memory.
func each[T any](use func(T) error) func(*json.Decoder) error {
	return func(d *json.Decoder) error {
		if begin, err := d.Token(); err != nil || begin != json.Delim('[') {
			return cmp.Or(err, errors.New("a list is required"))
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
}

// get reads a list. A response with status 404 is an empty one.
func get(ctx context.Context, a manifest.Agent, path string, query url.Values, answer any) (index uint64, err error) {
	index, err = request(ctx, a, http.MethodGet, path, query, nil, answer)
	if status(err) == http.StatusNotFound {
		err = nil
	}
	return index, err
}

// status returns the status of a response that was returned as an error, or 0.
func status(err error) int {
	refusal, _ := errors.AsType[api.StatusError](err)
	return refusal.Code
}

// disabled reports whether an agent refused a request because the cluster has no access control.
func disabled(err error) bool {
	refusal, _ := errors.AsType[api.StatusError](err)
	return refusal.Code == http.StatusUnauthorized && strings.Contains(refusal.Body, failure.TextACLDisabled)
}

// complete is the agent of the old cluster. It refuses filtered lists: an object that a token may not read would seem to be
// deleted.
type complete struct{ manifest.Agent }

// Do implements manifest.Agent.
func (c complete) Do(ctx context.Context, method, path string, query url.Values, body []byte) (*http.Response, error) {
	resp, err := c.Agent.Do(ctx, method, path, query, body)
	switch {
	case err != nil:
		return nil, err
	case resp.StatusCode == http.StatusForbidden, resp.Header.Get("X-Consul-Results-Filtered-By-ACLs") != "":
		resp.Body.Close()
		return nil, failure.Newf(failure.PermissionDenied, "the token for the old cluster lacks rights for %s; use a management token of that cluster", path)
	}
	return resp, nil
}

// electionTime is how long a request is repeated while a cluster has no leader.
const electionTime = time.Minute

// patient is an agent whose cluster may elect a new leader. It repeats requests that were not processed for that reason. A
// write may arrive twice; those of a migration have the same effect then.
type patient struct{ manifest.Agent }

// Do implements manifest.Agent.
func (p patient) Do(ctx context.Context, method, path string, query url.Values, body []byte) (*http.Response, error) {
	pauses := backoff.New(minPause/4, maxPause/4)
	for began := time.Now(); ; {
		resp, err := p.once(ctx, method, path, query, body)
		if err != nil || resp.StatusCode < http.StatusTooManyRequests {
			return resp, err
		}
		text, _ := io.ReadAll(io.LimitReader(resp.Body, 4<<10)) // if reading fails, the part received is shown
		resp.Body.Close()
		resp.Body = io.NopCloser(bytes.NewReader(text))
		switch failure.KindOfResponse(resp.StatusCode, resp.Header.Get, string(text)) {
		case failure.NoLeader, failure.Unavailable, failure.OutcomeUnknown, failure.RateLimited:
			if time.Since(began) < electionTime && backoff.Sleep(ctx, pauses.Next()) {
				continue
			}
		}
		return resp, nil
	}
}

// silenceTime is how long an agent may prepare a response. It is long, because one contains all keys.
const silenceTime = 3 * time.Minute

// once sends a request, and fails if there is no response for a long time, as when a machine is suspended.
func (p patient) once(ctx context.Context, method, path string, query url.Values, body []byte) (*http.Response, error) {
	asked, cancel := context.WithCancel(ctx)
	silent := time.AfterFunc(silenceTime, cancel)
	resp, err := p.Agent.Do(asked, method, path, query, body)
	if !silent.Stop() && ctx.Err() == nil && err != nil {
		err = &url.Error{Op: method, URL: path, Err: fmt.Errorf("no response within %s", silenceTime)}
	}
	if err != nil {
		cancel()
		return nil, err
	}
	resp.Body = cancelling{resp.Body, cancel}
	return resp, nil
}

// cancelling is a body that ends its request when it is closed.
type cancelling struct {
	io.ReadCloser
	cancel func()
}

// Close implements io.Closer.
func (c cancelling) Close() error {
	defer c.cancel()
	return c.ReadCloser.Close()
}

// serverIDs returns the IDs of a cluster's servers.
func serverIDs(ctx context.Context, a manifest.Agent) ([]string, error) {
	var list []struct{ ID string }
	if _, err := get(ctx, a, "/v1/catalog/service/"+servers, nil, &list); err != nil {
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
	first, err := serverIDs(ctx, a)
	if err != nil {
		return false, err
	}
	second, err := serverIDs(ctx, b)
	return slices.ContainsFunc(second, func(id string) bool { return slices.Contains(first, id) }), err
}

// Unsupported returns the parts of a cluster that a migration does not copy: those of Consul Enterprise and of old versions.
func Unsupported(ctx context.Context, from manifest.Agent) (parts []string, err error) {
	from = patient{from}
	for _, kind := range []string{"partition", "namespace"} {
		var list []struct{ Name string }
		if _, err := get(ctx, from, "/v1/"+kind+"s", nil, &list); err != nil {
			return nil, fmt.Errorf("read the %ss of the old cluster: %w", kind, err)
		}
		for _, p := range list {
			if p.Name != "default" {
				parts = append(parts, kind+" "+p.Name+" of Consul Enterprise")
			}
		}
	}
	if _, err := get(ctx, from, "/v1/config/service-intentions", nil, nil); status(err) == 0 || status(err) == http.StatusForbidden {
		return parts, nil // the comparison reports missing rights
	}
	var intentions []struct{}
	if _, err := get(ctx, from, "/v1/connect/intentions", nil, &intentions); err != nil {
		return nil, fmt.Errorf("read the intentions of the old cluster: %w", err)
	}
	if len(intentions) > 0 {
		parts = append(parts, fmt.Sprintf("%d intentions of a version before Consul 1.9: update the old cluster to copy them", len(intentions)))
	}
	return parts, nil
}
