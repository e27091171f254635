package acl_test

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/cli/clitest"
	"github.com/ctl-sh/ctl/internal/cli/cmd/acl"
	"github.com/ctl-sh/ctl/internal/cli/contextfile"
)

// TestPOSTQueriesInReadOnlyContext runs commands that send POST requests but change nothing.
func TestPOSTQueriesInReadOnlyContext(t *testing.T) {
	t.Parallel()
	agent := clitest.NewAgent(t, map[string]clitest.Response{
		"POST /v1/internal/acl/authorize?explain=":              {Body: `[{"Resource":"key","Access":"read","Allow":true}]`},
		"POST /v1/acl/templated-policy/preview/builtin/service": {Body: `{"Rules":"service \"web\" {}"}`},
		"PUT /v1/acl/token": {Body: `{}`},
	})
	dir := t.TempDir()
	file := &contextfile.File{Current: "prod", Contexts: map[string]*contextfile.Context{"prod": {Addresses: []string{agent.URL}, ReadOnly: true}}}
	if err := file.Save(filepath.Join(dir, "ctl", "config.json")); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct{ args, out, err string }{
		{"acl explain key:read", "Allowed", ""},
		{"acl templated-policy preview -name builtin/service -var name:web", `service "web" {}`, ""},
		{"acl token create -policy-name p", "", "Context prod is read-only"},
	} {
		got := clitest.Do(t, acl.NewCommand, clitest.Run{Args: strings.Fields(c.args), Env: map[string]string{"XDG_CONFIG_HOME": dir}})
		if (got.Code != 0) != (c.err != "") || !strings.Contains(got.Out, c.out) || !strings.Contains(got.Err, c.err) {
			t.Errorf("%s: exit code %d, %q, error %q", c.args, got.Code, got.Out, got.Err)
		}
	}
}

// TestExplainByAccessor selects the token by a prefix of its accessor ID.
func TestExplainByAccessor(t *testing.T) {
	t.Parallel()
	const (
		accessor  = "4b7c9a1e-0000-4000-8000-000000000001"
		authorize = "POST /v1/internal/acl/authorize?explain="
		response  = `[{"Resource":"key","Segment":"a","Access":"read","Allow":true,"AccessorID":"` + accessor + `","Policy":"p","Rule":"key \"a\" {}"}]`
	)
	list := clitest.Response{Body: `[{"AccessorID":"` + accessor + `"},{"AccessorID":"5b7c9a1e-0000-4000-8000-000000000001"}]`}
	clitest.Check(t, acl.NewCommand, []clitest.Case{
		{
			Name: "a beginning", Args: "acl explain -accessor-id 4b7c key:read a", Responses: map[string]clitest.Response{"GET /v1/acl/tokens": list, authorize: {Body: response}},
			Out: "Allowed: rule key \"a\" {} in policy p\n",
		},
		{
			Name: "no such token", Args: "acl explain -accessor-id 6 key:read a", Responses: map[string]clitest.Response{"GET /v1/acl/tokens": list}, Code: 1,
			Err: "Error! No token matches the ID prefix \"6\"",
		},
		{
			Name: "older servers, which answer for the token of the request", Args: "acl explain -accessor-id " + accessor + " key:read a", Code: 1,
			Responses: map[string]clitest.Response{authorize: {Body: `[{"Resource":"key","Segment":"a","Access":"read","Allow":true}]`}},
			Err:       "the servers do not support -accessor-id; ",
		},
	})
}

func TestAuthMethodWithNullConfig(t *testing.T) {
	t.Parallel()
	clitest.Check(t, acl.NewCommand, []clitest.Case{{
		Name:      "flags are added to a null configuration",
		Args:      "acl auth-method create -name k -type kubernetes -config null -kubernetes-host https://k",
		Responses: map[string]clitest.Response{"PUT /v1/acl/auth-method": {Status: 400, Body: "no CA"}},
		Code:      1,
		Err:       "Failed to create the auth method: Unexpected response code: 400 (no CA)",
	}})
}
