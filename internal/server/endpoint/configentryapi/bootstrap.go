package configentryapi

import (
	"context"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/state/configentry"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// ensureBootstrapEntries is the leader task that creates the missing entries of config_entries.bootstrap, on start and
// after each reload.
func (a *configEntryAPI) ensureBootstrapEntries(ctx context.Context) error {
	for {
		entries, changed := a.Bootstrap.Watch()
		if len(entries) > 0 && a.IsSecondary() {
			a.Logger.Warn("ignoring config_entries.bootstrap, which applies only in the primary datacenter", "primary", a.Primary)
			entries = nil
		}
		if err := a.createMissingEntries(ctx, entries); err != nil {
			return err
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil
		}
	}
}

// createMissingEntries creates the entries that do not exist. An entry may depend on a later one, so rejected entries
// are retried as long as others succeed.
func (a *configEntryAPI) createMissingEntries(ctx context.Context, entries []entry.Entry) error {
	for {
		var rejected []entry.Entry
		var reasons []error
		for _, e := range entries {
			err := a.createEntryIfMissing(ctx, e)
			if failure.Is(err, failure.Invalid) {
				rejected, reasons = append(rejected, e), append(reasons, err)
			} else if err != nil {
				return err // for example, because not all servers support entries yet
			}
		}
		if len(rejected) < len(entries) {
			entries = rejected
			continue
		}
		for i, e := range rejected {
			kind, name := e.Key()
			a.Logger.Warn("failed to create config entry from config_entries.bootstrap", "kind", kind, "name", name, "error", reasons[i])
		}
		return nil
	}
}

func (a *configEntryAPI) createEntryIfMissing(ctx context.Context, e entry.Entry) error {
	kind, name := e.Key()
	tx, _ := a.DB.Read()
	old, _, err := configentry.Get(nil, tx, kind, name)
	if err != nil || old != nil {
		return err
	}
	var none uint64
	created, err := a.Writer.Write(ctx, &configentry.Proposal{Kind: kind, Name: name, Entry: e, Index: &none})
	if created && err == nil {
		a.Logger.Info("created config entry from config_entries.bootstrap", "kind", kind, "name", name)
	}
	return err
}
