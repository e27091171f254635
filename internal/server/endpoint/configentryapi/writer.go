package configentryapi

import (
	"context"
	"time"

	"github.com/ctl-sh/ctl/internal/api/entry"
	"github.com/ctl-sh/ctl/internal/api/entry/formats"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/state/configentry"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Writer changes config entries. Only the leader may call Write. All endpoints of a server share one Writer: two could
// keep invalidating each other's changes, so that a slow validation would never finish.
type Writer struct {
	endpoint.Deps
	// AssignVirtualIPs, if set, is called with the changed entries before Write returns.
	AssignVirtualIPs func(context.Context, []configentry.Content)
	// writeSem is held while a change is being written. Each change is validated against one state, so concurrent ones
	// would have to be revalidated.
	writeSem chan struct{}
}

// NewWriter returns a Writer.
func NewWriter(d endpoint.Deps) *Writer { return &Writer{Deps: d, writeSem: make(chan struct{}, 1)} }

// Validate returns an error if Write would reject p, based on this server's state. Any server can call it.
func (w *Writer) Validate(ctx context.Context, o query.Options, p *configentry.Proposal) error {
	if err := formats.Validate(p.Entry); err != nil {
		return failure.Wrap(failure.Invalid, err)
	}
	p.Datacenter, p.Time = w.Datacenter, time.Now().UTC()
	_, err := w.Reader.Read(ctx, o, func(_ store.WatchSet, tx *store.Txn) (res query.Result, err error) {
		_, _, err = configentry.Prepare(tx, p)
		return res, err
	})
	return err
}

// Write writes or deletes an entry, as described in configentry.Prepare. It sets the proposal's datacenter and time.
func (w *Writer) Write(ctx context.Context, p *configentry.Proposal) (bool, error) {
	if err := formats.Validate(p.Entry); err != nil {
		return false, failure.Wrap(failure.Invalid, err)
	}
	select {
	case w.writeSem <- struct{}{}:
		defer func() { <-w.writeSem }()
	case <-ctx.Done():
		return false, ctx.Err()
	}
	p.Datacenter, p.Time = w.Datacenter, time.Now().UTC()
	for {
		var change *configentry.Change
		var ok bool
		_, err := w.Reader.Read(ctx, query.Options{}, func(_ store.WatchSet, tx *store.Txn) (res query.Result, err error) {
			change, ok, err = configentry.Prepare(tx, p)
			return res, err
		})
		if err != nil || change == nil {
			return ok, err
		}
		// The state can still have changed if another server was the leader in the meantime. The change is then
		// revalidated.
		applied, err := w.Applier.Apply(ctx, configentry.TypeChange, change)
		done, _ := applied.(bool)
		if done && w.Logger != nil {
			for _, warning := range entry.Warnings(p.Entry) {
				w.Logger.Warn("config entry contains a setting that has no effect", "kind", p.Kind, "name", p.Name, "warning", warning)
			}
		}
		if done && w.AssignVirtualIPs != nil {
			w.AssignVirtualIPs(ctx, change.Entries)
		}
		if err != nil || done {
			return done, err
		}
	}
}
