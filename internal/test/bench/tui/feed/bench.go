package feed

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/test/bench/load"
	"github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/watcher"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// Config configures Run.
type Config struct {
	// Binary is the path of the ctl binary.
	Binary string
	// Dir is for the agent's files.
	Dir string
	// Services is the number of services in the catalog.
	Services int
	// Samples is the number of changes whose latency is measured.
	Samples int
	// Rate is the number of changes per second, for Duration, while the watcher's CPU time is measured.
	Rate     int
	Duration time.Duration
	// Out receives the results as text.
	Out io.Writer
}

// Run starts a server, registers services and measures two values, both for the change stream and
// for blocking queries: the time from the start of a write until the dashboard's state shows it,
// and the CPU time of a watcher, with and without changes.
func Run(ctx context.Context, cfg Config) error {
	p, err := agentproc.Start(agentproc.Spec{
		Binary: cfg.Binary, Dir: filepath.Join(cfg.Dir, "server"), Name: "n1",
		Bind: new(agentproc.Allocator).Loopback(1)[0], Server: true, Expect: 1,
		Extra: map[string]any{"limits": map[string]any{"http_max_conns_per_client": 1000}},
	})
	if err != nil {
		return err
	}
	defer p.Kill()
	b := &bench{
		cfg:    cfg,
		server: p,
		base:   "http://" + p.Spec.HTTPAddr(),
		http:   &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 64}},
	}
	starting, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	if err := p.AwaitWritable(starting, b.http); err != nil {
		return err
	}
	if err := b.registerAllServices(ctx); err != nil {
		return err
	}
	for _, noStream := range []bool{false, true} {
		if err := b.measureLatency(ctx, noStream); err != nil {
			return err
		}
		if err := b.measureWatcherCPU(ctx, noStream); err != nil {
			return err
		}
	}
	return nil
}

type bench struct {
	cfg    Config
	server *agentproc.Process
	base   string
	http   *http.Client
	turn   atomic.Int64
}

// transportName names the way in which the watcher receives changes.
func transportName(noStream bool) string {
	if noStream {
		return "long poll"
	}
	return "stream"
}

// registerService registers service i and sets the status of its check.
func (b *bench) registerService(ctx context.Context, i int, status string) error {
	body := fmt.Sprintf(`{"Node":"ext%d","Address":"10.0.0.1","Service":{"ID":"s%[2]d","Service":"service-%05[2]d"},"Check":{"CheckID":"c%[2]d","Name":"alive","ServiceID":"s%[2]d","Status":%[3]q,"Output":"turn %[4]d"}}`,
		i%100, i, status, b.turn.Add(1))
	_, err := b.server.Send(ctx, b.http, http.MethodPut, "/v1/catalog/register", body)
	return err
}

func (b *bench) registerAllServices(ctx context.Context) error {
	began := time.Now()
	err := load.RunParallel(32, b.cfg.Services, func(i int) error { return b.registerService(ctx, i, "passing") })
	fmt.Fprintf(b.cfg.Out, "registered %d services in %s\n", b.cfg.Services, time.Since(began).Round(time.Millisecond))
	return err
}

// measureLatency measures the latency of single changes.
func (b *bench) measureLatency(ctx context.Context, noStream bool) error {
	s, err := watcher.New(watcher.Config{Endpoints: []api.Endpoint{{Name: b.base, URL: b.base}}, NoStream: noStream})
	if err != nil {
		return err
	}
	running, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	began := time.Now()
	wg.Go(func() { _ = s.Run(running) })
	s.SetInterest(source.Interest{Sections: source.SectionServices | source.SectionProblems})
	until := func(what string, want func(*source.State) bool) error {
		limit := time.NewTimer(20 * time.Second)
		defer limit.Stop()
		for !want(s.Current()) {
			select {
			case <-s.Changed():
			case <-limit.C:
				return errors.New("timed out waiting for " + what + " after 20s")
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		return nil
	}
	if err := until("the services", func(st *source.State) bool { return len(st.Services.Rows) > b.cfg.Services }); err != nil {
		return err
	}
	first := time.Since(began)
	took := make([]time.Duration, 0, b.cfg.Samples)
	states := []string{"critical", "passing"}
	for i := range b.cfg.Samples {
		at := (i / 2 * 37) % b.cfg.Services
		name := fmt.Sprintf("service-%05d", at)
		began := time.Now()
		if err := b.registerService(ctx, at, states[i%2]); err != nil {
			return err
		}
		err := until(name, func(st *source.State) bool {
			j, ok := slices.BinarySearchFunc(st.Services.Rows, name, func(r *source.Service, n string) int { return strings.Compare(r.Name, n) })
			return ok && st.Services.Rows[j].Critical == (i+1)%2
		})
		if err != nil {
			return err
		}
		took = append(took, time.Since(began))
	}
	slices.Sort(took)
	fmt.Fprintf(b.cfg.Out, "%-9s  all %d rows after %s; write to snapshot p50 %s p95 %s max %s (%d changes)\n",
		transportName(noStream), b.cfg.Services, formatMillis(first), formatMillis(load.Percentile(took, 50)), formatMillis(load.Percentile(took, 95)), formatMillis(took[len(took)-1]), len(took))
	return nil
}

func formatMillis(d time.Duration) string {
	return strconv.FormatFloat(d.Seconds()*1000, 'f', 1, 64) + " ms"
}

// measureWatcherCPU measures the CPU time of a watcher in a separate process of this binary.
func (b *bench) measureWatcherCPU(ctx context.Context, noStream bool) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	self, err := os.Executable()
	if err != nil {
		return err
	}
	args := []string{"feed", "-watch", b.base}
	if noStream {
		args = append(args, "-no-stream")
	}
	cmd := exec.CommandContext(ctx, self, args...)
	if _, err := cmd.StdinPipe(); err != nil { // the watcher exits when it is closed
		return err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	defer func() { _ = cmd.Wait() }() // cancel has killed it
	defer cancel()
	if !bufio.NewScanner(out).Scan() { // the watcher writes a line when it has all services
		return errors.New("the watcher exited")
	}
	idleFrom, err := agentproc.ReadThreadUsage(cmd.Process.Pid)
	if err != nil {
		return err
	}
	backoff.Sleep(ctx, b.cfg.Duration)
	idleTo, err := agentproc.ReadThreadUsage(cmd.Process.Pid)
	if err != nil {
		return err
	}
	began := time.Now()
	n := b.cfg.Rate * int(b.cfg.Duration/time.Second)
	states := []string{"critical", "passing"}
	err = load.RunParallel(32, n, func(i int) error {
		backoff.Sleep(ctx, time.Until(began.Add(time.Duration(i)*time.Second/time.Duration(b.cfg.Rate))))
		return b.registerService(ctx, i%b.cfg.Services, states[i/b.cfg.Services%2])
	})
	if err != nil {
		return err
	}
	took := time.Since(began)
	busyTo, err := agentproc.ReadThreadUsage(cmd.Process.Pid)
	if err != nil {
		return err
	}
	fmt.Fprintf(b.cfg.Out, "%-9s  idle %.2f%% of a core; %.0f changes/s use %.1f%% of a core (%.0f µs per change); %d MB resident\n",
		transportName(noStream), cpuPercent(idleTo.CPU-idleFrom.CPU, b.cfg.Duration), float64(n)/took.Seconds(), cpuPercent(busyTo.CPU-idleTo.CPU, took),
		float64((busyTo.CPU-idleTo.CPU).Microseconds())/float64(n), busyTo.RSS>>20)
	return nil
}

func cpuPercent(used, of time.Duration) float64 { return 100 * used.Seconds() / of.Seconds() }

// RunWatcher watches an agent's services as a dashboard does, and writes the line "ready" when it has them. It
// returns when in is closed.
func RunWatcher(ctx context.Context, base string, noStream bool, in io.Reader, out io.Writer) error {
	s, err := watcher.New(watcher.Config{Endpoints: []api.Endpoint{{Name: base, URL: base}}, NoStream: noStream})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() { _ = s.Run(ctx) })
	s.SetInterest(source.Interest{Sections: source.SectionServices | source.SectionProblems})
	have := make(chan struct{})
	wg.Go(func() {
		ready := false
		for {
			select {
			case <-s.Changed():
			case <-ctx.Done():
				return
			}
			if st := s.Current(); !ready && st.Services.Phase == source.Ready && len(st.Services.Rows) > 1 {
				ready = true
				close(have)
			}
		}
	})
	select {
	case <-have:
	case <-ctx.Done():
		return ctx.Err()
	}
	fmt.Fprintln(out, "ready")
	_, err = io.Copy(io.Discard, in)
	return err
}
