//go:build linux

package tui

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/test/bench/load"
	"github.com/ctl-sh/ctl/internal/test/ptyterm"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

const waitTimeout = 20 * time.Second

// registerService registers a service with a tag and a check in the catalog.
func (b *bench) registerService(ctx context.Context, i int, tag string) error {
	name := fmt.Sprintf("svc-%05d", i)
	node := fmt.Sprintf("node-%03d", i%100)
	body, err := json.Marshal(map[string]any{
		"Node": node, "Address": fmt.Sprintf("10.1.0.%d", i%100),
		"Service": map[string]any{"ID": name, "Service": name, "Port": 8080, "Tags": []string{tag}},
		"Check":   map[string]any{"Node": node, "CheckID": "service:" + name, "Name": "alive", "Status": "passing", "ServiceID": name},
	})
	if err != nil {
		return err
	}
	_, err = b.server.Send(ctx, client, http.MethodPut, "/v1/catalog/register", string(body))
	return err
}

var client = &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 32}}

// registerAllServices registers all services.
func (b *bench) registerAllServices(ctx context.Context) error {
	return load.RunParallel(16, b.Services, func(i int) error { return b.registerService(ctx, i, "first") })
}

// dash is a running dashboard with its terminal.
type dash struct {
	*ptyterm.Terminal
	cmd   *exec.Cmd
	began time.Time
}

// startDashboard starts the dashboard with a screen.
func (b *bench) startDashboard(screen string) (*dash, error) {
	pty, err := ptyterm.Open(200, 60)
	if err != nil {
		return nil, err
	}
	args := []string{"dash", screen}
	if b.NoStream {
		args = append(args, "--no-stream")
	}
	cmd := exec.Command(b.Binary, args...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + b.Dir, "TERM=xterm-256color", "LANG=C.UTF-8", "CTL_HTTP_ADDR=" + b.dashboardAddr}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = pty.Slave, pty.Slave, pty.Slave
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	d := &dash{Terminal: pty, cmd: cmd, began: time.Now()}
	if err := cmd.Start(); err != nil {
		pty.Close()
		return nil, fmt.Errorf("start the dashboard: %w", err)
	}
	return d, nil
}

func (d *dash) close() {
	_ = d.cmd.Process.Kill()
	_ = d.cmd.Wait() // it was killed
	d.Close()
}

// startLoadedDashboard opens the services and waits until they are loaded and nothing changes.
func (b *bench) startLoadedDashboard() (*dash, error) {
	d, err := b.startDashboard("services")
	if err != nil {
		return nil, err
	}
	if !d.AwaitText("svc-00000", waitTimeout) {
		defer d.close()
		return nil, fmt.Errorf("services did not appear: %q", outputTail(d.Output()))
	}
	d.awaitIdle(300 * time.Millisecond)
	return d, nil
}

func outputTail(b []byte) []byte { return b[max(0, len(b)-300):] }

// awaitIdle waits until nothing was written for a while; the clock on the screen is updated every
// second.
func (d *dash) awaitIdle(duration time.Duration) {
	for {
		_, _, at := d.ReadStats()
		if rest := duration - time.Since(at); rest > 0 {
			time.Sleep(rest)
			continue
		}
		return
	}
}

// measureStartup measures the time from process start to the first frame and to the first rows.
func (b *bench) measureStartup(context.Context) error {
	var frames, frameCPU, frameLate, rows, rowCPU, rowLate []time.Duration
	for range b.Starts {
		frame, row, err := b.timeStartup()
		if err != nil {
			return err
		}
		frames, rows = append(frames, frame.elapsed), append(rows, row.elapsed)
		frameCPU, frameLate = append(frameCPU, frame.CPU), append(frameLate, frame.Waited)
		rowCPU, rowLate = append(rowCPU, row.CPU), append(rowLate, row.Waited)
	}
	printRow("start to first frame", formatPercentiles(frames), "p95 50 ms")
	printRow("  CPU time", formatPercentiles(frameCPU), "")
	printRow("  CPU wait", formatPercentiles(frameLate), "")
	printRow("start to first rows", formatPercentiles(rows), "p95 100 ms")
	printRow("  CPU time", formatPercentiles(rowCPU), "")
	printRow("  CPU wait", formatPercentiles(rowLate), "")
	return nil
}

// timeStartup starts the dashboard and returns its usage until the first frame and until the first rows.
func (b *bench) timeStartup() (frame, rows usage, err error) {
	d, err := b.startDashboard("services")
	if err != nil {
		return frame, rows, err
	}
	defer d.close()
	usageUntil := func(text string) (usage, error) {
		if !d.AwaitText(text, waitTimeout) {
			return usage{}, fmt.Errorf("services did not appear: %q", outputTail(d.Output()))
		}
		elapsed := time.Since(d.began)
		u, err := agentproc.ReadThreadUsage(d.cmd.Process.Pid)
		return usage{u, elapsed}, err
	}
	if frame, err = usageUntil("Services"); err == nil {
		rows, err = usageUntil("svc-00000")
	}
	return frame, rows, err
}

// usage is what a process has used within the elapsed time.
type usage struct {
	agentproc.ThreadUsage
	elapsed time.Duration
}

// String implements fmt.Stringer.
func (u usage) String() string {
	seconds := u.elapsed.Seconds()
	return fmt.Sprintf("%.2f%% of a core, %.0f wakes/s, %d MB", 100*u.CPU.Seconds()/seconds, float64(u.Switches)/seconds, u.RSS>>20)
}

// measureUsage returns the usage of a process while f runs.
func measureUsage(pid int, f func() error) (usage, error) {
	began := time.Now()
	before, err := agentproc.ReadThreadUsage(pid)
	if err != nil {
		return usage{}, err
	}
	if err := f(); err != nil {
		return usage{}, err
	}
	u, err := agentproc.ReadThreadUsage(pid)
	u.CPU -= before.CPU
	u.Waited -= before.Waited
	u.Switches -= before.Switches
	return usage{u, time.Since(began)}, err
}

// markerText returns a text that differs from the previous one in every character, so that all of it is
// written.
func markerText(i int) string {
	return strings.Repeat(string([]byte{'a' + byte(i%13), 'n' + byte(i%13)}), 5)
}

// measureChanges measures the time from the request that changes a visible service to the change on the
// terminal.
func (b *bench) measureChanges(ctx context.Context) error {
	return b.measureChangeLatency(ctx, "update latency")
}

// measureChangesViaClient measures the same for a dashboard that is connected to a client agent. Changes are
// made on the server.
func (b *bench) measureChangesViaClient(ctx context.Context) error {
	agent, err := agentproc.Start(agentproc.Spec{
		Binary: b.Binary, Dir: filepath.Join(b.Dir, "client"), Name: "client", Bind: b.alloc.Loopback(1)[0], Join: []string{b.server.Spec.Bind},
	})
	if err != nil {
		return err
	}
	defer agent.Kill()
	viaClient := *b
	viaClient.dashboardAddr = agent.Spec.HTTPAddr()
	if err := agent.AwaitWritable(ctx, client); err != nil {
		return err
	}
	return viaClient.measureChangeLatency(ctx, "  through a client agent")
}

func (b *bench) measureChangeLatency(ctx context.Context, what string) error {
	d, err := b.startLoadedDashboard()
	if err != nil {
		return err
	}
	defer d.close()
	var all []time.Duration
	for i := range b.Samples {
		d.ClearOutput()
		began := time.Now()
		if err := b.registerService(ctx, 3, markerText(i)); err != nil {
			return err
		}
		if !d.AwaitText(markerText(i), waitTimeout) {
			return fmt.Errorf("change did not appear: %q", outputTail(d.Output()))
		}
		all = append(all, time.Since(began))
		time.Sleep(25 * time.Millisecond)
	}
	printRow(what, formatPercentiles(all), "p95 50 ms")
	return nil
}

// measureScrolling holds a key down.
func (b *bench) measureScrolling(ctx context.Context) error {
	d, err := b.startLoadedDashboard()
	if err != nil {
		return err
	}
	defer d.close()
	const keysPerSecond = 60
	tick := time.NewTicker(time.Second / keysPerSecond)
	defer tick.Stop()
	_, before, _ := d.ReadStats()
	began := time.Now()
	for time.Since(began) < b.Duration {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
		if err := d.SendKeys("j"); err != nil {
			return err
		}
	}
	released := time.Now()
	took := released.Sub(began)
	_, after, _ := d.ReadStats()
	d.awaitIdle(150 * time.Millisecond)
	_, _, at := d.ReadStats()
	printRow("held key, 60/s", fmt.Sprintf("%.0f frames/s, %d ms behind", float64(after-before)/took.Seconds(), max(0, at.Sub(released).Milliseconds())), "55 frames/s, no backlog")
	return nil
}

// runAtRate calls f rate times per second, from several goroutines.
func runAtRate(ctx context.Context, rate int, duration time.Duration, f func(i int) error) (done int, err error) {
	var n, failed atomic.Int64
	var wg sync.WaitGroup
	errs := make(chan error, 1)
	began := time.Now()
	for range 16 {
		wg.Go(func() {
			for ctx.Err() == nil && time.Since(began) < duration && failed.Load() == 0 {
				i := n.Add(1) - 1
				if wait := time.Duration(i)*time.Second/time.Duration(rate) - time.Since(began); wait > 0 {
					time.Sleep(wait)
				}
				if err := f(int(i)); err != nil && failed.Add(1) == 1 {
					errs <- err
				}
			}
		})
	}
	wg.Wait()
	select {
	case err = <-errs:
	default:
	}
	return int(n.Load()), err
}

const changesPerSecond = 1000

// measureUnderLoad changes a thousand visible services per second.
func (b *bench) measureUnderLoad(ctx context.Context) error {
	d, err := b.startLoadedDashboard()
	if err != nil {
		return err
	}
	defer d.close()
	done := 0
	spent, err := measureUsage(d.cmd.Process.Pid, func() error {
		var err error
		done, err = runAtRate(ctx, changesPerSecond, b.Duration, func(i int) error { return b.registerService(ctx, i%b.Services, markerText(i)) })
		return err
	})
	if err != nil {
		return err
	}
	printRow(fmt.Sprintf("%.0f changes/s", float64(done)/b.Duration.Seconds()), spent.String(), "15% at 1,000/s")
	return nil
}

// startTime is the time a new dashboard needs to load the data that is less urgent than its first rows.
const startTime = 3 * time.Second

// measureIdle measures the dashboard without changes, after its start.
func (b *bench) measureIdle(ctx context.Context) error {
	alone, err := b.measureIdleAgent(ctx)
	if err != nil {
		return err
	}
	d, err := b.startLoadedDashboard()
	if err != nil {
		return err
	}
	defer d.close()
	if err := sleep(ctx, startTime); err != nil {
		return err
	}
	var agent usage
	spent, err := measureUsage(d.cmd.Process.Pid, func() error {
		var err error
		agent, err = b.measureIdleAgent(ctx)
		return err
	})
	if err != nil {
		return err
	}
	printRow("idle", spent.String(), "3%")
	printRow("  agent with dashboard", agent.String(), "")
	printRow("  agent only", alone.String(), "")
	return nil
}

// measureIdleAgent measures the agent without changes.
func (b *bench) measureIdleAgent(ctx context.Context) (usage, error) {
	return measureUsage(b.server.PID(), func() error { return sleep(ctx, b.Duration) })
}

func sleep(ctx context.Context, d time.Duration) error {
	backoff.Sleep(ctx, d)
	return ctx.Err()
}

// measureFrozenTerminal stops reading from the terminal during changes, then continues.
func (b *bench) measureFrozenTerminal(ctx context.Context) error {
	d, err := b.startLoadedDashboard()
	if err != nil {
		return err
	}
	defer d.close()
	before, err := agentproc.ReadThreadUsage(d.cmd.Process.Pid)
	if err != nil {
		return err
	}
	d.PauseReading()
	if _, err := runAtRate(ctx, changesPerSecond, b.Duration, func(i int) error { return b.registerService(ctx, i%b.Services, markerText(i)) }); err != nil {
		return err
	}
	after, err := agentproc.ReadThreadUsage(d.cmd.Process.Pid)
	if err != nil {
		return err
	}
	if err := b.registerService(ctx, 3, "zyzyzyzyzy"); err != nil {
		return err
	}
	d.ClearOutput()
	began := time.Now()
	d.ResumeReading()
	if !d.AwaitText("zyzyzyzyzy", waitTimeout) {
		return fmt.Errorf("terminal did not catch up after being unfrozen: %q", outputTail(d.Output()))
	}
	printRow("frozen terminal", fmt.Sprintf("%+d MB, %d ms to catch up", (after.RSS-before.RSS)>>20, time.Since(began).Milliseconds()), "no growth")
	return nil
}
