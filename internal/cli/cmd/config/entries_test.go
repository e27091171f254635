package config

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/cli/clitest"
)

type responses = map[string]clitest.Response

const storedEntry = `{"Kind":"service-defaults","Name":"web","Protocol":"http","Hash":18446744073709551615,"CreateIndex":5,"ModifyIndex":7}`

func TestEntries(t *testing.T) {
	dir := t.TempDir()
	file := func(name, text string) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	good := file("web.hcl", "kind = \"service-defaults\"\nname = \"web\"")
	unknown := file("unknown.yaml", "kind: service-defaults\nname: web\nProtocl: http")
	broken := file("broken.json", `{"Kind":`)
	twice := file("twice.hcl", "kind = \"service-defaults\"\nname = \"web\"\nname = \"db\"")
	several := file("several.yaml", "kind: mesh\n---\nkind: mesh")
	wrong := file("wrong.yaml", "kind: service-splitter\nname: web")
	written := responses{"PUT /v1/config": {Body: "true"}}
	clitest.Check(t, NewCommand, []clitest.Case{
		{Name: "write", Args: "config write " + good, Responses: written, Out: "Config entry written: service-defaults/web\n"},
		{Name: "write standard input", Args: "config write -", In: `{"kind":"mesh"}`, Responses: written, Out: "Config entry written: mesh/mesh\n"},
		{Name: "write an unknown protocol", Args: "config write -", Responses: written,
			In:  `{"Kind":"service-defaults","Name":"web","Protocol":"htp","MeshGateway":{"Mode":"lokal"}}`,
			Out: "Config entry written: service-defaults/web\n",
			Err: "Warning: standard input: unknown protocol \"htp\"; valid values: tcp, http, http2, grpc\n" +
				"Warning: standard input: unknown mesh_gateway mode \"lokal\"; valid values: none, local, remote\n"},
		{Name: "write an unknown protocol for all proxies", Args: "config write -", Responses: written,
			In:  `{"Kind":"proxy-defaults","Name":"global","Config":{"protocol":"htp"}}`,
			Out: "Config entry written: proxy-defaults/global\n",
			Err: "Warning: standard input: unknown protocol \"htp\"; valid values: tcp, http, http2, grpc\n"},
		{Name: "write known values", Args: "config write -", Responses: written,
			In:  `{"Kind":"service-defaults","Name":"web","Protocol":"HTTP","MeshGateway":{"Mode":"local"}}`,
			Out: "Config entry written: service-defaults/web\n"},
		{Name: "write an old index", Args: "config write -cas -modify-index 3 " + good, Code: 1, Responses: responses{"PUT /v1/config?cas=3": {Body: "false"}},
			Err: "Config entry not updated: service-defaults/web. Its modify index is not 3; run `ctl config read` to see the current index\n"},
		{Name: "write refused", Args: "config write " + good, Code: 1, Responses: responses{"PUT /v1/config": {Status: 500, Body: "no"}},
			Err: "Error writing config entry service-defaults/web: Unexpected response code: 500 (no)\n"},
		{Name: "an unknown key", Args: "config write " + unknown, Code: 1,
			Err: unknown + ": Failed to decode config entry input: 1 error occurred:\n\t* invalid config key \"Protocl\"\n\n\n"},
		{Name: "no JSON", Args: "config write " + broken, Code: 1, Err: broken + ":1:9: not valid JSON: unexpected end of file; close every { and [, or check whether the file was truncated\n"},
		{Name: "no HCL", Args: "config write -", In: "kind = = 1", Code: 1,
			Err: "standard input:1:8: not valid HCL: Unknown token: 1:8 ASSIGN =; fix the syntax; if the file is JSON, rename it to .json\n"},
		{Name: "a key given twice", Args: "config write " + twice, Code: 1, Err: twice + ":3:1: name is set more than once\n"},
		{Name: "several documents", Args: "config write " + several, Code: 1, Err: several + " contains multiple documents; put each entry in its own file\n"},
		{Name: "a dry run checks the entry", Args: "config write -dry-run " + wrong, Code: 1, Err: wrong + ": no splits configured\n"},
		{Name: "read", Args: "config read -kind service-defaults -name web", Responses: responses{"GET /v1/config/service-defaults/web": {Body: storedEntry}},
			Out: "{\n    \"Kind\": \"service-defaults\",\n    \"Name\": \"web\",\n    \"Protocol\": \"http\",\n    \"CreateIndex\": 5,\n    \"ModifyIndex\": 7\n}\n"},
		{Name: "read YAML", Args: "config read -kind service-defaults -name web -o yaml", Responses: responses{"GET /v1/config/service-defaults/web": {Body: storedEntry}},
			Out: "Kind: service-defaults\nName: web\nProtocol: http\nCreateIndex: 5\nModifyIndex: 7\n"},
		{Name: "read a missing entry", Args: "config read -kind service-defaults -name db", Code: 1,
			Responses: responses{"GET /v1/config/service-defaults/db": {Status: 404, Body: `Config entry not found for "service-defaults" / "db"`}},
			Err:       "Error reading config entry service-defaults/db: Unexpected response code: 404 (Config entry not found for \"service-defaults\" / \"db\")\n"},
		{Name: "check a filter", Args: "config write -dry-run -", In: `{"Kind":"service-resolver","Name":"web","Subsets":{"v1":{"Filter":"Service.Meta.v ="}}}`, Code: 1,
			Err: "standard input: Filter for subset \"v1\" is not a valid expression: "},
		{Name: "list a kind", Args: "config list -kind service-defaults", Responses: responses{"GET /v1/config/service-defaults": {Body: "[" + storedEntry + "]"}}, Out: "web\n"},
		{Name: "list an unknown kind", Args: "config list -kind nope", Code: 1, Responses: responses{"GET /v1/config/nope": {Status: 500, Body: "invalid config entry kind: nope"}},
			Err: "Error listing config entries for kind \"nope\": Unexpected response code: 500 (invalid config entry kind: nope)\n"},
		{Name: "list a mistyped kind", Args: "config list -kind service-default", Code: 1,
			Responses: responses{"GET /v1/config/service-default": {Status: 500, Body: "invalid config entry kind: service-default"}},
			Err:       "Error listing config entries for kind \"service-default\": Unexpected response code: 500 (invalid config entry kind: service-default); did you mean service-defaults?\n"},
		{Name: "write a mistyped kind", Args: "config write -", In: `{"Kind":"service-default","Name":"web"}`, Code: 1,
			Err: "standard input: Failed to decode config entry input: invalid config entry kind: service-default; did you mean service-defaults?\n"},
		{Name: "list by argument", Args: "config list service-defaults", Responses: responses{"GET /v1/config/service-defaults": {Body: "[" + storedEntry + "]"}}, Out: "web\n"},
		{Name: "read by arguments", Args: "config read service-defaults web -o name", Responses: responses{"GET /v1/config/service-defaults/web": {Body: storedEntry}}, Out: "service-defaults/web\n"},
		{Name: "read as listed", Args: "config read service-defaults/web -o name", Responses: responses{"GET /v1/config/service-defaults/web": {Body: storedEntry}}, Out: "service-defaults/web\n"},
		{Name: "delete by arguments", Args: "config delete service-defaults web", Out: "Config entry deleted: service-defaults/web\n",
			Responses: responses{"GET /v1/config/service-defaults/web": {Body: storedEntry}, "DELETE /v1/config/service-defaults/web": {Body: "{}"}}},
		{Name: "list all", Args: "config list", Responses: responses{"GET /v1/config/": {Body: "[" + storedEntry + `,{"Kind":"mesh"}]`}}, Out: "service-defaults/web\nmesh/mesh\n"},
		{Name: "list by filter", Args: "config list -kind service-defaults -filter Name==a", Responses: responses{"GET /v1/config/service-defaults?filter=Name%3D%3Da": {Body: "[]"}}},
		{Name: "delete", Args: "config delete -kind service-defaults -name web", Responses: responses{"GET /v1/config/service-defaults/web": {Body: storedEntry}, "DELETE /v1/config/service-defaults/web": {Body: "{}"}}, Out: "Config entry deleted: service-defaults/web\n"},
		{Name: "delete a missing entry", Args: "config delete -kind service-defaults -name wep", Responses: responses{
			"GET /v1/config/service-defaults/wep":    {Status: 404, Body: `Config entry not found for "service-defaults" / "wep"`},
			"DELETE /v1/config/service-defaults/wep": {Body: "{}"},
		}, Out: "Config entry deleted: service-defaults/wep\n", Err: "Warning: config entry service-defaults/wep does not exist\n"},
		{Name: "delete a resolver that others need", Args: "config delete -kind service-resolver -name web", Code: 1, Responses: responses{
			"DELETE /v1/config/service-resolver/web": {Status: 500, Body: `service "web" does not have a subset named "v1"`},
			"GET /v1/config/service-resolver/web":    {Body: `{"Kind":"service-resolver","Name":"web"}`},
			"GET /v1/config/service-splitter": {Body: `[{"Kind":"service-splitter","Name":"web","Splits":[{"Weight":100,"ServiceSubset":"v1"}]},
				{"Kind":"service-splitter","Name":"db","Splits":[{"Weight":100,"ServiceSubset":"v1"}]}]`},
			"GET /v1/config/service-router":   {Body: `[{"Kind":"service-router","Name":"api","Routes":[{"Destination":{"Service":"web","ServiceSubset":"v2"}}]}]`},
			"GET /v1/config/service-resolver": {Body: `[{"Kind":"service-resolver","Name":"web","Subsets":{"v1":{}},"Failover":{"v2":{"ServiceSubset":"v1"}}}]`},
		}, Err: "Error deleting config entry service-resolver/web: Unexpected response code: 500 (service \"web\" does not have a subset named \"v1\"); service-splitter/web depends on it; delete that entry first\n"},
		{Name: "delete the entry of a file", Args: "config delete -filename " + good, Responses: responses{"GET /v1/config/service-defaults/web": {Status: 403, Body: "Permission denied"}, "DELETE /v1/config/service-defaults/web": {Body: "{}"}}, Out: "Config entry deleted: service-defaults/web\n"},
		{Name: "delete an old index", Args: "config delete -cas -modify-index 3 -filename " + good, Code: 1, Responses: responses{"DELETE /v1/config/service-defaults/web?cas=3": {Body: "false"}},
			Err: "Config entry not deleted: service-defaults/web. Its modify index is not 3; run `ctl config read` to see the current index\n"},
	})
}

// TestFileFormats checks that all file formats produce the same entry.
func TestFileFormats(t *testing.T) {
	const want = `{"Kind":"service-resolver","Name":"web","DefaultSubset":"v1","Subsets":{"v1":{"Filter":"Service.Meta.v == 1"},"v2":{"OnlyPassing":true}},"Failover":{"*":{"Datacenters":["dc2"]}}}`
	for _, c := range []struct{ name, text string }{
		{"HCL", `
Kind = "service-resolver"
Name = "web"
default_subset = "v1"
subsets = {
  v1 = { filter = "Service.Meta.v == 1" }
  v2 = { only_passing = true }
}
failover = { "*" = { datacenters = ["dc2"] } }`},
		{"HCL with blocks", `
kind = "service-resolver"
name = "web"
default_subset = "v1"
subsets "v1" { filter = "Service.Meta.v == 1" }
subsets "v2" { only_passing = true }
failover "*" { datacenters = ["dc2"] }`},
		{"YAML", `
kind: service-resolver
name: web
default_subset: v1
subsets:
  v1: {filter: Service.Meta.v == 1}
  v2: {only_passing: true}
failover:
  "*":
    datacenters: [dc2]`},
		{"JSON", want},
	} {
		t.Run(c.name, func(t *testing.T) {
			agent := clitest.NewAgent(t, responses{"PUT /v1/config": {Body: "true"}})
			got := clitest.Do(t, NewCommand, clitest.Run{Args: strings.Fields("config write -"), In: c.text, Agent: agent})
			if got.Code != 0 {
				t.Fatalf("exit code %d: %s", got.Code, got.Err)
			}
			if sent := agent.Requests()[0].Body; sent != want {
				t.Errorf("sent %s\nwant %s", sent, want)
			}
		})
	}
}

func TestUsage(t *testing.T) {
	for _, c := range []struct{ args, want string }{
		{"write", "Must provide exactly one positional argument to specify the config entry to write"},
		{"delete -modify-index 3 mesh mesh", "Cannot specify -modify-index without -cas"},
		{"read", "Must specify the -kind parameter"},
		{"read -kind mesh", "Must specify the -name parameter"},
		{"read mesh", "expected KIND and NAME, got 1 argument\n"},
		{"read mesh/", "Must specify the -name parameter"},
		{"read -kind mesh mesh", "not both"},
		{"list -kind mesh mesh", "not both"},
		{"list mesh mesh", "expected at most 1, got 2"},
		{"delete conf/web.hcl", "expected KIND and NAME"},
		{"delete service-defaults web db", "got 3 arguments"},
		{"delete mesh mesh -filename x", "filename can't be used with kind or name"},
		{"delete", "Must specify the -kind or -filename parameter"},
		{"delete -kind mesh -filename x", "filename can't be used with kind or name"},
		{"delete -kind mesh -name mesh -cas", "Must specify a -modify-index greater than 0 with -cas"},
	} {
		got := clitest.Do(t, NewCommand, clitest.Run{Args: strings.Fields("config " + c.args)})
		if got.Code != 1 || !strings.Contains(got.Err, c.want) {
			t.Errorf("ctl config %s: exit code %d and %q, want 1 and %q", c.args, got.Code, got.Err, c.want)
		}
	}
}
