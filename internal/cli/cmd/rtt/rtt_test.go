package rtt

import (
	"fmt"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/cli/clitest"
)

type responses = map[string]clitest.Response

func coordinateJSON(node, segment string, ms float64) string {
	return fmt.Sprintf(`{"Node":%q,"Segment":%q,"Coord":{"Vec":[%g,0,0,0,0,0,0,0],"Error":0.1,"Adjustment":0,"Height":0.0001}}`, node, segment, ms/1000)
}

func TestRTT(t *testing.T) {
	const nodes, dcs, self = "GET /v1/coordinate/nodes", "GET /v1/coordinate/datacenters", "GET /v1/agent/self"
	lan := responses{
		nodes: {Body: "[" + strings.Join([]string{coordinateJSON("n1", "", 0), coordinateJSON("n2", "", 0.41), coordinateJSON("n3", "x", 5), coordinateJSON("n1", "x", 2),
			`{"Node":"n4","Segment":"","Coord":{"Vec":[1],"Height":0}}`, `{"Node":"n5","Segment":"","Coord":null}`}, ",") + "]"},
		self: {Body: `{"Config":{"NodeName":"n1","Datacenter":"dc1"}}`},
	}
	wan := responses{
		dcs:                           {Body: `[{"Datacenter":"dc1","AreaID":"wan","Coordinates":[` + coordinateJSON("n1", "", 0) + `]},{"Datacenter":"dc2","AreaID":"wan","Coordinates":[` + coordinateJSON("n1", "", 71) + `]}]`},
		self:                          lan[self],
		"GET /v1/agent/members?wan=1": {Body: `[{"Name":"n1.dc1"},{"Name":"n1.dc2"},{"Name":"n1.dc3"}]`},
	}
	clitest.Check(t, NewCommand, []clitest.Case{
		{Name: "two nodes", Args: "rtt n1 n2", Responses: lan, Out: "Estimated n1 <-> n2 rtt: 0.610 ms (using LAN coordinates)\n", WantRequests: []string{nodes}},
		{Name: "a node and the agent", Args: "rtt n2", Responses: lan, Out: "Estimated n2 <-> n1 rtt: 0.610 ms (using LAN coordinates)\n"},
		{Name: "names in any case", Args: "rtt N1 n2", Responses: lan, Out: "Estimated N1 <-> n2 rtt: 0.610 ms (using LAN coordinates)\n"},
		{Name: "in a segment", Args: "rtt n1 n3", Responses: lan, Out: "Estimated n1 <-> n3 rtt: 3.200 ms (using LAN coordinates)\n"},
		{Name: "a node and itself", Args: "rtt n1 n1", Responses: lan, Out: "Estimated n1 <-> n1 rtt: 0.200 ms (using LAN coordinates)\n"},
		{Name: "servers of two datacenters", Args: "rtt -wan n1.dc1 n1.dc2", Responses: wan, Out: "Estimated n1.dc1 <-> n1.dc2 rtt: 71.200 ms (using WAN coordinates)\n"},
		{Name: "a server and the agent", Args: "rtt -wan n1.dc2", Responses: wan, Out: "Estimated n1.dc2 <-> n1.dc1 rtt: 71.200 ms (using WAN coordinates)\n"},
		{
			Name: "JSON", Args: "rtt -format json n1 n2", Responses: lan,
			Out: "{\n    \"From\": \"n1\",\n    \"To\": \"n2\",\n    \"Milliseconds\": 0.61,\n    \"Coordinates\": \"LAN\"\n}\n",
		},
		{Name: "an unknown node", Args: "rtt n1 n9", Responses: lan, Code: 1, Err: "Could not find a coordinate for node \"n9\"\n"},
		{Name: "a name without its datacenter", Args: "rtt -wan n1 n1.dc2", Responses: wan, Code: 1, Err: "Could not find a coordinate for node \"n1\": with -wan, specify nodes as NODE.DATACENTER\n"},
		{
			Name: "a server that has just joined", Args: "rtt -wan n1.dc1 n1.dc3", Responses: wan, Code: 1,
			Err: "Could not find a coordinate for node \"n1.dc3\". If its datacenter has only just joined, try again in a minute\n",
		},
		{
			Name: "an unknown server", Args: "rtt -wan n9.dc1 n1.dc1", Responses: wan, Code: 1,
			Err: "Could not find a coordinate for node \"n9.dc1\": it is not listed in `ctl members -wan`\n",
		},
		{Name: "other dimensions", Args: "rtt n2 n4", Responses: lan, Code: 1, Err: "Cannot compare the coordinates of \"n2\" and \"n4\" because"},
		{Name: "no coordinate inside", Args: "rtt n2 n5", Responses: lan, Code: 1, Err: "Cannot compare the coordinates of \"n2\" and \"n5\" because"},
		{Name: "different segments", Args: "rtt n2 n3", Responses: lan, Code: 1, Err: "Cannot compare the coordinates of \"n2\" and \"n3\" because"},
		{Name: "no node", Args: "rtt", Code: 1, Err: "One or two node names must be specified (got 0).\n"},
		{Name: "three nodes", Args: "rtt a b c", Code: 1, Err: "One or two node names must be specified (got 3).\n"},
		{
			Name: "disabled", Args: "rtt n1 n2", Code: 1, Responses: responses{nodes: {Status: 401, Body: "Coordinate support disabled"}},
			Err: "Error getting coordinates: Unexpected response code: 401 (Coordinate support disabled)\n",
		},
		{Name: "another datacenter", Args: "rtt -datacenter dc2 n1 n2", Responses: responses{nodes + "?dc=dc2": lan[nodes]}, Out: "Estimated n1 <-> n2 rtt: 0.610 ms (using LAN coordinates)\n"},
	})
}

func TestNamesAreCompleted(t *testing.T) {
	agent := clitest.NewAgent(t, responses{"GET /v1/coordinate/nodes": {Body: "[" + coordinateJSON("n2", "", 0) + "," + coordinateJSON("n1", "", 0) + "," + coordinateJSON("n1", "x", 0) + "]"}})
	for _, c := range []struct {
		args []string
		want string
	}{
		{[]string{"rtt", ""}, "n1\nn2\n:4\n"},
		{[]string{"rtt", "n1", ""}, "n2\n:4\n"},
		{[]string{"rtt", "n1", "n2", ""}, ":4\n"},
		{[]string{"rtt", "-wan", ""}, ":4\n"},
	} {
		got := clitest.Do(t, NewCommand, clitest.Run{Args: append([]string{"__complete"}, c.args...), Agent: agent})
		if got.Code != 0 || got.Out != c.want {
			t.Errorf("%q: exit code %d, got %q, want %q (%s)", c.args, got.Code, got.Out, c.want, got.Err)
		}
	}
}
