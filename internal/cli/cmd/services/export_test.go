package services_test

import (
	"testing"

	"github.com/ctl-sh/ctl/internal/cli/clitest"
	"github.com/ctl-sh/ctl/internal/cli/cmd/services"
)

func TestExport(t *testing.T) {
	t.Parallel()
	const read, web = "GET /v1/config/exported-services/default", `{"Kind":"exported-services","Name":"default","Services":[{"Name":"web","Consumers":[{"Peer":"east"}]}],"ModifyIndex":7}`
	const done = "Successfully exported service \"web\" to cluster peers \"east,west\"\n"
	clitest.Check(t, services.NewCommand, []clitest.Case{
		{Name: "the first service", Args: "services export -name web -consumer-peers east,west", Out: done,
			Responses: map[string]clitest.Response{read: {Status: 404, Body: "Config entry not found"}, "PUT /v1/config?cas=0": {Body: "true"}}},
		{Name: "another peer", Args: "services export -name web -consumer-peers east,west", Out: done,
			Responses: map[string]clitest.Response{read: {Body: web}, "PUT /v1/config?cas=7": {Body: "true"}}},
		{Name: "a known peer", Args: "services export -name web -consumer-peers east", Out: "Successfully exported service \"web\" to cluster peers \"east\"\n",
			Responses: map[string]clitest.Response{read: {Body: web}}, WantRequests: []string{read, "GET /v1/catalog/service/web", "GET /v1/peerings"}},
		{Name: "names that do not exist", Args: "services export -name web -consumer-peers east,west", Out: done,
			Responses: map[string]clitest.Response{
				read: {Body: web}, "PUT /v1/config?cas=7": {Body: "true"}, "GET /v1/catalog/service/web": {Body: "[]"}, "GET /v1/peerings": {Body: `[{"Name":"east"}]`},
			},
			Err: "Service \"web\" has no instances yet; run `ctl services list` to see the registered services.\nPeering \"west\" does not exist yet; run `ctl peering list` to see the existing peerings.\n"},
		{Name: "without a peer", Args: "services export -name web", Err: "Missing the required -consumer-peers flag", Code: 1},
		{Name: "without a name", Args: "services export -consumer-peers east", Err: "Missing the required -name flag", Code: 1},
		{Name: "list", Args: "services exported-services", Out: "Service  Consumer Peers\nweb      east, west\n",
			Responses: map[string]clitest.Response{"GET /v1/exported-services": {Body: `[{"Service":"web","Consumers":{"Peers":["east","west"]}}]`}}},
		{Name: "list without exported services", Args: "services exported-services", Out: "No services are exported.\n",
			Responses: map[string]clitest.Response{"GET /v1/exported-services": {Body: `[]`}}},
	})
}
