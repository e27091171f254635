package migrate

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/ctl-sh/ctl/internal/cli/manifest"
)

// Copied returns the nodes of the old cluster whose services clients of the new one find, sorted by name.
func Copied(ctx context.Context, to manifest.Agent) ([]string, error) {
	found, err := copiesIn(ctx, patient{to}, originOld)
	if err != nil {
		return nil, fmt.Errorf("read the copies of services: %w", err)
	}
	var names []string
	for name := range found {
		names = append(names, strings.TrimSuffix(name, "-"+originOld))
	}
	slices.Sort(names)
	return names, nil
}

// Finish deletes the copies of services that a migration has registered in the new cluster, and its journal. It returns the
// number of deleted nodes. A process that follows the old cluster stops.
func Finish(ctx context.Context, to manifest.Agent) (int, error) {
	to = patient{to}
	if err := (&journal{to: to}).take(ctx); err != nil {
		return 0, err
	}
	n, err := deleteCopies(ctx, to, originOld)
	if err == nil {
		err = (&journal{to: to}).remove(ctx)
	}
	return n, err
}

// FinishOld deletes the copies of services that a migration has registered in the old cluster. It returns the number of deleted
// nodes.
func FinishOld(ctx context.Context, from manifest.Agent) (int, error) {
	return deleteCopies(ctx, patient{from}, originNew)
}

func deleteCopies(ctx context.Context, a manifest.Agent, origin string) (int, error) {
	found, err := copiesIn(ctx, a, origin)
	if err != nil {
		return 0, fmt.Errorf("read the copies of services: %w", err)
	}
	group, asked := errgroup.WithContext(ctx)
	group.SetLimit(parallel)
	for _, d := range slices.Collect(maps.Values(found)) {
		group.Go(func() error {
			if err := writeNode(asked, a, manifest.Change{Have: &d}); err != nil {
				return fmt.Errorf("delete the copy %s: %w", d.Name, err)
			}
			return nil
		})
	}
	return len(found), group.Wait()
}
