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

// ReadFound parses a response of health/service or health/connect without filters. Rows that are
// also in old are reused. body must not be modified afterwards.
func ReadFound(body []byte, old *Found) (*Found, error) {
	var texts []json.RawMessage
	if err := json.Unmarshal(body, &texts); err != nil {
		return nil, fmt.Errorf("read instances: %w", err)
	}
	was := map[string]int{}
	if old != nil {
		for i, text := range old.health.json {
			was[string(text)] = i
		}
	}
	f := &Found{rows: make([]catalog.Health, len(texts)), health: list{json: make([][]byte, len(texts))}}
	at := 0
	for i, text := range texts {
		// The rows refer to body instead of copying it.
		at += bytes.Index(body[at:], text)
		f.health.json[i] = body[at : at+len(text) : at+len(text)]
		at += len(text)
		f.bytes += len(text)
		if j, ok := was[string(text)]; ok {
			f.rows[i] = old.rows[j]
			continue
		}
		row, err := readHealth(text)
		if err != nil {
			return nil, fmt.Errorf("read instance %d: %w", i+1, err)
		}
		f.rows[i] = row
	}
	f.health.answers = map[string]*httpapi.SharedBody{"": httpapi.NewSharedBody(body)}
	return f, nil
}

func readHealth(text []byte) (catalog.Health, error) {
	var shape struct {
		Node    *catalog.Node
		Service *serviceBody
		Checks  []*checkBody
	}
	if err := json.Unmarshal(text, &shape); err != nil {
		return catalog.Health{}, err
	}
	if shape.Node == nil || shape.Service == nil {
		return catalog.Health{}, fmt.Errorf("the node or the service is missing")
	}
	service, err := shape.Service.row()
	if err != nil {
		return catalog.Health{}, err
	}
	service.Node, service.CreateIndex, service.ModifyIndex = shape.Node.Node, shape.Service.CreateIndex, shape.Service.ModifyIndex
	h := catalog.Health{Instance: catalog.Instance{Node: shape.Node, Service: service}}
	for _, c := range shape.Checks {
		if c == nil {
			continue
		}
		check, err := c.row()
		if err != nil {
			return catalog.Health{}, err
		}
		check.CreateIndex, check.ModifyIndex = c.CreateIndex, c.ModifyIndex
		h.Checks = append(h.Checks, check)
	}
	return h, nil
}

// Rows returns the instances. They must not be modified.
func (f *Found) Rows() []catalog.Health { return f.rows }

// whoAsks parses the selection of requests with an edge that allows everything: the rows are
// already those that the server returned for the same token.
var whoAsks = &api{Deps: endpoint.Deps{Authz: authz.Open{}}}

// ChooseHealths parses the filters of a request for health/service or health/connect, and returns a
// function that selects the response from the rows as a server would.
func ChooseHealths(ctx context.Context, r *httpapi.Request) (func(*Found) (*httpapi.SharedBody, error), error) {
	want, err := whoAsks.wantedHealth(ctx, r)
	return func(f *Found) (*httpapi.SharedBody, error) { return f.healths(want) }, err
}

// ChooseInstances does the same for catalog/service and catalog/connect.
func ChooseInstances(ctx context.Context, r *httpapi.Request) (func(*Found) (*httpapi.SharedBody, error), error) {
	want, err := newWanted[serviceNode](ctx, whoAsks, r)
	return func(f *Found) (*httpapi.SharedBody, error) { return f.instances(want) }, err
}
