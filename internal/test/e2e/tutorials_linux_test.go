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
)

// TestTutorials runs the commands of the README and the tutorials word for word, each page in a new
// directory, and compares the outputs that the page shows. Commands that run until they are stopped have
// a terminal of their own.
func TestTutorials(t *testing.T) {
	t.Parallel()
	binDir := programDir(t)
	for _, x := range []struct{ page, shell string }{
		{"README.md", "bash"},
		{"docs/tutorials/first-steps.md", "bash"},
		{"docs/tutorials/first-steps.md", "zsh"}, // the shell of macOS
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
				s.follow(step)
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

// endless matches commands that run until they are stopped.
var endless = regexp.MustCompile(`(?m)^(make run|make demo|ctl demo|ctl agent .*[^&]|ctl .* -watch .*)$`)

// openShell starts a shell in the test's own network, where all addresses of the pages are free, and with its
// own processes, so that a page may end them by name.
func openShell(t *testing.T, program, binDir string) *shellProcess {
	t.Helper()
	s := &shellProcess{T: t, dir: t.TempDir()}
	root, err := filepath.Abs("../../..")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Symlink(binDir, filepath.Join(s.dir, "bin")); err != nil { // the first pages have not installed it
		t.Fatal(err)
	}
	own := []string{"--net", "--pid", "--fork", "--kill-child", "--mount-proc"}
	if os.Geteuid() != 0 {
		own = append(own, "--map-root-user")
	}
	cmd := exec.CommandContext(t.Context(), "unshare", append(own, program)...)
	cmd.Dir = s.dir
	cmd.Env = []string{"PATH=" + binDir + ":" + os.Getenv("PATH"), "HOME=" + s.dir, "TMPDIR=" + s.dir, "LANG=C.UTF-8", "SOURCES=" + root}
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
		_ = cmd.Process.Kill() // with all that it started
		_ = cmd.Wait()
	})
	// The program is built already: make only runs the rest of the target.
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
	dir string
	in  io.WriteCloser
	out *bufio.Reader
	ran int
	log string // the file with the output of the last commands
}

// run runs lines in the shell, in the background on request, and returns their output.
func (s *shellProcess) run(lines string, background bool) (output string, err error) {
	s.ran++
	script, log := fmt.Sprintf("%s/%d.sh", s.dir, s.ran), fmt.Sprintf("%s/%d.out", s.dir, s.ran)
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

// follow runs the commands of a step until they succeed with the output of the page: agents need some time,
// which a reader needs to type the next command. Commands that run until they are stopped go on when they
// have printed what the page shows.
func (s *shellProcess) follow(st step) {
	s.Helper()
	background := endless.MatchString(st.commands)
	out, err := s.run(st.commands, background)
	tick := time.NewTicker(requestTick)
	defer tick.Stop()
	for end := time.Now().Add(patience); err != nil || !shown(st.output, out, background); <-tick.C {
		if time.Now().After(end) {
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

// shown reports whether a page shows an output, or its beginning. Trailing spaces do not count. A page may
// show no output.
func shown(page, output string, beginning bool) bool {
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

// TestDemo checks what the pages do not show: a second demo uses the first one, and a demo that ends leaves
// neither processes nor files.
func TestDemo(t *testing.T) {
	t.Parallel()
	binDir := programDir(t)
	s := openShell(t, "bash", binDir)
	for _, st := range []step{
		{"ctl demo\n", "Starting three servers and three clients ...\nThe demo is ready"},
		{"ctl demo | head -n 1\n", "The demo is already running. Open the dashboard:"},
		{"ctl demo ctl kv get config/web/banner\n", "Free delivery this week"},
		{"pkill -INT -x -f 'ctl demo'\n", ""},
		{"pgrep -f config-file; ls $TMPDIR | grep ctl-demo; echo nothing left\n", "nothing left"},
	} {
		s.follow(st)
	}
}
