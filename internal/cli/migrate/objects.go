package migrate

import (
	"context"
	"slices"

	"github.com/ctl-sh/ctl/internal/cli/manifest"
)

// part is a group of kinds that are compared together.
type part struct {
	// list returns all objects of a cluster, and those that cannot be copied.
	list func(ctx context.Context, a manifest.Agent) ([]manifest.Document, []manifest.Omitted, error)
	// read returns the objects with these names, if this is cheaper than list; it may be nil.
	read func(ctx context.Context, a manifest.Agent, names []string) ([]manifest.Document, error)
	// seen has the hashes of the specs in the old cluster that were copied, by identity. It is nil before the first pass.
	seen map[string]uint64
}

// listObjects returns all objects that are no keys. Nodes that a migration has registered are not among them.
func listObjects(ctx context.Context, a manifest.Agent) (found []manifest.Document, omitted []manifest.Omitted, err error) {
	kinds := slices.DeleteFunc(manifest.KindNames(), func(kind string) bool { return kind == manifest.KindKey })
	all, omitted, err := manifest.List(ctx, a, kinds, "")
	if err != nil {
		return nil, nil, err
	}
	for _, d := range all {
		if originOf(d) == "" {
			found = append(found, d)
		}
	}
	tokens, left, err := listTokens(ctx, a)
	return append(found, tokens...), append(append(omitted, left...), omittedBy(a, "")...), err
}
