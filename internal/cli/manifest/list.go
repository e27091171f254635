package manifest

import (
	"context"
	"slices"
	"strings"
)

// List returns the objects of the cluster of a whose kind is one of kinds, or of all kinds if there are none, and whose
// names begin with prefix. They are in the order of Kinds, then of their names. The records of labels are not among
// them.
func List(ctx context.Context, a Agent, kinds []string, prefix string) (found []Document, omitted []Omitted, err error) {
	for _, k := range Kinds() {
		if len(kinds) > 0 && !slices.Contains(kinds, k.Kind()) {
			continue
		}
		if k.Kind() == KindKey {
			k = keyKind{prefix: prefix}
		}
		documents, left, err := k.List(ctx, a)
		if err != nil {
			return nil, nil, err
		}
		found = append(found, slices.DeleteFunc(documents, func(d Document) bool { return !strings.HasPrefix(d.Name, prefix) || isBookkeepingKey(d) })...)
		omitted = append(omitted, slices.DeleteFunc(left, func(o Omitted) bool { return !strings.HasPrefix(o.Name, prefix) })...)
	}
	return found, omitted, nil
}
