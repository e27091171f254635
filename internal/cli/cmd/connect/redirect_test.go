package connect

import (
	"testing"

	"github.com/ctl-sh/ctl/internal/cli/clitest"
)

func TestRedirectTrafficFlags(t *testing.T) {
	const (
		command = "connect redirect-traffic -dry-run -proxy-uid 5 "
		proxy   = `{"Kind":"connect-proxy","ID":"p","Port":21000,"Proxy":{"DestinationServiceName":"web",
			"TransparentProxy":{"OutboundListenerPort":1500},"Expose":{"Checks":true,"Paths":[{"ListenerPort":88}]},
			"Config":{"bind_port":"77","envoy_prometheus_bind_addr":":9102","envoy_stats_bind_addr":":9103"}}}`
		plan = "Dry run, nothing was changed. Would redirect inbound traffic to port 77 and outbound traffic to port 1500, excluding inbound ports "
	)
	agent := responses{
		"GET /v1/agent/service/p":                               {Body: proxy},
		"GET /v1/agent/service/web":                             {Body: `{"ID":"web"}`},
		"GET /v1/agent/checks":                                  {Body: `{"a":{"ServiceName":"web","ExposedPort":21500},"b":{"ServiceName":"db","ExposedPort":21501}}`},
		"GET /v1/catalog/node-services/n?merge-central-config=": {Body: `{"Node":{},"Services":[` + proxy + `]}`},
	}
	clitest.Check(t, NewCommand, []clitest.Case{
		{Name: "no user", Args: "connect redirect-traffic", Code: 1, Err: "-proxy-uid is required"},
		{Name: "no port", Args: command, Code: 1, Err: "either -proxy-id or -proxy-inbound-port is required"},
		{Name: "port and ID", Args: command + "-proxy-id p -proxy-outbound-port 1", Code: 1, Err: "-proxy-inbound-port and"},
		{Name: "not a proxy", Args: command + "-proxy-id web", Responses: agent, Code: 1, Err: "web is not a sidecar proxy"},
		{Name: "agent", Args: command + "-proxy-id p -exclude-inbound-port 22", Responses: agent, Out: plan + "[22 9102 9103 88 21500]\n"},
		{Name: "catalog", Args: command + "-proxy-id p -node-name n", Responses: agent, Out: plan + "[9102 9103 88]\n"},
	})
}
