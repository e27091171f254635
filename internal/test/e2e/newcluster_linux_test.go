package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/test/testenv"
)

// TestIntegrationNewCluster runs `ctl init` and the scripts that it writes on five hosts, each with its own network and
// file system: see testdata/newcluster/test.sh.
func TestIntegrationNewCluster(t *testing.T) {
	t.Parallel()
	runOnNewCluster(t, "test.sh")
}

// TestIntegrationDisasterRecovery runs the guide for a lost majority on a cluster from `ctl init`, while clients use a
// client agent: see testdata/newcluster/recover.sh.
func TestIntegrationDisasterRecovery(t *testing.T) {
	t.Parallel()
	var guide strings.Builder
	for _, c := range parseCommands(t, sectionBlocks(t, "disaster-recovery.md", "A majority lost for good")) {
		fmt.Fprintln(&guide, c.host, c.line)
	}
	file := filepath.Join(t.TempDir(), "guide")
	if err := os.WriteFile(file, []byte(guide.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, delay := range map[string]string{
		"before the client has noticed the new cluster": "0",
		"after the empty cluster has denied its tokens": "10",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runOnNewCluster(t, "recover.sh", "GUIDE="+file, "DELAY="+delay)
		})
	}
}

// runOnNewCluster runs a script from testdata/newcluster in its own namespaces, with extra environment variables.
func runOnNewCluster(t *testing.T, script string, env ...string) {
	testenv.RequireNamespaces(t)
	binDir := binaryDir(t)
	sources, err := filepath.Abs("testdata/newcluster")
	if err != nil {
		t.Fatal(err)
	}
	// This is the time limit for setting up a secure cluster; the script takes a few seconds.
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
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
