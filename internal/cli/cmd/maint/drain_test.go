package maint_test

import (
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"net"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/ctl-sh/ctl/internal/cli/clitest"
	"github.com/ctl-sh/ctl/internal/cli/cmd/maint"
)

const (
	selfURL  = "GET /v1/agent/self"
	nodeURL  = "GET /v1/catalog/node/n1"
	webURL   = "GET /v1/health/service/web"
	stateURL = "GET /v1/health/node/n1"
	onURL    = "PUT /v1/agent/maintenance?enable=true"

	self = `{"Config":{"NodeName":"n1","Datacenter":"dc1"},"DebugConfig":{"DNSPort":%d}}`
	node = `{"Node":{"Node":"n1","Address":"127.0.0.1","Datacenter":"dc1"},"Services":{"web":{"ID":"web","Service":"web"}}}`
	web1 = `{"Node":{"Node":"n1"},"Service":{"ID":"web","Service":"web","Port":80},"Checks":[]}`
	web2 = `{"Node":{"Node":"n2"},"Service":{"ID":"web","Service":"web","Port":80},"Checks":[]}`
	// maintenanceChecks are the checks of a node in maintenance.
	maintenanceChecks = `[{"CheckID":"_node_maintenance","Status":"critical","Notes":"new disk"}]`
	rollChecks        = `[{"CheckID":"_node_maintenance","Status":"critical","Notes":"drained by ctl roll"}]`
	criticalWeb2      = `{"Node":{"Node":"n2"},"Service":{"ID":"web","Service":"web","Port":80},"Checks":[{"CheckID":"c","Status":"critical"}]}`
)

// nodeResponses returns the responses of an agent on node n1 whose DNS server listens on port dns.
func nodeResponses(dns int, web string) map[string]clitest.Response {
	return map[string]clitest.Response{
		selfURL: {Body: fmt.Sprintf(self, dns)}, nodeURL: {Body: node}, webURL: {Body: "[" + web + "]"},
		stateURL: {Body: "[]"}, onURL: {Then: map[string]clitest.Response{stateURL: {Body: maintenanceChecks}}},
	}
}

func TestDrain(t *testing.T) {
	// Agents on node n9, through which n1 is drained.
	onOther := func(config, members string) map[string]clitest.Response {
		responses := nodeResponses(0, web1)
		delete(responses, onURL)
		responses[selfURL] = clitest.Response{Body: `{"Config":{"NodeName":"n9","Datacenter":"dc1"},"DebugConfig":{` + config + `}}`}
		responses["GET /v1/agent/members"] = clitest.Response{Body: members}
		return responses
	}
	const reachable = `[{"Name":"n1","Tags":{"remote_acts":"1"}},{"Name":"n9"}]`
	through := onOther(`"RemoteActs":false`, reachable)
	through["PUT /v1/ctl/node/n1/maintenance?enable=true&reason=disk"] = nodeResponses(0, "")[onURL]
	through["PUT /v1/ctl/node/n1/maintenance?enable=false&service=web"] = clitest.Response{}
	// Node n1 without its agent.
	dead := onOther(`"RemoteActs":false`, `[{"Name":"n1","Status":4},{"Name":"n9","Status":1}]`)
	dead[stateURL] = clitest.Response{Body: maintenanceChecks}
	dead["PUT /v1/catalog/deregister"] = clitest.Response{Body: "true"}
	undone := nodeResponses(0, web1)
	undone[stateURL] = clitest.Response{Body: maintenanceChecks}
	undone["PUT /v1/agent/maintenance?enable=false"] = clitest.Response{Then: map[string]clitest.Response{stateURL: {Body: "[]"}}}
	with := func(responses map[string]clitest.Response, url string, a clitest.Response) map[string]clitest.Response {
		responses = maps.Clone(responses)
		responses[url] = a
		return responses
	}
	const noDNS = " DNS could not be checked: DNS is disabled on agent n1\n"
	clitest.Check(t, maint.NewDrainCommand, []clitest.Case{
		{
			Name: "without a terminal and --yes nothing is changed", Args: "drain n1", Responses: nodeResponses(0, web1+","+criticalWeb2), Code: 1,
			Err:          "To drain node n1 (these services would have no healthy instance: web), at http://127.0.0.1:",
			WantRequests: []string{nodeURL, selfURL, stateURL, webURL},
		},
		{
			Name: "the last healthy instance", Args: "drain --yes n1", Responses: nodeResponses(0, web1+","+criticalWeb2),
			Out: "These services now have no healthy instance: web.\nNode n1 is in maintenance mode, and the catalog no longer returns its instances." + noDNS,
		},
		{
			Name: "a healthy instance elsewhere", Args: "drain --yes n1", Responses: nodeResponses(0, web1+","+web2),
			Out: "Node n1 is in maintenance mode, and the catalog no longer returns its instances." + noDNS,
		},
		{
			Name: "already in maintenance", Args: "drain --yes n1", Responses: with(nodeResponses(0, web2), stateURL, clitest.Response{Body: maintenanceChecks}),
			Out: "Node n1 was already in maintenance mode. Keeping the original reason: new disk\nNode n1 is in maintenance mode, and the catalog no longer returns its instances." + noDNS,
		},
		{
			Name: "drained by a roll", Args: "drain --yes n1", Responses: with(nodeResponses(0, web2), stateURL, clitest.Response{Body: rollChecks}),
			Out: "Node n1 was drained by `ctl roll`. The roll will now leave it in maintenance mode.\nNode n1 is in maintenance mode, and the catalog no longer returns its instances." + noDNS,
		},
		{
			Name: "drained by a roll, on an old agent", Args: "drain --yes -timeout=1ms n1", Code: 14,
			Responses: with(with(nodeResponses(0, web2), stateURL, clitest.Response{Body: rollChecks}), onURL, clitest.Response{}),
			Err:       "Node n1 is still drained by `ctl roll`, which will return it to service.",
		},
		{
			Name: "the other instance was drained after the question", Args: "drain --yes n1",
			Responses: with(nodeResponses(0, web1+","+web2), onURL, clitest.Response{Then: map[string]clitest.Response{stateURL: {Body: maintenanceChecks}, webURL: {Body: "[" + web1 + "," + criticalWeb2 + "]"}}}),
			Out:       "These services now have no healthy instance: web.\nNode n1 is in maintenance mode, and the catalog no longer returns its instances." + noDNS,
		},
		{
			Name: "another operator ends the maintenance", Args: "drain --yes n1", Code: 14,
			Responses: with(nodeResponses(0, web1+","+web2), onURL, clitest.Response{Then: map[string]clitest.Response{
				stateURL: {Body: maintenanceChecks, Then: map[string]clitest.Response{stateURL: {Body: "[]"}}},
			}}),
			Err: "Node n1 is no longer in maintenance mode: another operator disabled it.\n",
		},
		{
			Name: "the agent of the node does not run", Args: "drain --yes -reason=disk n1", Code: 10,
			Responses: with(through, "PUT /v1/ctl/node/n1/maintenance?enable=true&reason=disk", clitest.Response{Status: 409, Body: "the agent on node n1 is not running (status: failed)"}),
			Err:       "The agent on node n1 did not confirm the change: the agent on node n1 is not running (status: failed).\n",
		},
		{Name: "the way back of a node that is not in maintenance", Args: "drain -undo n1", Responses: with(undone, stateURL, clitest.Response{Body: "[]"}), Out: "Node n1 was not in maintenance mode.\n"},
		{
			Name: "the way back without the agent", Args: "drain -undo n1", Responses: dead,
			Out: "Node n1 is no longer in maintenance mode. No agent is running on the node, so the maintenance check was removed from the catalog.\n",
		},
		{
			Name: "the way back of a node without an agent", Args: "drain -undo n1", Responses: with(dead, "GET /v1/agent/members", clitest.Response{Body: `[{"Name":"n9","Status":1}]`}),
			Out: "Node n1 is no longer in maintenance mode. No agent is running on the node, so the maintenance check was removed from the catalog.\n",
		},
		{
			Name: "the way back without the agent and without the right", Args: "drain -undo n1", Code: 12,
			Responses: with(dead, "PUT /v1/catalog/deregister", clitest.Response{Status: 403, Body: "Permission denied: token lacks permission 'node:write' on \"n1\""}),
			Err:       "No agent is running on node n1, and check _node_maintenance could not be removed from the catalog: ",
		},
		{
			Name: "nothing to end without the agent", Args: "drain -undo n1", Responses: with(dead, stateURL, clitest.Response{Body: "[]"}),
			Out: "Node n1 was not in maintenance mode.\n", WantRequests: []string{nodeURL, selfURL, "GET /v1/agent/members", stateURL},
		},
		{
			Name: "maintenance needs the agent", Args: "drain --yes n1", Responses: dead, Code: 10,
			Err: "Cannot enable maintenance mode: the agent on node n1 is not running (status: failed). Nothing was changed.\n",
		},
		{Name: "an empty name", Args: "drain ''", Code: 1, Err: "the node name must not be empty\n"},
		{Name: "the way back asks nothing", Args: "drain -undo n1", Responses: undone, Out: "Node n1 is no longer in maintenance mode.\n"},
		{
			Name: "another node with remote_operations", Args: "drain --yes -reason=disk n1", Responses: through,
			Out: "These services now have no healthy instance: web.\nNode n1 is in maintenance mode, and the catalog no longer returns its instances. DNS could not be checked: DNS is disabled on agent n9\n",
		},
		{
			Name: "a wrong address", Args: "drain --yes -addr=127.0.0.1:1 n1", Responses: through, Code: 10,
			Err: "Cannot change maintenance mode: the agent on node n1 is unreachable at http://127.0.0.1:1: ",
		},
		{
			Name: "no such node", Args: "drain --yes n1", Responses: map[string]clitest.Response{nodeURL: {Body: "null"}}, Code: 13,
			Err: "Node \"n1\" not found. Run `ctl catalog nodes` to list all nodes.\n",
		},
		{Name: "no name", Args: "drain", Code: 1, Err: "expected exactly one node name, got 0\n"},
	})
	clitest.Check(t, maint.NewCommand, []clitest.Case{
		{Name: "maint -node", Args: "maint -disable -node=n1", Responses: undone, Out: "Node n1 is no longer in maintenance mode.\n"},
		{
			Name: "a service of another node", Args: "maint -disable -node=n1 -service=web", Responses: through,
			Out: "Service maintenance is now disabled for \"web\" on node n1\n",
		},
		{
			Name: "a service of a node without its agent", Args: "maint -disable -node=n1 -service=web",
			Responses: with(dead, stateURL, clitest.Response{Body: `[{"CheckID":"_service_maintenance:web","ServiceID":"web","Status":"critical"}]`}),
			Out:       "Service \"web\" on node n1 is no longer in maintenance mode. No agent is running on the node, so the maintenance check was removed from the catalog.\n",
		},
		{Name: "maint -node and nothing to do", Args: "maint -node=n1", Code: 1, Err: "Node requires either -enable or -disable\n"},
	})
}

func TestDrainWaitsForDNS(t *testing.T) {
	port, queries := serveDNS(t, 2)
	r := clitest.Do(t, maint.NewDrainCommand, clitest.Run{Args: []string{"drain", "--yes", "n1"}, Agent: clitest.NewAgent(t, nodeResponses(port, web1+","+web2))})
	if want := "The catalog and DNS no longer return its instances.\n"; r.Code != 0 || !strings.HasSuffix(r.Out, want) || queries.Load() != 3 {
		t.Errorf("%d queries and %+v, want 3 and an output that ends with %q", queries.Load(), r, want)
	}
	port, _ = serveDNS(t, 1<<30)
	r = clitest.Do(t, maint.NewDrainCommand, clitest.Run{Args: []string{"drain", "--yes", "-timeout=1ms", "n1"}, Agent: clitest.NewAgent(t, nodeResponses(port, web1+","+web2))})
	if want := "After 1ms, DNS on agent n1 still returns the node's instance of web."; r.Code != 15 || !strings.Contains(r.Err, want) {
		t.Errorf("got %+v, want code 15 and %q", r, want)
	}
}

// serveDNS starts a TCP DNS server that answers the first queries with n1:80, and later ones with n2:80.
func serveDNS(t *testing.T, first int32) (port int, queries *atomic.Int32) {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = ln.Close() })
	queries = &atomic.Int32{}
	go func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			target := "\x02n2\x04node\x03dc1\x06consul\x00"
			if queries.Add(1) <= first {
				target = "\x02n1\x04node\x03dc1\x06consul\x00"
			}
			var size uint16
			if binary.Read(conn, binary.BigEndian, &size) == nil {
				query := make([]byte, size)
				_, _ = io.ReadFull(conn, query)
				name := strings.IndexByte(string(query[12:]), 0) + 1
				reply := append(query[:2:2], 0x81, 0x80, 0, 1, 0, 1, 0, 0, 0, 0) // one question, one answer
				reply = append(reply, query[12:12+name+4]...)
				reply = append(reply, 0xc0, 12, 0, 33, 0, 1, 0, 0, 0, 0, 0, byte(6+len(target)), 0, 1, 0, 1, 0, 80) // SRV
				reply = append(reply, target...)
				_, _ = conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(reply))), reply...))
			}
			_ = conn.Close()
		}
	}()
	return ln.Addr().(*net.TCPAddr).Port, queries
}

func TestDrainPromptsOnATerminal(t *testing.T) {
	for _, c := range []struct {
		name, input string
		changed     bool
	}{{"yes", "y\n", true}, {"anything else is no", "\n", false}} {
		t.Run(c.name, func(t *testing.T) {
			agent := clitest.NewAgent(t, nodeResponses(0, web1))
			r := clitest.Do(t, maint.NewDrainCommand, clitest.Run{Args: []string{"drain", "n1"}, In: c.input, Terminal: true, Agent: agent})
			if want := "About to drain node n1 (these services would have no healthy instance: web), at "; !strings.HasPrefix(r.Err, want) {
				t.Errorf("standard error %q, want it to begin with %q", r.Err, want)
			}
			if changed := slices.Contains(agent.RequestLines(), onURL); changed != c.changed || (r.Code == 0) != c.changed {
				t.Errorf("maintenance set: %v, exit code %d, want set: %v", changed, r.Code, c.changed)
			}
		})
	}
}

// TestDrainNamesTheCauseFirst drains a node whose agent must be contacted directly.
func TestDrainNamesTheCauseFirst(t *testing.T) {
	const unreachable = `is unreachable at .*boom.* \(it was contacted directly because `
	for _, test := range []struct {
		config string // of the queried agent
		status int    // from the node's agent
		want   string
	}{
		{"", 500, unreachable + "agent n9 runs a version that cannot forward"},
		{`"RemoteActs":true`, 500, unreachable + `remote operations are disabled on node n1; set "remote_operations"`},
		{`"RemoteActs":true`, 429, `rejected the request: .*429 \(boom\)\.`},
	} {
		agent := clitest.NewAgent(t, map[string]clitest.Response{
			nodeURL:                 {Body: node},
			"GET /v1/agent/members": {Body: `[{"Name":"n1"}]`},
			selfURL: {
				Body: `{"Config":{"NodeName":"n9","Datacenter":"dc1"},"DebugConfig":{` + test.config + `}}`,
				Then: map[string]clitest.Response{selfURL: {Status: test.status, Body: "boom"}},
			},
		})
		got := clitest.Do(t, maint.NewDrainCommand, clitest.Run{Args: []string{"drain", "--yes", "n1"}, Agent: agent})
		want := regexp.MustCompile("^Cannot change maintenance mode: the agent on node n1 " + test.want)
		if got.Code != 10 || !want.MatchString(got.Err) {
			t.Errorf("exit code %d and error %q, want 10 and %v", got.Code, got.Err, want)
		}
	}
}
