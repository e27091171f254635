package catalogapi

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// change is one of several writes in a request: the body of /v1/catalog/register or that of
// /v1/catalog/deregister.
type change struct {
	Register   *registerBody
	Deregister *deregisterBody
}

// refused is the response for a failed write: status and text as in a separate request.
type refused struct {
	Status int
	Text   string
}

// atOnce is the number of writes of a request that are proposed concurrently. It is the maximum
// that an agent sends.
const atOnce = 64

// maxChanges limits the writes in a request, and with them the errors in its response.
const maxChanges = 1024

var errOneChange = failure.New(failure.BadRequest, `Each change must be one of {"Register": …} and {"Deregister": …}`)

// several applies independent writes, in any order and each separately, so that they share the
// request to the leader and a flush of its log. The response has null for each successful write and
// the error for each other. If the leader cannot be reached, the whole request fails and may be
// repeated: writes that were already applied then change nothing.
func (a *api) several(ctx context.Context, r *httpapi.Request) (*httpapi.Response, error) {
	var changes []change
	if err := decode(r, &changes); err != nil {
		return nil, err
	}
	if len(changes) > maxChanges {
		return nil, failure.Newf(failure.TooLarge, "The request has more than %d changes: send them in several requests", maxChanges)
	}
	for i := range changes {
		if (changes[i].Register == nil) == (changes[i].Deregister == nil) {
			return nil, errOneChange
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
	for range min(atOnce, len(changes)) {
		group.Go(func() {
			for i := next.Add(1) - 1; i < int64(len(changes)); i = next.Add(1) - 1 {
				errs[i] = a.change(ctx, c, &changes[i])
			}
		})
	}
	group.Wait()
	answer := make([]*refused, len(changes))
	for i, err := range errs {
		switch kind := failure.KindOf(err); {
		case err == nil:
		case kind.Retryable(), kind == failure.OutcomeUnknown, ctx.Err() != nil, errors.Is(err, errOtherAgent):
			return nil, err
		default:
			answer[i] = refusalOf(err)
		}
	}
	return &httpapi.Response{Body: answer}, nil
}

func (a *api) change(ctx context.Context, by *caller, c *change) error {
	if c.Register != nil {
		return a.enter(ctx, by, c.Register)
	}
	return a.remove(ctx, by, c.Deregister)
}

func refusalOf(err error) *refused {
	if status, ok := errors.AsType[*httpapi.StatusError](err); ok {
		return &refused{status.Status, status.Text}
	}
	return &refused{failure.KindOf(err).HTTPStatus(), err.Error()}
}
