package chaos

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// Arguments of ext4's FS_IOC_SHUTDOWN. With "no log flush" the file system shuts down as in a power cut: the next mount
// has only fsynced data. Source: include/uapi/linux/fs.h, fs/ext4/ext4.h.
const (
	ioctlShutdown  = 0x8004587d
	noLogFlush     = 2
	cutDiskSize    = "512M"
	settleInFlight = 30 * time.Millisecond
)

// disk is a file system in an image file, whose power can be cut.
type disk struct{ image, dir string }

func newDisk(image, dir string) (disk, error) {
	d := disk{image, dir}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return d, err
	}
	if err := runCommand("truncate", "-s", cutDiskSize, image); err != nil {
		return d, err
	}
	if err := runCommand("mkfs.ext4", "-q", "-F", image); err != nil {
		return d, err
	}
	return d, d.mount()
}

func (d disk) mount() error   { return runCommand("mount", "-o", "loop", d.image, d.dir) }
func (d disk) unmount() error { return runCommand("umount", d.dir) }

// cutPowerAndRemount cuts the power of processes and their disks simultaneously, waits for the processes to exit, and
// remounts the disks.
//
// It first stops the processes and lets in-flight fsyncs finish, whose success the processes then cannot report.
// Otherwise an fsync could succeed after the file system has shut down, and the method itself would lose writes.
func cutPowerAndRemount(pids []int, disks []disk, wait func()) error {
	for _, pid := range pids {
		if err := syscall.Kill(pid, syscall.SIGSTOP); err != nil {
			return fmt.Errorf("stop process %d: %w", pid, err)
		}
	}
	time.Sleep(settleInFlight)
	for _, d := range disks {
		f, err := os.Open(d.dir)
		if err != nil {
			return err
		}
		err = unix.IoctlSetPointerInt(int(f.Fd()), ioctlShutdown, noLogFlush)
		_ = f.Close() // nothing was written
		if err != nil {
			return fmt.Errorf("cut the power of %s: %w", d.dir, err)
		}
	}
	for _, pid := range pids {
		_ = syscall.Kill(pid, syscall.SIGKILL) // fails only if the process has exited
	}
	wait()
	for _, d := range disks {
		if err := d.unmount(); err != nil {
			return err
		}
		if err := d.mount(); err != nil {
			return err
		}
	}
	return nil
}

// RunPowerCuts runs each server on its own disk, repeatedly cuts the power of one or all of them while clients write,
// and looks for lost writes after each cut. It needs root, loop devices and mkfs.ext4.
func RunPowerCuts(ctx context.Context, c PowerCutConfig, f Fabric) (PowerCutReport, error) {
	began := time.Now()
	p := &powerCutRun{PowerCutConfig: c, rand: rand.New(rand.NewPCG(c.Seed, 0)), acknowledged: map[string]int{}}
	p.report.Seed = c.Seed
	done := make(chan error)
	go func() { // exits when the run is over
		err := unshareMounts()
		if err == nil {
			err = p.runControl()
		}
		if err == nil {
			err = p.run(ctx, f)
		}
		done <- err
	}()
	err := <-done
	p.report.Elapsed = time.Since(began)
	return p.report, err
}

// unshareMounts gives this goroutine and its child processes a private mount namespace, which goes away with them.
// Without it, another process that creates a namespace copies the mounts and keeps a disk mounted whose power was cut.
func unshareMounts() error {
	runtime.LockOSThread() // never unlocked: the thread exits with the goroutine
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		return fmt.Errorf("create a mount namespace: %w", err)
	}
	return unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, "")
}

type powerCutRun struct {
	PowerCutConfig
	rand    *rand.Rand
	cluster *Cluster
	disks   []disk
	report  PowerCutReport

	mu           sync.Mutex
	acknowledged map[string]int // the newest acknowledged value of each key
}

// runControl cuts the power of a script that appends lines to a file and prints each line after fsyncing it. If a
// printed line is lost, the method does not work on this host.
func (p *powerCutRun) runControl() (err error) {
	if p.Controls == 0 {
		return nil
	}
	d, err := newDisk(filepath.Join(p.Dir, "control.img"), filepath.Join(p.Dir, "control"))
	if err != nil {
		return err
	}
	defer func() {
		if unmounted := d.unmount(); err == nil {
			err = unmounted
		}
	}()
	file, last := filepath.Join(d.dir, "lines"), 0
	for range p.Controls {
		const script = `n=$2; while :; do n=$((n+1)); echo $n >>"$1"; sync -d "$1"; echo $n; done`
		cmd := exec.Command("bash", "-c", script, "control", file, strconv.Itoa(last))
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // so that a signal also reaches sync
		output, err := cmd.StdoutPipe()
		if err != nil {
			return err
		}
		if err := cmd.Start(); err != nil {
			return err
		}
		synced := make(chan int)
		go func() { // exits with the script
			n := last
			for lines := bufio.NewScanner(output); lines.Scan(); {
				n, _ = strconv.Atoi(lines.Text())
			}
			synced <- n
		}()
		time.Sleep(time.Duration(100+p.rand.IntN(100)) * time.Millisecond)
		if err := cutPowerAndRemount([]int{-cmd.Process.Pid}, []disk{d}, func() { last = <-synced; _ = cmd.Wait() }); err != nil {
			return err
		}
		b, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		lines := strings.Fields(string(b))
		found, _ := strconv.Atoi(lines[len(lines)-1])
		p.report.ControlLost += max(0, last-found)
		last = max(last, found)
	}
	return nil
}

func (p *powerCutRun) run(ctx context.Context, f Fabric) (err error) {
	p.cluster = NewCluster(ClusterConfig{
		Binary: p.Binary, Dir: p.Dir, Servers: p.Servers, Env: p.Env,
		// Short logs and frequent snapshots make a cut hit every state of the files.
		Extra: map[string]any{
			"raft_logstore":           map[string]any{"wal": map[string]any{"segment_size_mb": 1}},
			"raft_snapshot_threshold": 2000, "raft_snapshot_interval": "2s", "raft_trailing_logs": 1000,
		},
	}, f)
	defer func() {
		p.cluster.Close()
		for _, d := range p.disks {
			if unmounted := d.unmount(); err == nil {
				err = unmounted
			}
		}
	}()
	for i := range p.Servers {
		name := filepath.Join(p.Dir, "server"+strconv.Itoa(i))
		d, err := newDisk(name+".img", filepath.Join(name, "data"))
		if err != nil {
			return err
		}
		p.disks = append(p.disks, d)
		if err := p.cluster.Start(i); err != nil {
			return err
		}
	}
	if err := p.awaitWritable(ctx); err != nil {
		return err
	}
	for _, d := range p.disks {
		if _, err := os.Stat(filepath.Join(d.dir, "raft")); err != nil {
			return fmt.Errorf("a server does not write to its disk: %w", err)
		}
	}
	for n := range p.Cuts {
		if err := p.runRound(ctx, n); err != nil {
			return err
		}
	}
	return p.checkAcknowledged(ctx, "")
}

// runRound cuts the power while clients write, and looks for their acknowledged writes.
func (p *powerCutRun) runRound(ctx context.Context, n int) error {
	writing, stop := context.WithCancel(ctx)
	var clients sync.WaitGroup
	prefix := fmt.Sprintf("cut/%d/", n)
	if n%2 == 0 {
		// A single client that sleeps between writes, so that no later write fsyncs its newest one.
		server := p.rand.IntN(p.Servers)
		clients.Go(func() { p.writeLoop(writing, server, prefix+"alone", 20*time.Millisecond) })
	} else {
		for i := range p.Servers {
			for client := range 3 {
				clients.Go(func() { p.writeLoop(writing, i, fmt.Sprintf("%s%d-%d", prefix, i, client), 0) })
			}
		}
	}
	time.Sleep(time.Duration(50+p.rand.IntN(400)) * time.Millisecond)
	victims := []int{p.rand.IntN(p.Servers)}
	if p.rand.IntN(2) == 0 {
		victims = p.rand.Perm(p.Servers)
		p.report.Whole++
	}
	var pids []int
	var disks []disk
	for _, i := range victims {
		pids, disks = append(pids, p.cluster.Process(i).PID()), append(disks, p.disks[i])
	}
	err := cutPowerAndRemount(pids, disks, func() { p.cluster.Kill(victims...) })
	stop()
	clients.Wait()
	if err != nil {
		return err
	}
	began := time.Now()
	for _, i := range victims {
		if err := p.cluster.Start(i); err != nil {
			return err
		}
	}
	if err := p.awaitWritable(ctx); err != nil {
		return fmt.Errorf("cut %d of servers %v: %w", n+1, victims, err)
	}
	p.report.Cuts++
	p.report.Recoveries = append(p.report.Recoveries, time.Since(began))
	if err := p.checkAcknowledged(ctx, prefix); err != nil {
		return err
	}
	fmt.Fprintf(p.Log, "cut %d of servers %v: %d writes acknowledged so far, %d lost, writes again after %v\n",
		n+1, victims, p.report.Acknowledged, len(p.report.Lost), time.Since(began).Round(time.Millisecond))
	return nil
}

// writeLoop writes increasing numbers to a key until ctx is done, and switches to a new key every 20 writes.
func (p *powerCutRun) writeLoop(ctx context.Context, server int, name string, delay time.Duration) {
	for n := 1; ctx.Err() == nil; n++ {
		backoff.Sleep(ctx, delay)
		key := fmt.Sprintf("%s-%d", name, n/20)
		value := strconv.Itoa(n)
		if n%7 == 0 {
			value += strings.Repeat(" ", 20_000) // fills log files faster
		}
		if !p.cluster.Process(server).Put(ctx, p.cluster.clients[server], key, value) {
			backoff.Sleep(ctx, 5*time.Millisecond)
			continue
		}
		p.mu.Lock()
		p.acknowledged[key] = n
		p.report.Acknowledged++
		p.mu.Unlock()
	}
}

// awaitWritable waits until every server accepts writes.
func (p *powerCutRun) awaitWritable(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, p.RecoverBound)
	defer cancel()
	for i := range p.Servers {
		err := p.cluster.Process(i).Await(ctx, 10*time.Millisecond, func(ctx context.Context) bool {
			return p.cluster.Process(i).Put(ctx, p.cluster.clients[i], "ready", "")
		})
		if err != nil {
			return fmt.Errorf("%w: %w", ErrNotServing, err)
		}
	}
	return nil
}

// checkAcknowledged compares the keys below a prefix at every server with the acknowledged writes.
func (p *powerCutRun) checkAcknowledged(ctx context.Context, prefix string) error {
	for i := range p.Servers {
		found, err := p.readCounters(ctx, i, prefix)
		if err != nil {
			return fmt.Errorf("read from server%d: %w", i, err)
		}
		for key, n := range p.acknowledged {
			if strings.HasPrefix(key, prefix) && found[key] < n {
				p.report.Lost = append(p.report.Lost, fmt.Sprintf("server%d has %d at %s, acknowledged was %d", i, found[key], key, n))
			}
		}
	}
	return nil
}

// readCounters returns the numbers below a prefix, by a default read.
func (p *powerCutRun) readCounters(ctx context.Context, server int, prefix string) (map[string]int, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, p.cluster.agentURL(server, "/v1/kv/"+prefix+"?recurse"), nil)
	if err != nil {
		return nil, err
	}
	resp, err := p.cluster.clients[server].Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusNotFound {
		return map[string]int{}, nil
	}
	if resp.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(resp.Body) // partial text is better than none
		return nil, fmt.Errorf("status %d: %s", resp.StatusCode, text)
	}
	var entries []struct {
		Key   string
		Value []byte
	}
	if err := json.NewDecoder(resp.Body).Decode(&entries); err != nil {
		return nil, err
	}
	found := map[string]int{}
	for _, e := range entries {
		found[e.Key], _ = strconv.Atoi(strings.TrimSpace(string(e.Value))) // 0, for no number, is older than every write
	}
	return found, nil
}
