package peering_test

import (
	"testing"

	"github.com/ctl-sh/ctl/internal/cli/clitest"
	"github.com/ctl-sh/ctl/internal/cli/cmd/peering"
)

const east = `{"ID":"1","Name":"east","Meta":{"b":"2","a":"1"},"State":"ACTIVE","PeerID":"2","PeerCAPems":["x"],"PeerServerName":"server.dc1.peering.x.consul",` +
	`"PeerServerAddresses":["10.0.0.1:8503"],"StreamStatus":{"ImportedServices":["db","web"],"ExportedServices":["api"]},"CreateIndex":3,"ModifyIndex":4,"Remote":{"Datacenter":"dc1"}}`

func TestCommands(t *testing.T) {
	t.Parallel()
	none := clitest.Response{Status: 404, Body: `Peering not found for "east"`}
	clitest.Check(t, peering.NewCommand, []clitest.Case{
		{Name: "list", Args: "peering list", Responses: map[string]clitest.Response{"GET /v1/peerings": {Body: "[" + east + "]"}},
			Out: "Name  State   Imported Svcs  Exported Svcs  Meta\neast  ACTIVE  2              1              a=1,b=2\n"},
		{Name: "list without peerings", Args: "peering list", Responses: map[string]clitest.Response{"GET /v1/peerings": {Body: "[]"}},
			Out: "There are no peering connections.\n"},
		{Name: "read", Args: "peering read -name east", Responses: map[string]clitest.Response{"GET /v1/peering/east": {Body: east}},
			Out: "Name:         east\nID:           1\nState:        ACTIVE\nMeta:\n    a=1\n    b=2\n\nPeer ID:               2\nPeer Server Name:      server.dc1.peering.x.consul\n" +
				"Peer CA Pems:          1\nPeer Server Addresses:\n    10.0.0.1:8503\n\nImported Services: 2\nExported Services: 1\n\n" +
				"Last Heartbeat:    <nil>\nLast Send:         <nil>\nLast Receive:      <nil>\n\nCreate Index: 3\nModify Index: 4\n\n"},
		{Name: "read an unknown one", Args: "peering read -name east", Responses: map[string]clitest.Response{"GET /v1/peering/east": none}, Err: "No peering with name east found.", Code: 1},
		{Name: "read without a name", Args: "peering read", Err: "Missing the required -name flag", Code: 1},
		{Name: "exported services", Args: "peering exported-services -name east", Responses: map[string]clitest.Response{"GET /v1/peering/east": {Body: east}}, Out: "Service\napi\n"},
		{Name: "generate a token", Args: "peering generate-token -name east", Responses: map[string]clitest.Response{"POST /v1/peering/token": {Body: `{"PeeringToken":"abc"}`}}, Out: "abc\n"},
		{Name: "establish", Args: "peering establish -name west -peering-token -", In: "abc\n", Responses: map[string]clitest.Response{"POST /v1/peering/establish": {Body: "{}"}},
			Out: "Successfully established peering connection with west\n"},
		{Name: "establish with a used token", Args: "peering establish -name west -peering-token abc", Responses: map[string]clitest.Response{"POST /v1/peering/establish": {Status: 403, Body: "a new peering token must be generated"}},
			Err: "Error establishing peering for west: Unexpected response code: 403 (a new peering token must be generated)\n", Code: 1},
		{Name: "establish with a file name as the token", Args: "peering establish -name west -peering-token peering_test.go",
			Err: "-peering-token peering_test.go is a file name; to read the token from that file, use -peering-token @peering_test.go\n", Code: 1},
		{Name: "establish without a token", Args: "peering establish -name west", Err: "Missing the required -peering-token flag", Code: 1},
		{Name: "delete", Args: "peering delete -name east", Responses: map[string]clitest.Response{"DELETE /v1/peering/east": {}},
			Out: "Successfully submitted peering connection, east, for deletion\n"},
	})
}
