// Package checks runs health checks and reports their results.
//
// A Runner has any number of checks, and one goroutine that sleeps until the next one is due. This
// goroutine runs the checks that do not wait. Only a check that waits needs another goroutine, and
// some goroutines are reused, so that thousands of checks cost little. The first run of each check
// is at a random moment of its interval, so that checks that are registered together do not run
// together. Checks with long intervals begin at tenths of a second, so that the agent sleeps in
// between.
//
// Rules:
//
//   - The Notifier receives the results of a check one at a time, and none after Stop has
//     returned.
//   - The Runner applies the thresholds and limits the output, so the Notifier receives states,
//     not attempts.
//   - The package writes nothing to disk and does not use the catalog; package local does.
//     Package local also computes aliases of services of the same agent, because they depend on
//     its state.
//
// Source: the public documentation of health checks.
package checks

import (
	"container/heap"
	"context"
	"crypto/tls"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Notifier receives results. Many goroutines may call it at once. It must not block for long. It
// may call the Runner.
type Notifier interface {
	// Update reports the status and the output of a check.
	Update(checkID, status, output string)
}

// Config describes a Runner.
type Config struct {
	// OutputMaxSize limits the stored output, in bytes; 0 means 4096.
	OutputMaxSize int
	// DiscardOutput stores no output; SetDiscardOutput changes it.
	DiscardOutput bool
	// API sends requests to the catalog, for aliases of other nodes. If it is nil, these are
	// critical.
	API *client.Client
	// AgentTLS returns the TLS configuration for checks, with the agent's current certificate and
	// authorities. The caller may change it. nil means no certificate and the system's authorities.
	AgentTLS func() *tls.Config
	// FollowAnywhere allows HTTP checks to follow redirects to other hosts and ports.
	FollowAnywhere bool
	// AllowedNetworks, unless empty, are the only networks to which checks may connect.
	AllowedNetworks []netip.Prefix
	// DockerHost is the address of the Docker daemon: unix:// or tcp://; "" is the default socket.
	DockerHost string
}

// defaultOutput is the default limit for the stored output.
const defaultOutput = 4096

// maxRunning limits the number of checks that run at the same time. Further ones wait.
const maxRunning = 2048

// maxSpare limits the number of idle goroutines that wait for the next check. Reusing one is
// cheaper than starting one, whose stack must grow first.
const maxSpare = 16

// Checks with long intervals begin at multiples of a beat.
const (
	beat   = 100 * time.Millisecond
	seldom = 10 * time.Second
)

// Runner runs checks. Create it with New and call Run. Any number of goroutines may call its
// methods, also before Run.
type Runner struct {
	cfg     Config
	discard atomic.Bool
	dialer  *net.Dialer
	shared  *http.Transport
	began   time.Time       // the time from which beats are counted
	wake    chan struct{}   // size 1; full if the schedule has changed
	work    chan *scheduled // contains a check for each idle goroutine that was assigned one

	mu      sync.Mutex
	checks  map[string]*scheduled
	queue   schedule
	running int
	spare   int // number of idle goroutines
}

// New returns a Runner without checks.
func New(cfg Config) *Runner {
	if cfg.OutputMaxSize <= 0 {
		cfg.OutputMaxSize = defaultOutput
	}
	r := &Runner{
		cfg: cfg, dialer: newDialer(cfg.AllowedNetworks), began: time.Now(), checks: map[string]*scheduled{},
		wake: make(chan struct{}, 1), work: make(chan *scheduled, maxSpare),
	}
	r.shared = r.newTransport(nil)
	r.discard.Store(cfg.DiscardOutput)
	return r
}

// SetDiscardOutput sets whether output is stored, beginning with the next result.
func (r *Runner) SetDiscardOutput(discard bool) { r.discard.Store(discard) }

// Start begins to run a valid definition under an id, and replaces the check with that id. The time
// of a TTL check begins now. Start does not block.
func (r *Runner) Start(id string, d *Definition, to Notifier) {
	s := &scheduled{id: id, def: d, to: to, at: -1, successes: d.SuccessBeforePassing, failures: d.FailuresBeforeCritical}
	delay := time.Duration(d.TTL)
	if d.Kind() != TTL {
		if s.probe = r.probe(d); s.probe == nil {
			r.Stop(id) // an alias that package local computes
			return
		}
		s.quick = r.quick(d, s.probe)
		delay = rand.N(d.every())
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.remove(id)
	r.checks[id] = s
	r.push(s, r.onBeat(s, time.Now().Add(delay)))
}

// onBeat returns the time at which a due check begins: the due time, or the next beat. All checks
// have the same beats, so checks that begin together do so by chance, and do not gradually become
// more.
func (r *Runner) onBeat(s *scheduled, due time.Time) time.Time {
	if s.probe == nil || s.def.every() < seldom {
		return due
	}
	if late := due.Sub(r.began) % beat; late > 0 {
		return due.Add(beat - late)
	}
	return due
}

// Stop cancels the check and discards its result. An unknown id is no error.
func (r *Runner) Stop(id string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.remove(id)
}

// Report sets the result of a TTL check and restarts its time. It fails with Invalid if there is no
// such check or it has no TTL.
func (r *Runner) Report(id, status, output string) error {
	r.mu.Lock()
	s := r.checks[id]
	if s == nil || s.probe != nil {
		r.mu.Unlock()
		return failure.Newf(failure.Invalid, "CheckID %q does not have associated TTL", id)
	}
	s.output = r.head(output, s.def)
	output = s.output
	r.push(s, time.Now().Add(time.Duration(s.def.TTL)))
	r.mu.Unlock()
	s.to.Update(id, status, output)
	return nil
}

// Counts returns the number of TTL checks and the number of other checks.
func (r *Runner) Counts() (ttls, monitors int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, s := range r.checks {
		if s.probe == nil {
			ttls++
		} else {
			monitors++
		}
	}
	return ttls, monitors
}

// Run runs the checks until ctx ends. It then cancels the running ones and waits for them.
func (r *Runner) Run(ctx context.Context, ready func()) error {
	ready()
	var running sync.WaitGroup
	defer running.Wait()
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-r.wake:
		case <-ctx.Done():
			return nil
		}
		timer.Reset(r.launch(ctx, &running))
	}
}

// idle is how long the runner sleeps if nothing is scheduled.
const idle = time.Hour

// maxInline limits how many checks that do not wait run one after the other before the others are
// started.
const maxInline = 64

// launch starts the due checks and returns the time until the next one is due. It runs the checks
// that do not wait itself, because waking another goroutine costs more.
func (r *Runner) launch(ctx context.Context, running *sync.WaitGroup) time.Duration {
	now := time.Now()
	var expired, inline []*scheduled
	r.mu.Lock()
	for len(r.queue) > 0 && r.running < maxRunning && len(inline) < maxInline && !r.queue[0].due.After(now) {
		s := heap.Pop(&r.queue).(*scheduled)
		switch {
		case s.probe == nil:
			expired = append(expired, s)
		case s.quick != nil:
			inline = append(inline, s)
		default:
			r.handOver(ctx, running, s, s.probe)
		}
	}
	r.mu.Unlock()
	for _, s := range expired {
		s.to.Update(s.id, Critical, r.kept(expiredText(s.output)))
	}
	for _, s := range inline {
		r.inline(ctx, running, s)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.queue) > 0 && r.running < maxRunning {
		return time.Until(r.queue[0].due)
	}
	return idle
}

// inline runs a check until it would have to wait.
func (r *Runner) inline(ctx context.Context, running *sync.WaitGroup, s *scheduled) {
	status, output, rest := s.quick()
	r.mu.Lock()
	if rest != nil {
		r.handOver(ctx, running, s, rest)
		if r.checks[s.id] != s { // stopped meanwhile
			s.cancel()
		}
		r.mu.Unlock()
		return
	}
	publish := r.settle(ctx, s, status)
	r.mu.Unlock()
	r.tell(s, publish, output)
}

// handOver runs a probe of s in another goroutine. The caller holds the mutex.
func (r *Runner) handOver(ctx context.Context, running *sync.WaitGroup, s *scheduled, p probe) {
	s.ctx, s.cancel = context.WithTimeout(ctx, s.def.limit())
	s.run = p
	r.running++
	if r.spare > 0 {
		r.spare--
		r.work <- s
	} else {
		running.Go(func() { r.runAll(ctx, s) })
	}
}

func expiredText(last string) string {
	if last == "" {
		return "TTL expired"
	}
	return "TTL expired (last output before timeout follows): " + last
}

// runAll runs a check once, and then others while its goroutine is reused.
func (r *Runner) runAll(ctx context.Context, s *scheduled) {
	for {
		r.run(ctx, s)
		r.mu.Lock()
		kept := r.spare < maxSpare
		if kept {
			r.spare++
		}
		r.mu.Unlock()
		if !kept {
			return
		}
		select {
		case s = <-r.work:
		case <-ctx.Done():
			return
		}
	}
}

// run runs a check once. ctx is the context of the Runner.
func (r *Runner) run(ctx context.Context, s *scheduled) {
	status, output := s.run(s.ctx)
	s.cancel()
	r.mu.Lock()
	if r.running--; r.running == maxRunning-1 {
		r.nudge()
	}
	publish := r.settle(ctx, s, status)
	r.mu.Unlock()
	r.tell(s, publish, output)
}

// settle processes the result of a run and schedules the next one. It returns the status to
// publish, or "" for none. The caller holds the mutex.
func (r *Runner) settle(ctx context.Context, s *scheduled, status string) string {
	if r.checks[s.id] != s || ctx.Err() != nil {
		return ""
	}
	r.push(s, r.onBeat(s, time.Now().Add(s.def.every())))
	return s.judge(status)
}

func (r *Runner) tell(s *scheduled, status, output string) {
	if status == "" {
		return
	}
	// The text around the output, such as a status line, may also come from the service.
	if limit := r.size(s.def) + aroundOutput; len(output) > limit {
		output = strings.ToValidUTF8(output[:limit], "") + " ..."
	}
	s.to.Update(s.id, status, r.kept(output))
}

// aroundOutput is the limit for the text that a check adds to the output.
const aroundOutput = 1 << 10

// judge counts a result and returns the status to publish, or "" for none.
func (s *scheduled) judge(status string) string {
	d := s.def
	if status != Critical {
		s.failures = 0
		s.successes = min(s.successes+1, max(d.SuccessBeforePassing, 1))
		if s.successes >= d.SuccessBeforePassing {
			return status
		}
		return ""
	}
	s.successes = 0
	s.failures = min(s.failures+1, max(d.FailuresBeforeCritical, 1))
	warnAt := d.FailuresBeforeWarning
	if warnAt == 0 {
		warnAt = d.FailuresBeforeCritical
	}
	switch {
	case s.failures >= d.FailuresBeforeCritical:
		return Critical
	case s.failures >= warnAt:
		return Warning
	}
	return ""
}

// kept returns the part of an output that is stored.
func (r *Runner) kept(output string) string {
	if r.discard.Load() {
		return ""
	}
	return output
}

// size returns the limit for the output of a check.
func (r *Runner) size(d *Definition) int {
	if d.OutputMaxSize > 0 {
		return min(d.OutputMaxSize, r.cfg.OutputMaxSize)
	}
	return r.cfg.OutputMaxSize
}

// head returns the beginning of a TTL check's output, up to the limit.
func (r *Runner) head(output string, d *Definition) string {
	limit := r.size(d)
	if len(output) > limit {
		return r.kept(fmt.Sprintf("%s ... (captured %d of %d bytes)", output[:limit], limit, len(output)))
	}
	return r.kept(output)
}

// scheduled is a check with its place in the schedule. The Runner's mutex guards its fields, except
// those that never change.
type scheduled struct {
	id    string
	def   *Definition
	to    Notifier
	probe probe // nil for TTL
	quick quick // nil if the check has to wait

	due                 time.Time
	at                  int             // index in the queue; -1 if it is not in the queue
	run                 probe           // running probe
	ctx                 context.Context // context of the running probe
	cancel              context.CancelFunc
	output              string // last output of a TTL check
	successes, failures int
}

// push adds s to the queue. The caller holds the mutex.
func (r *Runner) push(s *scheduled, due time.Time) {
	s.due = due
	if s.at >= 0 {
		heap.Fix(&r.queue, s.at)
	} else {
		heap.Push(&r.queue, s)
	}
	if s.at == 0 {
		r.nudge()
	}
}

func (r *Runner) nudge() {
	select {
	case r.wake <- struct{}{}:
	default:
	}
}

// remove deletes a check. The caller holds the mutex.
func (r *Runner) remove(id string) {
	s := r.checks[id]
	if s == nil {
		return
	}
	delete(r.checks, id)
	if s.at >= 0 {
		heap.Remove(&r.queue, s.at)
	}
	if s.cancel != nil {
		s.cancel()
	}
}

// schedule is a heap of checks, with the next one first.
type schedule []*scheduled

func (q schedule) Len() int           { return len(q) }
func (q schedule) Less(i, j int) bool { return q[i].due.Before(q[j].due) }
func (q schedule) Swap(i, j int) {
	q[i], q[j] = q[j], q[i]
	q[i].at, q[j].at = i, j
}

// Push implements heap.Interface.
func (q *schedule) Push(x any) {
	s := x.(*scheduled)
	s.at = len(*q)
	*q = append(*q, s)
}

// Pop implements heap.Interface.
func (q *schedule) Pop() any {
	old := *q
	s := old[len(old)-1]
	old[len(old)-1] = nil
	*q = old[:len(old)-1]
	s.at = -1
	return s
}
