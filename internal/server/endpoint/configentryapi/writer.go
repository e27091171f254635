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

// Writer changes configuration entries. Only the leader may use its method Write. A server has one Writer for all edges: with
// two of them, the changes of one could make those of the other invalid again and again, so that a slow check would never end.
type Writer struct {
	endpoint.Deps
	// turn contains a value while a change is being written. Each change is checked for one state, so that others would
	// have to be checked again.
	turn chan struct{}
}

// NewWriter returns a Writer.
func NewWriter(d endpoint.Deps) *Writer { return &Writer{d, make(chan struct{}, 1)} }

// Check fails if Write would refuse an entry, according to the state of this server. Any server may use it.
func (w *Writer) Check(ctx context.Context, o query.Options, p *configentry.Proposal) error {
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

// Write writes or deletes an entry, as described at configentry.Prepare. The datacenter and time of the proposal are set here.
func (w *Writer) Write(ctx context.Context, p *configentry.Proposal) (bool, error) {
	if err := formats.Validate(p.Entry); err != nil {
		return false, failure.Wrap(failure.Invalid, err)
	}
	select {
	case w.turn <- struct{}{}:
		defer func() { <-w.turn }()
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
		// The state can still have changed, if another server was the leader meanwhile. The change is then checked again.
		applied, err := w.Applier.Apply(ctx, configentry.TypeChange, change)
		done, _ := applied.(bool)
		if done && w.Logger != nil {
			for _, warning := range entry.Warnings(p.Entry) {
				w.Logger.Warn("a config entry has a setting without effect", "kind", p.Kind, "name", p.Name, "warning", warning)
			}
		}
		if err != nil || done {
			return done, err
		}
	}
}
