// Package agentproc runs real ctl agents as child processes, for tests and benchmarks that need real sockets, files and
// signals.
//
// It uses only ctl's command line, configuration file, signals and HTTP API. An agent's output always goes to a file in
// its directory, the caller of Start must stop the process, and an agent inherits only PATH, TMPDIR and GORACE
// from the caller's environment.
package agentproc

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/test/e2e/auditlog"
)

// Spec describes one agent.
type Spec struct {
	Binary string // path to the ctl binary
	Dir    string // holds config/, data/ and agent.log; created by Start
	Name   string // node name
	Bind   string // address for Raft, RPC and gossip
	Client string // address of the HTTP API; "" is Bind
	Server bool
	Expect int      // bootstrap_expect; 0 omits it
	Join   []string // retry_join
	// Dev starts `ctl agent -dev` with no data directory; Server, Expect and
	// Join are then ignored.
	Dev bool
	// Extra holds additional settings, which override the others.
	Extra map[string]any
	Env   []string // additional environment variables, NAME=value
	// Args is the command line for a process other than an agent, which gets no configuration file. It is nil for
	// agents.
	Args []string
	// Spawn starts the command, for example in another network namespace. If it is nil,
	// Start uses (*exec.Cmd).Start.
	Spawn func(*exec.Cmd) error
}

// Config returns the agent's configuration file.
func (s Spec) Config() ([]byte, error) {
	conf := map[string]any{
		"node_name":   s.Name,
		"bind_addr":   s.Bind,
		"client_addr": s.clientAddr(),
		"log_level":   "INFO",
	}
	if !s.Dev {
		conf["data_dir"] = filepath.Join(s.Dir, "data")
		conf["server"] = s.Server
		if s.Expect > 0 {
			conf["bootstrap_expect"] = s.Expect
		}
		if len(s.Join) > 0 {
			conf["retry_join"] = s.Join
		}
	}
	maps.Copy(conf, s.Extra)
	return json.MarshalIndent(conf, "", "  ")
}

// auditPath returns the audit log path used while agent records are checked. An agent with custom audit settings uses
// the default path.
func (s Spec) auditPath() string {
	if _, custom := s.Extra["audit"]; custom {
		return filepath.Join(s.Dir, "data", "audit", "audit.json")
	}
	return filepath.Join(s.Dir, "audit.json")
}

func (s Spec) logPath() string { return filepath.Join(s.Dir, "agent.log") }

func (s Spec) clientAddr() string {
	if s.Client == "" {
		return s.Bind
	}
	return s.Client
}

// HTTPAddr returns host:port of the agent's HTTP API.
func (s Spec) HTTPAddr() string { return net.JoinHostPort(s.clientAddr(), "8500") }

// Process is one run of an agent.
type Process struct {
	Spec    Spec
	Started time.Time // the time just before the binary was executed
	cmd     *exec.Cmd
	exited  chan struct{}

	mu  sync.Mutex
	err error // from Wait; set before exited is closed
}

// Start writes the configuration and starts the agent without waiting for it to serve. The caller must call Kill or
// Stop. All runs in the same directory append to one log.
func Start(s Spec) (*Process, error) {
	if err := os.MkdirAll(s.Dir, 0o700); err != nil {
		return nil, err
	}
	args := s.Args
	var record *auditlog.Agent
	if args == nil {
		var err error
		if args, err = s.writeConfig(); err != nil {
			return nil, err
		}
		record = auditlog.Begin(s.Name, auditlog.Files{Log: s.logPath(), Audit: s.auditPath(), Data: filepath.Join(s.Dir, "data")})
	}
	log, err := os.OpenFile(s.logPath(), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer log.Close() // the child has its own descriptor

	cmd := exec.Command(s.Binary, args...)
	cmd.Stdout, cmd.Stderr = log, log
	cmd.Env = append([]string{"PATH=" + os.Getenv("PATH"), "HOME=" + s.Dir, "TMPDIR=" + os.TempDir(), RaceEnv()}, s.Env...)
	p := &Process{Spec: s, Started: time.Now(), cmd: cmd, exited: make(chan struct{})}
	if s.Spawn != nil {
		err = s.Spawn(cmd)
	} else {
		err = cmd.Start()
	}
	if err != nil {
		return nil, fmt.Errorf("start %s: %w", s.Name, err)
	}
	go func() { // returns when the process exits, which Kill and Stop wait for
		err := cmd.Wait()
		record.End(cmd.ProcessState.ExitCode() < 0)
		p.mu.Lock()
		p.err = err
		p.mu.Unlock()
		close(p.exited)
	}()
	return p, nil
}

// writeConfig writes the configuration file and returns the agent's command line.
func (s Spec) writeConfig() ([]string, error) {
	written := s
	if auditlog.Enabled() {
		written.Extra = auditlog.Settings(s.auditPath())
		maps.Copy(written.Extra, s.Extra)
	}
	conf, err := written.Config()
	if err != nil {
		return nil, fmt.Errorf("encode configuration of %s: %w", s.Name, err)
	}
	confDir := filepath.Join(s.Dir, "config")
	if err := os.MkdirAll(confDir, 0o700); err != nil {
		return nil, err
	}
	if err := os.WriteFile(filepath.Join(confDir, "agent.json"), conf, 0o600); err != nil {
		return nil, err
	}
	if s.Dev {
		return []string{"agent", "-dev", "-config-dir", confDir}, nil
	}
	return []string{"agent", "-config-dir", confDir}, nil
}

// PID returns the process ID.
func (p *Process) PID() int { return p.cmd.Process.Pid }

// Exited returns a channel that is closed when the process has exited.
func (p *Process) Exited() <-chan struct{} { return p.exited }

// Running reports whether the process is still running.
func (p *Process) Running() bool {
	select {
	case <-p.exited:
		return false
	default:
		return true
	}
}

// Err returns the process's exit error. It is nil while the process runs and for exit code 0.
func (p *Process) Err() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.err
}

// Kill sends SIGKILL and waits for the process to exit. It does nothing if the process has already exited.
func (p *Process) Kill() {
	_ = p.cmd.Process.Kill() // fails only if it has exited
	<-p.exited
}

// Stop sends SIGTERM and waits for the process to exit. After grace it kills the process and returns an error.
func (p *Process) Stop(grace time.Duration) error {
	if err := p.terminate(); err != nil {
		p.Kill()
		return err
	}
	timer := time.NewTimer(grace)
	defer timer.Stop()
	select {
	case <-p.exited:
		return nil
	case <-timer.C:
		p.Kill()
		return fmt.Errorf("%s did not end within %v of SIGTERM", p.Spec.Name, grace)
	}
}

// LogPath returns the path of the agent's log file.
func (p *Process) LogPath() string { return p.Spec.logPath() }

// LogTail returns about the last n bytes of the agent's output, for messages.
func (p *Process) LogTail(n int64) string {
	f, err := os.Open(p.LogPath())
	if err != nil {
		return err.Error()
	}
	defer f.Close()
	if size, err := f.Seek(0, io.SeekEnd); err == nil {
		_, _ = f.Seek(max(0, size-n), io.SeekStart) // after an error it reads the whole file
	}
	text, err := io.ReadAll(f)
	if err != nil {
		return err.Error()
	}
	return string(text)
}

// errNoClock is returned by StartWithClock on unsupported platforms.
var errNoClock = errors.New("a program's clock can be shifted only on Linux on amd64")

// ErrExited is wrapped in Await's error if the agent has exited.
var ErrExited = errors.New("agent ended")

// Await calls cond every interval until it returns true. It fails if the agent exits or ctx is done first.
func (p *Process) Await(ctx context.Context, interval time.Duration, cond func(context.Context) bool) error {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for {
		if cond(ctx) {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("wait for %s: %w\n%s", p.Spec.Name, ctx.Err(), p.LogTail(2000))
		case <-p.exited:
			return fmt.Errorf("%w: %s: %w\n%s", ErrExited, p.Spec.Name, p.Err(), p.LogTail(2000))
		case <-tick.C:
		}
	}
}

// Put writes a key through the agent and reports whether the write was acknowledged.
func (p *Process) Put(ctx context.Context, client *http.Client, key, value string) bool {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	body, err := p.Send(ctx, client, http.MethodPut, "/v1/kv/"+key, value)
	return err == nil && strings.TrimSpace(string(body)) == "true"
}

// AwaitWritable waits until the agent acknowledges a write of the key "ready".
func (p *Process) AwaitWritable(ctx context.Context, client *http.Client) error {
	return p.Await(ctx, 20*time.Millisecond, func(ctx context.Context) bool { return p.Put(ctx, client, "ready", "1") })
}

// Send sends a request to the agent and returns the response body. Any status but 200 is an error.
func (p *Process) Send(ctx context.Context, client *http.Client, method, path, body string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, method, "http://"+p.Spec.HTTPAddr()+path, strings.NewReader(body))
	if err != nil {
		return nil, err
	}
	resp, err := client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = fmt.Errorf("%s %s: status %d: %s", method, path, resp.StatusCode, text)
	}
	return text, err
}
