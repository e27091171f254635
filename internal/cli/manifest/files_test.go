package manifest

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// readTestFile writes text to a file with the given name and reads its documents.
func readTestFile(t *testing.T, name, text string) ([]Document, error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), name)
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	documents, err := ReadFiles([]string{path}, nil, nil)
	for i := range documents {
		documents[i].Position = strings.TrimPrefix(documents[i].Position, filepath.Dir(path)+"/")
	}
	return documents, err
}

func TestSpecsAreCanonical(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, document, want string }{
		{"a number as a text keeps its spelling", "kind: key\nname: a\nspec: {value: 1.10, flags: 0x10}", `{"Value":"1.10","Flags":16}`},
		{"a date is a text", "kind: key\nname: a\nspec: {Value: 2026-12-24}", `{"Value":"2026-12-24"}`},
		{"an empty value", "kind: key\nname: a\nspec: {Value: }", `{}`},
		{"no spec", "kind: key\nname: a", `{}`},
		{"the largest flags", `{"kind":"key","name":"a","spec":{"Flags":18446744073709551615}}`, `{"Flags":18446744073709551615}`},
		{"text in base64", "kind: key\nname: a\nspec: {Base64: aGVsbG8=}", `{"Value":"hello"}`},
		{"a value that is not text", "kind: key\nname: a\nspec: {Base64: /wA=}", `{"Base64":"/wA="}`},
		{"keys with underscores, defaults and durations", "kind: service-resolver\nname: web\nspec:\n  connect_timeout: 90s\n  subsets: {v1: {}}\n  default_subset: v1", `{"ConnectTimeout":"1m30s","DefaultSubset":"v1","Subsets":{"v1":{}}}`},
		{"computed fields", "kind: service-intentions\nname: db\nspec:\n  Sources: [{Name: web, Action: allow, Precedence: 9, Type: consul}]", `{"Sources":[{"Name":"web","Action":"allow","Type":"consul"}]}`},
		{"values of any type", "kind: proxy-defaults\nname: global\nspec:\n  Config: {a: 1, b: yes, c: true, d: [1.5, {e: null}]}", `{"Config":{"a":1,"b":"yes","c":true,"d":[1.5,{"e":null}]}}`},
		{"references and merged objects", "kind: service-defaults\nname: web\nspec:\n  Meta: {<<: &a {x: 1, y: 2}, y: 3}", `{"Meta":{"x":"1","y":"3"}}`},
		{"order without meaning", "kind: role\nname: r\nspec: {Policies: [{Name: b}, {Name: a}, {Name: b}]}", `{"Policies":[{"Name":"a"},{"Name":"b"}]}`},
		{"a whole number with an exponent", "kind: key\nname: a\nspec: {Flags: 1e3}", `{"Flags":1000}`},
		{"binary text", "kind: key\nname: a\nspec: {Value: !!binary aGVsbG8=}", `{"Value":"hello"}`},
		{"an external node", `
kind: external-node
name: rds
spec:
  Address: db.example.com
  Services:
  - {Service: db, Port: 5432, Weights: {Passing: 1, Warning: 1}, Checks: [{Name: alive}, {CheckID: probe, Definition: {TCP: "db:5432", Interval: 60s}}]}`,
			`{"Address":"db.example.com","Services":[{"ID":"db","Service":"db","Port":5432,"Checks":[` +
				`{"CheckID":"alive","Name":"alive","Status":"critical"},{"CheckID":"probe","Name":"probe","Definition":{"TCP":"db:5432","Interval":"1m0s"}}]}]}`},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			name := "a.yaml"
			if strings.HasPrefix(c.document, "{") {
				name = "a.json"
			}
			found, err := readTestFile(t, name, c.document)
			if err != nil {
				t.Fatal(err)
			}
			if got := string(found[0].Spec); got != c.want {
				t.Fatalf("spec %s\nwant %s", got, c.want)
			}
			var b bytes.Buffer
			if err := WriteYAML(&b, found[0]); err != nil {
				t.Fatal(err)
			}
			again, err := readTestFile(t, "b.yaml", b.String())
			if err != nil || string(again[0].Spec) != c.want {
				t.Errorf("after writing and reading: %v, error %v\n%s", again, err, &b)
			}
		})
	}
}

func TestErrorsHaveAPosition(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, file, text, want string }{
		{"unknown kind", "a.yaml", "\nkind: service-default\nname: web", `a.yaml:2: unknown kind "service-default"; did you mean service-defaults?`},
		{"no kind", "a.yaml", "name: web", "a.yaml:1: kind is missing; expected a document with kind, name and spec"},
		{"no name", "a.yaml", "kind: key", "a.yaml:1: name is missing"},
		{"fields beside the spec", "a.yaml", "kind: service-defaults\nname: web\nProtocol: http\nspec: {}", "a.yaml:3: unknown field Protocol: a document has only kind, name and spec, and the object's fields go under spec"},
		{"unknown field", "a.yaml", "kind: service-splitter\nname: web\nspec:\n  Splits:\n  - Wieght: 100", "a.yaml:5: Splits[0]: unknown field Wieght; did you mean Weight?"},
		{"field of a spec", "a.yaml", "kind: key\nname: a\nspec: {text: 1}", "a.yaml:3: spec: unknown field text; valid fields are Value, Base64, Flags"},
		{"not a number", "a.json", "{\"kind\":\"key\",\n\"name\":\"a\",\"spec\":{\n\"Flags\":\"x\"}}", "a.json:3: Flags must be a number"},
		{"not a duration", "a.yaml", "kind: service-resolver\nname: a\nspec: {ConnectTimeout: 5}", "a.yaml:3: ConnectTimeout must be a duration such as 5s"},
		{"not a list", "a.yaml", "kind: service-intentions\nname: a\nspec: {Sources: {Name: x}}", "a.yaml:3: Sources must be a list"},
		{"not an object", "a.yaml", "- a", "a.yaml:1: expected a document with kind, name and spec"},
		{"a rule of the entry", "a.yaml", "---\nkind: service-splitter\nname: web\nspec: {Splits: [{Weight: 50}]}", "a.yaml:2: service-splitter web: the sum of all split weights must be 100, not 50"},
		{"a rule of the name", "a.yaml", "kind: proxy-defaults\nname: all", `a.yaml:1: proxy-defaults all: `},
		{"rules of a policy", "a.yaml", "kind: policy\nname: p\nspec: {Rules: 'key \"a\" {}'}", "a.yaml:1: policy p: "},
		{"defined twice", "a.yaml", "kind: policy\nname: p\n---\nkind: policy\nname: P", "a.yaml:4: policy P is already defined at "},
		{"a field given twice", "a.yaml", "kind: key\nname: a\nspec: {Value: 1, value: 2}", "a.yaml:3: Value is specified twice"},
		{"broken YAML", "a.yaml", "kind: key\nname: [", "a.yaml: not valid YAML: line 2"},
		{"broken JSON", "a.json", "{\"kind\":\n\"key\"", "a.json: line 2: not valid JSON: unexpected EOF"},
		{"references to references", "a.yaml", aliasBomb(), "values"},
		{"a merged object that contains itself", "a.yaml", "kind: proxy-defaults\nname: global\nspec:\n  Config: &a\n    <<: *a", "values"},
		{"an object that contains itself", "a.yaml", "Kind: proxy-defaults\nConfig: &a {x: *a}", "line 2: values are nested more than"},
		{"a spec that contains itself", "a.yaml", "kind: proxy-defaults\nname: global\nspec: &a {Config: *a}", "line 3: values are nested more than"},
		{"references to a long list", "a.yaml", repeatAlias("[" + strings.Repeat("1,", 500) + "]"), "aliases expand to more than"},
		{"references to a long text", "a.yaml", repeatAlias(strings.Repeat("x", 20_000)), "aliases expand to more than"},
		{"many nested values", "a.json", strings.Repeat("[", 1e6), "a.json: line 1: not valid JSON: values are nested more than 1000 levels deep"},
		{"a negative number", "a.yaml", "kind: key\nname: a\nspec: {Flags: -1}", "a.yaml:3: Flags must be an integer (0 or greater), not -1"},
		{"a fraction", "a.yaml", "kind: external-node\nname: a\nspec: {Address: a, Services: [{Service: b, Port: 1.5}]}", "a.yaml:3: Services[0].Port must be an integer, not 1.5"},
		{"no base64", "a.yaml", "kind: key\nname: a\nspec: {Base64: '?'}", "a.yaml:3: Base64 must be base64-encoded"},
		{"Latin-1 in JSON", "a.json", "{\n\"kind\":\"key\",\"name\":\"\xe9\"}", "a.json: line 2: not valid UTF-8 (byte 0xe9)"},
		{"a comment in JSON", "a.json", `{"kind":"key", // a key`, "JSON does not support comments"},
		{"an object of Kubernetes", "a.yaml", "apiVersion: v1\nkind: key\nmetadata: {name: a}", "a.yaml:1: unknown fields apiVersion, metadata: "},
		{"a key in Consul's format", "a.json", `{"Kind":"key","Name":"a"}`, `a.json:1: unknown config entry kind "key"`},
		{"HCL: syntax", "a.hcl", "Kind = \"mesh\"\nName = web", "a.hcl:2:8: not valid HCL"},
		{"HCL: an ACL policy", "a.hcl", `key "a" { policy = "read" }`, "a.hcl:1: Kind is missing"},
		{"HCL: unknown kind", "a.hcl", "\nKind = \"service-default\"", `a.hcl:2: unknown config entry kind "service-default"; did you mean service-defaults?`},
		{"HCL: two entries", "a.hcl", "Kind = \"mesh\"\nKind = \"mesh\"", "a.hcl:2: Kind is specified twice"},
		{"HCL: no name", "a.hcl", `Kind = "service-defaults"`, "a.hcl:1: invalid config entry: Name is required"},
		{"HCL: wrong type", "a.hcl", "Kind = \"service-resolver\"\nConnectTimeout = \"x\"", "a.hcl:1: invalid config entry: 1 error(s) decoding: * error decoding 'ConnectTimeout'"},
		{"HCL: unknown field in a list", "a.hcl", "kind = \"service-splitter\"\nsplits = [{ weight = 1 },\n{ wieght = 99 }]", `a.hcl:3: invalid config key "Splits[1].wieght"; did you mean Weight?`},
		{"HCL: unknown field in a block", "a.hcl", "kind = \"service-resolver\"\nsubsets \"v1\" {}\nsubsets \"v2\" {\nfiltr = \"\"\n}", `a.hcl:4: invalid config key "Subsets[v2].filtr"`},
		{"Consul's JSON: unknown field", "a.json", "{\"Kind\":\"service-defaults\",\n\"Protocl\":\"http\"}", `a.json:2: invalid config key "Protocl"`},
		{"defined in both formats", "a.json", "{\"kind\":\"mesh\",\"name\":\"mesh\"}\n{\"Kind\":\"mesh\"}", "a.json:2: mesh mesh is already defined at "},
		{"an empty name", "a.yaml", "kind: external-node\nname: ''\nspec: {Address: a}", "a.yaml:2: the external-node name is empty"},
		{"a name that agents refuse", "a.yaml", "kind: policy\nname: a b", "a.yaml:1: policy a b: the name must contain only"},
		{"a slash at the start of a name", "a.yaml", "kind: policy\nname: /a", "a.yaml:1: policy /a: the name must contain only"},
		{"a long name of a role", "a.yaml", "kind: role\nname: " + strings.Repeat("a", 257), "the name must contain only"},
		{"a long name of an auth method", "a.yaml", "kind: auth-method\nspec: {Type: jwt}\nname: " + strings.Repeat("a", 129), "the name must contain only"},
		{"an identity that agents refuse", "a.yaml", "kind: role\nname: a\nspec: {ServiceIdentities: [{ServiceName: Web}]}", `role a: invalid ServiceName "Web": use only lowercase`},
		{"a node that agents refuse", "a.yaml", "kind: role\nname: a\nspec: {NodeIdentities: [{NodeName: a.b, Datacenter: dc1}]}", `role a: invalid NodeName "a.b": use only lowercase`},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			_, err := readTestFile(t, c.file, c.text)
			if err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("error %v, want %q", err, c.want)
			}
		})
	}
}

func TestConsulFormats(t *testing.T) {
	t.Parallel()
	const resolver = `service-resolver web {"ConnectTimeout":"1m30s","DefaultSubset":"v1","Subsets":{"v1":{"OnlyPassing":true}}}`
	const hcl = "Kind = \"service-resolver\"\nName = \"web\"\nConnectTimeout = \"90s\"\nDefaultSubset = \"v1\"\nSubsets = { v1 = { OnlyPassing = true } }"
	for _, c := range []struct{ name, file, text, want string }{
		{"HCL", "a.hcl", hcl, resolver},
		{"HCL without an extension", "a", "# a: b\n/* c */ " + hcl, resolver},
		{"HCL in snake case", "a.hcl", "kind = \"service-resolver\"\nname = \"web\"\nconnect_timeout = \"90s\"\ndefault_subset = \"v1\"\nsubsets \"v1\" { only_passing = true }", resolver},
		{"JSON from config read", "a.json", `{"Kind":"service-resolver","Name":"web","ConnectTimeout":"90s","DefaultSubset":"v1","Subsets":{"v1":{"OnlyPassing":true}},"CreateIndex":4,"ModifyIndex":5}`, resolver},
		{"JSON in snake case", "a.json", `{"kind":"service-resolver","name":"web","connect_timeout":"90s","default_subset":"v1","subsets":{"v1":{"only_passing":true}}}`, resolver},
		{"an entry without a name", "a.json", `{"kind":"mesh"}`, "mesh mesh {}"},
		{"untyped values", "a.hcl", "Kind = \"proxy-defaults\"\nName = \"global\"\nConfig { a = 1\nb = \"2\" }", `proxy-defaults global {"Config":{"a":1,"b":"2"}}`},
		{"only a comment", "a.hcl", "# nothing\n", ""},
		{"YAML that contains HCL", "a", "# a = b\nkind: key\nname: a\nspec:\n  Value: |-\n    Kind = 1", `key a {"Value":"Kind = 1"}`},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			found, err := readTestFile(t, c.file, c.text)
			got := ""
			for _, d := range found {
				got += d.Title() + " " + string(d.Spec)
			}
			if err != nil || got != c.want {
				t.Errorf("got %s, error %v\nwant %s", got, err, c.want)
			}
		})
	}
}

// repeatAlias returns a config entry with 1000 aliases of value.
func repeatAlias(value string) string {
	return "Kind: proxy-defaults\nConfig:\n  a: &a " + value + "\n  b: [" + strings.Repeat("*a,", 1000) + "]"
}

// aliasBomb returns a small file whose aliases expand to 9^9 values.
func aliasBomb() string {
	var b strings.Builder
	b.WriteString("kind: proxy-defaults\nname: global\nspec:\n  Config:\n    a0: &a0 x\n")
	for i := range 9 {
		from, to := string(rune('0'+i)), string(rune('1'+i))
		b.WriteString("    a" + to + ": &a" + to + " [" + strings.Repeat("*a"+from+", ", 8) + "*a" + from + "]\n")
	}
	return b.String()
}

func TestFileFormats(t *testing.T) {
	t.Parallel()
	utf16 := []byte{0xff, 0xfe}
	for _, c := range []byte("kind: key\nname: a") {
		utf16 = append(utf16, c, 0)
	}
	for _, c := range []struct{ name, file, text string }{
		{"an object of YAML in brackets", "a.yaml", "{kind: key, name: a}"},
		{"JSON separated as YAML", "a.yaml", "{\"kind\":\"key\",\"name\":\"a\"}\n---\n"},
		{"JSON with a byte order mark", "a.json", "\ufeff{\"kind\":\"key\",\"name\":\"a\"}"},
		{"UTF-16, which shells of Windows write", "a.yaml", string(utf16)},
		{"line ends of Windows", "a.yaml", "---\r\nkind: key\r\nname: a\r\n"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			found, err := readTestFile(t, c.file, c.text)
			if err != nil || len(found) != 1 || found[0].Name != "a" {
				t.Errorf("documents %v, error %v; want one with the name a", found, err)
			}
		})
	}
}

// TestLinks reads directories with symbolic links.
func TestLinks(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	err := os.Mkdir(filepath.Join(dir, "v1"), 0o700)
	for link, target := range map[string]string{"current": "v1", "v1/b.yaml": "a.yaml"} {
		err = errors.Join(err, os.Symlink(target, filepath.Join(dir, link)))
	}
	file := filepath.Join(dir, "v1/a.yaml")
	if err = errors.Join(err, os.WriteFile(file, []byte("kind: key\nname: a"), 0o600)); err != nil {
		t.Fatal(err)
	}
	if _, err := ReadFiles([]string{filepath.Join(dir, "current")}, nil, nil); err == nil || !strings.Contains(err.Error(), "current/b.yaml:1: key a is already defined") {
		t.Errorf("error %v; the link to a directory and the one to a file must be followed", err)
	}
	if found, err := ReadFiles([]string{file, file}, nil, nil); err != nil || len(found) != 1 {
		t.Errorf("a file that is given twice: %d documents, error %v; want one document", len(found), err)
	}
	if _, err := ReadFiles([]string{dir}, nil, nil); err == nil || !strings.Contains(err.Error(), "current is a symbolic link to a directory and is not followed") {
		t.Errorf("error for a link to a directory in a directory: %v", err)
	}
}

func TestDirectoriesWhoseNamesBeginWithADot(t *testing.T) {
	dir := filepath.Join(t.TempDir(), ".config")
	err := os.MkdirAll(filepath.Join(dir, "sub"), 0o700)
	for _, name := range []string{"sub/a", "sub/.b"} {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name+".yaml"), []byte("kind: key\nname: "+name), 0o600))
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Chdir(filepath.Join(dir, "sub"))
	for _, path := range []string{".", "..", "./", "././././.", "../../.config", dir} {
		if found, err := ReadFiles([]string{path}, nil, nil); err != nil || len(found) != 1 {
			t.Errorf("%s: %d documents, error %v; want one document", path, len(found), err)
		}
	}
}

func TestDirectories(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	for name, text := range map[string]string{
		"b/keys.yml": "kind: key\nname: b\n---\n# nothing\n---\nkind: key\nname: c", "a.json": `[{"kind":"key","name":"a"}]`, "README.md": "no document",
		".git/x.yaml": "no document", "b/.x.yaml": "no document", "z.yaml": "# only a comment\n",
	} {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	found, err := ReadFiles([]string{dir, "-"}, strings.NewReader("kind: key\nname: d"), nil)
	var names []string
	for _, d := range found {
		names = append(names, d.Name)
	}
	if got := strings.Join(names, " "); got != "a b c d" || err != nil {
		t.Errorf("documents %s, error %v; want a b c d", got, err)
	}
	if _, err := ReadFiles([]string{filepath.Join(dir, ".git/nothing")}, nil, nil); err == nil {
		t.Error("a missing file was accepted")
	}
	empty := t.TempDir()
	if _, err := ReadFiles([]string{empty}, nil, nil); err == nil || !strings.Contains(err.Error(), "no .yaml, .yml, .json or .hcl files found") {
		t.Errorf("error for an empty directory: %v", err)
	}
}
