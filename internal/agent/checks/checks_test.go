package checks

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
	"unicode/utf8"

	"go.uber.org/goleak"

	"github.com/ctl-sh/ctl/internal/api"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// resultRecorder records the results that a Runner reports.
type resultRecorder struct {
	mu   sync.Mutex
	list []string
}

func (h *resultRecorder) Update(id, status, output string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.list = append(h.list, strings.TrimSpace(id+" "+status+" "+output))
}

func (h *resultRecorder) take() []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	l := h.list
	h.list = nil
	return l
}

// withRunner runs a Runner in a synctest bubble.
func withRunner(t *testing.T, f func(t *testing.T, r *Runner, h *resultRecorder)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		r, h := New(Config{}), &resultRecorder{}
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan error)
		go func() { done <- r.Run(ctx, func() {}) }()
		f(t, r, h)
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
}

// startProbe schedules a check with a custom probe.
func (r *Runner) startProbe(id string, d *Definition, to Notifier, p probe) {
	r.mu.Lock()
	defer r.mu.Unlock()
	s := &scheduledCheck{id: id, def: d, notifier: to, probe: p, heapIndex: -1, successes: d.SuccessBeforePassing, failures: d.FailuresBeforeCritical}
	r.checks[id] = s
	r.scheduleAt(s, time.Now().Add(d.effectiveInterval()))
}

func TestTTL(t *testing.T) {
	withRunner(t, func(t *testing.T, r *Runner, h *resultRecorder) {
		r.Start("c", &Definition{TTL: Duration(10 * time.Second)}, h)
		time.Sleep(9 * time.Second)
		if err := r.Report("c", api.Passing, "fine"); err != nil {
			t.Fatal(err)
		}
		time.Sleep(9 * time.Second)
		expectResults(t, h, "c passing fine")
		time.Sleep(2 * time.Second)
		expectResults(t, h, "c critical TTL expired (last output before timeout follows): fine")
		time.Sleep(time.Minute)
		expectResults(t, h)
		if err := r.Report("no", api.Passing, ""); err == nil || err.Error() != `CheckID "no" does not have associated TTL` {
			t.Errorf("unknown check: %v", err)
		}
		r.Start("d", &Definition{TTL: Duration(time.Second)}, h)
		time.Sleep(2 * time.Second)
		expectResults(t, h, "d critical TTL expired")
		if err := r.Report("d", api.Passing, strings.Repeat("x", 5000)); err != nil {
			t.Fatal(err)
		}
		if got := h.take(); len(got) != 1 || !strings.HasSuffix(got[0], "x ... (captured 4096 of 5000 bytes)") {
			t.Errorf("long output: %q", got)
		}
		r.Stop("d")
		time.Sleep(time.Hour)
		expectResults(t, h)
	})
}

func expectResults(t *testing.T, h *resultRecorder, want ...string) {
	t.Helper()
	synctest.Wait()
	if got := h.take(); strings.Join(got, "\n") != strings.Join(want, "\n") {
		t.Errorf("heard %q, want %q", got, want)
	}
}

func TestThresholds(t *testing.T) {
	second := Duration(time.Second)
	tests := []struct {
		name     string
		def      Definition
		results  string // p, w or c for each run
		reported string // reported states; - for none
	}{
		{"none", Definition{}, "pcwp", "pcwp"},
		{"first result counts at once", Definition{SuccessBeforePassing: 3, FailuresBeforeCritical: 3, FailuresBeforeWarning: 3}, "p", "p"},
		{"failures before critical", Definition{FailuresBeforeCritical: 3}, "pcccpccp", "p--cp--p"},
		{"warning on the way", Definition{FailuresBeforeCritical: 3, FailuresBeforeWarning: 1}, "pccccp", "pwwccp"},
		{"successes before passing", Definition{SuccessBeforePassing: 3}, "cppcpppp", "c--c--pp"},
		{"a warning counts as success", Definition{SuccessBeforePassing: 2}, "cww", "c-w"},
	}
	states := map[byte]string{'p': api.Passing, 'w': api.Warning, 'c': api.Critical}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			withRunner(t, func(t *testing.T, r *Runner, h *resultRecorder) {
				d := test.def
				d.Interval = second
				n := 0
				r.startProbe("c", &d, h, func(context.Context) (string, string) {
					n++
					return states[test.results[n-1]], ""
				})
				for i := range len(test.results) {
					time.Sleep(time.Second)
					if reported := states[test.reported[i]]; reported != "" {
						expectResults(t, h, "c "+reported)
					} else {
						expectResults(t, h)
					}
				}
				r.Stop("c")
			})
		})
	}
}

// TestNoThunderingHerd starts many checks. Their first runs must be spread over the interval, and an idle check must
// not have a goroutine.
func TestNoThunderingHerd(t *testing.T) {
	const n = 5000
	withRunner(t, func(t *testing.T, r *Runner, h *resultRecorder) {
		for i := range n {
			r.Start(fmt.Sprint(i), &Definition{UDP: "127.0.0.1:1", Interval: Duration(100 * time.Second)}, h)
		}
		r.mu.Lock()
		buckets := make([]int, 10)
		for _, s := range r.queue {
			buckets[min(int(time.Until(s.due)/(10*time.Second)), 9)]++ // up to one tick later
		}
		r.mu.Unlock()
		for i, c := range buckets {
			if c < n/20 || c > n/5 {
				t.Errorf("%d of %d in the %dth tenth of the interval", c, n, i)
			}
		}
		if ttls, monitors := r.Counts(); ttls != 0 || monitors != n {
			t.Errorf("counts %d %d", ttls, monitors)
		}
		for i := range n {
			r.Stop(fmt.Sprint(i))
		}
	})
}

func TestConcurrentChecksAreLimited(t *testing.T) {
	withRunner(t, func(t *testing.T, r *Runner, h *resultRecorder) {
		var now, peak atomic.Int64
		hang := func(ctx context.Context) (string, string) {
			if v := now.Add(1); v > peak.Load() {
				peak.Store(v)
			}
			<-ctx.Done()
			now.Add(-1)
			return api.Critical, "timeout"
		}
		for i := range maxRunning + 100 {
			r.startProbe(fmt.Sprint(i), &Definition{HTTP: "x", Interval: Duration(time.Minute)}, h, hang)
		}
		time.Sleep(65 * time.Second)
		synctest.Wait()
		if m := peak.Load(); m != maxRunning {
			t.Errorf("%d ran together, want %d", m, maxRunning)
		}
		time.Sleep(30 * time.Second)
		synctest.Wait()
		if got := len(h.take()); got != maxRunning+100 {
			t.Errorf("%d results, want all %d", got, maxRunning+100)
		}
	})
}

func TestStopDropsTheResult(t *testing.T) {
	withRunner(t, func(t *testing.T, r *Runner, h *resultRecorder) {
		r.startProbe("c", &Definition{HTTP: "x", Interval: Duration(time.Second)}, h, func(ctx context.Context) (string, string) {
			<-ctx.Done()
			return api.Critical, "late"
		})
		time.Sleep(1500 * time.Millisecond)
		r.Stop("c")
		expectResults(t, h)
	})
}

func TestInlineProbe(t *testing.T) {
	withRunner(t, func(t *testing.T, r *Runner, h *resultRecorder) {
		tries := 0
		r.Start("c", &Definition{TCP: "127.0.0.1:1", Interval: Duration(time.Second)}, h)
		r.mu.Lock()
		r.checks["c"].inlineProbe = func() (string, string, probe) {
			switch tries++; tries {
			case 1:
				return api.Passing, "at once", nil
			case 2:
				return "", "", func(context.Context) (string, string) { return api.Critical, "after a while" }
			}
			r.Stop("c")
			return "", "", func(ctx context.Context) (string, string) {
				<-ctx.Done() // otherwise the test would block until the check's timeout
				return api.Critical, "too late"
			}
		}
		r.mu.Unlock()
		time.Sleep(time.Second)
		expectResults(t, h, "c passing at once")
		time.Sleep(time.Second)
		expectResults(t, h, "c critical after a while")
		start := time.Now()
		time.Sleep(time.Second)
		synctest.Wait()
		r.mu.Lock()
		if r.running != 0 || time.Since(start) > time.Second || tries != 3 {
			t.Errorf("%d run, %v after %d tries", r.running, time.Since(start), tries)
		}
		r.mu.Unlock()
		expectResults(t, h)
	})
}

func TestDiscardOutput(t *testing.T) {
	withRunner(t, func(t *testing.T, r *Runner, h *resultRecorder) {
		r.SetDiscardOutput(true)
		r.startProbe("c", &Definition{HTTP: "x", Interval: Duration(time.Second)}, h, func(context.Context) (string, string) { return api.Passing, "secret" })
		time.Sleep(time.Second)
		expectResults(t, h, "c passing")
		r.Stop("c")
	})
}

func TestAliasStatus(t *testing.T) {
	passing, warning, critical := AliasedCheck{Name: "p", Status: api.Passing}, AliasedCheck{Name: "w", Status: api.Warning, Output: "hm"}, AliasedCheck{Name: "c", Status: api.Critical, Output: "no"}
	for _, test := range []struct {
		name   string
		checks []AliasedCheck
		want   string
	}{
		{"none", nil, "passing No checks found."},
		{"all passing", []AliasedCheck{passing, passing}, "passing All checks passing."},
		{"warning", []AliasedCheck{passing, warning}, `warning Aliased check "w" failing: hm`},
		{"critical", []AliasedCheck{warning, critical, passing}, `critical Aliased check "c" failing: no`},
	} {
		t.Run(test.name, func(t *testing.T) {
			if status, output := AliasStatus(test.checks); status+" "+output != test.want {
				t.Errorf("got %s %s", status, output)
			}
		})
	}
}

// TestOutputIsBounded has a check whose text around the output exceeds its limit, such as a long
// status line.
func TestOutputIsBounded(t *testing.T) {
	var got string
	r := New(Config{OutputMaxSize: 100})
	r.publishResult(&scheduledCheck{def: &Definition{}, notifier: notifierFunc(func(output string) { got = output })}, api.Critical, strings.Repeat("é", 100_000))
	if len(got) < 100 || len(got) > 100+2*maxOutputOverhead || !utf8.ValidString(got) {
		t.Errorf("%d bytes are kept, valid: %t", len(got), utf8.ValidString(got))
	}
}

type notifierFunc func(output string)

func (n notifierFunc) Update(_, _, output string) { n(output) }
