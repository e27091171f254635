package manifest

import (
	"encoding/json"
	"os"
	"strings"
	"testing"
)

// TestConsulEntriesRoundTrip compares the documents of requests and responses recorded with Consul 1.16. An applied
// file must not differ from what the agent then returns.
func TestConsulEntriesRoundTrip(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("../../api/entry/testdata/entries.txt")
	if err != nil {
		t.Fatal(err)
	}
	lines, compared := strings.Split(string(text), "\n"), 0
	for i, line := range lines[:len(lines)-1] {
		request, ok := strings.CutPrefix(line, "> ")
		response, hasResponse := strings.CutPrefix(lines[i+1], "< ")
		var members map[string]any
		if !ok || !hasResponse || json.Unmarshal([]byte(response), &members) != nil { // some responses are abridged
			continue
		}
		k := configEntryKind{members["Kind"].(string)}
		got, err := k.toDocument(members)
		if err != nil {
			t.Errorf("%s: %v", response, err)
			continue
		}
		spec, err := decodeObject(json.RawMessage(request))
		if err != nil {
			t.Fatal(err)
		}
		for _, member := range []string{"Kind", "kind", "Name", "name"} {
			delete(spec, member)
		}
		sent, err := json.Marshal(spec)
		if err != nil {
			t.Fatal(err)
		}
		want, err := k.Canonicalize(got.Name, sent)
		if err != nil || string(got.Spec) != string(want) {
			t.Errorf("%s\nreturned as %s\nwant %s, error %v", request, got.Spec, want, err)
		}
		compared++
	}
	if compared < 25 {
		t.Errorf("%d entries were compared; the recording has more", compared)
	}
}

// TestRouteKeepsDefaultNamespace checks that a file that names the default namespace equals the entry that it creates.
func TestRouteKeepsDefaultNamespace(t *testing.T) {
	t.Parallel()
	const routes = `"Routes":[{"Destination":{"Namespace":"default","Partition":"default"}}]}`
	k := configEntryKind{"service-router"}
	want, err := k.Canonicalize("web", json.RawMessage("{"+routes))
	if err != nil {
		t.Fatal(err)
	}
	members, err := decodeObject(json.RawMessage(`{"Kind":"service-router","Name":"web","Namespace":"default",` + routes))
	if err != nil {
		t.Fatal(err)
	}
	if got, err := k.toDocument(members); err != nil || string(got.Spec) != string(want) {
		t.Errorf("got %+v, error %v, want %s", got, err, want)
	}
}
