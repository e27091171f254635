package services_test

import (
	"testing"

	"github.com/ctl-sh/ctl/internal/cli/clitest"
	"github.com/ctl-sh/ctl/internal/cli/cmd/services"
)

const (
	catalog = "GET /v1/catalog/services"
	web     = "GET /v1/health/service/web"
	db      = "GET /v1/health/service/db"

	webBody = `[
{"Node":{"Node":"n2","Address":"10.0.0.2"},"Service":{"ID":"web2","Service":"web","Port":80,"Tags":["v2"]},"Checks":[{"CheckID":"serfHealth","Status":"critical","Output":"Agent not live or unreachable"},{"CheckID":"http","Status":"warning","ServiceID":"web2","Output":"HTTP GET http://a/: 429 Too Many Requests Output: rate limited"}]},
{"Node":{"Node":"n1","Address":"10.0.0.1"},"Service":{"ID":"web1","Service":"web","Address":"fd00::1","Port":80,"Tags":["v1"],"Meta":{"b":"2","a":"1"}},"Checks":[{"CheckID":"http","Status":"passing"}]},
{"Node":{"Node":"n3","Address":"10.0.0.3"},"Service":{"ID":"web3","Service":"web"},"Checks":[{"CheckID":"http","Status":"warning"}]},
{"Node":{"Node":"n4","Address":"10.0.0.4"},"Service":{"ID":"web4","Service":"web"},"Checks":[{"CheckID":"_node_maintenance","Status":"critical"}]}]`
	dbBody = `[{"Node":{"Node":"n1"},"Service":{"ID":"db","Service":"db"},"Checks":[]}]`
)

func TestList(t *testing.T) {
	responses := map[string]clitest.Response{
		catalog: {Body: `{"web":["v2","v1"],"db":[],"gone":[]}`}, web: {Body: webBody}, db: {Body: dbBody},
		"GET /v1/health/service/gone": {Body: `[]`},
	}
	const summaries = "GET /v1/ctl/services"
	both := map[string]clitest.Response{summaries: {Body: `[
		{"Name":"db","Kind":"","Tags":[],"Instances":1,"Passing":1,"Warning":0,"Critical":0,"Maintenance":0},
		{"Name":"web","Kind":"","Tags":["v1","v2"],"Instances":4,"Passing":1,"Warning":1,"Critical":2,"Maintenance":1}]`}}
	clitest.Check(t, services.NewCommand, []clitest.Case{
		{
			Name: "one request", Args: "services list", Responses: both, WantRequests: []string{summaries},
			Out: "Service  Instances  Passing  Warning  Critical  Maintenance  Tags\n" +
				"db       1          1        0        0         0\n" +
				"web      4          1        1        1         1            v1,v2\n",
		},
		{
			Name: "one request, those that do not pass", Args: "services list -failing -o name", Out: "web\n",
			Responses: map[string]clitest.Response{summaries + "?filter=Warning+%21%3D+0+or+Critical+%21%3D+0": both[summaries]},
		},
		{
			Name: "summaries that cannot be read", Args: "services list", Code: 1, Err: "Error listing services: Unexpected response code: 500 (boom)",
			Responses: map[string]clitest.Response{summaries: {Status: 500, Body: "boom"}},
		},
		{
			Name: "instances by health, the node's checks too; no check is passing", Args: "services list", Responses: responses,
			Out: "Service  Instances  Passing  Warning  Critical  Maintenance  Tags\n" +
				"db       1          1        0        0         0\n" +
				"web      4          1        1        1         1            v1,v2\n",
		},
		{Name: "those that do not pass", Args: "service list -failing -o name", Responses: responses, Out: "web\n"},
		{
			Name: "no failing service", Args: "services list -failing", Out: "No services match.\n",
			Responses: map[string]clitest.Response{catalog: {Body: `{"db":[]}`}, db: {Body: dbBody}},
		},
		{
			Name: "one that cannot be read fails the whole", Args: "services list", Code: 1, Err: "Error listing services: ",
			Responses: map[string]clitest.Response{catalog: {Body: `{"db":[]}`}, db: {Status: 500, Body: "boom"}},
		},
		{
			Name: "those of another cluster", Args: "services list -peer west",
			Responses: map[string]clitest.Response{
				"GET /v1/peering/west": {Body: `{"Name":"west","StreamStatus":{"ImportedServices":["web","db"]}}`},
				web + "?peer=west":     {Body: webBody}, db + "?peer=west": {Body: dbBody},
			},
			Out: "Service  Instances  Passing  Warning  Critical  Maintenance  Tags\n" +
				"db       1          1        0        0         0\n" +
				"web      4          1        1        1         1            v1,v2\n",
		},
		{
			Name: "those of an unknown cluster", Args: "services list -peer nobody", Code: 13,
			Responses: map[string]clitest.Response{"GET /v1/peering/nobody": {Status: 404, Body: "Peering not found for \"nobody\""}},
			Err:       "Error listing services: peering \"nobody\" not found; run `ctl peering list` to see the existing peerings\n",
		},
		{Name: "an argument", Args: "services list web", Code: 1, Err: "Too many arguments (expected 0, got 1)\n"},
	})
}

func TestShow(t *testing.T) {
	clitest.Check(t, services.NewCommand, []clitest.Case{
		{
			Name: "instances with failing checks, sorted by node", Args: "services show web", Responses: map[string]clitest.Response{web: {Body: webBody}},
			Out: "Instance  Node  Address       Health       Tags  Not passing\n" +
				"web1      n1    [fd00::1]:80  passing      v1\n" +
				"web2      n2    10.0.0.2:80   critical     v2    http: 429 rate limited; serfHealth: Agent not live or unreachable\n" +
				"web3      n3    10.0.0.3      warning            http\n" +
				"web4      n4    10.0.0.4      maintenance        _node_maintenance\n",
		},
		{
			Name: "a tag", Args: "services show -tag v1 -o name web",
			Responses: map[string]clitest.Response{web + "?tag=v1": {Body: webBody}}, Out: "web1\nweb2\nweb3\nweb4\n",
		},
		{
			Name: "unknown", Args: "services show nobody", Code: 13, Responses: map[string]clitest.Response{"GET /v1/health/service/nobody": {Body: `[]`}},
			Err: "Service \"nobody\" does not exist. Run `ctl services list` to see the registered services.\n",
		},
		{
			Name: "no instance with the tag", Args: "services show -tag v9 web", Code: 13, Responses: map[string]clitest.Response{web + "?tag=v9": {Body: `[]`}},
			Err: "Service \"web\" has no instances with tag \"v9\".",
		},
		{
			Name: "a service of another cluster", Args: "services show -peer west -o name web",
			Responses: map[string]clitest.Response{web + "?peer=west": {Body: webBody}}, Out: "web1\nweb2\nweb3\nweb4\n",
		},
		{
			Name: "a service that another cluster does not export", Args: "services show -peer west web", Code: 13,
			Responses: map[string]clitest.Response{web + "?peer=west": {Body: `[]`}},
			Err:       "Peer \"west\" does not export any matching instances of service \"web\". Run `ctl services list -peer west` to see its services.\n",
		},
		{Name: "no name", Args: "services show", Code: 1, Err: "expected exactly one service name, got 0\n"},
	})
}
