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

// keys are the names and values of the keys that the demo writes, in this order. A key with several
// values has a history.
var keys = [][2]string{
	{poolKey, "20"},
	{poolKey, "80"},
	{poolKey, "50"},
	{"config/payments/provider", "acme-pay"},
	{"config/search/replicas", "2"},
	{"config/web/banner", "Black Friday: 20 % off"},
	{"config/web/banner", "Free delivery this week"},
	{"config/web/theme.json", "{\n  \"colour\": \"grey\",\n  \"dark\": false\n}\n"},
	{"config/web/theme.json", "{\n  \"colour\": \"teal\",\n  \"dark\": true\n}\n"},
	{"features/gift-cards", "off"},
	{"features/one-click-checkout", "on"},
}

// entries determine which services of the shop may call which.
var entries = []api.ConfigEntry{
	&api.ServiceConfigEntry{Kind: api.ServiceDefaults, Name: "api", Protocol: "http"},
	intentions("api", &api.SourceIntention{Name: "web", Permissions: []*api.IntentionPermission{
		{Action: api.IntentionActionDeny, HTTP: &api.IntentionHTTPPermission{PathPrefix: "/admin"}},
		{Action: api.IntentionActionAllow, HTTP: &api.IntentionHTTPPermission{PathPrefix: "/"}},
	}}),
	intentions("payments", from("orders", api.IntentionActionAllow), from("*", api.IntentionActionDeny)),
	intentions("accounts", from("api", api.IntentionActionAllow), from("mail", api.IntentionActionAllow), from("*", api.IntentionActionDeny)),
}

func intentions(to string, sources ...*api.SourceIntention) api.ConfigEntry {
	return &api.ServiceIntentionsConfigEntry{Kind: api.ServiceIntentions, Name: to, Sources: sources}
}

func from(name string, action api.IntentionAction) *api.SourceIntention {
	return &api.SourceIntention{Name: name, Action: action}
}

const (
	// poolKey has the size of the connection pool of the service orders, which needs neededPool.
	poolKey    = "config/orders/pool_size"
	neededPool = 100
)

// service is a service of the shop with an instance on each of its nodes.
type service struct {
	name   string
	port   int
	on     []node
	tag    string
	health health // nil if no instance listens
	// only is the node to which health applies; the other instances are healthy. The zero value
	// stands for all nodes.
	only node
}

// health answers a health check.
type health func(s *shop, w http.ResponseWriter, r *http.Request)

var services = []service{
	{name: "web", port: 7100, on: []node{app1, app2, app3}, tag: "v2", health: healthy},
	{name: "api", port: 7101, on: []node{app1, app2}, tag: "v2", health: limited, only: app2},
	{name: "cart", port: 7102, on: []node{app1, app2}, tag: "v1", health: healthy},
	{name: "orders", port: 7103, on: []node{app1}, tag: "v1", health: exhausted},
	{name: "payments", port: 7104, on: []node{app2}, tag: "v3", health: hanging},
	{name: "fraud-detection", port: 7105, on: []node{app2}, tag: "v1"},
	{name: "search", port: 7106, on: []node{app1}, tag: "v4", health: flapping},
	{name: "inventory", port: 7107, on: []node{app1, app2}, tag: "v1", health: healthy},
	{name: "recommendations", port: 7108, on: []node{app2}, tag: "v1", health: healthy},
	{name: "mail", port: 7109, on: []node{app1}, tag: "v1", health: healthy},
	{name: "images", port: 7110, on: []node{app2, app3}, tag: "v1", health: healthy},
	{name: "accounts", port: 7111, on: []node{app1, app2}, tag: "v2", health: healthy},
}

func healthy(_ *shop, w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, `{"status": "ok"}`) }

func limited(_ *shop, w http.ResponseWriter, _ *http.Request) {
	http.Error(w, "rate limited: 1000 requests per second", http.StatusTooManyRequests)
}

func hanging(_ *shop, _ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }

// exhausted fails until the key with the size of the pool has a sufficient value.
func exhausted(s *shop, w http.ResponseWriter, r *http.Request) {
	pair, _, err := s.client.KV().Get(poolKey, (&api.QueryOptions{AllowStale: true}).WithContext(r.Context()))
	switch {
	case err != nil:
		http.Error(w, "the configuration cannot be read: "+err.Error(), http.StatusInternalServerError)
		return
	case pair == nil:
		http.Error(w, "the configuration has no key "+poolKey, http.StatusInternalServerError)
		return
	}
	size, err := strconv.Atoi(strings.TrimSpace(string(pair.Value)))
	switch {
	case err != nil:
		http.Error(w, fmt.Sprintf("%s is %q, which is not a number", poolKey, pair.Value), http.StatusInternalServerError)
	case size < neededPool:
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusInternalServerError)
		fmt.Fprintf(w, `{"error": "connection pool exhausted (%[1]d/%[1]d)", "waiting": %[2]d, "hint": "raise the key %[3]s to %[4]d"}`,
			size, neededPool-size, poolKey, neededPool)
	default:
		healthy(s, w, r)
	}
}

// flapping fails for some seconds of every period.
func flapping(s *shop, w http.ResponseWriter, r *http.Request) {
	const period, failing = 20 * time.Second, 8 * time.Second
	if time.Since(s.began)%period < failing {
		http.Error(w, "warming up cache", http.StatusServiceUnavailable)
		return
	}
	healthy(s, w, r)
}

// definitions returns the services on a node, as in configuration files.
func definitions(on node) []map[string]any {
	list := []map[string]any{}
	for _, s := range services {
		for _, n := range s.on {
			if n != on {
				continue
			}
			list = append(list, map[string]any{
				"name": s.name, "port": s.port, "address": on.address, "tags": []string{s.tag},
				"check": map[string]any{
					"name": s.name + " answers", "http": fmt.Sprintf("http://%s:%d/health", on.address, s.port),
					"interval": "2s", "timeout": "1s", "status": api.HealthPassing,
				},
			})
		}
	}
	return list
}

// shop serves the health checks of the services.
type shop struct {
	client  *api.Client
	began   time.Time
	servers []*http.Server
}

// open starts the HTTP servers. If it fails, close must still be called.
func (s *shop) open() error {
	for _, svc := range services {
		if svc.health == nil {
			continue
		}
		for _, n := range svc.on {
			answer := svc.health
			if svc.only != (node{}) && svc.only != n {
				answer = healthy
			}
			address := net.JoinHostPort(n.address, strconv.Itoa(svc.port))
			ln, err := (&net.ListenConfig{}).Listen(context.Background(), "tcp", address)
			if errors.Is(err, syscall.EADDRNOTAVAIL) { // on macOS
				return fmt.Errorf("start the service %s: %w. Add the addresses first: for i in 2 3 4 5 6 7; do sudo ifconfig lo0 alias 127.0.0.$i; done", svc.name, err)
			}
			if err != nil {
				return fmt.Errorf("start the service %s: %w%s", svc.name, err, netutil.DescribePortOwner("tcp", address))
			}
			server := &http.Server{
				Handler:           http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { answer(s, w, r) }),
				ReadHeaderTimeout: time.Second,
			}
			s.servers = append(s.servers, server)
			go func() { _ = server.Serve(ln) }() // ends with close
		}
	}
	return nil
}

func (s *shop) close() {
	for _, server := range s.servers {
		_ = server.Close() // closes only connections of health checks
	}
}
