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
	requested := make(map[objectID]bool, len(documents))
	for _, d := range documents {
		requested[documentID(d)] = true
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
	// Plan deletes unwanted objects, so it must never see one that was not requested.
	return slices.DeleteFunc(all, func(d Document) bool { return !requested[documentID(d)] }), nil
}

// Apply applies changes to a's cluster and calls report after each one, serially and in order. A change that the agent
// rejects, for example because it refers to an object that a later change creates, is retried after the others. A
// change fails with failure.Conflict if another client has modified the object since it was read.
//
// Apply makes every change it can. It returns an error only if it had to stop because ctx is done or the agent does not
// respond. The remaining changes are then not reported.
func Apply(ctx context.Context, a Agent, changes []Change, report func(Change, error)) error {
	for {
		var rejected []Change
		var reasons []error
		for rest := changes; len(rest) > 0; {
			n := nextBatchSize(rest)
			errs := make([]error, n)
			var wg sync.WaitGroup
			for i, c := range rest[:n] {
				wg.Go(func() { errs[i] = applyChange(ctx, a, c) })
			}
			wg.Wait()
			for i, err := range errs {
				_, isNetworkError := errors.AsType[*url.Error](err)
				switch {
				case err != nil && (isNetworkError || ctx.Err() != nil):
					return err
				case err == nil || failure.Is(err, failure.Conflict):
					report(rest[i], err)
				default:
					rejected, reasons = append(rejected, rest[i]), append(reasons, err)
				}
			}
			rest = rest[n:]
		}
		if len(rejected) == len(changes) { // no progress; retrying would not help
			for i, c := range rejected {
				report(c, reasons[i])
			}
			return nil
		}
		changes = rejected
	}
}

// nextBatchSize returns how many leading changes can be applied concurrently: those of one kind that are all writes or
// all deletes.
func nextBatchSize(changes []Change) int {
	first := changes[0]
	n := slices.IndexFunc(changes, func(c Change) bool {
		return c.Document().Kind != first.Document().Kind || (c.Want == nil) != (first.Want == nil)
	})
	if n < 0 {
		n = len(changes)
	}
	return min(n, maxConcurrency)
}

// maxAttempts limits the attempts at a change that is rejected although the spec is unchanged, because other objects
// have changed a computed field such as a route's status.
const maxAttempts = 5

// applyChange applies one change. It also succeeds if another client has made the same change.
func applyChange(ctx context.Context, a Agent, c Change) (err error) {
	d := c.Document()
	k := FindKind(d.Kind)
	for range maxAttempts {
		if c.Want == nil {
			err = k.Delete(ctx, a, *c.Have)
		} else {
			err = k.Write(ctx, a, d, c.Have)
		}
		if !failure.Is(err, failure.Conflict) {
			return err
		}
		current, readErr := k.Read(ctx, a, []string{d.Name})
		switch {
		case readErr != nil:
			return err
		case c.Want == nil && len(current) == 0, c.Want != nil && len(current) == 1 && bytes.Equal(current[0].Spec, d.Spec):
			return nil
		case c.Have == nil || len(current) == 0 || !bytes.Equal(current[0].Spec, c.Have.Spec):
			return err
		}
		c.Have = &current[0]
	}
	return err
}
