package history

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// maxSkew is the clock skew between two servers up to which no change is lost in a transfer.
const maxSkew = 2 * time.Second

// chunkSize is the number of changes in a transferChunk.
const chunkSize = 1024

// transferTimeout limits the transfer from one server.
const transferTimeout = 30 * time.Second

// historyGap is the time range for which this server has no history and must request it. All methods may be called
// concurrently.
type historyGap struct {
	wake chan struct{} // signaled by extendAndSignal

	mu       sync.Mutex
	open     bool
	from, to time.Time
}

func (g *historyGap) extendAndSignal(from, to time.Time) {
	g.extendRange(from, to)
	select {
	case g.wake <- struct{}{}:
	default:
	}
}

func (g *historyGap) extendRange(from, to time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.open || from.Before(g.from) {
		g.from = from
	}
	if !g.open || to.After(g.to) {
		g.to = to
	}
	g.open = true
}

// takeRange closes the gap and returns it, or false if there is none.
func (g *historyGap) takeRange() (from, to time.Time, ok bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	ok, g.open = g.open, false
	return g.from, g.to, ok
}

// backfillGaps fetches the changes that this server missed from the others, until ctx is canceled.
func (r *Recorder) backfillGaps(ctx context.Context) {
	for {
		members, changed := r.cfg.Members()
		others := r.otherAliveServerAddresses(members)
		wait := expireInterval
		if from, to, ok := r.missed.takeRange(); ok && (len(others) == 0 || !r.backfillFrom(ctx, others, from, to)) {
			r.missed.extendRange(from, to)
			if len(others) > 0 {
				wait = pollInterval
			}
		}
		timer := time.NewTimer(wait)
		select {
		case <-ctx.Done():
		case <-r.missed.wake:
		case <-changed:
		case <-timer.C:
		}
		timer.Stop()
		if ctx.Err() != nil {
			return
		}
	}
}

// otherAliveServerAddresses returns the addresses of the other servers that are alive.
func (r *Recorder) otherAliveServerAddresses(members []gossip.Member) (addrs []string) {
	for _, m := range members {
		if s, ok := gossip.ServerFromMember(m); ok && s.Name != r.cfg.Name && s.Status == gossip.StatusAlive {
			addrs = append(addrs, s.Addr)
		}
	}
	return addrs
}

// errShorterHistory aborts a transfer from a server whose history begins later than another one's.
var errShorterHistory = errors.New("another server has a longer history")

// concurrentStartWindow is the maximum difference between the start times of two servers for which both histories are
// needed: only the first leader of a new cluster records its election, for example.
const concurrentStartWindow = time.Minute

// backfillFrom merges the changes in a time range from the server whose history begins first, and from those whose
// history begins at about the same time. It returns false if no server responded.
func (r *Recorder) backfillFrom(ctx context.Context, addrs []string, from, to time.Time) (responded bool) {
	req := &transferRequest{To: to.Add(maxSkew)}
	if !from.IsZero() {
		req.From = from.Add(-maxSkew)
	}
	best := to
	for _, addr := range addrs {
		begin, changes := best, []Change(nil)
		err := func() error {
			ctx, cancel := context.WithTimeout(ctx, transferTimeout)
			defer cancel()
			return r.fetchHistory(ctx, addr, req, func(p *transferChunk) error {
				if !p.Begin.IsZero() {
					if p.Begin.After(best.Add(concurrentStartWindow)) {
						return errShorterHistory
					}
					begin = p.Begin
				}
				changes = append(changes, p.Changes...)
				return nil
			})
		}()
		switch {
		case err == nil:
			responded = true
			if begin.Before(best) {
				best = begin
			}
			r.merge(changes)
		case errors.Is(err, errShorterHistory):
			responded = true
		default:
			r.cfg.Logger.Debug("failed to fetch change history from another server", logging.KeyAddress, addr, logging.KeyError, err)
		}
	}
	if from.IsZero() {
		r.moveStartBack(best)
	}
	return responded
}

// TransferHandler returns the handler that sends the history of this server to other servers.
func (r *Recorder) TransferHandler() rpc.Registration {
	return rpc.HandleStream(transferStream, r.sendHistory)
}

func (r *Recorder) sendHistory(ctx context.Context, req *transferRequest, send func(*transferChunk) error) error {
	// The other server has applied entries that this one may not have yet. Without a leader there are no
	// new ones, so that an error does not matter.
	barrier, cancel := context.WithTimeout(ctx, pollInterval)
	_ = r.cfg.ReadBarrier(barrier)
	cancel()
	r.drainQueue()
	begin, changes := r.changesBetween(req.From, req.To, func(*Change) bool { return true })
	if err := send(&transferChunk{Begin: begin}); err != nil {
		return err
	}
	for p := range slices.Chunk(changes, chunkSize) {
		if err := send(&transferChunk{Changes: p}); err != nil {
			return err
		}
	}
	return nil
}
