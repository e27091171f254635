package query

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/ctl-sh/ctl/internal/state/store"
)

// Parked is the error of a blocking read that has found no change yet, and no longer needs a goroutine. The caller repeats the
// whole request, with State in its [Parking], when a channel is closed or the time is over.
type Parked struct {
	Changes store.WatchSet
	Until   time.Time
	// End must be called once, when the read no longer waits.
	End func()
	// State is what the read needs to continue. Only the code that has returned the error knows its type.
	State any
}

// Error implements error.
func (*Parked) Error() string { return "the read waits for a change" }

// Parking describes whether the blocking read of a request may be parked.
type Parking struct {
	// Allowed is true if the read may fail with [Parked], after it has waited for the time After.
	Allowed bool
	After   time.Duration
	// State is that of the [Parked] error because of which the request is repeated, or nil.
	State any
}

type parkKey struct{}

// WithParking returns a context for a request with a blocking read.
func WithParking(ctx context.Context, p Parking) context.Context {
	value := new(atomic.Pointer[Parking])
	value.Store(&p)
	return context.WithValue(ctx, parkKey{}, value)
}

// ParkingOf returns the Parking for the first blocking read with ctx. Further ones, and those of other callers, may not be parked.
func ParkingOf(ctx context.Context) Parking {
	if value, ok := ctx.Value(parkKey{}).(*atomic.Pointer[Parking]); ok {
		if p := value.Swap(nil); p != nil {
			return *p
		}
	}
	return Parking{}
}
