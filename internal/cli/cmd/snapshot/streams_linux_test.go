package snapshot_test

import (
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/cli/clitest"
	"github.com/ctl-sh/ctl/internal/cli/cmd/snapshot"
)

func TestSaveToStandardOutput(t *testing.T) {
	good := string(buildArchive(t))
	for _, c := range []struct {
		name, body string
		args       []string
		terminal   bool
		code       int
		out, err   string
	}{
		{"only the snapshot", good, []string{"-"}, false, 0, good, "Saved and verified"},
		{"a truncated download", good[:100], []string{"-"}, false, 1, good[:100], "Error verifying"},
		{"a terminal", good, []string{"-"}, true, 1, "", "cannot write a snapshot to a terminal"},
		{"a terminal by its name", good, []string{"/dev/ptmx"}, false, 1, "", "cannot write a snapshot to a terminal"},
		{"a name to append to", good, []string{"-append-filename=dc", "-"}, false, 1, "", "-append-filename"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Chdir(t.TempDir())
			agent := clitest.NewAgent(t, map[string]clitest.Response{"GET /v1/snapshot": {Body: c.body}})
			args := append([]string{"snapshot", "save"}, c.args...)
			got := clitest.Do(t, snapshot.NewCommand, clitest.Run{Args: args, Agent: agent, Terminal: c.terminal})
			if got.Code != c.code || got.Out != c.out || !strings.Contains(got.Err, c.err) {
				t.Errorf("got exit code %d, %d bytes and %q, want %d, %d bytes and %q", got.Code, len(got.Out), got.Err, c.code, len(c.out), c.err)
			}
		})
	}
}

// pipeWithContent returns the path of a pipe that holds content, which must fit into its buffer.
func pipeWithContent(t *testing.T, content string) string {
	t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = r.Close() })
	defer w.Close()
	if _, err := io.WriteString(w, content); err != nil {
		t.Fatal(err)
	}
	return fmt.Sprint("/dev/fd/", r.Fd())
}

func TestReadFromStreams(t *testing.T) {
	good, temp := string(buildArchive(t)), t.TempDir()
	t.Setenv("TMPDIR", temp)
	for content, code := range map[string]int{good: 0, good[:100]: 1, "": 1} {
		for _, command := range []string{"restore", "inspect"} {
			for _, name := range []string{"-", pipeWithContent(t, content)} {
				agent := clitest.NewAgent(t, map[string]clitest.Response{"PUT /v1/snapshot": {}})
				got := clitest.Do(t, snapshot.NewCommand, clitest.Run{Args: []string{"snapshot", command, name}, In: content, Agent: agent})
				var sent, want string
				for _, r := range agent.Requests() {
					sent += r.Body
				}
				if command == "restore" && code == 0 {
					want = good
				}
				if got.Code != code || sent != want {
					t.Errorf("%s %s with %d bytes: got %+v and sent %d bytes, want exit code %d and %d bytes",
						command, name, len(content), got, len(sent), code, len(want))
				}
			}
		}
	}
	if left, _ := os.ReadDir(temp); len(left) > 0 {
		t.Errorf("temporary files are left: %v", left)
	}
}
