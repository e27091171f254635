package apply

import (
	"encoding/base64"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/cli/clitest"
)

type responses = map[string]clitest.Response

// labelRecordsResponse returns the response to the request for the records of labels, each with keys that were applied
// with the label.
func labelRecordsResponse(labels map[string]string) clitest.Response {
	var found []string
	for _, label := range slices.Sorted(maps.Keys(labels)) {
		names := strings.Join(strings.Fields(labels[label]), `","`)
		value := base64.StdEncoding.EncodeToString([]byte(`{"key":["` + names + `"]}`))
		found = append(found, `{"Key":"ctl/apply/`+label+`","Value":"`+value+`","ModifyIndex":4}`)
	}
	return clitest.Response{Body: "[" + strings.Join(found, ",") + "]"}
}

// Agent responses for key a with the values 1 and 2.
const (
	keyWithValue1 = `[{"Key":"a","Value":"MQ==","ModifyIndex":7}]`
	keyWithValue2 = `[{"Key":"a","Value":"Mg==","ModifyIndex":9}]`
)

func TestApply(t *testing.T) {
	t.Parallel()
	const a, both = `{"kind":"key","name":"a","spec":{"Value":"1"}}`, `{"kind":"key","name":"a","spec":{"Value":"1"}}{"kind":"key","name":"b"}`
	clitest.Check(t, NewCommand, []clitest.Case{
		{
			Name: "another client has written another value", Args: "apply -f -", In: both, Code: 14,
			Responses: responses{
				"PUT /v1/kv/a?cas=0&flags=0": {Body: "false", Then: responses{"GET /v1/kv/a": {Body: keyWithValue2}}},
				"PUT /v1/kv/b?cas=0&flags=0": {Body: "true"},
			},
			Out: "Created key b\n",
			Err: "stdin:1: Error applying key a: key a was modified concurrently by another client and was not overwritten\n",
		},
		{
			Name: "another client has written the same value", Args: "apply -f -", In: a,
			Responses: responses{"PUT /v1/kv/a?cas=0&flags=0": {Body: "false", Then: responses{"GET /v1/kv/a": {Body: keyWithValue1}}}},
			Out:       "Created key a\n",
		},
		{
			Name: "an unknown protocol", Args: "apply -f -", In: `{"kind":"service-defaults","name":"web","spec":{"Protocol":"htp"}}`,
			Responses: responses{"GET /v1/config/service-defaults": {Body: "[]"}, "PUT /v1/config?cas=0": {Body: "true"}},
			Out:       "Created service-defaults web\n",
			Err:       "Warning: stdin:1: unknown protocol \"htp\"; valid values: tcp, http, http2, grpc\n",
		},
		{
			Name: "an existing key", Args: "apply -f -", In: a,
			Responses: responses{"GET /v1/kv/a": {Body: keyWithValue2}, "PUT /v1/kv/a?cas=9&flags=0": {Body: "true"}},
			Out:       "Updated key a\n",
		},
		{
			Name: "nothing to change", Args: "apply -f -", In: a, Responses: responses{"GET /v1/kv/a": {Body: keyWithValue1}},
			Out: "Nothing to change: 1 object is up to date\n", WantRequests: []string{"GET /v1/kv/a"},
		},
		{
			Name: "an object that needs a later one is tried again", Args: "apply -f -", In: `{"kind":"role","name":"r"}{"kind":"policy","name":"p"}`,
			Responses: responses{
				"PUT /v1/acl/policy": {Status: 500, Body: "not yet"},
				"PUT /v1/acl/role":   {Body: "{}", Then: responses{"PUT /v1/acl/policy": {Body: "{}"}}},
			},
			Out: "Created role r\nCreated policy p\n",
		},
		{
			Name: "a key whose address Consul would shorten is written by a transaction", Args: "apply -f -", In: `{"kind":"key","name":"a/../b"}`,
			Responses: responses{"PUT /v1/txn": {Body: `{"Results":[{"KV":{"Key":"a/../bc","ModifyIndex":1}}]}`}},
			Out:       "Created key a/../b\n", WantRequests: []string{"PUT /v1/txn", "PUT /v1/txn"},
		},
		{
			Name: "an agent that responds with another object", Args: "apply -f - -yes", In: a, Code: 13,
			Responses:    responses{"GET /v1/kv/a": {Body: `[{"Key":"other","ModifyIndex":7}]`}},
			Err:          "stdin:1: Error applying key a: ", // other is not deleted
			WantRequests: []string{"GET /v1/kv/a", "PUT /v1/kv/a?cas=0&flags=0"},
		},
		{
			Name: "a file in an argument without -f", Args: "apply -f a.yaml b.yaml", Code: 1,
			Err: "each file or directory requires its own -f flag: -f b.yaml\n",
		},
		{
			Name: "pruning deletes only what was applied with the label, and with no other", Args: "apply -R -f - -l x -prune -yes", In: a,
			Responses: responses{
				"GET /v1/kv/a":                         {Body: keyWithValue1},
				"GET /v1/kv/b":                         {Body: `[{"Key":"b","Value":null,"ModifyIndex":3}]`},
				"GET /v1/kv/ctl/apply/?recurse=":       labelRecordsResponse(map[string]string{"x": "a b c", "y": "c d"}),
				"GET /v1/kv/ctl/apply/x":               labelRecordsResponse(map[string]string{"x": "a b c"}),
				"PUT /v1/kv/ctl/apply/x?cas=4&flags=0": {Body: "true"},
				"DELETE /v1/kv/b?cas=3":                {Body: "true"},
			},
			Err: "Not deleting key c: it also has another label.",
			Out: "Deleted key b\n",
		},
		{
			Name: "a token that may not read the records of other labels", Args: "apply -f - -l x -prune -yes", In: a, Code: 12,
			Responses: responses{"GET /v1/kv/ctl/apply/?recurse=": {
				Body: labelRecordsResponse(map[string]string{"x": "a b"}).Body, Header: http.Header{"X-Consul-Results-Filtered-By-Acls": {"true"}},
			}},
			Err:          "Error listing the objects applied with label x: cannot check whether objects have other labels",
			WantRequests: []string{"GET /v1/kv/ctl/apply/?recurse="},
		},
		{
			Name: "files with nothing of the label", Args: "apply -f - -l x -prune -yes", In: "# comment", Code: 1,
			Responses:    responses{"GET /v1/kv/ctl/apply/?recurse=": labelRecordsResponse(map[string]string{"x": "a b"})},
			Err:          "None of the objects applied with label x are in the files, so --prune would delete all of them (2 objects). Nothing was changed.",
			WantRequests: []string{"GET /v1/kv/ctl/apply/?recurse="},
		},
		{
			Name: "deleting everything on purpose", Args: "apply -f - -l x -prune -prune-all -yes", In: "# comment",
			Responses: responses{
				"GET /v1/kv/b":                         {Body: `[{"Key":"b","Value":null,"ModifyIndex":3}]`},
				"GET /v1/kv/ctl/apply/?recurse=":       labelRecordsResponse(map[string]string{"x": "b"}),
				"GET /v1/kv/ctl/apply/x":               labelRecordsResponse(map[string]string{"x": "b"}),
				"PUT /v1/kv/ctl/apply/x?cas=4&flags=0": {Body: "true"},
				"DELETE /v1/kv/b?cas=3":                {Body: "true"},
			},
			Out: "Deleted key b\n",
		},
		{Name: "deleting requires a confirmation", Args: "apply -f - -label x -prune", In: a, Code: 1, Responses: responses{
			"GET /v1/kv/a":                   {Body: keyWithValue1},
			"GET /v1/kv/b":                   {Body: `[{"Key":"b","Value":null,"ModifyIndex":3}]`},
			"GET /v1/kv/ctl/apply/?recurse=": labelRecordsResponse(map[string]string{"x": "a b"}),
		}, Err: "To delete 1 object (key b), at http://"},
		{Name: "an invalid label", Args: "apply -f - -label a/b", Code: 1, Err: `-label: invalid label "a/b": use letters, digits, hyphens, underscores and dots`},
		{Name: "no files", Args: "apply", Code: 1, Err: "missing -f; "},
	})
}

// TestLabelOfForeignObjects applies a key that another client creates at the same time. It must not get the label,
// because a later -prune would delete it.
func TestLabelOfForeignObjects(t *testing.T) {
	t.Parallel()
	agent := clitest.NewAgent(t, responses{
		"PUT /v1/kv/ctl/apply/x?cas=0&flags=0": {Body: "true", Then: responses{"GET /v1/kv/ctl/apply/x": labelRecordsResponse(map[string]string{"x": "a b"})}},
		"PUT /v1/kv/a?cas=0&flags=0":           {Body: "false", Then: responses{"GET /v1/kv/a": {Body: keyWithValue2}}},
		"PUT /v1/kv/b?cas=0&flags=0":           {Body: "true"},
		"PUT /v1/kv/ctl/apply/x?cas=4&flags=0": {Body: "true"},
	})
	got := clitest.Do(t, NewCommand, clitest.Run{
		Args:  []string{"apply", "-f", "-", "-label", "x"},
		In:    `{"kind":"key","name":"a","spec":{"Value":"1"}}{"kind":"key","name":"b"}`,
		Agent: agent,
	})
	requests := agent.Requests()
	last := requests[len(requests)-1]
	if got.Code != 14 || last.Line != "PUT /v1/kv/ctl/apply/x?cas=4&flags=0" || last.Body != "{\n\"key\": [\n\"b\"\n]\n}" {
		t.Errorf("exit code %d, last request %s %s; want 14 and a record with only b\n%s", got.Code, last.Line, last.Body, got.Err)
	}
}

func TestDiffExitCodes(t *testing.T) {
	t.Parallel()
	const a = `{"kind":"key","name":"a","spec":{"Value":"1"}}`
	clitest.Check(t, NewDiffCommand, []clitest.Case{
		{Name: "equal", Args: "diff -f -", In: a, Responses: responses{"GET /v1/kv/a": {Body: keyWithValue1}}, Out: "No differences.\n"},
		{Name: "different", Args: "diff -f -", In: a, Responses: responses{"GET /v1/kv/a": {Body: keyWithValue2}}, Code: 1, Out: "~ key a (stdin:1)\n    -Value: \"2\"\n    +Value: \"1\"\n"},
		{Name: "new", Args: "diff -f -", In: a + `{"kind":"key","name":"b"}`, Code: 1, Out: "+ key a (stdin:1)\n    +Value: \"1\"\n+ key b (stdin:1)\n"},
		{
			Name: "new, in HCL", Args: "diff -f -", In: "Kind = \"service-defaults\"\nName = \"web\"\nProtocol = \"http\"", Code: 1,
			Responses: responses{"GET /v1/config/service-defaults": {Body: "[]"}},
			Out:       "+ service-defaults web (stdin:1)\n    +Protocol: http\n",
		},
		{Name: "invalid", Args: "diff -f -", In: `{"kind":"key"}`, Code: 2, Err: "stdin:1: name is missing"},
		{Name: "an unknown flag", Args: "diff -g x", Code: 2, Err: "unknown shorthand flag"},
		{Name: "an error of the agent", Args: "diff -f -", In: a, Code: 2, Responses: responses{"GET /v1/kv/a": {Status: 500, Body: "broken"}}, Err: "Error reading the cluster state"},
		{
			Name: "a secret", Args: "diff -f -", In: `{"kind":"prepared-query","name":"q","spec":{"Token":"new\"","Service":{"Service":"web"}}}`, Code: 1,
			Responses: responses{"GET /v1/query": {Body: `[{"ID":"1","Name":"q","Token":"old","Service":{"Service":"web"}}]`}},
			Out:       "~ prepared-query q (stdin:1)\n    -Token: (hidden)\n    +Token: (hidden, differs)\n     Service:\n       Service: web\n",
		},
		{Name: "refused", Args: "diff -f -", In: a, Code: 12, Responses: responses{"GET /v1/kv/a": {Status: 403, Body: "Permission denied"}}, Err: "Error reading the cluster state: Unexpected response code: 403 (Permission denied)"},
	})
}

func TestDiffHidesSecretsOfNewObjects(t *testing.T) {
	t.Parallel()
	for _, document := range []string{
		`{"kind":"prepared-query","name":"q","spec":{"Token":"s3cret","Service":{"Service":"web"}}}`,
		`{"kind":"auth-method","name":"m","spec":{"Type":"kubernetes","Config":{"serviceaccountjwt":"s3cret"}}}`,
		`{"kind":"external-node","name":"n","spec":{"Address":"a","Checks":[{"Name":"c","Definition":{"HTTP":"http://a",
			"Interval":"1s","Header":{"Authorization":["a]","s3cret"]}}}]}}`,
		`{"Kind":"service-router","Name":"web","Routes":[{"Destination":{"RequestHeaders":{"Set":{"authorization":"s3cret"}}}}]}`,
		`{"Kind":"service-router","Name":"web","Routes":[{"Destination":{"RequestHeaders":{"Set":{"X-Api-Key":"s3cret",
			"Cookie":"s3cret","Proxy-Authorization":"s3cret"}},"ResponseHeaders":{"Add":{"Set-Cookie":"s3cret"}}}}]}`,
		`{"Kind":"service-router","Name":"web","Routes":[{"Match":{"HTTP":{"PathRegex":"/a{","Header":[
			{"Name":"cookie","Regex":"\"s3cret{2}"},{"Name":"X-Api-Key","Prefix":"s3cret","Invert":true}]}}}]}`,
		`{"Kind":"service-intentions","Name":"db","Sources":[{"Name":"a","Permissions":[{"Action":"allow","HTTP":{"Header":[
			{"Name":"Authorization","Exact":"Bearer s3cret"},{"Name":"Proxy-Authorization","Suffix":"s3cret"}]}}]}]}`,
		`{"Kind":"http-route","Name":"r","Rules":[{"Matches":[{"Headers":[{"Match":"exact","Name":"Authorization","Value":"s3cret"}]}]}]}`,
		`{"Kind":"jwt-provider","Name":"p","JSONWebKeySet":{"Local":{"JWKS":"s3cretAA"}}}`,
	} {
		agent := clitest.NewAgent(t, responses{"GET /v1/query": {Body: "[]"}, "GET /v1/catalog/node/n": {Body: "null"}})
		got := clitest.Do(t, NewDiffCommand, clitest.Run{Args: []string{"diff", "-f", "-"}, In: document, Agent: agent})
		if strings.Contains(got.Out, "s3cret") || !strings.Contains(got.Out, "(hidden)") {
			t.Errorf("diff of %s:\n%s%s\nwant the secret to be hidden", document, got.Out, got.Err)
		}
	}
}

func TestDiffOfHeaderMatches(t *testing.T) {
	t.Parallel()
	const router = `{"Kind":"service-router","Name":"web","Routes":[{"Match":{"HTTP":{"Header":[
		{"Name":"Authorization","Exact":"%s"},{"Name":"X-Version","Exact":"v2"}]}}}]}`
	have := fmt.Sprintf(router, "old")
	agent := clitest.NewAgent(t, responses{"GET /v1/config/service-router/web": {Body: have}})
	got := clitest.Do(t, NewDiffCommand, clitest.Run{Args: []string{"diff", "-f", "-", "-o", "jsonl"}, In: fmt.Sprintf(router, "new"), Agent: agent})
	for _, want := range []string{`"Exact":"(hidden)"`, `"Exact":"(hidden, differs)"`, `"Exact":"v2"`} {
		if !strings.Contains(got.Out, want) {
			t.Errorf("output %s%s\nwant %s", got.Out, got.Err, want)
		}
	}
}

func TestOtherHCLFilesInADirectory(t *testing.T) {
	t.Parallel()
	const policy, misspelled = `key_prefix "a" { policy = "read" }`, "Knd = \"service-defaults\"\nName = \"web\""
	for _, c := range []struct {
		name, text, args string
		code             int
		want             string
	}{
		{"a policy", policy, "-f DIR", 0, "Warning: skipped "},
		{"no Kind", misspelled, "-f DIR", 0, "Warning: skipped "},
		{"a policy when pruning", policy, "-f DIR -l x -prune", 0, "Warning: skipped "},
		{"no Kind when pruning", misspelled, "-f DIR -l x -prune", 2, "Kind is missing"},
		{"a mesh entry that resembles a policy", "peering { peer_through_mesh_gateways = true }", "-f DIR -l x -prune", 2, "Kind is missing"},
		{"a named file", policy, "-f FILE", 2, "Kind is missing"},
		{"a named file after its directory", policy, "-f DIR -f FILE", 2, "Kind is missing"},
		{"invalid syntax", "a {", "-f DIR", 2, "not valid HCL"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			file := filepath.Join(dir, "a.hcl")
			if err := os.WriteFile(file, []byte(c.text), 0o600); err != nil {
				t.Fatal(err)
			}
			args := strings.Fields("diff " + c.args)
			for i, arg := range args {
				args[i] = strings.NewReplacer("DIR", dir, "FILE", file).Replace(arg)
			}
			got := clitest.Do(t, NewDiffCommand, clitest.Run{Args: args, Agent: clitest.NewAgent(t, responses{})})
			if got.Code != c.code || !strings.Contains(got.Err, c.want) {
				t.Errorf("exit code %d, stderr %q; want %d and %q", got.Code, got.Err, c.code, c.want)
			}
		})
	}
}

// TestQueriesAreReadOnce compares many prepared queries, for which agents have no path by name.
func TestQueriesAreReadOnce(t *testing.T) {
	t.Parallel()
	var in, list strings.Builder
	for i := range 50 {
		fmt.Fprintf(&in, `{"kind":"prepared-query","name":"q%d","spec":{"Service":{"Service":"web"}}}`, i)
		fmt.Fprintf(&list, `,{"ID":"%d","Name":"Q%d","Service":{"Service":"web"}}`, i, i)
	}
	clitest.Check(t, NewDiffCommand, []clitest.Case{{
		Name: "50 queries", Args: "diff -f -", In: in.String(), Responses: responses{"GET /v1/query": {Body: `[{"ID":"x"}` + list.String() + "]"}},
		Out: "No differences.\n", WantRequests: []string{"GET /v1/query"},
	}})
}

func TestExport(t *testing.T) {
	t.Parallel()
	clitest.Check(t, NewExportCommand, []clitest.Case{
		{
			Name: "keys of programs are left out", Args: "export key c", Responses: responses{"GET /v1/kv/c?recurse=": {Body: `[
				{"Key":"c","Value":"AP8=","Flags":3},{"Key":"ca","Value":"YQpi"},{"Key":"cb","Session":"s"},{"Key":"ctl/apply/x","Value":"W10="}]`}},
			Out: "kind: key\nname: c\nspec:\n  Base64: AP8=\n  Flags: 3\n---\nkind: key\nname: ca\nspec:\n  Value: |-\n    a\n    b\n",
			Err: "Skipped key cb: it is locked by a session\n",
		},
		{
			Name: "queries without a name", Args: "export prepared-query", Responses: responses{"GET /v1/query": {Body: `[{"ID":"1","Service":{"Service":"web"}}]`}},
			Err: "Skipped prepared-query : it has no name\n",
		},
		{Name: "unknown kind", Args: "export keys", Code: 1, Err: `unknown kind "keys"; did you mean key?`},
		{Name: "JSON", Args: "export mesh -o jsonl", Responses: responses{"GET /v1/config/mesh": {Body: `[{"Kind":"mesh","CreateIndex":1,"ModifyIndex":1}]`}}, Out: `{"kind":"mesh","name":"mesh","spec":{}}` + "\n"},
	})
}
