package connect

import (
	"context"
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
		{Name: "nothing selected", Args: "connect proxy", Code: 1, Err: usage("exactly one of -sidecar-for, -proxy-id, -service or -gateway is required")},
		{Name: "two selected", Args: "connect proxy -sidecar-for a -service b", Code: 1, Err: usage("exactly one of -sidecar-for, -proxy-id, -service or -gateway is required")},
		{Name: "settings of a registered proxy", Args: "connect proxy -proxy-id a -upstream db:1", Code: 1, Err: usage("-upstream, -listen, -service-addr and -register require -service; without it, these settings come from the existing registration")},
		{Name: "nothing to do", Args: "connect proxy -service a", Code: 1, Err: usage("-service requires -upstream, or -listen and -service-addr")},
		{Name: "no application", Args: "connect proxy -service a -listen :1", Code: 1, Err: usage("-listen and -service-addr must be used together")},
		{Name: "a register-id alone", Args: "connect proxy -service a -upstream db:1 -register-id x", Code: 1, Err: usage("-register requires -listen, and -register-id requires -register")},
		{Name: "a bad upstream", Args: "connect proxy -service a -upstream db", Code: 1, Err: usage("-upstream db: expected NAME:PORT or NAME:ADDRESS:PORT, such as db:5432")},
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
