package e2e

import (
	"bufio"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/test/testenv"
)

// TestIntegrationTutorials runs the commands in the README and the tutorials verbatim, each page in a new directory,
// and compares their output with the page. Long-running commands get their own terminal.
func TestIntegrationTutorials(t *testing.T) {
	t.Parallel()
	binDir := binaryDir(t)
	for _, x := range []struct{ page, shell string }{
		{"README.md", "bash"},
		{"README.md", "zsh"},
		{"docs/tutorials/first-steps.md", "bash"},
		{"docs/tutorials/first-steps.md", "zsh"}, // the macOS default shell
		{"docs/tutorials/first-cluster.md", "bash"},
		{"docs/tutorials/dashboard.md", "bash"},
	} {
		t.Run(x.page+"/"+x.shell, func(t *testing.T) {
			text, err := os.ReadFile(filepath.Join("../../..", x.page))
			if err != nil {
				t.Fatal(err)
			}
			steps := readSteps(string(text))
			if len(steps) < 2 {
				t.Fatalf("%d blocks of commands: are they still recognised?", len(steps))
			}
			s := openShell(t, x.shell, binDir)
			for _, step := range steps {
				s.runStep(step)
			}
		})
	}
}

// step is a block of commands with the output that the page shows for it, or "".
type step struct{ commands, output string }

var commandBlock = regexp.MustCompile("(?ms)^```sh\n(.*?)^```\n(?:\n```text\n(.*?)^```$)?")

// readSteps returns the blocks of kind sh in a page. A block of kind text immediately after one is its
// output.
func readSteps(page string) (steps []step) {
	for _, m := range commandBlock.FindAllStringSubmatch(page, -1) {
		steps = append(steps, step{m[1], m[2]})
	}
	return steps
}

// longRunningPattern matches commands that run until they are stopped.
var longRunningPattern = regexp.MustCompile(`(?m)^(make run|make demo|ctl demo|ctl agent .*[^&]|ctl .* -watch .*)$`)

// openShell starts a shell in its own network namespace, where all addresses in the pages are free, and its own PID
// namespace, so that a page can kill processes by name.
func openShell(t *testing.T, shellName, binDir string) *shellProcess {
	t.Helper()
	testenv.RequireProgram(t, "ip")
	testenv.RequireProgram(t, shellName)
	s := &shellProcess{T: t, dir: t.TempDir()}
	root, err := filepath.Abs("../../..")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(binDir, filepath.Join(s.dir, "bin")); err != nil { // the first pages have not installed it
		t.Fatal(err)
	}
	unshareArgs := []string{"--net", "--pid", "--fork", "--kill-child", "--mount-proc"}
	if os.Geteuid() != 0 {
		unshareArgs = append(unshareArgs, "--map-root-user")
	}
	cmd := exec.CommandContext(t.Context(), "unshare", append(unshareArgs, shellName)...)
	cmd.Dir = s.dir
	cmd.Env = []string{"PATH=" + binDir + ":" + os.Getenv("PATH"), "HOME=" + s.dir, "TMPDIR=" + s.dir, "LANG=C.UTF-8", "SOURCES=" + root}
	cmd.Env = append(cmd.Env, agentproc.RaceEnv())
	// make install runs a generator, which needs Go's caches although HOME is new.
	for _, name := range []string{"GOCACHE", "GOMODCACHE", "GOFLAGS"} {
		value, err := exec.Command("go", "env", name).Output()
		if err != nil {
			t.Fatalf("go env %s: %v", name, err)
		}
		cmd.Env = append(cmd.Env, name+"="+strings.TrimSpace(string(value)))
	}
	if s.in, err = cmd.StdinPipe(); err != nil {
		t.Fatal(err)
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	s.out = bufio.NewReader(out)
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = s.in.Close()
		_ = cmd.Process.Kill() // along with its children
		_ = cmd.Wait()
	})
	// The binary is already built, so make runs only the rest of the target.
	const prepare = `ip link set lo up
make() { command make --no-print-directory -C "$SOURCES" -o build BIN="$HOME/bin" "$@"; }`
	if out, err := s.run(prepare, false); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return s
}

// shellProcess is a shell that keeps its variables and its directory between commands.
type shellProcess struct {
	*testing.T
	dir  string
	in   io.WriteCloser
	out  *bufio.Reader
	runs int
	log  string // file with the latest commands' output
}

// run runs lines in the shell, optionally in the background, and returns their output.
func (s *shellProcess) run(lines string, background bool) (output string, err error) {
	s.runs++
	script, log := fmt.Sprintf("%s/%d.sh", s.dir, s.runs), fmt.Sprintf("%s/%d.out", s.dir, s.runs)
	if err := os.WriteFile(script, []byte(lines+"\n"), 0o600); err != nil {
		return "", err
	}
	end := "; echo $?\n"
	if background {
		end = " & echo 0\n"
	}
	if _, err := fmt.Fprintf(s.in, ". %s >%s 2>&1 </dev/null%s", script, log, end); err != nil {
		return "", err
	}
	code, err := s.out.ReadString('\n')
	if err != nil {
		return "", fmt.Errorf("the shell has ended: %w", err)
	}
	s.log = log
	if background {
		return "", nil
	}
	text, err := os.ReadFile(log)
	if err == nil && code != "0\n" {
		err = fmt.Errorf("exit code %s", strings.TrimSpace(code))
	}
	return string(text), err
}

// runStep retries a step's commands until they succeed with the page's output: agents need the time that a reader would
// spend typing the next command. For a long-running command, it returns once the command has printed what the page
// shows.
func (s *shellProcess) runStep(st step) {
	s.Helper()
	background := longRunningPattern.MatchString(st.commands)
	out, err := s.run(st.commands, background)
	tick := time.NewTicker(requestPollInterval)
	defer tick.Stop()
	for deadline := time.Now().Add(waitTimeout); err != nil || !outputMatchesPage(st.output, out, background); <-tick.C {
		if time.Now().After(deadline) {
			s.Fatalf("%s%v\ngot\n%s\nwant\n%s", st.commands, err, out, st.output)
		}
		if background {
			var text []byte
			text, err = os.ReadFile(s.log)
			out = string(text)
		} else {
			out, err = s.run(st.commands, false)
		}
	}
	s.Logf("%s%s", st.commands, out)
}

// outputMatchesPage reports whether the page shows the output or, with beginning, a prefix of it. Trailing spaces are
// ignored, and a page that shows no output always matches.
func outputMatchesPage(page, output string, beginning bool) bool {
	trim := func(text string) string {
		lines := strings.Split(strings.TrimSpace(text), "\n")
		for i, l := range lines {
			lines[i] = strings.TrimRight(l, " ")
		}
		return strings.Join(lines, "\n")
	}
	page, output = trim(page), trim(output)
	return page == "" || page == output || beginning && strings.HasPrefix(output, page)
}

// TestIntegrationDemo checks what the pages do not show: the printed mesh calls work, a second demo reuses the first,
// and a demo leaves no processes or files behind when it exits.
func TestIntegrationDemo(t *testing.T) {
	t.Parallel()
	binDir := binaryDir(t)
	testenv.RequireProgram(t, "curl")
	s := openShell(t, "bash", binDir)
	s.runStep(step{"ctl demo\n", "Starting three servers and three client agents...\nThe demo is ready"})
	printed, err := os.ReadFile(s.log)
	if err != nil {
		t.Fatal(err)
	}
	calls := regexp.MustCompile(`curl (\S+)\n +curl (\S+)\n +(ctl why .*)\n(?s:.*)web UI at (\S+)`).FindStringSubmatch(string(printed))
	if calls == nil {
		t.Fatalf("want two curl commands, ctl why and the web UI's URL in:\n%s", printed)
	}
	for _, st := range []step{
		{"curl -s " + calls[1], `{"status": "ok"}`},
		// The sidecar accepts the connection, then closes (52) or resets (56) it.
		{"curl -s " + calls[2] + "; case $? in 52|56) echo denied; esac", "denied"},
		{"ctl demo " + calls[3] + " | grep -i 'intention.*den'", ""},
		{"curl -sf -o /dev/null " + calls[4], ""},
		{"ctl demo | head -n 1\n", "The demo is already running. Open the web UI at http://127.0.0.5:8500/ui/ or start the dashboard:"},
		{"ctl demo ctl kv get config/web/banner\n", "Free delivery this week"},
		{"pkill -INT -x -f 'ctl demo'\n", ""},
		{"pgrep -f 'config-file|proxy-id'; ls $TMPDIR | grep ctl-demo; echo nothing left\n", "nothing left"},
	} {
		s.runStep(st)
	}
}
