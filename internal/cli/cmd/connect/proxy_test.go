package connect

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/ctl-sh/ctl/internal/cli/clitest"
)

func TestProxyFlags(t *testing.T) {
	const services = `{"web":{"ID":"web","Service":"web"},
		"a":{"ID":"a","Kind":"connect-proxy","Proxy":{"DestinationServiceID":"web"}},"b":{"ID":"b","Kind":"connect-proxy","Proxy":{"DestinationServiceID":"web"}}}`
	found := responses{"GET /v1/agent/services": {Body: services}}
	usage := func(text string) string {
		return text + "\n\nUsage: ctl connect proxy [options]\nRun `ctl connect proxy -h` for examples and flags.\n"
	}
	clitest.Check(t, NewCommand, []clitest.Case{
		{Name: "nothing selected", Args: "connect proxy", Code: 1, Err: usage("one of -sidecar-for, -proxy-id, -service or -gateway is required")},
		{
			Name: "a sidecar takes precedence", Args: "connect proxy -sidecar-for db -service b -datacenter dc2 -stale", Code: 1, Responses: found,
			Err: "Warning: -service, -upstream, -listen and -service-addr are ignored for the registered proxy of db\nNo sidecar",
		},
		{Name: "nothing to register", Args: "connect proxy -service a -register", Code: 1, Err: "-register requires -service and -listen"},
		{Name: "no application", Args: "connect proxy -service a -listen :1", Code: 1, Err: usage("-listen requires -service-addr")},
		{Name: "a bad port", Args: "connect proxy -service a -listen :x -service-addr :1", Code: 1, Err: usage("-listen :x: the port must be a number from 0 to 65535")},
		{
			Name: "no proxy", Args: "connect proxy -sidecar-for db", Code: 1, Responses: found,
			Err: "No sidecar proxy registered for db on this agent, or the token is not allowed to read it. To register one, add \"connect\": {\"sidecar_service\": {}} to the service definition\n",
		},
		{
			Name: "several proxies", Args: "connect proxy -sidecar-for web", Code: 1, Responses: found,
			Err: "More than one sidecar proxy registered for web. Start the proxy with -proxy-id and one of the following IDs: a, b\n",
		},
	})
}

func TestParseUpstreamFlag(t *testing.T) {
	for text, want := range map[string]string{
		"db:1":                   " db :1",
		"db.service:127.0.0.2:0": " db 127.0.0.2:0",
		"near.query:2":           "prepared_query near :2",
		"db":                     "invalid",
		"db.other:1":             "invalid",
		":1":                     "invalid",
	} {
		got := "invalid"
		if u, ok := parseUpstreamFlag(text); ok {
			got = fmt.Sprintf("%s %s %s:%d", u.DestinationType, u.DestinationName, u.LocalBindAddress, u.LocalBindPort)
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}

// hangingTransport simulates an agent that never responds.
type hangingTransport struct{}

// RoundTrip implements http.RoundTripper.
func (hangingTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	<-r.Context().Done()
	return nil, r.Context().Err()
}

// TestProxyExitsWithoutAgent interrupts the command while it renews its check.
func TestProxyExitsWithoutAgent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		client, err := api.NewClient(&api.Config{HttpClient: &http.Client{Transport: hangingTransport{}}})
		if err != nil {
			t.Fatal(err)
		}
		ctx, interrupt := context.WithTimeout(t.Context(), heartbeatInterval+time.Second)
		defer interrupt()
		r := registrar{client.Agent(), &api.AgentServiceRegistration{ID: "db-proxy"}, slog.New(slog.DiscardHandler)}
		r.heartbeatThenDeregister(ctx) // must return
	})
}
