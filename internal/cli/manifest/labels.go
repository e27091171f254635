package manifest

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

// RecordPrefix is the beginning of the keys that record which objects were applied with a label.
const RecordPrefix = "ctl/apply/"

// MigrationPrefix is the beginning of the keys in which a migration records what it has copied.
const MigrationPrefix = "ctl/migrate/"

// isRecord reports whether a document is the record of a label or of a migration.
func isRecord(d Document) bool {
	return d.Kind == KindKey && (strings.HasPrefix(d.Name, RecordPrefix) || strings.HasPrefix(d.Name, MigrationPrefix))
}

// ValidLabel fails if a label cannot have this name.
func ValidLabel(label string) error {
	if label == "" || strings.ContainsFunc(label, func(r rune) bool {
		return !(r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || strings.ContainsRune("-_.", r))
	}) {
		return fmt.Errorf("invalid label %q: use letters, digits, hyphens, underscores and dots", label)
	}
	return nil
}

// Labelled returns the kinds and names of the objects that were applied with a label. Those that were also applied with
// another label are in shared instead of own. It fails if the token may not read the records of all labels.
func Labelled(ctx context.Context, a Agent, label string) (own, shared []Document, err error) {
	records, _, err := keys{below: RecordPrefix}.List(ctx, allRecords{a})
	if err != nil {
		return nil, nil, err
	}
	var recorded []Document
	others := map[id]bool{}
	for _, r := range records {
		list, err := parseRecord(r)
		if err != nil {
			return nil, nil, err
		}
		if r.Name == RecordPrefix+label {
			recorded = list
			continue
		}
		for _, d := range list {
			others[idOf(d)] = true
		}
	}
	for _, d := range recorded {
		if others[idOf(d)] {
			shared = append(shared, d)
		} else {
			own = append(own, d)
		}
	}
	return own, shared, nil
}

// allRecords is an agent that refuses a filtered list of records: objects with another label would seem to have none, and would be
// deleted.
type allRecords struct{ Agent }

// Do implements Agent.
func (a allRecords) Do(ctx context.Context, method, path string, query url.Values, body []byte) (*http.Response, error) {
	resp, err := a.Agent.Do(ctx, method, path, query, body)
	if err == nil && cmp.Or(resp.Header.Get("X-Consul-Results-Filtered-By-ACLs"), resp.Header.Get("X-Ctl-Incomplete")) != "" {
		resp.Body.Close()
		return nil, failure.Newf(failure.PermissionDenied, "the token may not read which objects have other labels: it needs to read all keys below %s", RecordPrefix)
	}
	return resp, err
}

// parseRecord returns the objects in the record of a label. It is a JSON object with the names of each kind, so that the
// names of many thousand objects fit into the value of a key.
func parseRecord(record Document) ([]Document, error) {
	var k Key
	var names map[string][]string
	err := json.Unmarshal(record.Spec, &k)
	if err == nil {
		err = json.Unmarshal([]byte(k.Value), &names)
	}
	if err != nil {
		return nil, fmt.Errorf("the key %s, which records what was applied with a label, is not valid: %w", record.Name, err)
	}
	var recorded []Document
	for _, kind := range slices.Sorted(maps.Keys(names)) {
		for _, name := range names[kind] {
			recorded = append(recorded, Document{Kind: kind, Name: name})
		}
	}
	return recorded, nil
}

// readRecord returns the record of a label, or nil, and its content.
func readRecord(ctx context.Context, a Agent, label string) (*Document, []Document, error) {
	found, err := keys{}.Read(ctx, a, []string{RecordPrefix + label})
	if err != nil || len(found) == 0 {
		return nil, nil, err
	}
	recorded, err := parseRecord(found[0])
	return &found[0], recorded, err
}

// Relabel adds objects to those that were applied with a label, and removes others. It returns the added ones that were
// not among them. Several clients may do so at the same time.
func Relabel(ctx context.Context, a Agent, label string, added, removed []Document) ([]Document, error) {
	for {
		record, recorded, err := readRecord(ctx, a, label)
		if err != nil {
			return nil, err
		}
		kept := map[id]Document{}
		for _, d := range slices.Concat(recorded, added) {
			kept[idOf(d)] = Document{Kind: d.Kind, Name: d.Name}
		}
		for _, d := range removed {
			delete(kept, idOf(d))
		}
		names := map[string][]string{}
		for _, d := range kept {
			names[d.Kind] = append(names[d.Kind], d.Name)
		}
		for _, list := range names {
			slices.Sort(list)
		}
		text, err := json.MarshalIndent(names, "", "")
		if err != nil {
			return nil, err
		}
		want := Document{Kind: KindKey, Name: RecordPrefix + label, Spec: keySpec(text, 0)}
		if record != nil && string(record.Spec) == string(want.Spec) {
			return nil, nil
		}
		if err := (keys{}).Write(ctx, a, want, record); !failure.Is(err, failure.Conflict) {
			return Without(added, recorded), err
		}
	}
}
