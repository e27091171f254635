package info

import (
	"testing"

	"github.com/ctl-sh/ctl/internal/cli/clitest"
)

func TestInfo(t *testing.T) {
	const self = `{"Config":{"NodeName":"n1"},"Stats":{"raft":{"term":"2","state":"Leader"},"agent":{"checks":"0","check_ttls":"1"},"build":{}}}`
	url := "GET /v1/agent/self"
	respondWith := func(body string) map[string]clitest.Response { return map[string]clitest.Response{url: {Body: body}} }
	clitest.Check(t, NewCommand, []clitest.Case{
		{
			Name: "groups and keys sorted, tab before keys", Args: "info", Responses: respondWith(self),
			Out: "agent:\n\tcheck_ttls = 1\n\tchecks = 0\nbuild:\nraft:\n\tstate = Leader\n\tterm = 2\n",
		},
		{
			Name: "JSON", Args: "info -format json", Responses: respondWith(`{"Stats":{"raft":{"term":"2"}}}`),
			Out: "{\n    \"raft\": {\n        \"term\": \"2\"\n    }\n}\n",
		},
		{Name: "answer without numbers", Args: "info", Responses: respondWith(`{}`), Code: 1, Err: "Agent response did not contain 'Stats' key\n"},
		{Name: "answer that is no JSON", Args: "info", Responses: respondWith(`<html>`), Code: 1, Err: "Error querying agent: invalid character"},
		{Name: "argument", Args: "info x", Code: 1, Err: "Warning: ignoring 1 unexpected argument\nError"},
	})
}
