package manifest

import (
	"bytes"
	"context"
	"errors"
	"net/url"
	"slices"
	"sync"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Read returns the objects in the cluster of a that the documents describe. Missing ones are left out.
func Read(ctx context.Context, a Agent, documents []Document) ([]Document, error) {
	var all []Document
	asked := make(map[id]bool, len(documents))
	for _, d := range documents {
		asked[idOf(d)] = true
	}
	for _, k := range Kinds() {
		var names []string
		for _, d := range documents {
			if d.Kind == k.Kind() {
				names = append(names, d.Name)
			}
		}
		if len(names) == 0 {
			continue
		}
		found, err := k.Read(ctx, a, names)
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	// Plan deletes what is not wanted. An object that was not asked for must not get there.
	return slices.DeleteFunc(all, func(d Document) bool { return !asked[idOf(d)] }), nil
}

// Apply makes changes in the cluster of a and calls report after each one, one call at a time, in their order. A change
// that the agent refuses, for example because it refers to an object that a later change creates, is tried again after the
// others. A change fails with failure.Conflict if another client has changed the object since it was read.
//
// Apply makes all changes that are possible. It returns an error only if it had to stop: when ctx is done, or when the
// agent does not respond. The remaining changes are not reported then.
func Apply(ctx context.Context, a Agent, changes []Change, report func(Change, error)) error {
	for {
		var refused []Change
		var reasons []error
		for rest := changes; len(rest) > 0; {
			n := batch(rest)
			errs := make([]error, n)
			var wg sync.WaitGroup
			for i, c := range rest[:n] {
				wg.Go(func() { errs[i] = apply(ctx, a, c) })
			}
			wg.Wait()
			for i, err := range errs {
				_, broken := errors.AsType[*url.Error](err)
				switch {
				case err != nil && (broken || ctx.Err() != nil):
					return err
				case err == nil || failure.Is(err, failure.Conflict):
					report(rest[i], err)
				default:
					refused, reasons = append(refused, rest[i]), append(reasons, err)
				}
			}
			rest = rest[n:]
		}
		if len(refused) == len(changes) { // another attempt would be the same
			for i, c := range refused {
				report(c, reasons[i])
			}
			return nil
		}
		changes = refused
	}
}

// batch returns how many of the first changes can be made at the same time: those of one kind that all write or all delete.
func batch(changes []Change) int {
	first := changes[0]
	n := slices.IndexFunc(changes, func(c Change) bool {
		return c.Document().Kind != first.Document().Kind || (c.Want == nil) != (first.Want == nil)
	})
	if n < 0 {
		n = len(changes)
	}
	return min(n, parallel)
}

// attempts is how often a change is repeated that was refused although the object is as it was read: other objects have
// changed what agents compute about it, such as the status of a route.
const attempts = 5

// apply makes one change. It succeeds if another client has made the same change.
func apply(ctx context.Context, a Agent, c Change) (err error) {
	d := c.Document()
	k := Find(d.Kind)
	for range attempts {
		if c.Want == nil {
			err = k.Delete(ctx, a, *c.Have)
		} else {
			err = k.Write(ctx, a, d, c.Have)
		}
		if !failure.Is(err, failure.Conflict) {
			return err
		}
		now, unread := k.Read(ctx, a, []string{d.Name})
		switch {
		case unread != nil:
			return err
		case c.Want == nil && len(now) == 0, c.Want != nil && len(now) == 1 && bytes.Equal(now[0].Spec, d.Spec):
			return nil
		case c.Have == nil || len(now) == 0 || !bytes.Equal(now[0].Spec, c.Have.Spec):
			return err
		}
		c.Have = &now[0]
	}
	return err
}
