package chaos

import (
	"bufio"
	"context"
	"net/http"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/test/testenv"
)

// stallDisk makes every fsync of a process hang until release. Unlike a stopped process, it still uses its network.
func stallDisk(t *testing.T, pid int) (release func()) {
	t.Helper()
	strace := testenv.RequireProgram(t, "strace")
	const hour = "3600000000" // in microseconds
	cmd := exec.Command(strace, "-f", "-p", strconv.Itoa(pid), "-o", os.DevNull,
		"-e", "trace=fsync,fdatasync", "-e", "inject=fsync,fdatasync:delay_enter="+hour)
	output, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	release = func() {
		_ = cmd.Process.Signal(syscall.SIGTERM) // it detaches and exits
		_ = cmd.Wait()
	}
	lines := bufio.NewScanner(output)
	for lines.Scan() {
		if strings.Contains(lines.Text(), "attached") {
			return release
		}
	}
	release()
	t.Fatal("strace did not attach: it needs the capability CAP_SYS_PTRACE")
	return nil
}

// TestIntegrationStalledDisk stalls the leader's disk. Another server must become the leader and accept
// writes within 20 seconds, which is twice the usual time, and the stalled server must catch
// up after its disk works again.
func TestIntegrationStalledDisk(t *testing.T) {
	fabric := loopbackFabric(t)
	dir := t.TempDir()
	binary, err := agentproc.Build(t.Context(), dir, "")
	if err != nil {
		t.Fatal(err)
	}
	c := NewCluster(ClusterConfig{Binary: binary, Dir: dir, Servers: 3}, fabric)
	defer c.Close()
	for i := range c.Len() {
		if err := c.Start(i); err != nil {
			t.Fatal(err)
		}
	}
	old := c.awaitLeader(t)
	c.writeKeys(t, old, 0, 50)
	survivors := []int{(old + 1) % 3, (old + 2) % 3}

	release := stallDisk(t, c.Process(old).PID())
	released := false
	defer func() {
		if !released {
			release()
		}
	}()
	began := time.Now()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	for _, i := range survivors {
		// A write that the stalled leader has accepted gets no response: clients need a timeout.
		err := c.Process(i).Await(ctx, 10*time.Millisecond, func(ctx context.Context) bool {
			ctx, cancel := context.WithTimeout(ctx, 500*time.Millisecond)
			defer cancel()
			return c.Process(i).Put(ctx, c.clients[i], "after/"+strconv.Itoa(i), "1")
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Logf("a write through server%d %v after the stall", i, time.Since(began))
	}
	if took := time.Since(began); took > 20*time.Second {
		t.Errorf("writes succeeded %v after the stall, want at most 20s", took)
	}
	if now := c.awaitLeader(t); now == old {
		t.Error("the stalled server leads")
	}
	c.writeKeys(t, survivors[0], 50, 100)

	release()
	released = true
	c.awaitSameEntries(t, survivors[0], old)
	err = c.Process(old).Await(ctx, 10*time.Millisecond, func(ctx context.Context) bool {
		return c.Process(old).Put(ctx, c.clients[old], "back", "1")
	})
	if err != nil {
		t.Error(err)
	}
	a, err := c.Request(ctx, old, http.MethodGet, "/v1/kv/after/"+strconv.Itoa(survivors[0])+"?raw", "")
	if err != nil || string(a.Body) != "1" {
		t.Errorf("read of a write during the stall at the old leader = %+v, %v, want 1", a, err)
	}
	if err := c.CheckRunning(); err != nil {
		t.Error(err)
	}
}
