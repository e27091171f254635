package bench

import (
	"context"
	"os"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

const mib = 1 << 20

// maxProgram bounds the size of the program in bytes. It leaves room for all planned
// features. If the size suddenly comes close to it, a new library links much unused code.
const maxProgram = 64 * mib

// guard bounds the whole test, for agents that hang.
const guard = 8 * time.Minute

// TestStartAndSize measures the start, the memory and the size of the program. Times depend
// on the machine and are only logged. The bounds for memory are far above the usual values,
// to find defects on every machine.
func TestStartAndSize(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), guard)
	defer cancel()
	c := DefaultConfig()
	c.Dir, c.Trials, c.Keys = t.TempDir(), 1, 20_000
	var err error
	if c.Binary, err = agentproc.Build(ctx, c.Dir, ""); err != nil {
		t.Fatal(err)
	}
	info, err := os.Stat(c.Binary)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("program: %.1f MiB", float64(info.Size())/mib)
	if info.Size() > maxProgram {
		t.Errorf("the program has %d bytes, more than %d; see docs/decisions/0043-build-plainly.md", info.Size(), maxProgram)
	}
	c.checkTimes(ctx, t)
	c.checkMemory(ctx, t)
}

// checkTimes logs the times from the start to the first acknowledged write.
func (c Config) checkTimes(ctx context.Context, t *testing.T) {
	rows, err := startup(ctx, c)
	if err != nil {
		t.Fatal(err)
	}
	if len(rows) != 4 {
		t.Fatalf("startup returned %d measurements, want 4", len(rows))
	}
	for _, m := range rows {
		t.Logf("%s: %s", m.Case, m.value())
	}
}

// checkMemory checks the resident memory of a dev agent, idle and with keys. The agent returns
// the memory that the load needed within seconds, and on a busy machine within a minute.
func (c Config) checkMemory(ctx context.Context, t *testing.T) {
	for _, m := range []struct {
		name  string
		keys  int
		bound int64
	}{
		{"idle", 0, 80 * mib},
		{"with 100,000 keys of 128 B", 100_000, 240 * mib},
	} {
		p, err := c.single(ctx, "memory", true, nil)
		if err != nil {
			t.Fatal(err)
		}
		defer p.Kill()
		if err := c.fill(ctx, p.Spec.HTTPAddr(), m.keys); err != nil {
			t.Fatal(err)
		}
		var u agentproc.Usage
		for range 12 {
			backoff.Sleep(ctx, 5*time.Second)
			if u, err = p.Usage(); err != nil || u.RSS <= m.bound {
				break
			}
		}
		if err != nil && os.Getenv("CI") == "true" {
			t.Fatal(err)
		}
		if err != nil {
			t.Skip(err)
		}
		t.Logf("dev agent %s: %.1f MiB resident", m.name, float64(u.RSS)/mib)
		if u.RSS > m.bound {
			t.Errorf("dev agent %s: %d MiB, more than %d", m.name, u.RSS/mib, m.bound/mib)
		}
		p.Kill()
	}
}
