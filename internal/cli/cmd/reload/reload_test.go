package reload

import (
	"testing"

	"github.com/ctl-sh/ctl/internal/cli/clitest"
)

func TestReload(t *testing.T) {
	url := "PUT /v1/agent/reload"
	clitest.Check(t, NewCommand, []clitest.Case{
		{Name: "reloads", Args: "reload", Responses: map[string]clitest.Response{url: {}}, Out: "Configuration reload triggered\n"},
		{
			Name: "a change that needs a restart", Args: "reload", Responses: map[string]clitest.Response{url: {Body: `{"NeedRestart":["ports.grpc_tls","datacenter"]}`}},
			Out: "Configuration reload triggered\n", Err: "Restart the agent to apply these changed settings: ports.grpc_tls, datacenter\n",
		},
		{
			Name: "mistake in the files", Args: "reload", Code: 1,
			Responses: map[string]clitest.Response{url: {Status: 500, Body: "server.json:3:5: servr: no such key"}},
			Err:       "Error reloading: Unexpected response code: 500 (server.json:3:5: servr: no such key)\n",
		},
		{Name: "argument", Args: "reload x", Code: 1, Err: "Warning: ignoring 1 unexpected argument\nError"},
	})
}
