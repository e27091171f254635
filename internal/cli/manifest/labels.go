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

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// RecordPrefix is the prefix of the keys that record which objects were applied with a label.
const RecordPrefix = "ctl/apply/"

// MigrationPrefix is the prefix of the keys in which a migration records what it has copied.
const MigrationPrefix = "ctl/migrate/"

// isBookkeepingKey reports whether a document is the record of a label or of a migration.
func isBookkeepingKey(d Document) bool {
	return d.Kind == KindKey && (strings.HasPrefix(d.Name, RecordPrefix) || strings.HasPrefix(d.Name, MigrationPrefix))
}

// ValidateLabel returns an error if label is not a valid label name.
func ValidateLabel(label string) error {
	if label == "" || strings.ContainsFunc(label, func(r rune) bool {
		return !(r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || strings.ContainsRune("-_.", r))
	}) {
		return fmt.Errorf("invalid label %q: use letters, digits, hyphens, underscores and dots", label)
	}
	return nil
}

// ListLabeled returns the kinds and names of the objects that were applied with label. Those also applied with another
// label are in shared instead of own. It fails if the token is not allowed to read the records of all labels.
func ListLabeled(ctx context.Context, a Agent, label string) (own, shared []Document, err error) {
	records, _, err := keyKind{prefix: RecordPrefix}.List(ctx, unfilteredAgent{a})
	if err != nil {
		return nil, nil, err
	}
	var recorded []Document
	others := map[objectID]bool{}
	for _, r := range records {
		list, err := parseLabelRecord(r)
		if err != nil {
			return nil, nil, err
		}
		if r.Name == RecordPrefix+label {
			recorded = list
			continue
		}
		for _, d := range list {
			others[documentID(d)] = true
		}
	}
	for _, d := range recorded {
		if others[documentID(d)] {
			shared = append(shared, d)
		} else {
			own = append(own, d)
		}
	}
	return own, shared, nil
}

// unfilteredAgent is an Agent that rejects ACL-filtered record lists: objects with another label would appear to have
// none and be deleted.
type unfilteredAgent struct{ Agent }

// Do implements Agent.
func (a unfilteredAgent) Do(ctx context.Context, method, path string, query url.Values, body []byte) (*http.Response, error) {
	resp, err := a.Agent.Do(ctx, method, path, query, body)
	if err == nil && cmp.Or(resp.Header.Get(api.FilteredHeader), resp.Header.Get(api.IncompleteHeader)) != "" {
		resp.Body.Close()
		return nil, failure.Newf(failure.PermissionDenied, "cannot check whether objects have other labels: the token "+
			"requires read access to all keys under %s", RecordPrefix)
	}
	return resp, err
}

// parseLabelRecord returns the objects in the record of a label. It is a JSON object with the names of each kind, so
// that the names of many thousand objects fit into the value of a key.
func parseLabelRecord(record Document) ([]Document, error) {
	var k Key
	var names map[string][]string
	err := json.Unmarshal(record.Spec, &k)
	if err == nil {
		err = json.Unmarshal([]byte(k.Value), &names)
	}
	if err != nil {
		return nil, fmt.Errorf("invalid label record in KV key %s: %w", record.Name, err)
	}
	var recorded []Document
	for _, kind := range slices.Sorted(maps.Keys(names)) {
		for _, name := range names[kind] {
			recorded = append(recorded, Document{Kind: kind, Name: name})
		}
	}
	return recorded, nil
}

// readLabelRecord returns the record of a label, or nil, and its content.
func readLabelRecord(ctx context.Context, a Agent, label string) (*Document, []Document, error) {
	found, err := keyKind{}.Read(ctx, a, []string{RecordPrefix + label})
	if err != nil || len(found) == 0 {
		return nil, nil, err
	}
	recorded, err := parseLabelRecord(found[0])
	return &found[0], recorded, err
}

// Relabel adds objects to those that were applied with a label, and removes others. It returns the added ones that were
// not among them. Several clients may do so at the same time.
func Relabel(ctx context.Context, a Agent, label string, added, removed []Document) ([]Document, error) {
	for {
		record, recorded, err := readLabelRecord(ctx, a, label)
		if err != nil {
			return nil, err
		}
		kept := map[objectID]Document{}
		for _, d := range slices.Concat(recorded, added) {
			kept[documentID(d)] = Document{Kind: d.Kind, Name: d.Name}
		}
		for _, d := range removed {
			delete(kept, documentID(d))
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
		want := Document{Kind: KindKey, Name: RecordPrefix + label, Spec: encodeKVSpec(text, 0)}
		if record != nil && string(record.Spec) == string(want.Spec) {
			return nil, nil
		}
		if err := (keyKind{}).Write(ctx, a, want, record); !failure.Is(err, failure.Conflict) {
			return Subtract(added, recorded), err
		}
	}
}
