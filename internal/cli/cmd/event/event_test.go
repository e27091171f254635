package event

import (
	"testing"

	"github.com/ctl-sh/ctl/internal/cli/clitest"
	"github.com/google/go-cmp/cmp"
)

func TestFiltersAndPayloadReachTheAgent(t *testing.T) {
	t.Parallel()
	// A lost filter would send the event to all nodes.
	const line = "PUT /v1/event/fire/deploy?node=a%26b&service=%5Eweb&tag=canary"
	agent := clitest.NewAgent(t, map[string]clitest.Response{line: {Body: `{"ID":"e1"}`}})
	args := []string{"event", "-name=deploy", "-node=a&b", "-service=^web", "-tag=canary", "v 42\n"}
	got := clitest.Do(t, NewCommand, clitest.Run{Args: args, Agent: agent})
	if diff := cmp.Diff(clitest.Result{Out: "Event ID: e1\n"}, got); diff != "" {
		t.Fatalf("%q (-want +got):\n%s", args, diff)
	}
	if requests := agent.Requests(); len(requests) != 1 || requests[0].Body != "v 42\n" {
		t.Errorf("%q: got the requests %+v, want one with the payload", args, requests)
	}
}

func TestNoEventIsSentByMistake(t *testing.T) {
	t.Parallel()
	for rule, c := range map[string]struct {
		args []string
		code int
	}{
		"a name is required":           {[]string{"event", "v42"}, 1},
		"a second payload is an error": {[]string{"event", "-name=a", "b", "c"}, 1},
		"a dry run sends nothing":      {[]string{"event", "-name=a", "-dry-run"}, 0},
	} {
		agent := clitest.NewAgent(t, nil)
		got := clitest.Do(t, NewCommand, clitest.Run{Args: c.args, Agent: agent})
		if got.Code != c.code || len(agent.Requests()) > 0 {
			t.Errorf("%s: %q: got %+v and %q, want code %d and no request",
				rule, c.args, got, agent.RequestLines(), c.code)
		}
	}
}

func TestExecFailsWithAnyFlags(t *testing.T) {
	t.Parallel()
	clitest.Check(t, NewExecCommand, []clitest.Case{{
		Name: "Consul's flags",
		Args: "exec -node web -shell=false uptime",
		Code: 1,
		Err:  "Remote execution is intentionally not supported",
	}})
}
