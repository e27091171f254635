package catalogapi

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// batchChange is one write in a batch: the body of /v1/catalog/register or /v1/catalog/deregister.
type batchChange struct {
	Register   *registerBody
	Deregister *deregisterBody
}

// batchError reports a failed write, with the status and text that a separate request would get.
type batchError struct {
	Status int
	Text   string
}

// batchConcurrency is the number of writes in a batch that are proposed concurrently. It is the largest batch that an
// agent sends.
const batchConcurrency = 64

// maxChanges limits the writes in a batch, and thus the errors in its response.
const maxChanges = 1024

var errOneChange = failure.New(failure.BadRequest, `Each change must be either {"Register": …} or {"Deregister": …}`)

// handleApplyBatch applies independent writes separately and in any order, so that they share one request to the leader
// and one fsync of its log. The response has null for each successful write and an error for each failed one. If the
// leader is unreachable, the whole request fails and can be retried: writes that were already applied are then no-ops.
func (a *catalogAPI) handleApplyBatch(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	var changes []batchChange
	if err := decodeWriteBody(r, &changes); err != nil {
		return nil, err
	}
	if len(changes) > maxChanges {
		return nil, failure.Newf(failure.TooLarge, "Request contains more than %d changes; split it into multiple requests", maxChanges)
	}
	for i := range changes {
		if (changes[i].Register == nil) == (changes[i].Deregister == nil) {
			return nil, errOneChange
		}
		if service := changes[i].Register.serviceName(); service != "" {
			r.CountFor("", service)
		}
	}
	c, err := a.newCaller(ctx, r)
	if err != nil {
		return nil, err
	}
	errs := make([]error, len(changes))
	var (
		next  atomic.Int64
		group sync.WaitGroup
	)
	for range min(batchConcurrency, len(changes)) {
		group.Go(func() {
			for i := next.Add(1) - 1; i < int64(len(changes)); i = next.Add(1) - 1 {
				errs[i] = a.applyChange(ctx, c, &changes[i])
			}
		})
	}
	group.Wait()
	results := make([]*batchError, len(changes))
	for i, err := range errs {
		switch kind := failure.KindOf(err); {
		case err == nil:
		case kind.Retryable(), kind == failure.OutcomeUnknown, ctx.Err() != nil, errors.Is(err, errOtherAgent):
			return nil, err
		default:
			results[i] = newBatchError(err)
		}
	}
	return &httpapi.Response{Body: results}, nil
}

func (a *catalogAPI) applyChange(ctx context.Context, from *caller, c *batchChange) error {
	if c.Register != nil {
		return a.authorizeAndRegister(ctx, from, c.Register)
	}
	return a.authorizeAndDeregister(ctx, from, c.Deregister)
}

func newBatchError(err error) *batchError {
	if status, ok := errors.AsType[*httpapi.StatusError](err); ok {
		return &batchError{status.Status, status.Text}
	}
	return &batchError{failure.KindOf(err).HTTPStatus(), err.Error()}
}
