package demo

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/ctl-sh/ctl/internal/util/netutil"
	"github.com/hashicorp/consul/api"
)

// seedKV lists the KV pairs that the demo writes, in order. A key with several values gets a history.
var seedKV = [][2]string{
	{poolKey, "20"},
	{poolKey, "80"},
	{poolKey, "50"},
	{"config/payments/provider", "acme-pay"},
	{"config/search/replicas", "2"},
	{"config/web/banner", "Black Friday: 20% off"},
	{"config/web/banner", "Free delivery this week"},
	{"config/web/theme.json", "{\n  \"color\": \"gray\",\n  \"dark\": false\n}\n"},
	{"config/web/theme.json", "{\n  \"color\": \"teal\",\n  \"dark\": true\n}\n"},
	{"features/gift-cards", "off"},
	{"features/one-click-checkout", "on"},
}

// seedConfigEntries defines the intentions between the shop's services.
var seedConfigEntries = []api.ConfigEntry{
	&api.ServiceConfigEntry{Kind: api.ServiceDefaults, Name: "api", Protocol: "http"},
	newIntentionsEntry("api", &api.SourceIntention{Name: "web", Permissions: []*api.IntentionPermission{
		{Action: api.IntentionActionDeny, HTTP: &api.IntentionHTTPPermission{PathPrefix: "/admin"}},
		{Action: api.IntentionActionAllow, HTTP: &api.IntentionHTTPPermission{PathPrefix: "/"}},
	}}),
	newIntentionsEntry("payments", newSourceIntention("orders", api.IntentionActionAllow), newSourceIntention("*", api.IntentionActionDeny)),
	newIntentionsEntry("accounts", newSourceIntention("api", api.IntentionActionAllow), newSourceIntention("mail", api.IntentionActionAllow), newSourceIntention("*", api.IntentionActionDeny)),
}

func newIntentionsEntry(destination string, sources ...*api.SourceIntention) api.ConfigEntry {
	return &api.ServiceIntentionsConfigEntry{Kind: api.ServiceIntentions, Name: destination, Sources: sources}
}

func newSourceIntention(name string, action api.IntentionAction) *api.SourceIntention {
	return &api.SourceIntention{Name: name, Action: action}
}

const (
	// poolKey holds the connection pool size of the orders service, which needs requiredPoolSize.
	poolKey          = "config/orders/pool_size"
	requiredPoolSize = 100
)

// service is a service of the shop with an instance on each of its nodes.
type service struct {
	name   string
	port   int
	nodes  []node
	tag    string
	health healthHandler // nil if no instance listens
	// unhealthyNode is the only node to which health applies; the other instances are healthy. The zero value means all
	// nodes.
	unhealthyNode node
}

// healthHandler responds to a health check.
type healthHandler func(s *shop, w http.ResponseWriter, r *http.Request)

var services = []service{
	{name: "web", port: 7100, nodes: []node{app1, app2, app3}, tag: "v2", health: serveHealthy},
	{name: "api", port: 7101, nodes: []node{app1, app2}, tag: "v2", health: serveRateLimited, unhealthyNode: app2},
	{name: "cart", port: 7102, nodes: []node{app1, app2}, tag: "v1", health: serveHealthy},
	{name: "orders", port: 7103, nodes: []node{app1}, tag: "v1", health: servePoolExhausted},
	{name: "payments", port: 7104, nodes: []node{app2}, tag: "v3", health: serveHanging},
	{name: "fraud-detection", port: 7105, nodes: []node{app2}, tag: "v1"},
	{name: "search", port: 7106, nodes: []node{app1}, tag: "v4", health: serveFlapping},
	{name: "inventory", port: 7107, nodes: []node{app1, app2}, tag: "v1", health: serveHealthy},
	{name: "recommendations", port: 7108, nodes: []node{app2}, tag: "v1", health: serveHealthy},
	{name: "mail", port: 7109, nodes: []node{app1}, tag: "v1", health: serveHealthy},
	{name: "images", port: 7110, nodes: []node{app2, app3}, tag: "v1", health: serveHealthy},
	{name: "accounts", port: 7111, nodes: []node{app1, app2}, tag: "v2", health: serveHealthy},
}

func serveHealthy(_ *shop, w http.ResponseWriter, _ *http.Request) {
	fmt.Fprintln(w, `{"status": "ok"}`)
}

func serveRateLimited(_ *shop, w http.ResponseWriter, _ *http.Request) {
	http.Error(w, "rate limited: 1000 requests per second", http.StatusTooManyRequests)
}

func serveHanging(_ *shop, _ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }

// servePoolExhausted fails until the value of poolKey is large enough.
func servePoolExhausted(s *shop, w http.ResponseWriter, r *http.Request) {
	pair, _, err := s.client.KV().Get(poolKey, (&api.QueryOptions{AllowStale: true}).WithContext(r.Context()))
	switch {
	case err != nil:
		http.Error(w, "cannot read configuration: "+err.Error(), http.StatusInternalServerError)
		return
	case pair == nil:
		http.Error(w, "missing configuration key "+poolKey, http.StatusInternalServerError)
		return
	}
	size, err := strconv.Atoi(strings.TrimSpace(string(pair.Value)))
	switch {
	case err != nil:
		http.Error(w, fmt.Sprintf("%s is not a number: %q", poolKey, pair.Value), http.StatusInternalServerError)
	case size < requiredPoolSize:
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusInternalServerError)
		fmt.Fprintf(w, `{"error": "connection pool exhausted (%[1]d/%[1]d)", "waiting": %[2]d, "hint": "increase KV key %[3]s to %[4]d"}`,
			size, requiredPoolSize-size, poolKey, requiredPoolSize)
	default:
		serveHealthy(s, w, r)
	}
}

// serveFlapping fails for some seconds of every period.
func serveFlapping(s *shop, w http.ResponseWriter, r *http.Request) {
	const period, failing = 20 * time.Second, 8 * time.Second
	if time.Since(s.startedAt)%period < failing {
		http.Error(w, "warming up cache", http.StatusServiceUnavailable)
		return
	}
	serveHealthy(s, w, r)
}

// serviceDefinitions returns a node's services in configuration file format.
func serviceDefinitions(target node) []map[string]any {
	list := []map[string]any{}
	for _, s := range services {
		for _, n := range s.nodes {
			if n != target {
				continue
			}
			definition := map[string]any{
				"name": s.name, "port": s.port, "address": target.address, "tags": []string{s.tag},
				"check": map[string]any{
					"name": s.name + " health", "http": fmt.Sprintf("http://%s:%d/health", target.address, s.port),
					"interval": "2s", "timeout": "1s", "status": api.HealthPassing,
				},
			}
			if s.hasSidecar() {
				definition["connect"] = map[string]any{"sidecar_service": s.sidecarDefinition(n)}
			}
			list = append(list, definition)
		}
	}
	return list
}

// shop serves the health checks of the services.
type shop struct {
	client    *api.Client
	startedAt time.Time
	servers   []*http.Server
}

// startHealthEndpoints starts the HTTP servers. If it fails, close must still be called.
func (s *shop) startHealthEndpoints() error {
	for _, svc := range services {
		if svc.health == nil {
			continue
		}
		for _, n := range svc.nodes {
			handler := svc.health
			if svc.unhealthyNode != (node{}) && svc.unhealthyNode != n {
				handler = serveHealthy
			}
			address := net.JoinHostPort(n.address, strconv.Itoa(svc.port))
			ln, err := (&net.ListenConfig{}).Listen(context.Background(), "tcp", address)
			if errors.Is(err, syscall.EADDRNOTAVAIL) { // on macOS
				return fmt.Errorf("start service %s: %w. Add the loopback addresses first: for i in 2 3 4 5 6 7; do sudo "+
					"ifconfig lo0 alias 127.0.0.$i; done", svc.name, err)
			}
			if err != nil {
				return fmt.Errorf("start service %s: %w%s", svc.name, err, netutil.DescribePortOwner("tcp", address))
			}
			server := &http.Server{
				Handler:           http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { handler(s, w, r) }),
				ReadHeaderTimeout: time.Second,
			}
			s.servers = append(s.servers, server)
			go func() { _ = server.Serve(ln) }() // returns on close
		}
	}
	return nil
}

func (s *shop) close() {
	for _, server := range s.servers {
		_ = server.Close() // closes only health check connections
	}
}
