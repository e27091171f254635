package config

import (
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/cli/clitest"
)

// routedChain is the chain of a router over a splitter, as agents return it.
const routedChain = `{"Chain":{"ServiceName":"web","Namespace":"default","Partition":"default","Datacenter":"dc1","Protocol":"http",
"StartNode":"router:web","Nodes":{
"router:web":{"Type":"router","Name":"web","Routes":[
{"Definition":{"Match":{"HTTP":{"PathPrefix":"/admin","Methods":["GET","HEAD"],"Header":[{"Name":"beta","Present":true,"Invert":true}]}},"Destination":{"RequestTimeout":"3s","Service":"admin"}},"NextNode":"resolver:admin"},
{"Definition":{"Match":{"HTTP":{"QueryParam":[{"Name":"v","Exact":"2"}]}}},"NextNode":"resolver:v2"},
{"Definition":{"Match":{"HTTP":{"PathPrefix":"/"}},"Destination":{"Service":"web"}},"NextNode":"splitter:web"}]},
"splitter:web":{"Type":"splitter","Name":"web","Splits":[{"Weight":99.5,"NextNode":"resolver:v1"},{"Weight":0.5,"NextNode":"resolver:v2"}]},
"resolver:admin":{"Type":"resolver","Name":"admin","Resolver":{"ConnectTimeout":"5s","Default":true,"Target":"admin"}},
"resolver:v1":{"Type":"resolver","Name":"v1","Resolver":{"ConnectTimeout":"5s","Target":"v1","Failover":{"Targets":["v2","far","peer"]}}},
"resolver:v2":{"Type":"resolver","Name":"v2","Resolver":{"ConnectTimeout":"3s","RequestTimeout":9000000000,"Target":"v2"}}},
"Targets":{
"admin":{"ConnectTimeout":"5s","ID":"admin","Service":"admin","Datacenter":"dc1"},
"v1":{"ConnectTimeout":"5s","ID":"v1","Service":"web","ServiceSubset":"v1","Datacenter":"dc1"},
"v2":{"ConnectTimeout":"3s","ID":"v2","Service":"web","ServiceSubset":"v2","Datacenter":"dc1"},
"far":{"ConnectTimeout":"5s","ID":"far","Service":"web","ServiceSubset":"v1","Datacenter":"dc2"},
"peer":{"ConnectTimeout":"5s","ID":"peer","Service":"web","Peer":"west"}},
"AutoVirtualIPs":["240.0.0.1"],"ManualVirtualIPs":[]}}`

const directChain = `{"Chain":{"ServiceName":"db","Datacenter":"dc1","Default":true,"Protocol":"tcp","StartNode":"resolver:db",
"Nodes":{"resolver:db":{"Type":"resolver","Name":"db","Resolver":{"ConnectTimeout":"5s","Default":true,"Target":"db"}}},
"Targets":{"db":{"ConnectTimeout":"5s","ID":"db","Service":"db","Datacenter":"dc1"}},"AutoVirtualIPs":null,"ManualVirtualIPs":null}}`

// subsetsChain is a chain with four subsets: one with instances, one without, one with an invalid filter, and one of a
// service that has no instances.
const subsetsChain = `{"Chain":{"ServiceName":"web","Datacenter":"dc1","Protocol":"http","StartNode":"splitter:web","Nodes":{
"splitter:web":{"Type":"splitter","Splits":[{"Weight":70,"NextNode":"1"},{"Weight":10,"NextNode":"2"},{"Weight":10,"NextNode":"3"},{"Weight":10,"NextNode":"4"}]},
"1":{"Type":"resolver","Resolver":{"Target":"v1"}},"2":{"Type":"resolver","Resolver":{"Target":"v2"}},
"3":{"Type":"resolver","Resolver":{"Target":"v3"}},"4":{"Type":"resolver","Resolver":{"Target":"v4"}}},
"Targets":{
"v1":{"Service":"web","ServiceSubset":"v1","Datacenter":"dc1","Subset":{"Filter":"a==1"}},
"v2":{"Service":"web","ServiceSubset":"v2","Datacenter":"dc2","Subset":{"Filter":"a==2"}},
"v3":{"Service":"web","ServiceSubset":"v3","Datacenter":"dc1","Subset":{"Filter":"b==3"}},
"v4":{"Service":"new","ServiceSubset":"v4","Datacenter":"dc1","Subset":{"Filter":"a==4"}}}}}`

func TestChain(t *testing.T) {
	agent := clitest.NewAgent(t, map[string]clitest.Response{
		"GET /v1/discovery-chain/web":                       {Body: routedChain},
		"GET /v1/discovery-chain/db":                        {Body: directChain},
		"GET /v1/discovery-chain/loop":                      {Status: 500, Body: "detected circular reference: [a -> a]"},
		"GET /v1/discovery-chain/subsets":                   {Body: subsetsChain},
		"GET /v1/health/service/web?filter=a%3D%3D1":        {Body: "[{}]"},
		"GET /v1/health/service/web?dc=dc2&filter=a%3D%3D2": {Body: "[]"},
		"GET /v1/health/service/web?dc=dc2":                 {Body: "[{},{}]"},
		"GET /v1/health/service/web?filter=b%3D%3D3":        {Status: 500, Body: "Failed to create boolean expression evaluator"},
		"GET /v1/health/service/new?filter=a%3D%3D4":        {Body: "[]"},
		"GET /v1/health/service/web":                        {Body: "[{}]"},
		"GET /v1/health/service/new":                        {Body: "[]"},
		"GET /v1/discovery-chain/empty":                     {Body: `{"Chain":{"ServiceName":"empty","StartNode":"x"}}`},
	})
	for _, c := range []struct{ args, want string }{
		{"web", `web (http)
├── GET|HEAD /admin*, not header beta: admin
├── parameter v = 2: web (subset v2)
└── all others
    ├── 99.5%: web (subset v1)
    │   └── if unhealthy: web (subset v2), then web (subset v1, datacenter dc2), then web (peer west)
    └── 0.5%: web (subset v2)
`},
		{"db", "db (tcp)\n└── db\n"},
		{"-o name web", "admin\nweb (subset v2)\nweb (subset v1)\nweb (subset v2)\n"},
		{"-o jsonl db", `{"Requests":"all","Percent":100,"Target":"db","Failover":null}` + "\n"},
		{"--jq .Nodes[\"resolver:v2\"].Resolver web", `{"ConnectTimeout":"3s","RequestTimeout":9000000000,"Target":"v2"}` + "\n"},
		{"empty", "empty ()\n└── x\n"},
		{"subsets", `web (http)
├── 70%: web (subset v1)
├── 10%: web (subset v2 with no matching instances, datacenter dc2)
├── 10%: web (subset v3 with an invalid filter)
└── 10%: new (subset v4)
`},
	} {
		t.Run(c.args, func(t *testing.T) {
			got := clitest.Do(t, NewCommand, clitest.Run{Args: append([]string{"config", "chain"}, strings.Fields(c.args)...), Agent: agent})
			if got.Code != 0 || got.Out != c.want {
				t.Errorf("exit code %d: %s\ngot\n%s\nwant\n%s", got.Code, got.Err, got.Out, c.want)
			}
		})
	}
	got := clitest.Do(t, NewCommand, clitest.Run{Args: []string{"config", "chain", "loop"}, Agent: agent})
	if got.Code != 1 || !strings.Contains(got.Err, "circular reference: [a -> a]") {
		t.Errorf("exit code %d, error %q, want 1 with the text of the agent", got.Code, got.Err)
	}
}
