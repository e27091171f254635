package newcluster

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/test/testenv"
)

// TestCopyScript runs install.sh with a fake ssh that runs commands locally, and a stub for the per-host install
// script. One host is unreachable, the installation fails on one, and none has ctl.
func TestCopyScript(t *testing.T) {
	t.Parallel()
	checkCopyScript(t, "sh")
}

// TestIntegrationCopyScript does the same as root, with a login shell that has a different syntax.
func TestIntegrationCopyScript(t *testing.T) {
	t.Parallel()
	testenv.RequireRoot(t)
	checkCopyScript(t, testenv.RequireProgram(t, "fish"))
}

func checkCopyScript(t *testing.T, login string) {
	dir, _ := createTestCluster(t, "-servers", "10.0.0.1,user@10.0.0.2,10.0.0.3", "-clients", "10.0.0.4")
	tools, remote := t.TempDir(), t.TempDir()
	script := "cd ${0%/*}; cat host; cat ctl; [ -h ctl ] && echo a link; stat -c %u:%a . ctl.d/secret.json; ! grep -q 10.0.0.3 host\n"
	for name, text := range map[string]string{
		filepath.Join(tools, "program"): "the program\n",
		filepath.Join(remote, "sudo"):   "#!/bin/sh\nshift\nexec \"$@\"\n",
		filepath.Join(tools, "ssh"):     "#!/bin/sh\nshift 2\n[ $1 != 10.0.0.1 ] || exit 255\nPATH=" + remote + " TMPDIR=" + remote + " HOME=" + tools + " exec " + login + " -c \"$2\"\n",
	} {
		if err := os.WriteFile(name, []byte(text), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if err := os.Symlink("program", filepath.Join(tools, "ctl")); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"sh", "cat", "grep", "id", "mktemp", "rm", "stat", "tar"} { // but not ctl, even if this host has it
		tool, err := exec.LookPath(name)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.Symlink(tool, filepath.Join(remote, name)); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"server1", "server2", "server3", "client1"} {
		if err := os.WriteFile(filepath.Join(dir, hostDir(name), installFile), []byte(script), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	if os.Geteuid() == 0 { // the operator's UID belongs to another user on the hosts
		if err := exec.Command("chown", "-R", "12345", dir).Run(); err != nil {
			t.Fatal(err)
		}
	}
	cmd := exec.Command(filepath.Join(dir, installFile))
	cmd.Env = []string{"PATH=" + tools + ":/usr/bin:/bin"}
	var out, failures strings.Builder
	cmd.Stdout, cmd.Stderr = &out, &failures
	err := cmd.Run()
	private := fmt.Sprintf("the program\n%d:700\n%[1]d:600\n", os.Geteuid())
	if want := "user@10.0.0.2\n" + private + "10.0.0.3\n" + private + "10.0.0.4\n" + private; out.String() != want {
		t.Errorf("output %q, want %q", &out, want)
	}
	if want := "install.sh: server1 cannot be reached with ssh 10.0.0.1\n" +
		"install.sh: installation failed on: server1 server3. Fix the problem, then run install.sh server1 server3\n"; err == nil || failures.String() != want {
		t.Errorf("%v, %q, want a failure and %q", err, &failures, want)
	}
	if leftovers, err := filepath.Glob(filepath.Join(remote, "tmp*")); len(leftovers) > 0 || err != nil {
		t.Errorf("%v are left on the machines, %v", leftovers, err)
	}
}
