package manifest

import (
	"encoding/json"
	"strings"
	"testing"
)

func parseTestDocuments(text string) (list []Document) {
	for one := range strings.FieldsSeq(text) {
		parts := strings.Split(one, "/")
		list = append(list, Document{Kind: parts[0], Name: parts[1], Spec: json.RawMessage(parts[2])})
	}
	return list
}

func TestPlan(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ name, want, have, changes string }{
		{"equal", "key/a/1 policy/p/1", "policy/p/1 key/a/1", ""},
		{"names are compared without letter case, but not those of keys", "key/A/1 policy/P/1", "key/a/1 policy/p/1", "create key A, delete key a"},
		{
			"objects are written before those that need them, and deleted after them",
			"role/r/1 service-splitter/web/1 policy/p/2 service-resolver/web/1", "policy/p/1 role/x/1 policy/x/1",
			"update policy p, create role r, create service-resolver web, create service-splitter web, delete role x, delete policy x",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			var got []string
			for _, change := range Plan(parseTestDocuments(c.want), parseTestDocuments(c.have)) {
				got = append(got, change.Verb()+" "+change.Document().Title())
			}
			if got := strings.Join(got, ", "); got != c.changes {
				t.Errorf("changes %q, want %q", got, c.changes)
			}
		})
	}
}
