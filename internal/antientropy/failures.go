package antientropy

import (
	"context"
	"fmt"
	"net/url"
	"slices"

	"github.com/ctl-sh/ctl/internal/checks"
	"github.com/ctl-sh/ctl/internal/local"
)

// deniedFailures returns the failing checks that the catalog denied to the token of their registration.
func deniedFailures(batches []*batch) (failing []*local.Check) {
	for _, b := range batches {
		for _, m := range b.messages {
			if !m.denied || m.item.Token == "" {
				continue
			}
			for _, c := range m.item.Checks {
				if c.Status != checks.Passing {
					failing = append(failing, c)
				}
			}
		}
	}
	return failing
}

// reportFailures sends the status of failing checks with the agent's token, so that a service whose token has expired
// does not stay healthy in the catalog. The client gains nothing by it: only a check that the catalog already has for
// the same service changes, only its status and output, and only for the worse.
func (s *Syncer) reportFailures(ctx context.Context, failing []*local.Check) error {
	if len(failing) == 0 {
		return nil
	}
	var rows []*local.Check
	if _, err := s.get(ctx, "/v1/health/node/"+url.PathEscape(s.state.Node().Name), false, &rows); err != nil {
		return fmt.Errorf("read the checks of this node: %w", err)
	}
	inCatalog := make(map[string]*local.Check, len(rows))
	for _, row := range rows {
		inCatalog[row.CheckID] = row
	}
	severity := []string{checks.Passing, checks.Warning, checks.Critical}
	var items []local.Item
	for _, c := range failing {
		row := inCatalog[c.CheckID]
		if row == nil || row.ServiceID != c.ServiceID || row.ServiceName != c.ServiceName ||
			slices.Index(severity, c.Status) <= slices.Index(severity, row.Status) {
			continue
		}
		row.Status, row.Output, row.CreateIndex, row.ModifyIndex = c.Status, c.Output, 0, 0
		items = append(items, local.Item{Checks: []*local.Check{row}})
	}
	batches, err := s.batches(items)
	if err != nil {
		return err
	}
	return s.sendAll(ctx, batches)
}
