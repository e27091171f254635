package migrate

import (
	"context"
	"slices"

	"github.com/ctl-sh/ctl/internal/cli/manifest"
)

// objectGroup is a group of kinds that are compared together.
type objectGroup struct {
	// list returns all objects of a cluster, and those that cannot be copied.
	list func(ctx context.Context, a manifest.Agent) ([]manifest.Document, []manifest.Omitted, error)
	// read returns the objects with these names, if this is cheaper than list; it may be nil.
	read func(ctx context.Context, a manifest.Agent, names []string) ([]manifest.Document, error)
	// seen holds the hashes of the copied specs in the old cluster, by objectKey. It is nil before the first pass.
	seen map[string]uint64
}

// listNonKVObjects returns all objects except KV keys and the nodes that a migration has mirrored.
func listNonKVObjects(ctx context.Context, a manifest.Agent) (found []manifest.Document, omitted []manifest.Omitted, err error) {
	kinds := slices.DeleteFunc(manifest.KindNames(), func(kind string) bool { return kind == manifest.KindKey })
	all, omitted, err := manifest.List(ctx, a, kinds, "")
	if err != nil {
		return nil, nil, err
	}
	for _, d := range all {
		if mirrorOrigin(d) == "" {
			found = append(found, d)
		}
	}
	tokens, left, err := listTokens(ctx, a)
	return append(found, tokens...), append(append(omitted, left...), omittedSnapshotObjects(a, "")...), err
}
