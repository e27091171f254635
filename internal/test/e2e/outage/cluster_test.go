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
)

var (
	long    = flag.Bool("long", false, "check the reports 2, 10 and 60 s after each fault, instead of as soon as they are right")
	program = flag.String("ctl", "", "path of the ctl program to test; empty builds it")
)

const (
	// patience bounds every wait for a state without a fault.
	patience = 60 * time.Second
	// maxDuration is the time in which each command must end with -long.
	maxDuration = 3 * time.Second
)

func TestMain(m *testing.M) {
	flag.Parse()
	os.Exit(func() int {
		// The tests wait for most of their time.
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
		if *program == "" {
			if *program, err = agentproc.Build(context.Background(), dir, ""); err != nil {
				fmt.Fprintln(os.Stderr, err)
				return 1
			}
		}
		return m.Run()
	}())
}

// cluster is a cluster of real agents. They end with the test.
type cluster struct {
	*testing.T
	dir    string
	fabric chaos.Fabric
	names  []string
	agents []*agentproc.Process
	// spawn starts the programs of agents instead of the fabric, unless it is nil.
	spawn func(*exec.Cmd) error
}

// newCluster returns a cluster for n agents, each with its own address. If isolate is true, each has
// a network namespace.
func newCluster(t *testing.T, n int, isolate bool) *cluster {
	t.Helper()
	if isolate && os.Geteuid() != 0 && os.Getenv("CI") != "true" {
		t.Skip("network namespaces need root")
	}
	create := chaos.NewLoopback
	if isolate {
		create = chaos.NewFabric
	}
	fabric, err := create(n)
	if err != nil {
		t.Fatal(err)
	}
	// On a slow disk doctor would correctly report a finding.
	dir, err := os.MkdirTemp("/dev/shm", "ctl-outage-") //nolint:usetesting // in memory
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
		Binary: *program, Dir: filepath.Join(c.dir, fmt.Sprint(name, "-", i)), Name: name,
		Bind: c.fabric.BindAddr(i), Client: c.fabric.ClientAddr(i), Server: expect > 0, Expect: expect, Join: join, Extra: config,
		Spawn: spawn,
	})
	if err != nil {
		c.Fatal(err)
	}
	c.names[i], c.agents[i] = name, p
}

// outcome is the result of a command.
type outcome struct {
	out  string
	code int
	took time.Duration
}

// ctl runs a command on the machine of agent i.
func (c *cluster) ctl(i int, args ...string) outcome {
	ctx, cancel := context.WithTimeout(c.Context(), patience)
	defer cancel()
	cmd := exec.CommandContext(ctx, *program, append(args, "-http-addr", "http://"+net.JoinHostPort(c.fabric.ClientAddr(i), "8500"))...)
	cmd.Env = []string{"HOME=" + c.dir, "PATH=" + os.Getenv("PATH"), "NO_COLOR=1", "COLUMNS=120"}
	var out bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &out
	began := time.Now()
	if err := c.fabric.Spawn(i, cmd); err != nil {
		return outcome{out: err.Error(), code: -1}
	}
	_ = cmd.Wait() // the exit code is a result
	return outcome{out.String(), cmd.ProcessState.ExitCode(), time.Since(began)}
}

// firstLines is the number of lines in which a page of the dashboard must show what is wrong: its header and
// title, the names of the columns and the first row.
const firstLines = 5

// report is the expected outcome of a command.
type report struct {
	command string
	code    int
	has     []string // parts of the output
	hasNot  []string
	// beginning is true if this is about the first lines.
	beginning bool
}

// wrong returns the differences to the outcome.
func (r report) wrong(got outcome) []string {
	var list []string
	miss := func(format string, args ...any) { list = append(list, fmt.Sprintf(format, args...)) }
	if *long && got.took > maxDuration {
		miss("took %v, want at most %v", got.took.Round(time.Millisecond), maxDuration)
	}
	if got.code != r.code {
		miss("exit code %d, want %d", got.code, r.code)
	}
	text := strings.ToLower(got.out) // a text may begin a sentence
	if r.beginning {
		lines := strings.SplitAfter(text, "\n")
		text = strings.Join(lines[:min(len(lines), firstLines)], "")
	}
	for _, part := range r.has {
		if !strings.Contains(text, strings.ToLower(part)) {
			miss("no %q", part)
		}
	}
	for _, part := range r.hasNot {
		if strings.Contains(text, strings.ToLower(part)) {
			miss("%q, which is wrong", part)
		}
	}
	return list
}

// compare runs all commands on all machines at the same time and returns the differences to the reports.
func (c *cluster) compare(on []int, when string, reports []report) []string {
	type answer struct {
		i   int
		r   report
		got outcome
	}
	answers := make(chan answer, len(on)*len(reports))
	var running sync.WaitGroup
	for _, i := range on {
		for _, r := range reports {
			running.Go(func() { answers <- answer{i, r, c.ctl(i, strings.Fields(r.command)...)} })
		}
	}
	running.Wait()
	close(answers)
	var differences []string
	shown := map[string]bool{}
	for a := range answers {
		title := fmt.Sprintf("%s: `ctl %s` on %s (%v)", when, a.r.command, c.names[a.i], a.got.took.Round(time.Millisecond))
		if wrong := a.r.wrong(a.got); len(wrong) > 0 {
			differences = append(differences, fmt.Sprintf("%s: %s; it wrote:\n%s", title, strings.Join(wrong, ", "), a.got.out))
		} else if *long && testing.Verbose() && !shown[a.r.command] {
			c.Logf("%s:\n%s", title, a.got.out)
			shown[a.r.command] = true
		}
	}
	return differences
}

// after checks the reports after a fault, with -long after 2, 10 and 60 seconds. Without it, the machine may
// be too busy for such times: the reports must become right within the patience.
//
// since has texts that later reports of `ctl check` and `ctl doctor` contain, too.
func (c *cluster) after(fault string, began time.Time, on []int, reports []report, since ...string) {
	c.Helper()
	later := slices.Clone(reports)
	for i, r := range later {
		if r.command == "check" || r.command == "doctor" {
			later[i].has = append(slices.Clip(r.has), since...)
		}
	}
	if !*long {
		c.become(fault, on, reports)
		c.become(fault, on, later)
		return
	}
	for _, after := range []time.Duration{2 * time.Second, 10 * time.Second, time.Minute} {
		timer := time.NewTimer(time.Until(began.Add(after)))
		select {
		case <-timer.C:
		case <-c.Context().Done():
			return
		}
		for _, difference := range c.compare(on, fmt.Sprintf("%v after %s", after, fault), reports) {
			c.Error(difference)
		}
		reports = later
	}
}

// become waits until all reports are right.
func (c *cluster) become(fault string, on []int, reports []report) {
	c.Helper()
	deadline := time.Now().Add(patience)
	for {
		differences := c.compare(on, "after "+fault, reports)
		if len(differences) == 0 {
			return
		}
		if time.Now().After(deadline) {
			c.Fatalf("not right within %v:\n%s", patience, strings.Join(differences, "\n"))
		}
	}
}

// healthy waits until `ctl check` and `ctl doctor` on agent i report no problem.
func (c *cluster) healthy(i int) {
	c.Helper()
	c.await(i, func(got outcome) bool { return got.code == 0 }, "check")
	c.await(i, func(got outcome) bool { return got.code == 0 }, "doctor")
}

// await runs a command on the machine of agent i until its outcome is right.
func (c *cluster) await(i int, right func(outcome) bool, args ...string) {
	c.Helper()
	deadline, cancel := context.WithTimeout(c.Context(), patience)
	defer cancel()
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	for {
		got := c.ctl(i, args...)
		if right(got) {
			return
		}
		select {
		case <-tick.C:
		case <-deadline.Done():
			c.Fatalf("`ctl %s` on %s is not as expected after %v: exit code %d\n%s", strings.Join(args, " "), c.names[i], patience, got.code, got.out)
		}
	}
}

// leader returns the number of the leader's agent.
func (c *cluster) leader(on int) int {
	c.Helper()
	peers := c.ctl(on, "operator", "raft", "list-peers").out
	for line := range strings.Lines(peers) {
		if f := strings.Fields(line); slices.Contains(f, "leader") {
			return slices.Index(c.names, f[0])
		}
	}
	c.Fatalf("no leader:\n%s", peers)
	return -1
}

// serve starts an HTTP server whose health check passes, and returns its address.
func serve(t *testing.T) (address string, stop func()) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &http.Server{Handler: http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})}
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = s.Serve(l) // ends with Close
	}()
	stop = func() {
		_ = s.Close()
		<-done
	}
	t.Cleanup(stop)
	return l.Addr().String(), stop
}
