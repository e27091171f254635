package changes

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/cli/clitest"
)

type responses = map[string]clitest.Response

const historyBody = `{"Begin": "2026-01-30T08:00:00Z", "Changes": [
{"Time": "2026-01-31T08:00:00Z", "Kind": "member", "Node": "c1", "Before": "", "After": "alive"},
{"Time": "2026-01-31T08:00:01Z", "Kind": "service", "Node": "c1", "Service": "web", "ServiceID": "web1", "Before": "", "After": "registered"},
{"Time": "2026-01-31T08:00:02Z", "Kind": "health", "Node": "c1", "Service": "web", "ServiceID": "web1", "Check": "http", "Before": "passing", "After": "critical", "Reason": "refused"},
{"Time": "2026-01-31T08:00:03Z", "Kind": "health", "Node": "c1", "Check": "_node_maintenance", "Before": "maintenance", "After": ""},
{"Time": "2026-01-31T08:00:04Z", "Kind": "leader", "Node": "s1", "Before": "leader", "After": ""},
{"Time": "2026-01-31T08:00:05Z", "Kind": "service", "Node": "c1", "Service": "web", "ServiceID": "web1", "Before": "registered", "After": ""}]}`

const emptyHistoryBody = `{"Begin":"2026-01-30T08:00:00Z","Changes":[]}`

// catalogResponses returns the responses of a cluster with node c1 and service web, plus the given request and body
// pairs.
func catalogResponses(pairs ...string) responses {
	all := responses{"GET /v1/catalog/nodes": {Body: `[{"Node":"c1"}]`}, "GET /v1/catalog/services": {Body: `{"web":[]}`}}
	for i := 0; i < len(pairs); i += 2 {
		all[pairs[i]] = clitest.Response{Body: pairs[i+1]}
	}
	return all
}

func TestChanges(t *testing.T) {
	local := time.Local
	time.Local = time.UTC
	defer func() { time.Local = local }()
	clitest.Check(t, NewCommand, []clitest.Case{
		{
			Name: "a table", Args: "changes", Responses: responses{"GET /v1/ctl/changes?since=1h0m0s": {Body: historyBody}},
			Out: "Time                 Kind     Node  Service  Check              Change               Reason\n" +
				"2026-01-31 08:00:00  member   c1                                joined\n" +
				"2026-01-31 08:00:01  service  c1    web                         registered\n" +
				"2026-01-31 08:00:02  health   c1    web      http               passing -> critical  refused\n" +
				"2026-01-31 08:00:03  health   c1             _node_maintenance  maintenance ended\n" +
				"2026-01-31 08:00:04  leader   s1                                no longer leader\n" +
				"2026-01-31 08:00:05  service  c1    web                         deregistered\n",
		},
		{
			Name: "filters, as JSON", Args: "changes -since 2h -kind member,leader -node c1 -service web -o json",
			Responses: catalogResponses("GET /v1/ctl/changes?kind=member%2Cleader&node=c1&service=web&since=2h0m0s", emptyHistoryBody),
			Out:       "[]\n",
		},
		{
			Name: "a mistyped node", Args: "changes -node c11", Code: 13,
			Responses: catalogResponses("GET /v1/ctl/changes?node=c11&since=1h0m0s", emptyHistoryBody, "GET /v1/ctl/changes?node=c11", emptyHistoryBody),
			Err:       "Node \"c11\" not found; did you mean c1?\n",
		},
		{
			Name: "a node without a similar name", Args: "changes -node other", Code: 13,
			Responses: catalogResponses("GET /v1/ctl/changes?node=other&since=1h0m0s", emptyHistoryBody, "GET /v1/ctl/changes?node=other", emptyHistoryBody),
			Err:       "Node \"other\" not found. Run `ctl catalog nodes` to list all nodes.\n",
		},
		{
			Name: "a node that was removed earlier", Args: "changes -node c11",
			Responses: catalogResponses("GET /v1/ctl/changes?node=c11&since=1h0m0s", emptyHistoryBody, "GET /v1/ctl/changes?node=c11", historyBody),
			Out:       "No changes.\n",
		},
		{
			Name: "a mistyped service", Args: "changes -node C1 -service wbe", Code: 13,
			Responses: catalogResponses("GET /v1/ctl/changes?node=C1&service=wbe&since=1h0m0s", emptyHistoryBody, "GET /v1/ctl/changes?service=wbe", emptyHistoryBody),
			Err:       "Service \"wbe\" not found; did you mean web?\n",
		},
		{
			Name: "a node that the token may not read", Args: "changes -node secret",
			Responses: responses{
				"GET /v1/ctl/changes?node=secret&since=1h0m0s": {Body: emptyHistoryBody},
				"GET /v1/catalog/nodes":                        {Body: "[]", Header: http.Header{"X-Consul-Lastcontact": {"0"}, "X-Consul-Results-Filtered-By-Acls": {"true"}}},
			},
			Out: "No changes.\n",
		},
		{
			Name: "a history that begins later", Args: "changes",
			Responses: responses{"GET /v1/ctl/changes?since=1h0m0s": {Body: `{"Begin":"2999-01-31T08:00:00Z","Changes":[]}`}},
			Out:       "No changes.\n\nHistory starts at 2999-01-31 08:00:00; earlier changes are not available.\n",
		},
		{
			Name: "servers without a history", Args: "changes", Code: 1, Err: "The servers do not keep a change history. ",
			Responses: responses{"GET /v1/ctl/changes?since=1h0m0s": {Status: http.StatusNotFound, Body: "Invalid URL path"}},
		},
		{Name: "no duration", Args: "changes -since 0s", Code: 1, Err: "invalid -since 0s: must be a positive duration"},
	})
}

// TestWatch checks that each change is printed once, even though the same history is read repeatedly.
func TestWatch(t *testing.T) {
	agent := clitest.NewAgent(t, responses{"GET /v1/ctl/changes?since=1h0m0s": {Body: historyBody}})
	got := clitest.Do(t, NewCommand, clitest.Run{Args: strings.Fields("changes --watch --timeout 1s"), Agent: agent})
	if n := strings.Count(got.Out, `{"Event":"current",`); n != 6 || strings.Count(got.Out, "\n") != n {
		t.Errorf("%d events, want 6:\n%s%s", n, got.Out, got.Err)
	}
}
