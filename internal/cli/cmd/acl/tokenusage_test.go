package acl_test

import (
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/cli/clitest"
	"github.com/ctl-sh/ctl/internal/cli/cmd/acl"
)

func TestTokenUsage(t *testing.T) {
	list := clitest.Response{Body: `[{"AccessorID":"old"},{"AccessorID":"never"},{"AccessorID":"busy"},{"AccessorID":"remote"},{"AccessorID":"new"}]`}
	current := map[string]clitest.Response{"GET /v1/acl/tokens": list, "GET /v1/ctl/acl/token-usage": {Body: `{"Tokens":{
		"old":    {"LastUsed":"2001-01-01T00:00:00Z","Complete":true,"UnusedSince":"2001-01-01T01:05:00Z"},
		"never":  {"Complete":true,"UnusedSince":"2001-01-01T00:00:00Z"},
		"busy":   {"LastUsed":"2999-01-01T00:00:00Z","Complete":true,"UnusedSince":"2999-01-01T01:05:00Z"},
		"remote": {"LastUsed":"2002-01-01T00:00:00Z"}},"MissingDatacenters":["dc2"]}`}}
	older := map[string]clitest.Response{"GET /v1/acl/tokens": list, "GET /v1/ctl/acl/token-usage": {Status: 404}}
	for _, c := range []struct {
		args      string
		responses map[string]clitest.Response
		want      []string
		unwanted  string
	}{
		{"", current, []string{"Last Used:        never\n", "2002-01-01 00:00:00 +0000 UTC or later\n"}, "Warning"},
		{"-o table", current, []string{"never", "unknown"}, "Warning"},
		{"-o json", current, []string{`"LastUsed": "2001-01-01T00:00:00Z"`}, "0001-01-01T00:00:00Z\",\n            \"Complete"},
		{"-unused 24h -o name", current, []string{"old\nnever\n", "omitted 2 tokens", "dc2"}, "busy"},
		{"-unused 0", current, []string{"invalid -unused"}, "never"},
		{"", older, []string{"remote"}, "Last Used"},
		{"-unused 24h", older, []string{"do not support -unused"}, "remote"},
	} {
		got := clitest.Do(t, acl.NewCommand, clitest.Run{Args: strings.Fields("acl token list " + c.args), Agent: clitest.NewAgent(t, c.responses)})
		for _, want := range c.want {
			if text := got.Out + got.Err; !strings.Contains(text, want) || strings.Contains(text, c.unwanted) {
				t.Errorf("%q: got\n%s\nwant %q and no %q", c.args, text, want, c.unwanted)
			}
		}
	}
}
