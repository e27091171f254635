package e2e

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/test/testenv"
)

// runbooks are the how-to pages that are written for a cluster from `ctl init`.
var runbooks = []string{
	"secure-cluster", "tokens", "monitoring", "prometheus", "backup-and-restore", "rolling-upgrades", "disaster-recovery",
}

// TestIntegrationRunbooks runs the sh blocks of the runbooks, unchanged, against hosts that each have their own network
// and file system. The scripts in testdata/newcluster create the situations and check the outcomes.
func TestIntegrationRunbooks(t *testing.T) {
	t.Parallel()
	testenv.RequireNamespaces(t)
	binDir, guides := binaryDir(t), t.TempDir()
	for name, text := range readRunbookBlocks(t) {
		file := filepath.Join(guides, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(text), 0o600)); err != nil {
			t.Fatal(err)
		}
	}
	t.Run("tokens, monitoring, backup, upgrade and restore", func(t *testing.T) {
		t.Parallel()
		testenv.RequireProgram(t, "prometheus")
		const version = "abc1234" // what `make build` sets in a clone without tags
		next, err := agentproc.BuildVersion(t.Context(), t.TempDir(), version)
		if err != nil {
			t.Fatal(err)
		}
		runOnNewCluster(t, binDir, "operate.sh", "GUIDES="+guides, "NEXT="+next, "NEXT_VERSION="+version)
	})
	for _, c := range []struct{ name, script, delay string }{
		{"setup and hosts", "test.sh", ""},
		{"outages", "outages.sh", ""},
		{"corrupt log", "corrupt.sh", ""},
		{"restore before the client has noticed the new cluster", "recover.sh", "0"},
		{"restore after the empty cluster has denied its tokens", "recover.sh", "10"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			runOnNewCluster(t, binDir, c.script, "GUIDES="+guides, "DELAY="+c.delay)
		})
	}
}

// TestRunbookScriptsRunAllBlocks checks that every sh block of the runbooks is run by a script.
func TestRunbookScriptsRunAllBlocks(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("testdata/newcluster/*.sh")
	if err != nil {
		t.Fatal(err)
	}
	var lines []string
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		lines = append(lines, strings.Split(string(text), "\n")...)
	}
	for name := range readRunbookBlocks(t) {
		parts := strings.Split(strings.Replace(name, "/", " ", 1), ".") // page and section, number, kind
		run := "run " + parts[0]
		if parts[2] == "sh" && !slices.Contains(lines, run) && !slices.Contains(lines, run+" "+parts[1]) {
			t.Errorf("no script in testdata/newcluster has the line %q", run)
		}
	}
}

// readRunbookBlocks returns the sh and yaml blocks of the runbooks by file name. The second sh block below the heading
// "Add a host" in secure-cluster.md would be secure-cluster/add-a-host.2.sh. Blocks above the first heading are in "top".
func readRunbookBlocks(t *testing.T) map[string]string {
	t.Helper()
	blocks, slug := map[string]string{}, strings.NewReplacer(" ", "-", ".", "")
	for _, page := range runbooks {
		for _, kind := range []string{"sh", "yaml"} {
			counts := map[string]int{}
			for _, b := range readCodeBlocks(t, page+".md", kind) {
				section := cmp.Or(slug.Replace(strings.ToLower(b.heading)), "top")
				counts[section]++
				blocks[fmt.Sprintf("%s/%s.%d.%s", page, section, counts[section], kind)] = b.text
			}
		}
	}
	return blocks
}

// runOnNewCluster runs a script from testdata/newcluster in its own namespaces, with extra environment variables.
func runOnNewCluster(t *testing.T, binDir, script string, env ...string) {
	sources, err := filepath.Abs("testdata/newcluster")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, "unshare", "--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc", "sh", filepath.Join(sources, script))
	cmd.Dir, cmd.WaitDelay = t.TempDir(), time.Second
	cmd.Env = []string{"PATH=" + binDir + ":/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "HOME=" + cmd.Dir, "TMPDIR=" + cmd.Dir, "SOURCES=" + sources}
	cmd.Env = append(cmd.Env, env...)
	out, err := cmd.CombinedOutput()
	t.Logf("%s", out)
	if err != nil {
		t.Error(err)
	}
}
