package load

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// Loop is one closed loop: each client has a connection to Address and sends its next request after the previous
// response.
type Loop struct {
	Address  string
	Clients  int
	Warmup   time.Duration // before measuring
	Duration time.Duration
	// Request appends the n-th request of a client to buf[:0]. It is called
	// from every client's goroutine.
	Request func(buf []byte, client, n int) []byte
	// Dial opens a client's connection. If it is nil, the loop uses HTTP.
	Dial Dialer
	// Measure is called at the end of the warm-up and at the end of the measured period. It may be nil.
	Measure func(end bool)
}

// Dialer opens a session whose requests fail after deadline.
type Dialer func(address string, deadline time.Time) (Session, error)

// Session is the connection of one client to a server.
type Session interface {
	// Try sends a request and waits for its response. It returns what is wrong with the response, or "", and whether
	// the session is closed.
	Try(request []byte) (problem string, end bool)
	// Close closes the connection.
	Close()
}

// WithPrecedingRequest returns a dialer whose sessions send another request before each request, so that both count as
// one operation. request appends the n-th of them to buf.
func WithPrecedingRequest(dial Dialer, request func(buf []byte, n int) []byte) Dialer {
	return func(address string, deadline time.Time) (Session, error) {
		s, err := dial(address, deadline)
		if err != nil {
			return nil, err
		}
		return &pairedSession{Session: s, first: request}, nil
	}
}

// pairedSession is the session that WithPrecedingRequest opens.
type pairedSession struct {
	Session
	first func(buf []byte, n int) []byte
	buf   []byte
	sent  int
}

func (p *pairedSession) Try(request []byte) (problem string, closed bool) {
	p.buf = p.first(p.buf[:0], p.sent)
	p.sent++
	if problem, closed = p.Session.Try(p.buf); problem != "" || closed {
		return problem, closed
	}
	return p.Session.Try(request)
}

// Result is the result of a loop's measured period.
type Result struct {
	Ops      int
	Errors   int    // requests that failed or had a wrong response
	Problem  string // one of the errors
	Elapsed  time.Duration
	P50, P99 time.Duration
}

// Rate returns operations per second.
func (r Result) Rate() float64 {
	if r.Elapsed <= 0 {
		return 0
	}
	return float64(r.Ops) / r.Elapsed.Seconds()
}

// clientStats is one client's contribution to a Result.
type clientStats struct {
	latencies []time.Duration
	errors    int
	problem   string
}

// Run runs the loop. A client opens a new connection after a failure. Run returns an error only if the first connection
// fails or ctx is done.
func (l Loop) Run(ctx context.Context) (Result, error) {
	if l.Dial == nil {
		l.Dial = DialSession
	}
	probe, err := l.Dial(l.Address, time.Now().Add(time.Second))
	if err != nil {
		return Result{}, fmt.Errorf("load %s: %w", l.Address, err)
	}
	probe.Close()
	begin := time.Now().Add(l.Warmup)
	end := begin.Add(l.Duration)
	stats := make([]clientStats, l.Clients)
	var wg sync.WaitGroup
	for i := range l.Clients {
		wg.Go(func() { stats[i] = l.runClient(ctx, i, begin, end) })
	}
	l.callMeasureAt(ctx, begin, false)
	l.callMeasureAt(ctx, end, true)
	wg.Wait()
	return mergeStats(stats, l.Duration), ctx.Err()
}

func (l Loop) callMeasureAt(ctx context.Context, at time.Time, end bool) {
	timer := time.NewTimer(time.Until(at))
	defer timer.Stop()
	select {
	case <-ctx.Done():
	case <-timer.C:
	}
	if l.Measure != nil {
		l.Measure(end)
	}
}

// runClient sends requests until end. It counts only requests that were sent after begin and completed before end.
func (l Loop) runClient(ctx context.Context, id int, begin, end time.Time) clientStats {
	var t clientStats
	var c Session
	var buf []byte
	defer func() {
		if c != nil {
			c.Close()
		}
	}()
	for n := 0; ctx.Err() == nil; n++ {
		start := time.Now()
		if start.After(end) {
			return t
		}
		problem := ""
		if c == nil {
			var err error
			if c, err = l.Dial(l.Address, end.Add(10*time.Second)); err != nil {
				problem, c = err.Error(), nil
			}
		}
		if c != nil {
			buf = l.Request(buf[:0], id, n)
			closed := false
			if problem, closed = c.Try(buf); closed {
				c.Close()
				c = nil
			}
		}
		done := time.Now()
		switch {
		case start.Before(begin) || done.After(end):
		case problem != "":
			t.errors++
			t.problem = problem
		default:
			t.latencies = append(t.latencies, done.Sub(start))
		}
		if problem != "" && done.Sub(start) < time.Millisecond {
			backoff.Sleep(ctx, time.Millisecond) // a refused connection fails at once
		}
	}
	return t
}

func mergeStats(stats []clientStats, elapsed time.Duration) Result {
	r := Result{Elapsed: elapsed}
	var all []time.Duration
	for _, t := range stats {
		all = append(all, t.latencies...)
		r.Errors += t.errors
		if t.problem != "" {
			r.Problem = t.problem
		}
	}
	slices.Sort(all)
	r.Ops = len(all)
	r.P50, r.P99 = Percentile(all, 50), Percentile(all, 99)
	return r
}

// Percentile returns the smallest of the sorted values for which at least p percent of them are
// not larger, and 0 without values.
func Percentile(sorted []time.Duration, p int) time.Duration {
	if len(sorted) == 0 {
		return 0
	}
	return sorted[max(0, (len(sorted)*p+99)/100-1)]
}

// RunParallel calls do for the numbers 0 to n-1, from at most workers goroutines at a time. It stops at the first
// error.
func RunParallel(workers, n int, do func(i int) error) error {
	group, failed := errgroup.WithContext(context.Background())
	group.SetLimit(workers)
	for i := 0; i < n && failed.Err() == nil; i++ {
		group.Go(func() error { return do(i) })
	}
	return group.Wait()
}

// RunCounted sends the requests 0 to n-1 in a closed loop of clients, each once. It fails if a connection is closed;
// rejected requests are counted in the result.
func RunCounted(ctx context.Context, dial Dialer, address string, clients, n int, request func(buf []byte, n int) []byte) (Result, error) {
	var next atomic.Int64
	done := make(chan struct {
		clientStats
		err error
	}, clients)
	began := time.Now()
	for range clients {
		go func() { // awaited below
			var out struct {
				clientStats
				err error
			}
			defer func() { done <- out }()
			s, err := dial(address, began.Add(15*time.Minute))
			if err != nil {
				out.err = err
				return
			}
			defer s.Close()
			var buf []byte
			for k := next.Add(1) - 1; k < int64(n) && ctx.Err() == nil; k = next.Add(1) - 1 {
				start := time.Now()
				buf = request(buf[:0], int(k))
				problem, closed := s.Try(buf)
				if problem == "" {
					out.latencies = append(out.latencies, time.Since(start))
				} else {
					out.errors, out.problem = out.errors+1, problem
				}
				if closed {
					out.err = fmt.Errorf("request %d: connection closed: %s", k, problem)
					return
				}
			}
		}()
	}
	var stats []clientStats
	var first error
	for range clients {
		one := <-done
		stats = append(stats, one.clientStats)
		if first == nil {
			first = one.err
		}
	}
	if first == nil {
		first = ctx.Err()
	}
	return mergeStats(stats, time.Since(began)), first
}
