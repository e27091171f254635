package catalog

import (
	"testing"

	"github.com/ctl-sh/ctl/internal/cli/clitest"
)

func TestServices(t *testing.T) {
	url := "GET /v1/catalog/services"
	three := responses{url: {Body: `{"consul":[],"api":["blue.green","V1"],"web":["b","a"]}`}}
	node := responses{"GET /v1/catalog/node/n1": {Body: `{"Node":{"Node":"n1"},"Services":{"w1":{"ID":"w1","Service":"web","Tags":["b"]},"w2":{"ID":"w2","Service":"web","Tags":["a","b"]},"db":{"ID":"db","Service":"db","Tags":[]}}}`}}
	clitest.Check(t, NewCommand, []clitest.Case{
		{Name: "names", Args: "catalog services", Responses: three, Out: "api\nconsul\nweb\n"},
		{Name: "with tags", Args: "catalog services -tags", Responses: three, Out: "api         V1,blue.green\nconsul      \nweb         a,b\n"},
		{Name: "JSON", Args: "catalog services -format json", Responses: responses{url: {Body: `{"web":["b","a"]}`}}, Out: "{\n    \"web\": [\n        \"a\",\n        \"b\"\n    ]\n}\n"},
		{Name: "a table", Args: "catalog services -o table", Responses: responses{url: {Body: `{"web":["b","a"]}`}}, Out: "Service  Tags\nweb      a,b\n"},
		{Name: "of a node", Args: "catalog services -node n1 -tags", Responses: node, Out: "db       \nweb      a,b,b\n"},
		{Name: "of a node that is not there", Args: "catalog services -node=n1", Responses: responses{"GET /v1/catalog/node/n1": {Body: `null`}}, Err: "No services match the given query - try expanding your search.\n"},
		{Name: "of nodes with metadata", Args: "catalog services -node-meta rack=r1", Responses: responses{url + "?node-meta=rack%3Ar1": {Body: `{}`}}, Err: "No services match the given query - try expanding your search.\n"},
		{Name: "none, JSON", Args: "catalog services -format json", Responses: responses{url: {Body: `null`}}, Out: "{}\n"},
		{Name: "both selections", Args: "catalog services -node n1 -node-meta a=b", Responses: node, Out: "db\nweb\n", Err: "Warning: -node-meta has no effect with -node\n"},
		{Name: "refused", Args: "catalog services", Code: 1, Responses: responses{url: {Status: 500, Body: "boom"}}, Err: "Error listing services: Unexpected response code: 500 (boom)\n"},
	})
}

func TestPrune(t *testing.T) {
	const found = `[
{"Node":"n1","CheckID":"service:web","ServiceID":"web","Since":"2026-01-01T00:00:00Z","Seconds":7200},
{"Node":"n1","CheckID":"web 2","ServiceID":"web","Since":"2025-12-31T23:00:00Z","Seconds":10800},
{"Node":"n1","CheckID":"disk","ServiceID":"","Since":"2026-01-01T00:00:00Z","Seconds":7200},
{"Node":"n1","CheckID":"c","ServiceID":"consul","Since":"2026-01-01T00:00:00Z","Seconds":7200},
{"Node":"old 3","CheckID":"serfHealth","ServiceID":"","Since":"2026-01-01T00:00:00Z","Seconds":90061},
{"Node":"old 3","CheckID":"service:db","ServiceID":"db","Since":"2026-01-01T00:00:00Z","Seconds":90061}]`
	list := "GET /v1/ctl/critical?for=1h0m0s"
	all := responses{list: {Body: found}, "GET /v1/catalog/node/old%203": {Body: `{"Node":{"Node":"old 3"},"Services":{"db":{"ID":"db"},"a":{"ID":"a"}}}`}, "GET /v1/catalog/node/old 3": {Body: `{"Node":{"Node":"old 3"},"Services":{"db":{"ID":"db"},"a":{"ID":"a"}}}`},
		"PUT /v1/catalog/deregister": {Body: "true"}, "PUT /v1/agent/force-leave/old 3?prune=1": {}, "PUT /v1/agent/force-leave/old%203?prune=1": {}}
	clitest.Check(t, NewCommand, []clitest.Case{
		{
			Name: "dry", Args: "catalog prune -critical-for 1h -dry-run", Responses: all,
			Out: "ctl force-leave -prune 'old 3'  # critical for 25h1m1s: serfHealth; also removes: a, db\n" +
				"ctl services deregister -node=n1 -id=web  # critical for 3h0m0s: service:web, web 2\n",
		},
		{Name: "for good", Args: "catalog prune -critical-for=1h -yes", Responses: all, Out: "Removed node old 3\nRemoved service web on n1\n"},
		{Name: "nothing", Args: "catalog prune -critical-for=1h", Responses: responses{list: {Body: `[]`}}, Out: "No nodes or services have been critical for that long.\n"},
		{Name: "without a time", Args: "catalog prune", Code: 1, Err: "Error! Missing -critical-for: specify how long a check must have been critical, such as -critical-for=1h\n"},
		{Name: "other servers", Args: "catalog prune -critical-for=1h", Code: 1, Responses: responses{list: {Status: 404}}, Err: "Error listing critical checks: the servers do not report how long checks have been critical (they run Consul or an older version of ctl)\n"},
	})
}
