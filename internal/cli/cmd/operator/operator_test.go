package operator

import (
	"encoding/json"
	"maps"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/cli/clitest"
	"github.com/google/go-cmp/cmp"
)

type responses = map[string]clitest.Response

func TestRaft(t *testing.T) {
	const three = `{"Servers":[
{"ID":"id-1","Node":"n1","Address":"127.0.0.1:8300","Leader":true,"ProtocolVersion":"3","Voter":true,"LastIndex":225},
{"ID":"id-2","Node":"n2","Address":"127.0.0.2:8300","Leader":false,"ProtocolVersion":"3","Voter":true,"LastIndex":223},
{"ID":"id-3","Node":"(unknown)","Address":"127.0.0.3:8300","Leader":false,"ProtocolVersion":"3","Voter":false,"LastIndex":226}],"Index":1}`
	const noLeader = `{"Servers":[{"ID":"id-2","Node":"n2","Address":"127.0.0.2:8300","Leader":false,"ProtocolVersion":"3","Voter":true,"LastIndex":223}],"Index":1}`
	conf := "GET /v1/operator/raft/configuration"
	clitest.Check(t, NewCommand, []clitest.Case{
		{
			Name: "list-peers", Args: "operator raft list-peers", Responses: responses{conf: {Body: three}},
			Out: "" +
				"Node       ID    Address         State     Voter  RaftProtocol  Commit Index  Trails Leader By\n" +
				"n1         id-1  127.0.0.1:8300  leader    true   3             225           -\n" +
				"n2         id-2  127.0.0.2:8300  follower  true   3             223           2 commits\n" +
				"(unknown)  id-3  127.0.0.3:8300  follower  false  3             226           0 commits\n",
		},
		{
			Name: "list-peers without a leader", Args: "operator raft list-peers -stale", Responses: responses{conf + "?stale=": {Body: noLeader}},
			Out: "" +
				"Node  ID    Address         State     Voter  RaftProtocol  Commit Index  Trails Leader By\n" +
				"n2    id-2  127.0.0.2:8300  follower  true   3             223           -\n",
		},
		{
			Name: "list-peers as JSON", Args: "operator raft list-peers -format json", Responses: responses{conf: {Body: noLeader}},
			Out: `{
    "Servers": [
        {
            "ID": "id-2",
            "Node": "n2",
            "Address": "127.0.0.2:8300",
            "Leader": false,
            "ProtocolVersion": "3",
            "Voter": true,
            "LastIndex": 223
        }
    ],
    "Index": 1
}
`,
		},
		{
			Name: "list-peers refused", Args: "operator raft list-peers", Code: 1, Responses: responses{conf: {Status: 500, Body: "No cluster leader"}},
			Err: "Error getting peers: Unexpected response code: 500 (No cluster leader)\n",
		},
		{Name: "list-peers with an argument", Args: "operator raft list-peers x", Code: 1, Err: "Warning: ignoring 1 unexpected argument\nError"},
		{
			Name: "remove-peer by id", Args: "operator raft remove-peer -id x", Responses: responses{"DELETE /v1/operator/raft/peer?id=x": {}},
			Out: "Removed peer with id \"x\"\n",
		},
		{
			Name: "remove-peer by address", Args: "operator raft remove-peer -address 127.0.0.1:8300",
			Responses: responses{"DELETE /v1/operator/raft/peer?address=127.0.0.1%3A8300": {}}, Out: "Removed peer with address \"127.0.0.1:8300\"\n",
		},
		{
			Name: "remove-peer unknown", Args: "operator raft remove-peer -id x", Code: 1,
			Responses: responses{"DELETE /v1/operator/raft/peer?id=x": {Status: 500, Body: `id "x" was not found in the Raft configuration`}},
			Err:       "Error removing peer: Unexpected response code: 500 (id \"x\" was not found in the Raft configuration)\n",
		},
		{Name: "remove-peer without a server", Args: "operator raft remove-peer", Code: 1, Err: "specify the peer to remove with either -id or -address"},
		{Name: "remove-peer of two", Args: "operator raft remove-peer -id x -address y", Code: 1, Err: "specify the peer to remove with either -id or -address"},
		{
			Name: "transfer-leader", Args: "operator raft transfer-leader", Responses: responses{"POST /v1/operator/raft/transfer-leader": {Body: `{"Success":true}`}},
			Out: "Success\n",
		},
		{
			Name: "transfer-leader to one", Args: "operator raft transfer-leader -id x",
			Responses: responses{"POST /v1/operator/raft/transfer-leader?id=x": {Body: `{"Success":true}`}}, Out: "Success\n",
		},
		{
			Name: "transfer-leader refused", Args: "operator raft transfer-leader", Code: 1,
			Responses: responses{"POST /v1/operator/raft/transfer-leader": {Status: 500, Body: "cannot find peer"}},
			Err:       "Error transferring leadership: Unexpected response code: 500 (cannot find peer)\n",
		},
		{
			Name: "transfer-leader not carried out", Args: "operator raft transfer-leader", Code: 1,
			Responses: responses{"POST /v1/operator/raft/transfer-leader": {Body: `{"Success":false}`}}, Err: "Error transferring leadership: ",
		},
		{Name: "group alone", Args: "operator raft", Code: 1, Err: "ctl operator raft: missing subcommand\n"},
	})
}

const config = `{"CleanupDeadServers":true,"LastContactThreshold":"200ms","MaxTrailingLogs":250,"MinQuorum":0,"ServerStabilizationTime":"10s","RedundancyZoneTag":"","DisableUpgradeMigration":false,"UpgradeVersionTag":"","CreateIndex":4,"ModifyIndex":5}`

const configURL = "/v1/operator/autopilot/configuration"

func TestAutopilotConfig(t *testing.T) {
	clitest.Check(t, NewCommand, []clitest.Case{
		{
			Name: "get-config", Args: "operator autopilot get-config", Responses: responses{"GET " + configURL: {Body: config}},
			Out: `CleanupDeadServers = true
LastContactThreshold = 200ms
MaxTrailingLogs = 250
MinQuorum = 0
ServerStabilizationTime = 10s
RedundancyZoneTag = ""
DisableUpgradeMigration = false
UpgradeVersionTag = ""
`,
		},
		{
			Name: "get-config as JSON", Args: "operator autopilot get-config -o json", Responses: responses{"GET " + configURL: {Body: config}},
			Out: `{
    "CleanupDeadServers": true,
    "LastContactThreshold": "200ms",
    "MaxTrailingLogs": 250,
    "MinQuorum": 0,
    "ServerStabilizationTime": "10s",
    "RedundancyZoneTag": "",
    "DisableUpgradeMigration": false,
    "UpgradeVersionTag": "",
    "CreateIndex": 4,
    "ModifyIndex": 5
}
`,
		},
		{
			Name: "set-config", Args: "operator autopilot set-config -stale -min-quorum=3",
			Responses: responses{"GET " + configURL: {Body: config}, "PUT " + configURL + "?cas=5": {Body: "true"}},
			Out:       "Configuration updated!\n",
		},
		{
			Name: "set-config overtaken", Args: "operator autopilot set-config -min-quorum=3", Code: 1,
			Responses: responses{"GET " + configURL: {Body: config}, "PUT " + configURL + "?cas=5": {Body: "false"}},
			Err:       "Configuration could not be atomically updated, please try again\n",
		},
		{
			Name: "set-config with a wrong time", Args: "operator autopilot set-config -last-contact-threshold=soon", Code: 1,
			Err: "invalid argument \"soon\" for \"--last-contact-threshold\" flag",
		},
	})
}

// TestSetConfigChangesOnlyWhatIsGiven checks what is sent.
func TestSetConfigChangesOnlyWhatIsGiven(t *testing.T) {
	for _, c := range []struct {
		name string
		args []string
		want map[string]any // changes to config
	}{
		{"nothing", nil, nil},
		{"a boolean set to false", []string{"-cleanup-dead-servers=false"}, map[string]any{"CleanupDeadServers": false}},
		{
			"all", []string{
				"-cleanup-dead-servers=false", "-last-contact-threshold=1s", "-max-trailing-logs=9", "-min-quorum=3",
				"-server-stabilization-time=20s", "-redundancy-zone-tag=z", "-disable-upgrade-migration", "-upgrade-version-tag=v",
			}, map[string]any{
				"CleanupDeadServers": false, "LastContactThreshold": "1s", "MaxTrailingLogs": 9.0, "MinQuorum": 3.0,
				"ServerStabilizationTime": "20s", "RedundancyZoneTag": "z", "DisableUpgradeMigration": true, "UpgradeVersionTag": "v",
			},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			agent := clitest.NewAgent(t, responses{"GET " + configURL: {Body: config}, "PUT " + configURL + "?cas=5": {Body: "true"}})
			got := clitest.Do(t, NewCommand, clitest.Run{Args: append([]string{"operator", "autopilot", "set-config"}, c.args...), Agent: agent})
			if got.Code != 0 {
				t.Fatal(got.Err)
			}
			var want, sent map[string]any
			if err := json.Unmarshal([]byte(config), &want); err != nil {
				t.Fatal(err)
			}
			maps.Copy(want, c.want)
			if err := json.Unmarshal([]byte(agent.Requests()[1].Body), &sent); err != nil {
				t.Fatal(err)
			}
			if d := cmp.Diff(sent, want); d != "" {
				t.Errorf("sent (-), want (+):\n%s", d)
			}
		})
	}
}

func TestAutopilotState(t *testing.T) {
	const state = `{"Healthy":true,"FailureTolerance":0,"OptimisticFailureTolerance":0,"Leader":"id-1","Voters":["id-1"],"Servers":{
"id-1":{"ID":"id-1","Name":"n1","Address":"127.0.0.1:8300","NodeStatus":"alive","Version":"1.21.4","LastContact":"0s","LastTerm":2,"LastIndex":225,"Healthy":true,"StableSince":"2026-11-23T10:00:00Z","ReadReplica":false,"Status":"leader","Meta":{"consul-version":"1.21.4","a":"b"},"NodeType":"voter"},
"id-0":{"ID":"id-0","Name":"n0","Address":"127.0.0.2:8300","NodeStatus":"failed","Version":"1.21.4","LastContact":"1m0s","LastTerm":1,"LastIndex":20,"Healthy":false,"StableSince":"2026-11-23T10:00:00Z","Status":"non-voter","Meta":null,"NodeType":"voter"}}}`
	clitest.Check(t, NewCommand, []clitest.Case{{
		Name: "state", Args: "operator autopilot state", Responses: responses{
			"GET /v1/operator/autopilot/state": {Body: state},
			"GET /v1/agent/members": {Body: `[{"Tags":{"id":"id-0","build":"1.21.4:59b8b905"}},
				{"Tags":{"id":"id-1","build":"1.21.4:ctl0.3.0"}}]`},
		},
		Out: `Healthy:                      true
Failure Tolerance:            0
Optimistic Failure Tolerance: 0
Leader:                       id-1
Voters:
   id-1
Servers:
   id-0
      Name:            n0
      Address:         127.0.0.2:8300
      Version:         1.21.4
      Status:          non-voter
      Node Type:       voter
      Node Status:     failed
      Healthy:         false
      Last Contact:    1m0s
      Last Term:       1
      Last Index:      20
   id-1
      Name:            n1
      Address:         127.0.0.1:8300
      Version:         0.3.0
      Status:          leader
      Node Type:       voter
      Node Status:     alive
      Healthy:         true
      Last Contact:    0s
      Last Term:       2
      Last Index:      225
      Meta
         "a": "b"
         "consul-version": "1.21.4"

`,
	}, {
		Name: "versions from the WAN pool, or unknown", Args: "operator autopilot state -o wide",
		Responses: responses{
			"GET /v1/operator/autopilot/state": {Body: state},
			"GET /v1/agent/members":            {Status: 403, Body: "Permission denied"},
			"GET /v1/agent/members?wan=1":      {Body: `[{"Tags":{"id":"id-1","build":"1.21.4:ctl0.3.0"}}]`},
		},
		Out: "Name  Address         Status     Healthy  Last Contact  Last Index  ID    Version  Node Status  Last Term\n" +
			"n0    127.0.0.2:8300  non-voter  false    1m0s          20          id-0  unknown  failed       1\n" +
			"n1    127.0.0.1:8300  leader     true     0s            225         id-1  0.3.0    alive        2\n",
	}, {
		Name: "refused", Args: "operator autopilot state -format json", Code: 1,
		Responses: responses{"GET /v1/operator/autopilot/state": {Status: 403, Body: "Permission denied"}},
		Err:       "{\n    \"Class\": \"permission-denied\",\n",
	}})
}

func TestUsage(t *testing.T) {
	const (
		dc1 = `{"Usage":{"dc1":{"Services":8,"ServiceInstances":9,"ConnectServiceInstances":{"connect-proxy":1,"connect-native":12},"BillableServiceInstances":6,"Nodes":2}},"Index":72}`
		dc2 = `{"Usage":{"dc2":{"Services":1,"ServiceInstances":1,"ConnectServiceInstances":{"connect-proxy":0},"BillableServiceInstances":0,"Nodes":1}},"Index":7}`
	)
	one := responses{"GET /v1/operator/usage": {Body: dc1}}
	all := responses{"GET /v1/catalog/datacenters": {Body: `["dc1","dc2"]`}, "GET /v1/operator/usage?dc=dc1": {Body: dc1}, "GET /v1/operator/usage?dc=dc2": {Body: dc2}}
	const billable = "Billable Service Instances Total: 6\ndc1 Billable Service Instances: 6\n\nBillable Services\nServices      Service instances\n8             6\n" +
		"\n\nNodes\nDatacenter      Count\ndc1             2\n                \nTotal           2\n\n\n"
	const connect = "Connect Services\nType                Service instances\nconnect-native      12\nconnect-proxy       1\n"
	clitest.Check(t, NewCommand, []clitest.Case{
		{Name: "one datacenter", Args: "operator usage instances", Responses: one, Out: billable + connect},
		{Name: "billable", Args: "operator usage instances -billable", Responses: one, Out: billable},
		{Name: "of the mesh", Args: "operator usage instances -connect", Responses: one, Out: connect},
		{
			Name: "all datacenters", Args: "operator usage instances -all-datacenters", Responses: all,
			Out: "Billable Service Instances Total: 6\ndc1 Billable Service Instances: 6\ndc2 Billable Service Instances: 0\n\n" +
				"Billable Services\nDatacenter      Services      Service instances\ndc1             8             6\n" +
				"dc2             1             0\n                              \nTotal           9             6\n\n\n" +
				"Nodes\nDatacenter      Count\ndc1             2\ndc2             1\n                \nTotal           3\n\n\n" +
				"Connect Services\nDatacenter      Type                Service instances\ndc1             connect-native      12\n" +
				"dc1             connect-proxy       1\ndc2             connect-proxy       0\n" +
				"                                    \nTotal                               13\n",
		},
		{
			Name: "as a table", Args: "operator usage instances -all-datacenters -o table", Responses: all,
			Out: "Datacenter  Nodes  Services  Instances  Billable\ndc1         2      8         9          6\ndc2         1      1         1          0\n",
		},
		{
			Name: "a datacenter that does not answer", Args: "operator usage instances -all-datacenters", Code: 1,
			Responses: responses{"GET /v1/catalog/datacenters": {Body: `["dc1"]`}, "GET /v1/operator/usage?dc=dc1": {Status: 500, Body: "No path to datacenter"}},
			Err:       "Error fetching usage information: datacenter dc1: Unexpected response code: 500 (No path to datacenter)\n",
		},
	})
}

func TestBooleanFlagWithSeparateValue(t *testing.T) {
	agent := clitest.NewAgent(t, responses{
		"GET /v1/operator/autopilot/configuration":       {Body: `{"CleanupDeadServers":true,"ModifyIndex":4}`},
		"PUT /v1/operator/autopilot/configuration?cas=4": {Body: "true"},
	})
	args := strings.Fields("operator autopilot set-config -cleanup-dead-servers false -min-quorum 3")
	if got := clitest.Do(t, NewCommand, clitest.Run{Args: args, Agent: agent}); got.Code != 0 || got.Err != "" {
		t.Fatalf("%q: got %+v, want success", args, got)
	}
	body := agent.Requests()[1].Body
	for _, want := range []string{`"CleanupDeadServers":false`, `"MinQuorum":3`} {
		if !strings.Contains(body, want) {
			t.Errorf("%q: sent %s, want it to contain %s", args, body, want)
		}
	}
}
