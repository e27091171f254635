package query

import (
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/cli/clitest"
)

func TestCommands(t *testing.T) {
	t.Parallel()
	agent := clitest.NewAgent(t, map[string]clitest.Response{
		"GET /v1/query": {Body: `[
			{"ID":"id-1","Name":"db","Service":{"Service":"mysql","Failover":{"NearestN":2,"Datacenters":["z","a"]}}},
			{"ID":"id-2","Name":"x\u001b[2J",
				"Service":{"Failover":{"Targets":[{"Peer":"west"},{"Datacenter":"dc2"}]}}}]`},
		"GET /v1/query/db/execute": {Body: `{"Nodes":[
			{"Node":{"Node":"n1","Address":"10.0.0.1"},"Service":{"Service":"db","Port":1}},
			{"Node":{"Node":"n2","Address":"10.0.0.2"},"Service":{"Service":"db","Address":"10.9.9.9"}}]}`},
		"GET /v1/query/geo-db/explain": {Body: `{"Query":{"ID":"id-3"}}`},
		"GET /v1/query/secret/execute": {Status: 403, Body: "Permission denied"},
	})
	for _, c := range []struct {
		rule, args    string
		fails         bool
		want, notWant string
	}{
		{"failover targets keep their order", "list", false, "nearest 2,z,a", "\x1b"},
		{"peers and datacenters are both targets", "list", false, "west,dc2", "nearest 0"},
		{"a name matches in any case", "show DB", false, `"id-1"`, "id-2"},
		{"an ID matches", "show id-2", false, `"west"`, "\x1b"},
		{"a prefix does not match", "show d", true, `Prepared query "d" not found`, "id-1"},
		{"one name is required", "run db web", true, "Expected one argument", "n1"},
		{"explain shows the query without its envelope", "explain geo-db", false, `"id-3"`, `"Query"`},
		{"an instance without an address has its node's", "run db", false, "10.0.0.1", "10.0.0.2"},
		{"a denial is not an empty result", "run secret", true, "Permission denied", "No healthy instances"},
	} {
		got := clitest.Do(t, NewCommand, clitest.Run{Args: strings.Fields("query " + c.args), Agent: agent})
		text := got.Out + got.Err
		if (got.Code != 0) != c.fails || !strings.Contains(text, c.want) || strings.Contains(text, c.notWant) {
			t.Errorf("%s: query %s: got code %d and %q, want failure = %t and %q without %q",
				c.rule, c.args, got.Code, text, c.fails, c.want, c.notWant)
		}
	}
}
