package doctor

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/test/chaos"
	"github.com/ctl-sh/ctl/internal/test/testenv"
)

// waitTimeout bounds every wait.
const waitTimeout = 60 * time.Second

var (
	binariesDir = flag.String("programs", "", "directory with the programs 1.2.0/ctl and 1.1.0/ctl; empty builds them")
	addresses   agentproc.Allocator
)

// binaryPath returns the path of the ctl binary with the given version.
func binaryPath(version string) string { return filepath.Join(*binariesDir, version, "ctl") }

// Binary versions. Most agents run the first.
const (
	version      = "1.2.0"
	olderVersion = "1.1.0"
)

func TestMain(m *testing.M) {
	flag.Parse()
	os.Exit(func() int {
		if *binariesDir != "" {
			return m.Run()
		}
		dir, err := os.MkdirTemp("", "ctl-doctor-")
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		defer os.RemoveAll(dir)
		*binariesDir = dir
		for _, v := range []string{version, olderVersion} {
			if _, err := agentproc.BuildVersion(context.Background(), filepath.Join(dir, v), v); err != nil {
				fmt.Fprintln(os.Stderr, err)
				return 1
			}
		}
		return m.Run()
	}())
}

// cluster is a cluster with a fault. Test cleanup kills its agents.
type cluster struct {
	t       *testing.T
	dir     string
	addrs   []string // each agent's address for the other agents
	apiURLs []string // each agent's HTTP API URL for this test
	fabric  chaos.Fabric
	procs   map[int]*agentproc.Process
}

// newCluster returns a cluster for n agents on loopback addresses.
func newCluster(t *testing.T, n int) *cluster {
	t.Helper()
	w := &cluster{t: t, dir: tmpfsDir(t), addrs: addresses.Loopback(n), procs: map[int]*agentproc.Process{}}
	if err := agentproc.CanListen(w.addrs[0]); err != nil {
		t.Fatalf("this test needs the whole loopback block 127.0.0.0/8: %v", err)
	}
	for _, at := range w.addrs {
		w.apiURLs = append(w.apiURLs, "http://"+at+":8500")
	}
	t.Cleanup(w.close)
	return w
}

// newNetworkCluster returns a cluster for n agents, each in its own network namespace. Their HTTP
// APIs listen on the loopback interface of the namespace, and the test connects through tunnels.
func newNetworkCluster(t *testing.T, n int) *cluster {
	t.Helper()
	testenv.RequireNamespaces(t)
	fabric, err := chaos.NewFabric(n)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := fabric.Close(); err != nil {
			t.Error(err)
		}
	})
	if !fabric.CanIsolate() {
		t.Fatal("the machine supports no network namespaces: install iproute2")
	}
	w := &cluster{t: t, dir: tmpfsDir(t), fabric: fabric, procs: map[int]*agentproc.Process{}}
	for i, local := range addresses.Loopback(n) {
		w.addrs = append(w.addrs, fabric.BindAddr(i))
		w.apiURLs = append(w.apiURLs, "http://"+local+":8500")
		startTunnel(t, local+":8500", fabric.Dialer(i), fabric.ClientAddr(i)+":8500")
	}
	t.Cleanup(w.close)
	return w
}

// tmpfsDir returns a directory on tmpfs if the host has one. On a slow test disk, doctor would correctly report a
// finding.
func tmpfsDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("/dev/shm", "ctl-doctor-") //nolint:usetesting // tmpfs
	if err != nil {
		return t.TempDir()
	}
	t.Cleanup(func() {
		if err := os.RemoveAll(dir); err != nil {
			t.Error(err)
		}
	})
	return dir
}

// startTunnel forwards connections to address, as ssh -L does.
func startTunnel(t *testing.T, address string, dial func(context.Context, string, string) (net.Conn, error), to string) {
	t.Helper()
	l, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			near, err := l.Accept()
			if err != nil {
				return
			}
			wg.Go(func() { splice(ctx, near, dial, to) })
		}
	})
	t.Cleanup(func() {
		cancel()
		_ = l.Close()
		wg.Wait()
	})
}

// splice copies data between a connection and a new one to another address.
func splice(ctx context.Context, near net.Conn, dial func(context.Context, string, string) (net.Conn, error), to string) {
	defer near.Close()
	far, err := dial(ctx, "tcp", to)
	if err != nil {
		return // closes the client's connection
	}
	defer far.Close()
	stop := context.AfterFunc(ctx, func() { _, _ = near.Close(), far.Close() })
	defer stop()
	var wg sync.WaitGroup
	for _, conns := range [][2]net.Conn{{near, far}, {far, near}} {
		wg.Go(func() {
			_, _ = io.Copy(conns[0], conns[1]) // returns when either side closes the connection
			_, _ = conns[0].Close(), conns[1].Close()
		})
	}
	wg.Wait()
}

// fastFailureSettings returns settings that make a cluster detect failures quickly.
func fastFailureSettings() map[string]any {
	return map[string]any{
		"gossip_lan":  map[string]any{"gossip_interval": "50ms", "probe_interval": "400ms", "probe_timeout": "300ms", "suspicion_mult": 2},
		"autopilot":   map[string]any{"server_stabilization_time": "500ms", "cleanup_dead_servers": false},
		"performance": map[string]any{"rpc_hold_timeout": "1s", "leave_drain_time": "100ms"},
	}
}

// serverSpec returns the spec for agent i as one of n servers.
func (w *cluster) serverSpec(i, n int) agentproc.Spec {
	s := w.clientSpec(i, n)
	s.Server, s.Expect = true, n
	s.Name = "s" + strconv.Itoa(i+1)
	s.Dir = filepath.Join(w.dir, s.Name)
	return s
}

// clientSpec returns the spec for agent i as a client of n servers.
func (w *cluster) clientSpec(i, n int) agentproc.Spec {
	s := agentproc.Spec{
		Binary: binaryPath(version), Name: "c" + strconv.Itoa(i+1), Bind: w.addrs[i], Join: w.addrs[:n], Extra: fastFailureSettings(),
	}
	s.Dir = filepath.Join(w.dir, s.Name)
	if w.fabric != nil {
		s.Client = w.fabric.ClientAddr(i)
		s.Spawn = func(cmd *exec.Cmd) error { return w.fabric.Spawn(i, cmd) }
		s.Extra["encrypt"] = gossipKey
	}
	return s
}

// Gossip keys.
const (
	gossipKey      = "MDEyMzQ1Njc4OWFiY2RlZjAxMjM0NTY3ODlhYmNkZWY="
	otherGossipKey = "ZmVkY2JhOTg3NjU0MzIxMGZlZGNiYTk4NzY1NDMyMTA="
)

func (w *cluster) start(i int, s agentproc.Spec) {
	w.t.Helper()
	p, err := agentproc.Start(s)
	if err != nil {
		w.t.Fatal(err)
	}
	w.procs[i] = p
}

// startServers starts the first n agents as servers, and waits until doctor reports no findings.
func (w *cluster) startServers(n int) {
	w.t.Helper()
	for i := range n {
		w.start(i, w.serverSpec(i, n))
	}
	w.awaitHealthy()
}

func (w *cluster) close() {
	for _, p := range w.procs {
		p.Kill()
		if w.t.Failed() {
			w.t.Logf("the end of the log of %s:\n%s", p.Spec.Name, p.LogTail(3000))
		}
	}
}

// report is the JSON output of doctor.
type report struct {
	Healthy   bool
	Agents    []struct{ Address, Node, Error string }
	Findings  []finding
	Unchecked []string
}

type finding struct {
	Severity, Check, Subject, Summary, Fix string
	Evidence                               []string
}

// findingsSummary returns the severity, check and subject of all findings.
func (r report) findingsSummary() string {
	var list []string
	for _, f := range r.Findings {
		list = append(list, strings.TrimSuffix(f.Severity+" "+f.Check+"/"+f.Subject, "/"))
	}
	return strings.Join(list, ", ")
}

// runCtl runs a command, and returns its output and exit code.
func (w *cluster) runCtl(args ...string) (string, int) {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), waitTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, binaryPath(version), args...)
	cmd.Env = []string{"HOME=" + w.dir, "PATH=" + os.Getenv("PATH")}
	out, err := cmd.Output()
	var exitErr *exec.ExitError
	if err != nil && !errors.As(err, &exitErr) {
		w.t.Fatal(err)
	}
	if exitErr != nil && len(exitErr.Stderr) > 0 && len(out) == 0 {
		return string(exitErr.Stderr), exitErr.ExitCode()
	}
	return string(out), cmd.ProcessState.ExitCode()
}

// mustRunCtl runs a command that must succeed, and returns its output.
func (w *cluster) mustRunCtl(args ...string) string {
	w.t.Helper()
	out, code := w.runCtl(args...)
	if code != 0 {
		w.t.Fatalf("ctl %s: exit code %d\n%s", strings.Join(args[:2], " "), code, out)
	}
	return out
}

// runningAgentFlags returns doctor flags with the addresses of all running agents.
func (w *cluster) runningAgentFlags() []string {
	var args []string
	for i, url := range w.apiURLs {
		p := w.procs[i]
		switch {
		case p == nil || !p.Running():
		case args == nil:
			args = []string{"-http-addr", url}
		default:
			args = append(args, "-addr", url)
		}
	}
	return args
}

// diagnosis has the expected findings, in doctor's order.
type diagnosis struct {
	findings string   // "severity check/subject" of all findings
	evidence []string // substrings of the first finding's evidence
	fix      []string // substrings of its fix
	text     []string // substrings of the text output
}

// awaitHealthy waits until doctor reports no findings.
func (w *cluster) awaitHealthy() {
	w.t.Helper()
	w.awaitDiagnosis(diagnosis{text: []string{"No problems found."}})
}

// awaitDiagnosis runs doctor until it reports exactly the expected findings, as text and as JSON. That can take seconds
// after the fault. args are doctor flags; without any it queries all running agents.
func (w *cluster) awaitDiagnosis(want diagnosis, args ...string) {
	w.t.Helper()
	if len(args) == 0 {
		args = w.runningAgentFlags()
	}
	deadline := time.NewTimer(waitTimeout)
	defer deadline.Stop()
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	for {
		text, diffs := w.diffDiagnosis(want, args)
		if len(diffs) == 0 {
			w.t.Logf("\n%s", text)
			return
		}
		select {
		case <-tick.C:
		case <-deadline.C:
			w.t.Fatalf("after %v:\n%s", waitTimeout, strings.Join(diffs, "\n"))
		}
	}
}

// diffDiagnosis runs doctor once per output format, and returns the text output and the differences from the expected
// findings.
func (w *cluster) diffDiagnosis(want diagnosis, args []string) (text string, diffs []string) {
	w.t.Helper()
	miss := func(format string, a ...any) { diffs = append(diffs, fmt.Sprintf(format, a...)) }
	out, code := w.runCtl(append([]string{"doctor", "-o", "json"}, args...)...)
	var r report
	if err := json.Unmarshal([]byte(out), &r); err != nil || len(r.Agents) == 0 || r.findingsSummary() != want.findings {
		miss("findings = %q, want %q; exit code %d:\n%s", r.findingsSummary(), want.findings, code, out)
		return "", diffs
	}
	exit := 16
	if !strings.Contains(want.findings, "critical") && !strings.Contains(want.findings, "warning") {
		exit = 0
	}
	if code != exit || r.Healthy != (exit == 0) {
		miss("exit code %d, healthy %t", code, r.Healthy)
	}
	lines := want.text
	for i, f := range r.Findings {
		lines = append(slices.Clip(lines), strings.ToUpper(f.Severity)+"\n", "    fix:  ", "    seen: ")
		if f.Summary == "" || f.Fix == "" || len(f.Evidence) == 0 {
			miss("a finding without summary, evidence or fix: %+v", f)
		}
		if i > 0 {
			continue
		}
		for _, e := range want.evidence {
			if !strings.Contains(strings.Join(f.Evidence, "\n"), e) {
				miss("no %q in the evidence\n%s", e, strings.Join(f.Evidence, "\n"))
			}
		}
		for _, x := range want.fix {
			if !strings.Contains(f.Fix, x) {
				miss("no %q in the fix %q", x, f.Fix)
			}
		}
	}
	text, code = w.runCtl(append([]string{"doctor"}, args...)...)
	if code != exit {
		miss("exit code %d of the text form", code)
	}
	for _, x := range lines {
		if !strings.Contains(text, x) {
			miss("no %q in\n%s", x, text)
		}
	}
	return text, diffs
}
