package apps

import (
	"fmt"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/ctl-sh/ctl/internal/test/testenv"
)

// buildBinaries builds binaries that Debian lacks, or ships incomplete, into dir, and returns the path of the first.
// module is the directory of a separate Go module.
func buildBinaries(t *testing.T, dir, module string, pkgs ...string) string {
	t.Helper()
	testenv.Require(t, nil)
	// Linking takes most of the time, and omitting debug information halves it.
	build := exec.Command("go", append([]string{"build", "-ldflags=-s -w", "-o", dir + "/"}, pkgs...)...)
	build.Dir = module
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("build %s: %v: %s", pkgs, err, out)
	}
	if pkgs[0] == "." {
		return filepath.Join(dir, module)
	}
	return filepath.Join(dir, path.Base(pkgs[0]))
}

// process is an external process that runs in the background. Test cleanup stops it.
type process struct {
	cmd    *exec.Cmd
	log    string
	exited chan struct{}
}

// startProcess starts a binary that does not daemonize. Its output goes to a file in dir.
func startProcess(t *testing.T, dir, path string, args ...string) *process {
	t.Helper()
	cmd := exec.Command(path, args...)
	cmd.Dir = dir
	return startCommand(t, cmd)
}

// startCommand starts a command that does not daemonize. Its output goes to a file in cmd.Dir.
func startCommand(t *testing.T, cmd *exec.Cmd) *process {
	t.Helper()
	p := &process{cmd: cmd, log: filepath.Join(cmd.Dir, filepath.Base(cmd.Path)+".log"), exited: make(chan struct{})}
	log, err := os.OpenFile(p.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	must(t, err)
	defer log.Close() // the child has its own descriptor
	cmd.Stdout, cmd.Stderr = log, log
	must(t, cmd.Start())
	go func() { // exits with the process, which stop waits for
		_ = p.cmd.Wait() // its result does not matter
		close(p.exited)
	}()
	t.Cleanup(func() {
		p.stop(syscall.SIGKILL)
		if t.Failed() {
			t.Logf("%s said:\n%s", filepath.Base(cmd.Path), p.logTail())
		}
	})
	return p
}

// stop sends a signal and waits for the process to exit.
func (p *process) stop(signal os.Signal) {
	_ = p.cmd.Process.Signal(signal) // fails only if it has exited
	<-p.exited
}

// checkAlive fails if the process has exited.
func (p *process) checkAlive() error {
	select {
	case <-p.exited:
		return fmt.Errorf("it ended by itself: %v", p.cmd.ProcessState)
	default:
		return nil
	}
}

func (p *process) logTail() string {
	text, err := os.ReadFile(p.log)
	if err != nil {
		return err.Error()
	}
	return string(text[max(0, len(text)-4000):])
}

// runCommand runs a command to completion and returns its output.
func runCommand(path string, args ...string) (string, error) {
	out, err := exec.Command(path, args...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s %s: %w: %s", filepath.Base(path), strings.Join(args, " "), err, out)
	}
	return strings.TrimSpace(string(out)), nil
}

// howToCodeBlock returns the n-th code block in a language from a page in docs/how-to, with addresses, ports and
// timeouts replaced. It fails if a string to replace is missing, so that changing the page requires changing the test.
func howToCodeBlock(t *testing.T, page, language string, n int, replace ...string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("../../../../docs/how-to", page))
	must(t, err)
	var blocks []string
	for i, part := range strings.Split("\n"+string(text), "\n```") { // alternately outside and inside code blocks
		if named, block, ok := strings.Cut(part, "\n"); ok && i%2 == 1 && named == language {
			blocks = append(blocks, block+"\n")
		}
	}
	if n >= len(blocks) {
		t.Fatalf("docs/how-to/%s has %d blocks of %q, want number %d", page, len(blocks), language, n)
	}
	block := blocks[n]
	for i := 0; i < len(replace); i += 2 {
		if !strings.Contains(block, replace[i]) {
			t.Fatalf("docs/how-to/%s no longer shows %q in\n%s", page, replace[i], block)
		}
		block = strings.ReplaceAll(block, replace[i], replace[i+1])
	}
	return block
}

// writeFile writes a file and returns its path.
func writeFile(t *testing.T, dir, name, text string) string {
	t.Helper()
	path := filepath.Join(dir, name)
	must(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}
