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

// MirroredNodes returns the sorted names of the old cluster's nodes whose services are mirrored in the new one.
func MirroredNodes(ctx context.Context, to manifest.Agent) ([]string, error) {
	found, err := listMirroredNodes(ctx, retryingAgent{to}, originOld)
	if err != nil {
		return nil, fmt.Errorf("read mirrored services: %w", err)
	}
	var names []string
	for name := range found {
		names = append(names, strings.TrimSuffix(name, "-"+originOld))
	}
	slices.Sort(names)
	return names, nil
}

// Finish deletes the migration's mirrored services and journal from the new cluster, and returns the number of deleted
// nodes. A process that is running Sync stops.
func Finish(ctx context.Context, to manifest.Agent) (int, error) {
	to = retryingAgent{to}
	if err := (&journal{to: to}).takeOverAndLoad(ctx); err != nil {
		return 0, err
	}
	n, err := deleteMirroredNodes(ctx, to, originOld)
	if err == nil {
		err = (&journal{to: to}).deleteJournalKeys(ctx)
	}
	return n, err
}

// FinishOld deletes the migration's mirrored services from the old cluster, and returns the number of deleted nodes.
func FinishOld(ctx context.Context, from manifest.Agent) (int, error) {
	return deleteMirroredNodes(ctx, retryingAgent{from}, originNew)
}

func deleteMirroredNodes(ctx context.Context, a manifest.Agent, origin string) (int, error) {
	found, err := listMirroredNodes(ctx, a, origin)
	if err != nil {
		return 0, fmt.Errorf("read mirrored services: %w", err)
	}
	group, reqCtx := errgroup.WithContext(ctx)
	group.SetLimit(maxConcurrency)
	for _, d := range slices.Collect(maps.Values(found)) {
		group.Go(func() error {
			if err := applyExternalNodeChange(reqCtx, a, manifest.Change{Have: &d}); err != nil {
				return fmt.Errorf("delete mirrored node %s: %w", d.Name, err)
			}
			return nil
		})
	}
	return len(found), group.Wait()
}
