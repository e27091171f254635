package query

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/ctl-sh/ctl/internal/state/store"
)

// Parked is the error returned by a blocking read that has seen no change yet and gives up its goroutine. The caller
// retries the whole request, with State in its [Parking], when a channel in Changes is closed or Until has passed.
type Parked struct {
	Changes store.WatchSet
	Until   time.Time
	// End must be called once, when the read no longer waits.
	End func()
	// State is what the read needs to resume. It is opaque to all but the code that returned the error.
	State any
}

// Error implements error.
func (*Parked) Error() string { return "the blocking query is waiting for a change" }

// Parking controls whether a request's blocking read can be parked.
type Parking struct {
	// Allowed lets the read return [Parked] once it has waited for After.
	Allowed bool
	After   time.Duration
	// State comes from the [Parked] error that caused this retry; it is nil on the first attempt.
	State any
}

type parkKey struct{}

// WithParking returns a context for a request with a blocking read.
func WithParking(ctx context.Context, p Parking) context.Context {
	value := new(atomic.Pointer[Parking])
	value.Store(&p)
	return context.WithValue(ctx, parkKey{}, value)
}

// TakeParking returns the Parking in ctx to the first caller only. Later blocking reads with ctx cannot be parked.
func TakeParking(ctx context.Context) Parking {
	if value, ok := ctx.Value(parkKey{}).(*atomic.Pointer[Parking]); ok {
		if p := value.Swap(nil); p != nil {
			return *p
		}
	}
	return Parking{}
}
