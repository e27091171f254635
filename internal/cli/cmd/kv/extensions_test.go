package kv

import (
	"encoding/base64"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/cli/clitest"
	"github.com/google/go-cmp/cmp"
)

// pairJSON returns a KV pair as the API encodes it.
func pairJSON(key, value string, index int) string {
	return fmt.Sprintf(`{"Key":%q,"Value":%q,"ModifyIndex":%d,"Flags":0}`, key, base64.StdEncoding.EncodeToString([]byte(value)), index)
}

func listResponse(pairs ...string) clitest.Response {
	return clitest.Response{Body: "[" + strings.Join(pairs, ",") + "]"}
}

func TestBrowse(t *testing.T) {
	names := clitest.Response{Body: `["app/a","app/b/","app/b/c","app/b/d/e","app/z"]`}
	none := clitest.Response{Status: 404}
	clitest.Check(t, NewCommand, []clitest.Case{
		{
			Name: "ls: one level, names of that level", Args: "kv ls app",
			Responses: map[string]clitest.Response{"GET /v1/kv/app/?keys=&limit=10000&separator=%2F": {Body: `["app/","app/a","app/b/"]`}}, Out: "a\nb/\n",
		},
		{
			Name: "ls -o name: whole keys", Args: "kv ls -o name /app/",
			Responses: map[string]clitest.Response{"GET /v1/kv/app/?keys=&limit=10000&separator=%2F": {Body: `["app/a","app/b/"]`}}, Out: "app/a\napp/b/\n",
		},
		{
			Name: "ls -l counts the keys below", Args: "kv ls -l app",
			Responses: map[string]clitest.Response{"GET /v1/kv/app/?limit=10000&recurse=": listResponse(pairJSON("app/a", "12", 3), pairJSON("app/b/c", "345", 9), pairJSON("app/b/d/e", "", 7))},
			Out:       "Name  Keys  Bytes  ModifyIndex\na     1     2      3\nb/    2     3      9\n",
		},
		{
			Name: "ls of nothing", Args: "kv ls app", Code: 13, Responses: map[string]clitest.Response{"GET /v1/kv/app/?keys=&limit=10000&separator=%2F": none},
			Err: "No keys found under app/. Run `ctl kv get -keys app` to list the keys that start with this prefix.\n",
		},
		{
			Name: "tree; a prefix may also be a key", Args: "kv tree app", Responses: map[string]clitest.Response{"GET /v1/kv/app/?keys=": names},
			Out: "app/\n├── a\n├── b/\n│   ├── c\n│   └── d/\n│       └── e\n└── z\n\n5 keys\n",
		},
		{
			Name: "tree, one level", Args: "kv tree -depth 1 app", Responses: map[string]clitest.Response{"GET /v1/kv/app/?keys=": names},
			Out: "app/\n├── a\n├── b/ (3 keys)\n└── z\n\n5 keys\n",
		},
		{
			Name: "tree as rows", Args: "kv tree -o table app", Responses: map[string]clitest.Response{"GET /v1/kv/app/?keys=": {Body: `["app/b/c","app/b/d"]`}},
			Out: "Key      Depth  Keys\napp/b/   1      2\napp/b/c  2      1\napp/b/d  2      1\n",
		},
		{
			Name: "no control characters reach the terminal", Args: "kv tree app", Responses: map[string]clitest.Response{"GET /v1/kv/app/?keys=": {Body: `["app/\u001b[2Jü"]`}},
			Out: "app/\n└── \\x1b[2Jü\n\n1 key\n",
		},
		{Name: "tree of no keys at all", Args: "kv tree", Responses: map[string]clitest.Response{"GET /v1/kv/?keys=": none}, Out: "/\n\n0 keys\n"},
		{Name: "negative depth", Args: "kv tree -depth -1", Code: 1, Err: "-depth -1 is negative; use 0 to show all levels\n"},
	})
}

func TestDiff(t *testing.T) {
	responses := map[string]clitest.Response{
		"GET /v1/kv/a/?limit=10000&recurse=": listResponse(pairJSON("a/same", "x", 1), pairJSON("a/gone", "12", 2), pairJSON("a/other", "1", 3), pairJSON("a/size", "1", 3)),
		"GET /v1/kv/b/?limit=10000&recurse=": listResponse(pairJSON("b/same", "x", 9), pairJSON("b/new", "", 8), pairJSON("b/other", "2", 3), pairJSON("b/size", "123", 3)),
	}
	clitest.Check(t, NewCommand, []clitest.Case{
		{
			Name: "names and sizes, never values", Args: "kv diff a/ b/", Code: 1, Responses: responses,
			Out: "- gone (2 bytes)\n+ new (0 bytes)\n~ other (1 byte -> 1 byte)\n~ size (1 byte -> 3 bytes)\n",
		},
		{
			Name: "values", Args: "kv diff -values a/ b/", Code: 1,
			Responses: map[string]clitest.Response{
				"GET /v1/kv/a/?limit=10000&recurse=": listResponse(pairJSON("a/bin", "\x1b[2J", 2), pairJSON("a/gone", "12", 2), pairJSON("a/list", "x\ny\n", 3), pairJSON("a/same", "s", 1)),
				"GET /v1/kv/b/?limit=10000&recurse=": listResponse(pairJSON("b/bin", "1", 3), pairJSON("b/list", "x\nz\n", 3), pairJSON("b/same", "s", 2)),
			},
			Out: "~ bin (4 bytes -> 1 byte)\n    binary value; use -o json to see it in base64\n" +
				"- gone (2 bytes)\n    -12\n~ list (4 bytes -> 4 bytes)\n     x\n    -y\n    +z\n",
		},
		{
			Name: "values as JSON", Args: "kv diff -values -o jsonl a/g b/n", Code: 1,
			Responses: map[string]clitest.Response{"GET /v1/kv/a/g?limit=10000&recurse=": listResponse(pairJSON("a/gone", "12", 2)), "GET /v1/kv/b/n?limit=10000&recurse=": {Status: 404}},
			Out:       `{"Change":"removed","Key":"one","Here":{"Bytes":2,"Flags":0,"Value":"MTI="},"There":null}` + "\n",
		},
		{Name: "none", Args: "kv diff a/ a/", Responses: responses, Out: "No differences.\n"},
		{
			Name: "a line of JSON each", Args: "kv diff -o jsonl a/g b/n", Code: 1,
			Responses: map[string]clitest.Response{"GET /v1/kv/a/g?limit=10000&recurse=": listResponse(pairJSON("a/gone", "12", 2)), "GET /v1/kv/b/n?limit=10000&recurse=": {Status: 404}},
			Out:       `{"Change":"removed","Key":"one","Here":{"Bytes":2,"Flags":0},"There":null}` + "\n",
		},
		{
			Name: "a failure is no difference", Args: "kv diff a/ b/", Code: 12, Err: "read the keys to compare against: Error querying Consul agent: ",
			Responses: map[string]clitest.Response{"GET /v1/kv/a/?limit=10000&recurse=": {Status: 404}, "GET /v1/kv/b/?limit=10000&recurse=": {Status: 403, Body: "Permission denied"}},
		},
		{Name: "nothing to compare with", Args: "kv diff a/", Code: 2, Err: "nothing to compare with; specify a second prefix, -against-context or -against-datacenter\n"},
		{
			Name: "the same prefix in another datacenter", Args: "kv diff -against-datacenter west a/", Code: 1,
			Responses: map[string]clitest.Response{
				"GET /v1/kv/a/?limit=10000&recurse=":         listResponse(pairJSON("a/x", "1", 1)),
				"GET /v1/kv/a/?dc=west&limit=10000&recurse=": listResponse(pairJSON("a/x", "22", 1), pairJSON("a/y", "", 2)),
			},
			Out: "~ x (1 byte -> 2 bytes)\n+ y (0 bytes)\n",
		},
		{
			Name: "another prefix in another datacenter, from one that is not the agent's own", Args: "kv diff -datacenter east -against-datacenter west a/ b/",
			Responses: map[string]clitest.Response{
				"GET /v1/kv/a/?dc=east&limit=10000&recurse=": listResponse(pairJSON("a/x", "1", 1)),
				"GET /v1/kv/b/?dc=west&limit=10000&recurse=": listResponse(pairJSON("b/x", "1", 7)),
			},
			Out: "No differences.\n", WantRequests: []string{"GET /v1/kv/a/?dc=east&limit=10000&recurse=", "GET /v1/kv/b/?dc=west&limit=10000&recurse="},
		},
		{
			Name: "a datacenter that is not there is no difference", Args: "kv diff -against-datacenter nowhere a/", Code: 10,
			Responses: map[string]clitest.Response{
				"GET /v1/kv/a/?limit=10000&recurse=":            {Status: 404},
				"GET /v1/kv/a/?dc=nowhere&limit=10000&recurse=": {Status: 500, Body: "No path to datacenter"},
			},
			Err: "read the keys to compare against: Error querying Consul agent: Unexpected response code: 500 (No path to datacenter)\n",
		},
		{Name: "an unknown context", Args: "kv diff -against-context nowhere a/", Code: 2, Err: "-against-context nowhere: "},
	})
}

func TestDiffAgainstContext(t *testing.T) {
	here := clitest.NewAgent(t, map[string]clitest.Response{"GET /v1/kv/a/?limit=10000&recurse=": listResponse(pairJSON("a/x", "1", 1))})
	there := clitest.NewAgent(t, map[string]clitest.Response{"GET /v1/kv/a/?limit=10000&recurse=": listResponse(pairJSON("a/x", "2", 1))})
	dir := t.TempDir()
	path := filepath.Join(dir, "ctl", "config.json")
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, fmt.Appendf(nil, `{"contexts":{"other":{"addresses":[%q]}}}`, there.URL), 0o600); err != nil {
		t.Fatal(err)
	}
	got := clitest.Do(t, NewCommand, clitest.Run{
		Args: []string{"kv", "diff", "-against-context", "other", "a/"}, Agent: here, Env: map[string]string{"XDG_CONFIG_HOME": dir},
	})
	if got.Code != 1 || got.Out != "~ x (1 byte -> 1 byte)\n" {
		t.Errorf("got %+v", got)
	}
	there.Responses["GET /v1/kv/a/?dc=west&limit=10000&recurse="] = listResponse(pairJSON("a/x", "1", 1))
	got = clitest.Do(t, NewCommand, clitest.Run{
		Args: []string{"kv", "diff", "-against-context", "other", "-against-datacenter", "west", "a/"}, Agent: here, Env: map[string]string{"XDG_CONFIG_HOME": dir},
	})
	if got.Code != 0 || got.Out != "No differences.\n" {
		t.Errorf("in another datacenter of the context: %+v", got)
	}
}

func TestCopy(t *testing.T) {
	from := listResponse(pairJSON("a/x", "1", 5), pairJSON("a/y/z", "2", 6))
	sources := func(more map[string]clitest.Response) map[string]clitest.Response {
		m := map[string]clitest.Response{"GET /v1/kv/a/?recurse=": from, "GET /v1/kv/b/?recurse=": {Status: 404}}
		maps.Copy(m, more)
		return m
	}
	yes, no := clitest.Response{Body: "true"}, clitest.Response{Body: "false"}
	clitest.Check(t, NewCommand, []clitest.Case{
		{
			Name: "one key", Args: "kv cp a b", Out: "Copied: a -> b\n",
			Responses: map[string]clitest.Response{"GET /v1/kv/a": listResponse(pairJSON("a", "1", 5)), "GET /v1/kv/b": {Status: 404}, "PUT /v1/kv/b?cas=0": yes},
		},
		{
			Name: "all below a prefix", Args: "kv cp -recurse a/ b/", Out: "Copied: a/x -> b/x\nCopied: a/y/z -> b/y/z\n",
			Responses: sources(map[string]clitest.Response{"PUT /v1/kv/b/x?cas=0": yes, "PUT /v1/kv/b/y/z?cas=0": yes}),
		},
		{
			Name: "a move deletes unchanged keys", Args: "kv mv -recurse a/ b/", Out: "Moved: a/x -> b/x\nMoved: a/y/z -> b/y/z\n",
			Responses: sources(map[string]clitest.Response{
				"PUT /v1/kv/b/x?cas=0": yes, "DELETE /v1/kv/a/x?cas=5": yes, "PUT /v1/kv/b/y/z?cas=0": yes, "DELETE /v1/kv/a/y/z?cas=6": yes,
			}),
		},
		{
			Name: "a dry run lists every key and writes nothing", Args: "kv mv -recurse -dry-run a/ b/", Responses: sources(nil),
			Out: "move a/x -> b/x\nmove a/y/z -> b/y/z\n", WantRequests: []string{"GET /v1/kv/a/?recurse=", "GET /v1/kv/b/?recurse="},
		},
		{
			Name: "another value is there: nothing is written", Args: "kv cp -recurse a/ b/", Code: 14,
			Responses:    sources(map[string]clitest.Response{"GET /v1/kv/b/?recurse=": listResponse(pairJSON("b/y/z", "other", 8))}),
			Err:          "Destination already exists with a different value: b/y/z. Nothing was changed. Use -force to overwrite.\n",
			WantRequests: []string{"GET /v1/kv/a/?recurse=", "GET /v1/kv/b/?recurse="},
		},
		{
			Name: "force wants to be sure", Args: "kv cp -force a b", Code: 1, Err: "To copy 1 key from a to b, and overwrite 1 of them",
			Responses: map[string]clitest.Response{"GET /v1/kv/a": listResponse(pairJSON("a", "1", 5)), "GET /v1/kv/b": listResponse(pairJSON("b", "2", 7))},
		},
		{
			Name: "force overwrites the version that it read", Args: "kv cp -force -yes a b", Out: "Copied: a -> b\n",
			Responses: map[string]clitest.Response{"GET /v1/kv/a": listResponse(pairJSON("a", "1", 5)), "GET /v1/kv/b": listResponse(pairJSON("b", "2", 7)), "PUT /v1/kv/b?cas=7": yes},
		},
		{
			Name: "the same value is there: it goes on behind it", Args: "kv cp -recurse a/ b/", Out: "Already copied: a/x -> b/x\nCopied: a/y/z -> b/y/z\n",
			Responses: sources(map[string]clitest.Response{"GET /v1/kv/b/?recurse=": listResponse(pairJSON("b/x", "1", 8)), "PUT /v1/kv/b/y/z?cas=0": yes}),
		},
		{
			Name: "a move that was broken off goes on with the deletion", Args: "kv mv a b", Out: "Moved: a -> b\n",
			Responses: map[string]clitest.Response{"GET /v1/kv/a": listResponse(pairJSON("a", "1", 5)), "GET /v1/kv/b": listResponse(pairJSON("b", "1", 7)), "DELETE /v1/kv/a?cas=5": yes},
		},
		{
			Name: "a conflict is reported with the completed changes", Args: "kv cp -recurse a/ b/", Code: 14, Out: "Copied: a/x -> b/x\n",
			Responses: sources(map[string]clitest.Response{"PUT /v1/kv/b/x?cas=0": yes, "PUT /v1/kv/b/y/z?cas=0": no}),
			Err:       "Key b/y/z was not written because it was modified concurrently. 1 of 2 keys were processed before the error; the remaining 0 were not changed.",
		},
		{
			Name: "a source that changed is not deleted", Args: "kv mv a b", Code: 14,
			Responses: map[string]clitest.Response{"GET /v1/kv/a": listResponse(pairJSON("a", "1", 5)), "GET /v1/kv/b": {Status: 404}, "PUT /v1/kv/b?cas=0": yes, "DELETE /v1/kv/a?cas=5": no},
			Err:       "Key a was not deleted because it was modified concurrently; the copy at b has the old value.",
		},
		{
			Name: "a locked key keeps its session", Args: "kv mv a b", Code: 14,
			Responses: map[string]clitest.Response{"GET /v1/kv/a": {Body: `[{"Key":"a","Session":"s","ModifyIndex":5}]`}, "GET /v1/kv/b": {Status: 404}},
			Err:       "Moving a locked key would release its lock: a.",
		},
		{
			Name: "no such key", Args: "kv cp a b", Code: 13, Responses: map[string]clitest.Response{"GET /v1/kv/a": {Status: 404}},
			Err: "No key found at a. Nothing was changed.\n",
		},
		{
			Name: "no such key, but keys below it", Args: "kv mv a b", Code: 13,
			Responses: map[string]clitest.Response{"GET /v1/kv/a": {Status: 404}, "GET /v1/kv/a/?keys=": {Body: `["a/x","a/y"]`}},
			Err:       "No key found at a. Nothing was changed.\nKeys under a/: 2. Use -recurse to include them.\n",
		},
		{Name: "into itself", Args: "kv mv -recurse a/ a/b/", Code: 1, Err: `"a/" and "a/b/" overlap`},
		{Name: "the same", Args: "kv cp a /a", Code: 1, Err: "FROM and TO are the same\n"},
		{Name: "one argument", Args: "kv cp a", Code: 1, Err: "expected FROM and TO, got 1 argument\n"},
		{Name: "a whole prefix by mistake", Args: "kv cp '' b", Code: 1, Err: "FROM and TO must not be empty; use -recurse to copy all keys under a prefix\n"},
	})
}

// runWithEditor runs kv edit with a shell command as the editor; $1 is the file.
func runWithEditor(t *testing.T, editor string, agent *clitest.Agent, args ...string) clitest.Result {
	t.Helper()
	if runtime.GOOS == "windows" {
		t.Skip("the editor of this test is a shell's command")
	}
	script := filepath.Join(t.TempDir(), "editor")
	if err := os.WriteFile(script, []byte("#!/bin/sh\n"+editor+"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	return clitest.Do(t, NewCommand, clitest.Run{
		Args: append([]string{"kv", "edit"}, args...), Agent: agent,
		Env: map[string]string{"EDITOR": "false", "VISUAL": "sh " + script}, // VISUAL has precedence
	})
}

func TestEdit(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	const get, put = "GET /v1/kv/app/a.json", "PUT /v1/kv/app/a.json?cas=5"
	yes := clitest.Response{Body: "true"}
	tests := []struct {
		name      string
		editor    string
		responses map[string]clitest.Response
		args      []string
		code      int
		out       string
		err       []string // substrings of standard error
		wrote     string   // body of the write; "-" for no write
	}{
		{
			name: "a change is written by check-and-set without the editor's newline", editor: `test "$(cat "$1")" = old && echo new > "$1"`,
			responses: map[string]clitest.Response{get: listResponse(pairJSON("app/a.json", "old", 5)), put: yes}, out: "Success! Data written to: app/a.json\n", wrote: "new",
		},
		{
			name: "a value's own newline stays", editor: `echo new > "$1"`,
			responses: map[string]clitest.Response{get: listResponse(pairJSON("app/a.json", "old\n", 5)), put: yes}, out: "Success! Data written to: app/a.json\n", wrote: "new\n",
		},
		{
			name: "nothing changed", editor: `true`, responses: map[string]clitest.Response{get: listResponse(pairJSON("app/a.json", "old", 5))},
			out: "No changes to app/a.json\n", wrote: "-",
		},
		{
			name: "a key that is not there must stay so until it is written", editor: `printf x > "$1"`,
			responses: map[string]clitest.Response{get: {Status: 404}, "PUT /v1/kv/app/a.json?cas=0": yes}, out: "Success! Data written to: app/a.json\n", wrote: "x",
		},
		{
			name: "an editor that fails", editor: `echo new > "$1"; exit 3`, responses: map[string]clitest.Response{get: listResponse(pairJSON("app/a.json", "old", 5))},
			code: 1, err: []string{"exit status 3. Nothing was changed; your draft is saved in "}, wrote: "-",
		},
		{
			name: "the file is the operator's alone and named as the key", editor: `stat -c %a "$1" >> "$1"; basename "$1" >> "$1"`,
			responses: map[string]clitest.Response{get: listResponse(pairJSON("app/a.json", "", 5)), put: yes}, out: "Success! Data written to: app/a.json\n", wrote: "600\na.json",
		},
		{
			name: "no text", editor: `echo new > "$1"`, responses: map[string]clitest.Response{get: listResponse(pairJSON("app/a.json", "\xff\xfe", 5))},
			code: 1, err: []string{"The value of app/a.json is not text."}, wrote: "-",
		},
		{
			name: "a dry run opens no editor", editor: `exit 9`, args: []string{"-dry-run"}, responses: nil,
			out: "", wrote: "-",
		},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			agent := clitest.NewAgent(t, test.responses)
			got := runWithEditor(t, test.editor, agent, append(test.args, "app/a.json")...)
			if test.args != nil {
				test.out = got.Out
				if !strings.HasPrefix(got.Out, "Dry run, nothing was changed. Would edit key app/a.json, at ") {
					t.Errorf("printed %q", got.Out)
				}
			}
			if got.Code != test.code || got.Out != test.out {
				t.Errorf("got %+v, want %d %q", got, test.code, test.out)
			}
			for _, text := range test.err {
				if !strings.Contains(got.Err, text) {
					t.Errorf("standard error %q lacks %q", got.Err, text)
				}
			}
			wrote := "-"
			for _, r := range agent.Requests() {
				if strings.HasPrefix(r.Line, "PUT ") {
					wrote = r.Body
				}
			}
			if wrote != test.wrote {
				t.Errorf("wrote %q, want %q", wrote, test.wrote)
			}
		})
	}
}

func TestEditConflictKeepsTheDraft(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	agent := clitest.NewAgent(t, map[string]clitest.Response{
		"GET /v1/kv/a": listResponse(pairJSON("a", "theirs", 5)), "PUT /v1/kv/a?cas=5": {Body: "false"},
	})
	got := runWithEditor(t, `echo mine > "$1"`, agent, "a")
	if got.Code != 14 {
		t.Errorf("exit code %d, want 14", got.Code)
	}
	for _, text := range []string{"Current value (index 5; you started editing at index 5):\n  | theirs\n", "Your draft:\n  | mine\n", "Key a was modified while you were editing it. Nothing was written;"} {
		if !strings.Contains(got.Err, text) {
			t.Errorf("standard error lacks %q:\n%s", text, got.Err)
		}
	}
	_, rest, _ := strings.Cut(got.Err, "your draft is saved in ")
	path, _, _ := strings.Cut(rest, ". To resume, run `ctl kv edit")
	info, err := os.Stat(path)
	if err != nil || info.Mode().Perm() != 0o600 {
		t.Fatalf("draft %q: %v %v", path, info, err)
	}
	agent = clitest.NewAgent(t, map[string]clitest.Response{"GET /v1/kv/a": listResponse(pairJSON("a", "theirs", 8)), "PUT /v1/kv/a?cas=8": {Body: "true"}})
	if got := runWithEditor(t, `true`, agent, "-draft", path, "a"); got.Code != 0 {
		t.Errorf("going on with the draft: %+v", got)
	}
	requests := agent.Requests()
	if d := cmp.Diff(requests[len(requests)-1].Body, "mine"); d != "" {
		t.Errorf("written (- got, + want):\n%s", d)
	}
}

func TestDraftNames(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	for key, want := range map[string]string{
		"a/b.json": "b.json", "a/": "a_", "-x": "_-x", "..": "_..", "a/..": "_..", "c\n:d": "c__d", "a//": "_",
		strings.Repeat("x", 200): strings.Repeat("x", 100),
	} {
		path, err := createDraftFile(key, nil)
		if err != nil || filepath.Base(path) != want {
			t.Errorf("%q: got %q, %v; want the name %q", key, path, err, want)
		}
	}
}

func TestEditNeedsATerminal(t *testing.T) {
	for _, editor := range []string{"", "vi", "/usr/bin/nano -w"} {
		got := clitest.Do(t, NewCommand, clitest.Run{Args: []string{"kv", "edit", "a"}, Env: map[string]string{"EDITOR": editor}})
		if got.Code != 1 || !strings.Contains(got.Err, "needs a terminal, but none is attached") {
			t.Errorf("EDITOR=%q: exit code %d, %q, want 1 and a word about the terminal", editor, got.Code, got.Err)
		}
	}
}

func TestMirror(t *testing.T) {
	const states = "GET /v1/ctl/kv-mirrors"
	clitest.Check(t, NewCommand, []clitest.Case{
		{
			Name: "states", Args: "kv mirror", Responses: map[string]clitest.Response{states: {
				Body: `[{"Datacenter":"dc1","Prefix":"a/","TargetPrefix":"b/","Keys":3},{"Datacenter":"dc3","Prefix":"c/","TargetPrefix":"c/","Keys":1,"Lag":61.2,"Error":"No path to datacenter"}]`,
			}},
			Out: "From  Prefix  Target  Keys  Lag   Error\ndc1   a/      b/      3     none\ndc3   c/      c/      1     1m1s  No path to datacenter\n",
		},
		{Name: "no mirrors", Args: "kv mirror", Responses: map[string]clitest.Response{states: {Body: `[]`}}, Out: "No mirrors. Define them with kv_mirrors in the server configuration.\n"},
		{Name: "without a prefix", Args: "kv mirror -from dc2", Code: 1, Err: "-from requires a source prefix, such as config/"},
		{Name: "without a source", Args: "kv mirror config/", Code: 1, Err: "specify the source datacenter with -from"},
		{
			Name: "copies below their own source", Args: "kv mirror -from DC1 config/ config/copies/", Code: 1, Err: "Error: the mirror would modify its own source: DC1 is both the source and the target datacenter, and the prefixes config/ and config/copies/ overlap",
			Responses: map[string]clitest.Response{"GET /v1/agent/self": {Body: `{"Config":{"Datacenter":"dc1"}}`}},
		},
		{Name: "a source below its copies", Args: "kv mirror -datacenter dc2 -from dc2 config/a/ config/", Code: 1, Err: "Error: the mirror would modify its own source: dc2 is both the source and the target datacenter, and the prefixes config/a/ and config/ overlap"},
	})
}
