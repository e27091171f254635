package migrate

import (
	"bytes"
	"context"
	"encoding/json"
	"flag"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/cli/manifest"
)

var live = flag.String("live", "", "address of the agent of Consul whose state testdata/stored.jsonl contains; writes testdata/documents.jsonl")

// liveAgent is an agent of a running cluster.
type liveAgent struct{ url string }

func (c liveAgent) Do(ctx context.Context, method, path string, query url.Values, body []byte) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, method, c.url+path+"?"+query.Encode(), bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("X-Consul-Token", "6b1ab98e-4ba7-4c0b-8b94-5f4f8a0c5a11")
	return http.DefaultClient.Do(req)
}

// listDocumentLines returns all objects that a migration copies from a cluster, one per line, and the titles of those
// that it skips.
func listDocumentLines(t *testing.T, a manifest.Agent) (lines, left []string) {
	t.Helper()
	for _, list := range []func(context.Context, manifest.Agent) ([]manifest.Document, []manifest.Omitted, error){listKeys, listNonKVObjects} {
		found, omitted, err := list(t.Context(), unfilteredAgent{a})
		if err != nil {
			t.Fatal(err)
		}
		for _, d := range found {
			text, err := json.Marshal(d)
			if err != nil {
				t.Fatal(err)
			}
			lines = append(lines, string(text))
		}
		for _, o := range omitted {
			left = append(left, o.Kind+" "+o.Name+": "+o.Reason)
		}
	}
	slices.Sort(lines)
	return lines, left
}

func readSnapshot(t *testing.T, text string) *Snapshot {
	t.Helper()
	s, err := ReadSnapshot(strings.NewReader(text))
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// TestSnapshotEqualsCluster compares a snapshot's objects with those that the same cluster's HTTP API returned. The
// cluster ran Consul 1.16.4, which has no command to decode snapshots: stored.jsonl has its snapshot's content in the
// documented line format, without the CA keys, and api.jsonl has the HTTP API objects.
func TestSnapshotEqualsCluster(t *testing.T) {
	t.Parallel()
	const wanted = "testdata/documents.jsonl"
	if *live != "" {
		lines, _ := listDocumentLines(t, liveAgent{*live})
		if err := os.WriteFile(wanted, []byte(strings.Join(lines, "\n")+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(wanted)
	if err != nil {
		t.Fatal(err)
	}
	for _, file := range []string{"testdata/stored.jsonl", "testdata/api.jsonl"} {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		got, left := listDocumentLines(t, readSnapshot(t, string(text)))
		if wantLeft := []string{"prepared-query short: it is tied to a session"}; !slices.Equal(left, wantLeft) {
			t.Errorf("%s: left %q, want %q", file, left, wantLeft)
		}
		for line := range strings.SplitSeq(strings.TrimSpace(string(want)), "\n") {
			i := slices.Index(got, line)
			if i < 0 {
				t.Errorf("%s lacks %s", file, line)
				continue
			}
			got = slices.Delete(got, i, i+1)
		}
		for _, line := range got {
			t.Errorf("%s has %s, which the cluster does not have", file, line)
		}
	}
}

func TestInvalidSnapshots(t *testing.T) {
	t.Parallel()
	const key = `{"Type":"KVS","Data":{"Key":"a","Value":"YQ=="}}`
	for _, test := range []struct{ name, text, want string }{
		{"no object", "", "the input is empty"},
		{"no JSON", key + "\nx", "cannot parse object 2"},
		{"no type", key + "\n" + `{"Data":{}}`, "cannot parse object 2"},
		{"no data", `{"Type":"KVS"}`, "cannot parse object 1"},
		{"a type of another form", `{"Type":2,"Data":{}}`, "cannot parse object 1"},
		{"cut off", key + "\n" + key[:30], "is truncated at object 2"},
		{"not decoded", "\x1f\x8b\x08\x00", "the snapshot must be decoded first"},
	} {
		if _, err := ReadSnapshot(strings.NewReader(test.text)); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("%s: error %v, want one that contains %q", test.name, err, test.want)
		}
	}
}

// TestOmittedObjects checks that an object is either copied as a whole, or reported.
func TestOmittedObjects(t *testing.T) {
	t.Parallel()
	const policy = `{"Type":"ACLPolicy","Data":{"ID":"p1","Name":"read","Rules":""}}`
	for _, test := range []struct {
		name, text string
		// copied has the titles of the documents, and left the beginnings of the reports.
		copied, left, unknown []string
	}{
		{name: "recomputed objects", text: `{"Type":"Session","Data":{"ID":"a"}} {"Type":"Index","Data":{}} {"Type":"AutopilotRequest","Data":{}}`},
		{name: "unknown types", text: `{"Type":"Peering","Data":{}} {"Type":"New","Data":[]} {"Type":"New","Data":{}} {"Type":"ConfigEntry","Data":{"Kind":"new"}}`,
			unknown: []string{"1 of type ConfigEntry with kind new", "2 of type New", "1 of type Peering"}},
		{name: "an empty unknown member", text: `{"Type":"KVS","Data":{"Key":"a","New":{"B":[],"C":0}}}`, copied: []string{"key a"}},
		{name: "an unknown member with a value", text: `{"Type":"KVS","Data":{"Key":"a","New":{"B":1}}}`, left: []string{"key a: this version of ctl does not support its field New"}},
		{name: "the default namespace", text: `{"Type":"KVS","Data":{"Key":"a","Namespace":"default","Partition":"default"}}`, copied: []string{"key a"}},
		{name: "another namespace", text: `{"Type":"KVS","Data":{"Key":"a","Namespace":"b"}}`, left: []string{"key a: this version of ctl does not support its field Namespace"}},
		{name: "a value that is not base64", text: `{"Type":"KVS","Data":{"Key":"a","Value":"!"}}`, left: []string{"key a: this version of ctl cannot parse it: "}},
		{name: "no name", text: policy + `{"Type":"KVS","Data":{"Name":"a"}}`, copied: []string{"policy read"}, left: []string{"key in object 2 of the snapshot: "}},
		{name: "a deleted policy", text: `{"Type":"ACLToken","Data":{"AccessorID":"t","SecretID":"s","Policies":[{"ID":"p1"},{"ID":"p2","Name":"old"}]}}` + policy,
			copied: []string{"policy read", `token t with {"SecretID":"s","Description":"","Policies":[{"Name":"read"}],"Local":false}`}},
		{name: "no policies", text: `{"Type":"ACLToken","Data":{"AccessorID":"t","SecretID":"s","Policies":[{"ID":"p1"}]}}`, left: []string{"token t: cannot find the name of its policy or role p1 in the snapshot"}},
		{name: "an expired token", text: `{"Type":"ACLToken","Data":{"AccessorID":"t","SecretID":"s","ExpirationTime":"2020-01-01T00:00:00Z"}}`},
		{name: "rights of another version", text: `{"Type":"ACLToken","Data":{"AccessorID":"t","SecretID":"s","ServiceIdentities":[{"ServiceName":"a","New":"b"}]}}`,
			left: []string{"token t: this version of ctl does not support its field ServiceIdentities.New"}},
		{name: "a binding rule of another version", text: `{"Type":"ACLAuthMethod","Data":{"Name":"m","Type":"jwt"}} {"Type":"ACLBindingRule","Data":{"ID":"r","AuthMethod":"m","New":1}}`,
			left: []string{"binding-rule r: ", "auth-method m: one of its binding rules cannot be copied"}},
		{name: "nodes", text: `{"Type":"Register","Data":{"Node":"external","Address":"10.0.0.1"}} {"Type":"Register","Data":{"Node":"external","Address":"10.0.0.1","Service":{"Service":"db"}}}
			{"Type":"Register","Data":{"Node":"agent","Address":"10.0.0.2"}} {"Type":"Register","Data":{"Node":"agent","Address":"10.0.0.2","Check":{"CheckID":"serfHealth"}}}
			{"Type":"Register","Data":{"Node":"agent","Address":"10.0.0.2","Service":{"Service":"web"}}} {"Type":"Register","Data":{"Node":"imported","Address":"10.0.0.3","PeerName":"b"}}`,
			copied: []string{`external-node external with {"Address":"10.0.0.1","Services":[{"ID":"db","Service":"db"}]}`}},
		{name: "a node of another version", text: `{"Type":"Register","Data":{"Node":"a","Address":"10.0.0.1","Service":{"Service":"db","New":1}}}`,
			left: []string{"external-node a: this version of ctl does not support its field Service.New"}},
	} {
		s := readSnapshot(t, test.text)
		lines, left := listDocumentLines(t, s)
		var copied []string
		for i, line := range lines {
			var d manifest.Document
			if err := json.Unmarshal([]byte(line), &d); err != nil {
				t.Fatal(err)
			}
			title := d.Title()
			if i < len(test.copied) && strings.Contains(test.copied[i], " with ") {
				title += " with " + string(d.Spec)
			}
			copied = append(copied, title)
		}
		if !slices.Equal(copied, test.copied) {
			t.Errorf("%s: copied %q, want %q", test.name, copied, test.copied)
		}
		if !slices.EqualFunc(left, test.left, strings.HasPrefix) {
			t.Errorf("%s: left %q, want %q", test.name, left, test.left)
		}
		if got := s.UnknownTypes(); !slices.Equal(got, test.unknown) {
			t.Errorf("%s: unknown types %q, want %q", test.name, got, test.unknown)
		}
	}
}

// TestSnapshotDeletesNothing plans the copy of a snapshot to a cluster that has other objects, which an earlier one has
// created.
func TestSnapshotDeletesNothing(t *testing.T) {
	t.Parallel()
	from := readSnapshot(t, `{"Type":"KVS","Data":{"Key":"new"}}`)
	to := readSnapshot(t, `{"Type":"KVS","Data":{"Key":"old","Value":"YQ=="}}`)
	m, err := New(t.Context(), Config{From: from, To: to, Report: func(e Event) { t.Errorf("reported %+v", e) }})
	if err != nil {
		t.Fatal(err)
	}
	old, _, err := listKeys(t.Context(), to)
	if err != nil {
		t.Fatal(err)
	}
	m.journal.records[nonzeroHash(objectKey(manifest.KindKey, "old"))] = copyRecord{after: nonzeroHash(old[0].Spec)}
	changes, err := m.Plan(t.Context())
	if err != nil || len(changes) != 1 || changes[0].Verb() != Create || changes[0].Want.Name != "new" {
		t.Errorf("changes %+v, error %v, want only the creation of the key new", changes, err)
	}
}

func TestRequiredExtensionIsNotMigrated(t *testing.T) {
	t.Parallel()
	from := readSnapshot(t, `{"Type":"ConfigEntry","Data":{"Kind":"service-defaults","Entry":{"Kind":"service-defaults","Name":"web",`+
		`"EnvoyExtensions":[{"Name":"builtin/ext-authz","Required":true}]}}}`)
	var events []Event
	to := readSnapshot(t, `{"Type":"KVS","Data":{"Key":"old"}}`)
	m, err := New(t.Context(), Config{From: from, To: to, Report: func(e Event) { events = append(events, e) }})
	if err != nil {
		t.Fatal(err)
	}
	if changes, err := m.Plan(t.Context()); err != nil || len(changes) > 0 {
		t.Errorf("changes %+v, error %v, want none", changes, err)
	}
	if len(events) != 1 || events[0].Action != Fail || !strings.Contains(events[0].Reason, "builtin/ext-authz") {
		t.Errorf("events %+v, want a failure that names the extension", events)
	}
}
