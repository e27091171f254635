package outage

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/test/chaos"
	"github.com/ctl-sh/ctl/internal/test/testenv"
)

var (
	long       = flag.Bool("long", false, "check the reports 2, 10 and 60 s after each fault, instead of as soon as they are right")
	binaryFlag = flag.String("ctl", "", "path of the ctl program to test; empty builds it")
)

const (
	// waitTimeout bounds every wait for a fault-free state.
	waitTimeout = 60 * time.Second
	// maxDuration is how long each command may take with -long.
	maxDuration = 3 * time.Second
)

func TestMain(m *testing.M) {
	flag.Parse()
	os.Exit(func() int {
		// The tests spend most of their time waiting.
		if err := flag.Set("test.parallel", "12"); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		dir, err := os.MkdirTemp("", "ctl-outage-")
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		defer os.RemoveAll(dir)
		if *binaryFlag == "" {
			if *binaryFlag, err = agentproc.Build(context.Background(), dir, ""); err != nil {
				fmt.Fprintln(os.Stderr, err)
				return 1
			}
		}
		return m.Run()
	}())
}

// cluster is a cluster of real agents. Test cleanup kills them.
type cluster struct {
	*testing.T
	dir    string
	fabric chaos.Fabric
	names  []string
	agents []*agentproc.Process
	// spawn, if not nil, starts agent processes instead of the fabric.
	spawn func(*exec.Cmd) error
}

// newCluster returns a cluster for n agents, each with its own address. If isolate is true, each has
// a network namespace.
func newCluster(t *testing.T, n int, isolate bool) *cluster {
	t.Helper()
	create := chaos.NewLoopback
	if isolate {
		testenv.RequireNamespaces(t)
		create = chaos.NewFabric
	}
	fabric, err := create(n)
	if err != nil {
		t.Fatal(err)
	}
	// On a slow disk doctor would correctly report a finding.
	dir, err := os.MkdirTemp("/dev/shm", "ctl-outage-") //nolint:usetesting // tmpfs
	if err != nil {
		dir = t.TempDir()
	}
	c := &cluster{T: t, dir: dir, fabric: fabric, names: make([]string, n), agents: make([]*agentproc.Process, n)}
	t.Cleanup(func() {
		for _, p := range c.agents {
			if p != nil {
				p.Kill()
				if t.Failed() {
					t.Logf("the end of the log of %s:\n%s", p.Spec.Name, p.LogTail(2000))
				}
			}
		}
		if err := errors.Join(fabric.Close(), os.RemoveAll(dir)); err != nil {
			t.Error(err)
		}
	})
	if isolate && !fabric.CanIsolate() {
		t.Fatal("the machine supports no network namespaces: install iproute2")
	}
	return c
}

// gossipKey keeps doctor from reporting that gossip is not encrypted.
const gossipKey = "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY="

// start starts agent i. With expect > 0 it is a server.
func (c *cluster) start(i int, name string, expect int, extra map[string]any) {
	c.Helper()
	var join []string
	for j := range min(3, len(c.agents)) {
		join = append(join, c.fabric.BindAddr(j))
	}
	config := map[string]any{"encrypt": gossipKey}
	maps.Copy(config, extra)
	spawn := c.spawn
	if spawn == nil {
		spawn = func(cmd *exec.Cmd) error { return c.fabric.Spawn(i, cmd) }
	}
	p, err := agentproc.Start(agentproc.Spec{
		Binary: *binaryFlag, Dir: filepath.Join(c.dir, fmt.Sprint(name, "-", i)), Name: name,
		Bind: c.fabric.BindAddr(i), Client: c.fabric.ClientAddr(i), Server: expect > 0, Expect: expect, Join: join, Extra: config,
		Spawn: spawn,
	})
	if err != nil {
		c.Fatal(err)
	}
	c.names[i], c.agents[i] = name, p
}

type commandResult struct {
	out  string
	code int
	took time.Duration
}

// runCtl runs a command on agent i's host.
func (c *cluster) runCtl(i int, args ...string) commandResult {
	ctx, cancel := context.WithTimeout(c.Context(), waitTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, *binaryFlag, append(args, "-http-addr", "http://"+net.JoinHostPort(c.fabric.ClientAddr(i), "8500"))...)
	cmd.Env = []string{"HOME=" + c.dir, "PATH=" + os.Getenv("PATH"), "NO_COLOR=1", "COLUMNS=120"}
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	began := time.Now()
	if err := c.fabric.Spawn(i, cmd); err != nil {
		return commandResult{out: err.Error(), code: -1}
	}
	_ = cmd.Wait() // the exit code is a result
	return commandResult{out.String(), cmd.ProcessState.ExitCode(), time.Since(began)}
}

// firstLines is the number of lines within which a dashboard page must show the problem: its header and title, the
// column names and the first row.
const firstLines = 5

// expectation is the expected result of a command.
type expectation struct {
	command  string
	code     int
	contains []string // substrings of the output
	excludes []string
	// firstLinesOnly restricts the match to the first lines of output.
	firstLinesOnly bool
}

// diff returns how got differs from the expectation.
func (r expectation) diff(got commandResult) []string {
	var list []string
	miss := func(format string, args ...any) { list = append(list, fmt.Sprintf(format, args...)) }
	if *long && got.took > maxDuration {
		miss("took %v, want at most %v", got.took.Round(time.Millisecond), maxDuration)
	}
	if got.code != r.code {
		miss("exit code %d, want %d", got.code, r.code)
	}
	text := strings.ToLower(got.out) // a phrase may be capitalized at the start of a sentence
	if r.firstLinesOnly {
		lines := strings.SplitAfter(text, "\n")
		text = strings.Join(lines[:min(len(lines), firstLines)], "")
	}
	for _, substr := range r.contains {
		if !strings.Contains(text, strings.ToLower(substr)) {
			miss("no %q", substr)
		}
	}
	for _, substr := range r.excludes {
		if strings.Contains(text, strings.ToLower(substr)) {
			miss("%q, which is wrong", substr)
		}
	}
	return list
}

// diffReports runs all commands on all hosts concurrently and returns the differences from the expected reports.
func (c *cluster) diffReports(on []int, when string, reports []expectation) []string {
	type result struct {
		i   int
		r   expectation
		got commandResult
	}
	results := make(chan result, len(on)*len(reports))
	var running sync.WaitGroup
	for _, i := range on {
		for _, r := range reports {
			running.Go(func() { results <- result{i, r, c.runCtl(i, strings.Fields(r.command)...)} })
		}
	}
	running.Wait()
	close(results)
	var differences []string
	shown := map[string]bool{}
	for a := range results {
		title := fmt.Sprintf("%s: `ctl %s` on %s (%v)", when, a.r.command, c.names[a.i], a.got.took.Round(time.Millisecond))
		if diffs := a.r.diff(a.got); len(diffs) > 0 {
			differences = append(differences, fmt.Sprintf("%s: %s; it wrote:\n%s", title, strings.Join(diffs, ", "), a.got.out))
		} else if *long && testing.Verbose() && !shown[a.r.command] {
			c.Logf("%s:\n%s", title, a.got.out)
			shown[a.r.command] = true
		}
	}
	return differences
}

// checkAfterFault checks the reports after a fault: with -long after 2, 10 and 60 seconds. Without it, the host may be
// too busy for such deadlines, and the reports must match within waitTimeout.
//
// Later reports of `ctl check` and `ctl doctor` must also contain laterTexts.
func (c *cluster) checkAfterFault(fault string, began time.Time, on []int, reports []expectation, laterTexts ...string) {
	c.Helper()
	later := slices.Clone(reports)
	for i, r := range later {
		if r.command == "check" || r.command == "doctor" {
			later[i].contains = append(slices.Clip(r.contains), laterTexts...)
		}
	}
	if !*long {
		c.awaitReports(fault, on, reports)
		c.awaitReports(fault, on, later)
		return
	}
	for _, after := range []time.Duration{2 * time.Second, 10 * time.Second, time.Minute} {
		timer := time.NewTimer(time.Until(began.Add(after)))
		select {
		case <-timer.C:
		case <-c.Context().Done():
			return
		}
		for _, difference := range c.diffReports(on, fmt.Sprintf("%v after %s", after, fault), reports) {
			c.Error(difference)
		}
		reports = later
	}
}

// awaitReports waits until all reports match.
func (c *cluster) awaitReports(fault string, on []int, reports []expectation) {
	c.Helper()
	deadline := time.Now().Add(waitTimeout)
	for {
		differences := c.diffReports(on, "after "+fault, reports)
		if len(differences) == 0 {
			return
		}
		if time.Now().After(deadline) {
			c.Fatalf("not right within %v:\n%s", waitTimeout, strings.Join(differences, "\n"))
		}
	}
}

// awaitHealthy waits until `ctl check` and `ctl doctor` on agent i report no problem.
func (c *cluster) awaitHealthy(i int) {
	c.Helper()
	c.awaitResult(i, func(got commandResult) bool { return got.code == 0 }, "check")
	c.awaitResult(i, func(got commandResult) bool { return got.code == 0 }, "doctor")
}

// awaitResult runs a command on agent i's host until its result satisfies ok.
func (c *cluster) awaitResult(i int, ok func(commandResult) bool, args ...string) {
	c.Helper()
	deadline, cancel := context.WithTimeout(c.Context(), waitTimeout)
	defer cancel()
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	for {
		got := c.runCtl(i, args...)
		if ok(got) {
			return
		}
		select {
		case <-tick.C:
		case <-deadline.Done():
			c.Fatalf("`ctl %s` on %s is not as expected after %v: exit code %d\n%s", strings.Join(args, " "), c.names[i], waitTimeout, got.code, got.out)
		}
	}
}

func (c *cluster) leaderIndex(on int) int {
	c.Helper()
	peers := c.runCtl(on, "operator", "raft", "list-peers").out
	for line := range strings.Lines(peers) {
		if f := strings.Fields(line); slices.Contains(f, "leader") {
			return slices.Index(c.names, f[0])
		}
	}
	c.Fatalf("no leader:\n%s", peers)
	return -1
}

// startHTTPService starts an HTTP server whose health check passes, and returns its address.
func startHTTPService(t *testing.T) (address string, stop func()) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &http.Server{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})}
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = s.Serve(l) // returns on Close
	}()
	stop = func() {
		_ = s.Close()
		<-done
	}
	t.Cleanup(stop)
	return l.Addr().String(), stop
}
