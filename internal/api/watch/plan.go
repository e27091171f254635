package watch

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"strings"

	"github.com/ctl-sh/ctl/internal/api/client"
)

// Plan describes the content to watch. Each field's comment lists the types that use it; for other types it must be
// empty.
type Plan struct {
	Type        string   // one of Types
	Key         string   // key
	Prefix      string   // keyprefix
	Service     string   // service, connect_leaf; checks, instead of State
	Tags        []string // service: instances that have all of them
	PassingOnly bool     // service: instances whose checks all pass
	State       string   // checks: any, passing, warning, critical; any if empty
	ServiceID   string   // agent_service
	Filter      string   // services, nodes, service, checks
	Name        string   // event; all events if empty
	Datacenter  string   // all but agent_service, event and the connect types; the agent's own if empty
	Token       string   // the agent's own if empty
	Stale       bool     // accept a response from any server
}

// Types lists the watch types in the order used in help text.
func Types() []string {
	return []string{"key", "keyprefix", "services", "nodes", "service", "checks", "connect_roots", "connect_leaf", "agent_service", "event"}
}

// Validate returns an error if a parameter is missing or does not fit the type. The error names
// the parameter as in configuration files.
func (p *Plan) Validate() error {
	needs := map[string]struct{ name, value string }{
		"key": {"key", p.Key}, "keyprefix": {"prefix", p.Prefix}, "service": {"service", p.Service},
		"connect_leaf": {"service", p.Service}, "agent_service": {"service_id", p.ServiceID},
	}
	takes := map[string]string{
		"key": "key", "keyprefix": "prefix", "services": "filter", "nodes": "filter",
		"service": "service tag passingonly filter", "checks": "service state filter",
		"connect_roots": "", "connect_leaf": "service", "agent_service": "service_id", "event": "name",
	}
	allowed, ok := takes[p.Type]
	switch {
	case p.Type == "":
		return errors.New("Watch type must be specified") //nolint:staticcheck // Consul's text
	case !ok:
		return fmt.Errorf("Unsupported watch type: %s", p.Type) //nolint:staticcheck // Consul's text
	}
	if need, ok := needs[p.Type]; ok && need.value == "" {
		return fmt.Errorf("a watch of type %s requires %q", p.Type, need.name)
	}
	if p.Service != "" && p.State != "" {
		return errors.New(`a watch of type checks accepts either "service" or "state", not both`)
	}
	for _, given := range []struct {
		name string
		is   bool
	}{
		{"key", p.Key != ""},
		{"prefix", p.Prefix != ""},
		{"service", p.Service != ""},
		{"tag", len(p.Tags) > 0},
		{"passingonly", p.PassingOnly},
		{"state", p.State != ""},
		{"service_id", p.ServiceID != ""},
		{"filter", p.Filter != ""},
		{"name", p.Name != ""},
	} {
		if given.is && !containsWord(allowed, given.name) {
			return fmt.Errorf("a watch of type %s does not accept %q", p.Type, given.name)
		}
	}
	return nil
}

func containsWord(words, word string) bool { return strings.Contains(" "+words+" ", " "+word+" ") }

// buildRequest returns the request's path and options, without the blocking query parameters.
func (p *Plan) buildRequest() (path string, o client.Options) {
	q := url.Values{}
	if p.Filter != "" {
		q.Set("filter", p.Filter)
	}
	o = client.Options{Token: p.Token, Datacenter: p.Datacenter, Stale: p.Stale, Query: q}
	switch p.Type {
	case "key":
		return "/v1/kv/" + escapeKVPath(p.Key), o
	case "keyprefix":
		q.Set("recurse", "")
		return "/v1/kv/" + escapeKVPath(p.Prefix), o
	case "services", "nodes":
		return "/v1/catalog/" + p.Type, o
	case "service":
		for _, tag := range p.Tags {
			q.Add("tag", tag)
		}
		if p.PassingOnly {
			q.Set("passing", "1")
		}
		return "/v1/health/service/" + url.PathEscape(p.Service), o
	case "checks":
		if p.Service != "" {
			return "/v1/health/checks/" + url.PathEscape(p.Service), o
		}
		state := p.State
		if state == "" {
			state = "any"
		}
		return "/v1/health/state/" + url.PathEscape(state), o
	case "event":
		if p.Name != "" {
			q.Set("name", p.Name)
		}
		return "/v1/event/list", o
	case "connect_roots":
		return "/v1/agent/connect/ca/roots", o
	case "connect_leaf":
		return "/v1/agent/connect/ca/leaf/" + url.PathEscape(p.Service), o
	default:
		return "/v1/agent/service/" + url.PathEscape(p.ServiceID), o
	}
}

// escapeKVPath escapes a key for a URL, but keeps its slashes.
func escapeKVPath(key string) string { return strings.ReplaceAll(url.PathEscape(key), "%2F", "/") }

// blocksOnHash reports whether requests of this type wait for a new hash instead of a higher index.
func (p *Plan) blocksOnHash() bool { return p.Type == "agent_service" }

// kvPair is the JSON that handlers receive for a key. Source: Consul's watches, whose field order differs from the HTTP
// API.
type kvPair struct {
	Key         string
	CreateIndex uint64
	ModifyIndex uint64
	LockIndex   uint64
	Flags       uint64
	Value       []byte
	Session     string
}

// handlerPayload converts a response body to the compact JSON that a handler receives. A nil body stands for a 404
// response.
func (p *Plan) handlerPayload(body []byte) ([]byte, error) {
	switch p.Type {
	case "key", "keyprefix":
		pairs := []kvPair{}
		if body != nil {
			if err := json.Unmarshal(body, &pairs); err != nil {
				return nil, fmt.Errorf("decode response: %w", err)
			}
		}
		if len(pairs) == 0 {
			return []byte("null"), nil
		}
		if p.Type == "keyprefix" {
			return json.Marshal(pairs)
		}
		return json.Marshal(pairs[0])
	}
	if body == nil {
		return []byte("null"), nil
	}
	var compact bytes.Buffer
	if err := json.Compact(&compact, body); err != nil {
		return nil, fmt.Errorf("decode response: %w", err)
	}
	return compact.Bytes(), nil
}
