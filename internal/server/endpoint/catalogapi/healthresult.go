package catalogapi

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/state/acl/authz"
	"github.com/ctl-sh/ctl/internal/state/catalog"
)

// ParseHealthResult parses an unfiltered health/service or health/connect response. Rows that are also in old are
// reused. body must not be modified afterward.
func ParseHealthResult(body []byte, old *HealthResult) (*HealthResult, error) {
	var texts []json.RawMessage
	if err := json.Unmarshal(body, &texts); err != nil {
		return nil, fmt.Errorf("read instances: %w", err)
	}
	oldIndex := map[string]int{}
	if old != nil {
		for i, text := range old.health.json {
			oldIndex[string(text)] = i
		}
	}
	f := &HealthResult{rows: make([]catalog.Health, len(texts)), health: encodedRows{json: make([][]byte, len(texts))}}
	at := 0
	for i, text := range texts {
		// The rows refer to body instead of copying it.
		at += bytes.Index(body[at:], text)
		f.health.json[i] = body[at : at+len(text) : at+len(text)]
		at += len(text)
		f.bytes += len(text)
		if j, ok := oldIndex[string(text)]; ok {
			f.rows[i] = old.rows[j]
			continue
		}
		row, err := parseHealthRow(text)
		if err != nil {
			return nil, fmt.Errorf("read instance %d: %w", i+1, err)
		}
		f.rows[i] = row
	}
	f.health.responses = map[string]*httpapi.SharedBody{"": httpapi.NewSharedBody(body)}
	return f, nil
}

func parseHealthRow(text []byte) (catalog.Health, error) {
	var shape struct {
		Node *catalog.Node
		// Proxy and Definition are not decoded, because they can be from an earlier or a later version.
		Service *struct {
			serviceBody
			Proxy json.RawMessage
		}
		Checks []*struct {
			checkBody
			Definition json.RawMessage
		}
	}
	if err := json.Unmarshal(text, &shape); err != nil {
		return catalog.Health{}, err
	}
	if shape.Node == nil || shape.Service == nil {
		return catalog.Health{}, fmt.Errorf("missing node or service")
	}
	service, err := shape.Service.toService()
	if err != nil {
		return catalog.Health{}, err
	}
	if proxy := shape.Service.Proxy; len(proxy) > 0 && string(proxy) != noProxy {
		service.Proxy, service.Destination = proxy, decodeStoredProxy(proxy).DestinationServiceName
	}
	service.Node, service.CreateIndex, service.ModifyIndex = shape.Node.Node, shape.Service.CreateIndex, shape.Service.ModifyIndex
	h := catalog.Health{Instance: catalog.Instance{Node: shape.Node, Service: service}}
	for _, c := range shape.Checks {
		if c == nil {
			continue
		}
		check, err := c.toCheck()
		if err != nil {
			return catalog.Health{}, err
		}
		if string(c.Definition) != "{}" {
			check.Definition = c.Definition
		}
		check.CreateIndex, check.ModifyIndex = c.CreateIndex, c.ModifyIndex
		h.Checks = append(h.Checks, check)
	}
	return h, nil
}

// Rows returns the instances. They must not be modified.
func (f *HealthResult) Rows() []catalog.Health { return f.rows }

// allowAllAPI parses request filters without ACL checks: the server has already filtered the rows for the same token.
var allowAllAPI = &catalogAPI{Deps: endpoint.Deps{Authz: authz.Open{}}}

// NewHealthSelector parses the filters of a health/service or health/connect request, and returns a function that
// builds the response from the rows as a server would.
func NewHealthSelector(ctx context.Context, r *httpapi.Request) (func(*HealthResult) (*httpapi.SharedBody, error), error) {
	want, err := allowAllAPI.newHealthFilter(ctx, r)
	return func(f *HealthResult) (*httpapi.SharedBody, error) { return f.healthResponse(want) }, err
}

// NewInstanceSelector is like [NewHealthSelector] for catalog/service and catalog/connect.
func NewInstanceSelector(ctx context.Context, r *httpapi.Request) (func(*HealthResult) (*httpapi.SharedBody, error), error) {
	want, err := newInstanceFilter[serviceNode](ctx, allowAllAPI, r)
	return func(f *HealthResult) (*httpapi.SharedBody, error) { return f.instancesResponse(want) }, err
}
