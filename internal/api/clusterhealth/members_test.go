package clusterhealth

import (
	"fmt"
	"slices"
	"testing"

	"github.com/ctl-sh/ctl/internal/cli/clitest"
	"github.com/hashicorp/consul/api"
)

// TestMembersOfAnotherDatacenter checks that local members are never returned for a remote datacenter.
func TestMembersOfAnotherDatacenter(t *testing.T) {
	const own = `[{"Name":"s1","Status":1,"Tags":{"role":"consul","dc":"east"}},{"Name":"c1","Status":1,"Tags":{"role":"node","dc":"east"}}]`
	agent := clitest.NewAgent(t, map[string]clitest.Response{
		"GET /v1/agent/members":                                                   {Body: own},
		"GET /v1/agent/members?dc=east":                                           {Body: own},
		"GET /v1/agent/members?dc=west":                                           {Body: own},
		"GET /v1/health/service/consul?dc=west":                                   {Body: `[{"Node":{"Node":"w1","Address":"10.0.0.1"},"Service":{"Port":8300}},{"Node":{"Node":"w2","Address":"10.0.0.2"},"Service":{"Port":8300}}]`},
		"GET /v1/health/state/any?dc=west&filter=CheckID+%3D%3D+%22serfHealth%22": {Body: `[{"Node":"w1","Status":"passing"},{"Node":"w2","Status":"critical"},{"Node":"c1","Status":"passing"}]`},
		"GET /v1/agent/members?wan=1":                                             {Body: `[{"Name":"s1.east","Status":1,"Tags":{"dc":"east"}},{"Name":"w1.west","Status":1,"Tags":{"dc":"west","expect":"3"}},{"Name":"w3.west","Status":3,"Tags":{"role":"consul","dc":"west"}}]`},
	})
	client, err := api.NewClient(&api.Config{Address: agent.URL})
	if err != nil {
		t.Fatal(err)
	}
	for dc, want := range map[string][]string{
		"":     {"c1 node : 1 ", "s1 consul : 1 "},
		"east": {"c1 node : 1 ", "s1 consul : 1 "},
		"west": {"c1 node : 1 ", "w1 consul 10.0.0.1:8300 1 3", "w2 consul 10.0.0.2:8300 4 ", "w3 consul : 3 "},
	} {
		members, err := ListMembers(client, &api.QueryOptions{Datacenter: dc})
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, m := range members {
			got = append(got, fmt.Sprintf("%s %s %s:%s %d %s", m.Name, m.Tags["role"], m.Addr, m.Tags["port"], m.Status, m.Tags["expect"]))
		}
		slices.Sort(got)
		if !slices.Equal(got, want) {
			t.Errorf("datacenter %q: got %q, want %q", dc, got, want)
		}
	}
}
