package compat

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
)

// filterCases has a request for each route with ?filter. rowsAt is the member with the rows, if it is not the whole
// body. fieldsFrom is the request that returns what the filter applies to, if the response does not.
var filterCases = map[string]struct{ path, rowsAt, fieldsFrom string }{
	"/v1/agent/services":               {},
	"/v1/agent/checks":                 {},
	"/v1/agent/members":                {},
	"/v1/catalog/nodes":                {},
	"/v1/catalog/services":             {fieldsFrom: "/v1/catalog/service/a"},
	"/v1/catalog/service/{service}":    {path: "/v1/catalog/service/a"},
	"/v1/catalog/connect/{service}":    {path: "/v1/catalog/connect/a"},
	"/v1/catalog/node/{node}":          {path: "/v1/catalog/node/a", rowsAt: "Services"},
	"/v1/catalog/node-services/{node}": {path: "/v1/catalog/node-services/a", rowsAt: "Services"},
	"/v1/health/service/{service}":     {path: "/v1/health/service/a"},
	"/v1/health/connect/{service}":     {path: "/v1/health/connect/a"},
	"/v1/health/ingress/{service}":     {path: "/v1/health/ingress/a"},
	"/v1/health/node/{node}":           {path: "/v1/health/node/a"},
	"/v1/health/checks/{service}":      {path: "/v1/health/checks/a"},
	"/v1/health/state/{state}":         {path: "/v1/health/state/any"},
	"/v1/connect/intentions":           {},
	"/v1/config/{entry}":               {path: "/v1/config/"},
	"/v1/internal/ui/nodes":            {},
	"/v1/internal/ui/services":         {fieldsFrom: "/v1/health/service/a"},
	"/v1/ctl/mesh-gateways":            {},
	"/v1/ctl/services":                 {},
}

// TestFilterSelectsEveryField registers objects in which every field is set. For each field in the response of each
// route that has ?filter, a filter for its value must select a row, and a filter for another value none.
func TestFilterSelectsEveryField(t *testing.T) {
	v := shared.startDevAgent(t, nil)
	registerFullObjects(t, v)
	for _, route := range routesWithFilter(t) {
		c, ok := filterCases[route]
		if !ok {
			t.Errorf("%s has ?filter, but is not in filterCases", route)
			continue
		}
		if c.path == "" {
			c.path = route
		}
		fetchMatches := func() map[string]string {
			matches := map[string]string{}
			if c.fieldsFrom != "" {
				collectMatches(fetchRows(t, v, c.fieldsFrom, "", ""), "", matches)
			} else {
				collectMatches(fetchRows(t, v, c.path, c.rowsAt, ""), "", matches)
			}
			return matches
		}
		matches := fetchMatches()
		if len(matches) == 0 {
			t.Errorf("%s returned no fields", c.path)
		}
		for same, other := range matches {
			// A value can change after it was read: the agent syncs its proxy again when proxy-defaults reaches it.
			if len(fetchRows(t, v, c.path, c.rowsAt, same)) == 0 && fetchMatches()[same] != "" {
				t.Errorf("%s with the filter %s: got no rows, want some", c.path, same)
			}
			if got := fetchRows(t, v, c.path, c.rowsAt, other); len(got) > 0 {
				t.Errorf("%s with the filter %s: got %d rows, want none", c.path, other, len(got))
			}
		}
	}
}

func routesWithFilter(t *testing.T) (routes []string) {
	text, err := os.ReadFile("../../httpapi/openapi/api.txt")
	must(t, err)
	route := ""
	for line := range strings.Lines(string(text)) {
		if rest, ok := strings.CutPrefix(line, "GET "); ok {
			route = strings.Fields(rest)[0]
		} else if strings.HasPrefix(line, "  ?filter ") {
			routes = append(routes, route)
		}
	}
	return routes
}

// collectMatches adds, for each scalar in v, an expression that matches it with one that matches nothing.
func collectMatches(v any, selector string, matches map[string]string) {
	switch v := v.(type) {
	case map[string]any:
		for name, member := range v {
			if selector != "" {
				name = selector + "[" + strconv.Quote(name) + "]"
			}
			collectMatches(member, name, matches)
		}
	case []any:
		for _, element := range v {
			if text, ok := element.(string); ok {
				matches[fmt.Sprintf("%q in %s", text, selector)] = "unused in " + selector
			} else {
				collectMatches(element, selector, matches)
			}
		}
	case string:
		matches[selector+" == "+strconv.Quote(v)] = selector + " == unused"
	case json.Number:
		matches[selector+" == "+v.String()] = selector + " == 123"
	case bool:
		same := fmt.Sprintf("%s == %t", selector, v)
		matches[same] = same + " and not " + same
	}
}

func fetchRows(t *testing.T, v *testAgent, path, member, filter string) []any {
	t.Helper()
	resp, err := http.Get("http://" + v.proc.Spec.HTTPAddr() + path + "?filter=" + url.QueryEscape(filter))
	must(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	must(t, err)
	var body any
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	if resp.StatusCode != http.StatusOK || d.Decode(&body) != nil {
		t.Errorf("%s with the filter %s: got %d %s, want 200", path, filter, resp.StatusCode, text)
	}
	if object, ok := body.(map[string]any); ok && member != "" {
		body = object[member]
	}
	if object, ok := body.(map[string]any); ok {
		return slices.Collect(maps.Values(object))
	}
	rows, _ := body.([]any)
	return rows
}

// filled returns a T in which each string is "a", each number 1, each boolean true, and each list and map has one
// element. The fields named in except are not set.
func filled[T any](except ...string) *T {
	except = append(except, "Namespace", "Partition", "PeerName", "Datacenter", "DestinationPartition", "AI")
	var fill func(v reflect.Value)
	fill = func(v reflect.Value) {
		switch kind := v.Kind(); {
		case kind == reflect.String, kind == reflect.Interface:
			v.Set(reflect.ValueOf("a").Convert(v.Type()))
		case kind == reflect.Bool:
			v.SetBool(true)
		case v.CanInt(), v.CanUint():
			v.Set(reflect.ValueOf(1).Convert(v.Type()))
		case kind == reflect.Pointer:
			v.Set(reflect.New(v.Type().Elem()))
			fill(v.Elem())
		case kind == reflect.Slice:
			v.Set(reflect.MakeSlice(v.Type(), 1, 1))
			fill(v.Index(0))
		case kind == reflect.Map:
			element := reflect.New(v.Type().Elem()).Elem()
			fill(element)
			v.Set(reflect.MakeMap(v.Type()))
			v.SetMapIndex(reflect.ValueOf("a"), element)
		case kind == reflect.Struct:
			for i := range v.NumField() {
				if !slices.Contains(except, v.Type().Field(i).Name) {
					fill(v.Field(i))
				}
			}
		}
	}
	object := new(T)
	fill(reflect.ValueOf(object).Elem())
	return object
}

func registerFullObjects(t *testing.T, v *testAgent) {
	t.Helper()
	r := filled[api.CatalogRegistration]("Check", "SkipNodeUpdate", "Connect", "ContentHash", "Required", "Protocol")
	r.ID, r.Service.Kind = "11111111-2222-3333-4444-555555555555", api.ServiceKindConnectProxy
	r.Service.Proxy.Expose.Paths[0].Protocol = "http"
	r.Service.Proxy.Upstreams[0].DestinationType = api.UpstreamDestTypeService
	_, err := v.api.Catalog().Register(r, nil)
	must(t, err)
	for _, kind := range []api.ServiceKind{api.ServiceKindIngressGateway, api.ServiceKindMeshGateway} {
		gateway := &api.AgentService{Kind: kind, Service: string(kind), Port: 2}
		_, err = v.api.Catalog().Register(&api.CatalogRegistration{Node: "b", Address: "b", Service: gateway}, nil)
		must(t, err)
	}
	proxy := filled[api.AgentServiceConnectProxyConfig]("Required", "Mode", "Protocol", "Type", "JSONFormat", "Path", "Paths",
		"LocalServicePorts", "LocalServiceSocketPath", "DestinationType", "DestinationPort", "LocalBindSocketPath")
	err = v.api.Agent().ServiceRegister(&api.AgentServiceRegistration{
		Name:     "local",
		Kind:     api.ServiceKindConnectProxy,
		Port:     3,
		Tags:     []string{"a"},
		Meta:     map[string]string{"a": "a"},
		Proxy:    proxy,
		Locality: r.Locality,
		Check:    &api.AgentServiceCheck{TTL: "1h"},
	})
	must(t, err)
	eventually(t, "the agent syncs its service", func() error {
		if len(fetchRows(t, v, "/v1/health/checks/local", "", "")) == 0 {
			return io.EOF
		}
		return nil
	})
	permission := &api.IntentionPermission{Action: "allow", HTTP: &api.IntentionHTTPPermission{PathExact: "/", Methods: []string{"GET"}}}
	listener := api.IngressListener{Port: 80, Protocol: "http", Services: []api.IngressService{{Name: "a"}}}
	for _, entry := range []api.ConfigEntry{
		&api.ProxyConfigEntry{Kind: api.ProxyDefaults, Name: "global", Config: map[string]any{"protocol": "http", "list": []any{map[string]any{"n": 1}}}},
		&api.ServiceResolverConfigEntry{Kind: api.ServiceResolver, Name: "b", ConnectTimeout: time.Second, Meta: map[string]string{"a": "a"}},
		&api.IngressGatewayConfigEntry{Kind: api.IngressGateway, Name: "ingress-gateway", Listeners: []api.IngressListener{listener}},
		&api.ServiceIntentionsConfigEntry{Kind: api.ServiceIntentions, Name: "a", Sources: []*api.SourceIntention{{Name: "b", Permissions: []*api.IntentionPermission{permission}}}},
	} {
		_, _, err = v.api.ConfigEntries().Set(entry, nil)
		must(t, err)
	}
	//nolint:staticcheck // only an intention with an ID has times and a hash
	_, _, err = v.api.Connect().IntentionCreate(&api.Intention{SourceName: "c", DestinationName: "d", Action: "allow"}, nil)
	must(t, err)
}
