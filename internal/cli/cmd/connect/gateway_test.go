package connect

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/consul/api"

	"github.com/ctl-sh/ctl/internal/cli/clitest"
)

// TestRegisterGateway compares the registrations that connect envoy sends with those that the flags describe.
func TestRegisterGateway(t *testing.T) {
	for _, c := range []struct {
		name, flags, want string
		// ready is the address of the readiness endpoint that the check uses, or "".
		ready string
	}{
		{
			name: "a mesh gateway", flags: "-gateway=mesh -register -address 127.0.0.1:8443 -wan-address 198.51.100.7:443 -deregister-after-critical 6h",
			want: `{"Kind":"mesh-gateway","ID":"mesh-gateway","Name":"mesh-gateway","Address":"127.0.0.1","Port":8443,
				"TaggedAddresses":{"lan":{"Address":"127.0.0.1","Port":8443},"wan":{"Address":"198.51.100.7","Port":443}},
				"Check":{"Name":"mesh-gateway listening","TCP":"127.0.0.1:8443","Interval":"10s","DeregisterCriticalServiceAfter":"6h"}}`,
		},
		{
			name: "other addresses to listen", flags: "-gateway=terminating -register -service outside -proxy-id outside-1 -address :8443 -bind-address a=10.0.0.8:1 -bind-address b=10.0.0.9:2",
			want: `{"Kind":"terminating-gateway","ID":"outside-1","Name":"outside","Port":8443,
				"Proxy":{"Config":{"envoy_gateway_no_default_bind":true,
					"envoy_gateway_bind_addresses":{"a":{"Address":"10.0.0.8","Port":1},"b":{"Address":"10.0.0.9","Port":2}}}},
				"Check":{"Name":"terminating-gateway listening","TCP":"127.0.0.1:8443","Interval":"10s"}}`,
		},
		{
			name: "an ingress gateway", flags: `-gateway=ingress -register -service front -address 127.0.0.1:8888`, ready: "127.0.0.1:8888",
			want: `{"Kind":"ingress-gateway","ID":"front","Name":"front","Address":"127.0.0.1","Port":8888,
				"TaggedAddresses":{"lan":{"Address":"127.0.0.1","Port":8888}},
				"Check":{"Name":"ingress-gateway listening","TCP":"127.0.0.1:8888","Interval":"10s"}}`,
		},
		{
			name: "an API gateway", flags: "-gateway=api -register -sidecar-for web-1 -address :0 -wan-address :1",
			want: `{"Kind":"api-gateway","ID":"api-gateway","Name":"api-gateway","Port":8443}`,
		},
		{
			name: "exposed servers", flags: "-mesh-gateway -register -expose-servers",
			want: `{"Kind":"mesh-gateway","ID":"mesh-gateway","Name":"mesh-gateway","Port":8443,"Meta":{"consul-wan-federation":"1"},
				"Check":{"Name":"mesh-gateway listening","TCP":"127.0.0.1:8443","Interval":"10s"}}`,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			var want, got api.AgentServiceRegistration
			if err := json.Unmarshal([]byte(c.want), &want); err != nil {
				t.Fatal(err)
			}
			resps := envoyResponses(sidecar, plainPort)
			resps["PUT /v1/agent/service/register"] = clitest.Response{Status: http.StatusOK}
			resps["GET /v1/agent/service/"+want.ID] = clitest.Response{Body: c.want[:len(c.want)-1] + `,"Service":"x","Datacenter":"dc1"}`}
			agent := clitest.NewAgent(t, resps)
			r := clitest.Do(t, NewCommand, clitest.Run{Args: strings.Fields("connect envoy -bootstrap " + c.flags), Agent: agent})
			if r.Code != 0 {
				t.Fatalf("%s: exit code %d: %s", c.flags, r.Code, r.Err)
			}
			i := slices.Index(agent.RequestLines(), "PUT /v1/agent/service/register")
			if err := json.Unmarshal([]byte(agent.Requests()[i].Body), &got); err != nil {
				t.Fatal(err)
			}
			if diff := cmp.Diff(want, got); diff != "" {
				t.Errorf("%s registers (- want, + got):\n%s", c.flags, diff)
			}
			if ready := strings.Contains(r.Out, "envoy_ready_listener"); ready != (c.ready != "") {
				t.Errorf("%s: the configuration contains a page about readiness: %t\n%s", c.flags, ready, r.Out)
			}
		})
	}
}

func TestGatewayFlags(t *testing.T) {
	usage := func(command, text string) string {
		return text + "\n\nUsage: ctl connect " + command + "\nRun `ctl connect " + strings.Fields(command)[0] + " -h` for examples and flags.\n"
	}
	envoy := func(text string) string { return usage("envoy [options] [-- ENVOY-OPTIONS]", text) }
	proxy := func(text string) string { return usage("proxy [options]", text) }
	two := responses{"GET /v1/agent/services": {Body: `{"a":{"ID":"a","Kind":"mesh-gateway"},"b":{"ID":"b","Kind":"mesh-gateway"}}`}}
	clitest.Check(t, NewCommand, []clitest.Case{
		{Name: "an unknown kind", Args: "connect envoy -gateway=x", Code: 1, Err: envoy(`invalid -gateway "x": must be mesh, ingress, terminating or api`)},
		{Name: "no kind", Args: "connect envoy -register", Code: 1, Err: envoy("-register requires -gateway")},
		{Name: "two kinds", Args: "connect envoy -mesh-gateway -gateway=mesh", Code: 1, Err: envoy("-mesh-gateway and -gateway are mutually exclusive")},
		{Name: "an invalid address", Args: "connect envoy -sidecar-for web -address x", Code: 1, Err: "-address x: expected ADDRESS:PORT\n"},
		{
			Name: "another host's address", Args: "connect envoy -gateway=mesh -register -address 192.0.2.1:1", Code: 1,
			Err: "-address 192.0.2.1:1 is not an IP address of this host",
		},
		{Name: "an invalid template", Args: "connect envoy -gateway=mesh -register -address {{x}}:1", Code: 1, Err: `-address {{x}}:1: address template "{{x}}:1": template: address:1: function "x" not defined` + "\n"},
		{
			Name: "an unnamed address", Args: "connect envoy -gateway=mesh -register -bind-address :1", Code: 1,
			Err: "-bind-address :1: expected NAME=ADDRESS:PORT\n",
		},
		{
			Name: "exposed servers without a registration", Args: "connect envoy -gateway=mesh -expose-servers", Code: 1,
			Err: envoy("-expose-servers requires -gateway=mesh and -register"),
		},
		{
			Name: "no gateway", Args: "connect envoy -gateway=ingress", Code: 1, Responses: two,
			Err: "No ingress-gateway is registered with this agent, or the token is not allowed to read it. Use -register to register one\n",
		},
		{
			Name: "several gateways", Args: "connect proxy -gateway=mesh", Code: 1, Responses: two,
			Err: "More than one mesh-gateway is registered with this agent. Start the proxy with -proxy-id and one of the following IDs: a, b\n",
		},
		{Name: "an API gateway without Envoy", Args: "connect proxy -gateway=api", Code: 1, Err: proxy("the built-in proxy cannot run as an API gateway; use `ctl connect envoy -gateway=api`")},
		{
			Name: "flags of sidecars", Args: "connect proxy -gateway=mesh -listen :1", Code: 1,
			Err: proxy("-upstream, -listen, -service-addr and -register-id cannot be used with -gateway; use -address to set the gateway address"),
		},
	})
}
