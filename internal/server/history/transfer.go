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

// maxSkew is the difference between the clocks of two servers for which no change is lost in a transfer.
const maxSkew = 2 * time.Second

// partSize is the number of changes in a part of a response.
const partSize = 1024

// transferTime limits the transfer from one server.
const transferTime = 30 * time.Second

// gap is the time of which this server has no history and must request it. All methods may be called
// concurrently.
type gap struct {
	wake chan struct{} // signals an add

	mu       sync.Mutex
	open     bool
	from, to time.Time
}

// add extends the gap.
func (g *gap) add(from, to time.Time) {
	g.extend(from, to)
	select {
	case g.wake <- struct{}{}:
	default:
	}
}

func (g *gap) extend(from, to time.Time) {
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

// take closes the gap and returns it, or false if there is none.
func (g *gap) take() (from, to time.Time, ok bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	ok, g.open = g.open, false
	return g.from, g.to, ok
}

// obtain requests what this server missed from the others, until ctx ends.
func (r *Recorder) obtain(ctx context.Context) {
	for {
		members, changed := r.cfg.Members()
		others := r.others(members)
		wait := expirePause
		if from, to, ok := r.missed.take(); ok && (len(others) == 0 || !r.request(ctx, others, from, to)) {
			r.missed.extend(from, to)
			if len(others) > 0 {
				wait = pause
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

// others returns the addresses of the other servers that are alive.
func (r *Recorder) others(members []gossip.Member) (addrs []string) {
	for _, m := range members {
		if s, ok := gossip.ServerOf(m); ok && s.Name != r.cfg.Name && s.Status == gossip.StatusAlive {
			addrs = append(addrs, s.Addr)
		}
	}
	return addrs
}

// errShorter ends a transfer from a server whose history begins later than that of another one.
var errShorter = errors.New("another server has a longer history")

// together is the maximum difference between the start of two servers for which both histories are needed:
// only the first leader of a new cluster records its election, for example.
const together = time.Minute

// request adds the changes of a time from the server whose history begins first, and from those whose
// history begins at about the same time. It returns false if no server answered.
func (r *Recorder) request(ctx context.Context, addrs []string, from, to time.Time) (answered bool) {
	req := &request{To: to.Add(maxSkew)}
	if !from.IsZero() {
		req.From = from.Add(-maxSkew)
	}
	best := to
	for _, addr := range addrs {
		begin, changes := best, []Change(nil)
		err := func() error {
			ctx, cancel := context.WithTimeout(ctx, transferTime)
			defer cancel()
			return r.ask(ctx, addr, req, func(p *part) error {
				if !p.Begin.IsZero() {
					if p.Begin.After(best.Add(together)) {
						return errShorter
					}
					begin = p.Begin
				}
				changes = append(changes, p.Changes...)
				return nil
			})
		}()
		switch {
		case err == nil:
			answered = true
			if begin.Before(best) {
				best = begin
			}
			r.merge(changes)
		case errors.Is(err, errShorter):
			answered = true
		default:
			r.cfg.Logger.Debug("could not read the history of another server", logging.KeyAddress, addr, logging.KeyError, err)
		}
	}
	if from.IsZero() {
		r.extend(best)
	}
	return answered
}

// Handle returns the handler that sends the history of this server to other servers. recorder is called
// for each request.
func Handle(recorder func() *Recorder) rpc.Registration {
	return rpc.HandleStream(transfer, func(ctx context.Context, req *request, send func(*part) error) error {
		return recorder().send(ctx, req, send)
	})
}

func (r *Recorder) send(ctx context.Context, req *request, send func(*part) error) error {
	// The other server has applied entries that this one may not have yet. Without a leader there are no
	// new ones, so that an error does not matter.
	barrier, cancel := context.WithTimeout(ctx, pause)
	_ = r.cfg.ReadBarrier(barrier)
	cancel()
	r.drain()
	begin, changes := r.between(req.From, req.To, func(*Change) bool { return true })
	if err := send(&part{Begin: begin}); err != nil {
		return err
	}
	for p := range slices.Chunk(changes, partSize) {
		if err := send(&part{Changes: p}); err != nil {
			return err
		}
	}
	return nil
}
