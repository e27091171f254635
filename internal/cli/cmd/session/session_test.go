package session

import (
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/cli/clitest"
	"github.com/google/go-cmp/cmp"
)

var responses = map[string]clitest.Response{
	"PUT /v1/session/create":    {Body: `{"ID":"a"}`},
	"GET /v1/session/node/n1":   {Body: `[{"ID":"a","Node":"n1"}]`},
	"GET /v1/session/info/a":    {Body: `[{"ID":"a"}]`},
	"GET /v1/session/info/b":    {Body: `[{"ID":"b"}]`},
	"GET /v1/session/info/gone": {Body: `[]`},
	"PUT /v1/session/destroy/a": {Body: `true`},
	"PUT /v1/session/destroy/b": {Status: 403, Body: "Permission denied"},
}

func TestCreateSendsDurationsAndPrintsOnlyTheID(t *testing.T) {
	t.Parallel()
	for flags, want := range map[string]string{
		"":                          `{"Name":"","TTL":"","LockDelay":"15s","Behavior":"release"}`,
		"-ttl=-1s":                  `"TTL":"-1s"`,      // for the server to reject
		"-lock-delay=0":             `"LockDelay":"0s"`, // if it were omitted, the default would apply
		"-ttl=90s -behavior=delete": `"TTL":"1m30s","LockDelay":"15s","Behavior":"delete"`,
	} {
		agent := clitest.NewAgent(t, responses)
		got := clitest.Do(t, NewCommand, clitest.Run{Args: strings.Fields("session create " + flags), Agent: agent})
		sent := agent.Requests()
		if got.Out != "a\n" || len(sent) != 1 || !strings.Contains(sent[0].Body, want) {
			t.Errorf("create %s: got %+v after %+v, want the ID after a request with %s", flags, got, sent, want)
		}
	}
}

func TestDestroyReportsExactlyWhatItDestroyed(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		rule, args string
		destroyed  []string // the IDs in requests
		out, err   string
	}{
		{"an ID is required", "-yes", nil, "", "Missing session ID"},
		{"a confirmation is required", "a", nil, "", "pass --yes"},
		{"a confirmed session is destroyed", "-yes a", []string{"a"}, "Destroyed session: a\n", ""},
		{"an unknown session stops the rest", "-yes gone a", nil, "", `Session "gone" not found`},
		{
			"a denial keeps earlier results",
			"-yes a b", []string{"a", "b"}, "Destroyed session: a\n", "Permission denied",
		},
	} {
		agent := clitest.NewAgent(t, responses)
		got := clitest.Do(t, NewCommand, clitest.Run{Args: strings.Fields("session destroy " + c.args), Agent: agent})
		var destroyed []string
		for _, line := range agent.RequestLines() {
			if id, ok := strings.CutPrefix(line, "PUT /v1/session/destroy/"); ok {
				destroyed = append(destroyed, id)
			}
		}
		if !cmp.Equal(destroyed, c.destroyed) || got.Out != c.out || !strings.Contains(got.Err, c.err) ||
			(got.Code == 0) != (c.err == "") {
			t.Errorf("got %+v after requests for %q, want %+v", got, destroyed, c)
		}
	}
}

func TestListOfOneNodeReadsOnlyThatNode(t *testing.T) {
	t.Parallel()
	agent := clitest.NewAgent(t, responses)
	got := clitest.Do(t, NewCommand, clitest.Run{Args: []string{"session", "list", "n1"}, Agent: agent})
	if got.Code != 0 || !strings.Contains(got.Out, "n1") {
		t.Errorf("session list n1: got %+v after %q, want the session of n1", got, agent.RequestLines())
	}
}
