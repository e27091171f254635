package doctor

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/test/testenv"
)

// mountSmallDisk mounts a file system of 192 MiB at dir.
func mountSmallDisk(t *testing.T, dir string) {
	t.Helper()
	if err := os.MkdirAll(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mount("none", dir, "tmpfs", 0, "size=192m,mode=0700"); err != nil {
		t.Fatalf("mount a small disk: %v", err)
	}
	t.Cleanup(func() {
		if err := syscall.Unmount(dir, syscall.MNT_DETACH); err != nil {
			t.Errorf("unmount %s: %v", dir, err)
		}
	})
}

func fillDisk(t *testing.T, dir string) {
	t.Helper()
	f, err := os.Create(filepath.Join(dir, "filler"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	for block := make([]byte, 1<<20); len(block) > 0; {
		switch _, err := f.Write(block); {
		case errors.Is(err, syscall.ENOSPC):
			block = block[:len(block)/2]
		case err != nil:
			t.Fatal(err)
		}
	}
}

// TestIntegrationFullDisk fills a follower's disk. Its agent must keep running without acknowledging writes, while the
// other two servers accept writes. (A leader with a full disk steps down, and its agent exits.)
func TestIntegrationFullDisk(t *testing.T) {
	testenv.RequireRoot(t)
	t.Parallel()
	w := newCluster(t, 3)
	small := func(i int) agentproc.Spec {
		s := w.serverSpec(i, 2) // the third server joins later, so that it does not become the leader
		s.Extra["raft_logstore"] = map[string]any{"wal": map[string]any{"segment_size_mb": 1}}
		return s
	}
	w.start(0, small(0))
	w.start(1, small(1))
	w.awaitHealthy()
	s := small(2)
	data := filepath.Join(s.Dir, "data")
	mountSmallDisk(t, data)
	w.start(2, s)
	w.awaitDiagnosis(diagnosis{findings: "critical disk/s3", text: []string{"  disk: The disk on s3 is nearly full.\n"}, fix: []string{"before it runs out"}})
	fillDisk(t, data)
	for i := range 12 {
		w.mustRunCtl("kv", "put", "-http-addr", w.apiURLs[i%2], "key", strings.Repeat("x", 100_000))
	}
	w.awaitDiagnosis(diagnosis{
		findings: "critical disk/s3",
		evidence: []string{"s3 (" + w.apiURLs[2] + "): ", "no space left on device", "has 0.0 MiB of 0.2 GiB free at " + data},
		fix:      []string{"Free up disk space", "cannot acknowledge writes"},
		text:     []string{"  disk: The disk on s3 is full, so the data directory is not writable.\n"},
	})
	if !w.procs[2].Running() {
		t.Error("the agent on the full disk ended")
	}
	w.procs[2].Kill() // with -config-dir doctor checks the disk without an agent
	w.awaitDiagnosis(diagnosis{
		findings: "critical disk/s3, note config/bootstrap_expect",
		evidence: []string{"this host: ", "no space left on device"},
		fix:      []string{"Free up disk space"},
	}, "-config-dir", filepath.Join(s.Dir, "config"))
}
