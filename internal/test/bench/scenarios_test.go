package bench

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/test/testenv"
)

func TestWriteTable(t *testing.T) {
	t.Parallel()
	var out strings.Builder
	err := WriteTable(&out, []Measurement{
		{Scenario: "kv", Case: "put leader", Clients: 64, Rate: 8000.4, Ops: 8000, P50: 7 * time.Millisecond, P99: 20 * time.Millisecond, CPU: 180 * time.Microsecond},
		{Scenario: "kv", Case: "get leader", Clients: 1, Rate: 100, Errors: 2, Problem: "status 500"},
		{Scenario: "failover", Case: "defaults", Times: []time.Duration{3 * time.Millisecond, time.Millisecond, 2 * time.Millisecond}},
		{Scenario: "memory", Case: "idle", Bytes: 30 << 20},
	})
	if err != nil {
		t.Fatal(err)
	}
	const want = `
kv
        case  clients  ops/s  p50 ms  p99 ms  CPU µs/op  errors
  put leader       64   8000    7.00   20.00        180       0
  get leader        1    100    0.00    0.00          -       2
get leader, 1 clients: status 500

failover
  defaults  median 2.00 ms, max 3.00 ms (n=3)

memory
  idle  30.0 MiB
`
	if got := out.String(); got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}

// TestScenariosWork runs every scenario with small numbers against the real binary. It checks that the scenarios work,
// not their results.
func TestScenariosWork(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	c := smallConfig(t)
	var err error
	if c.Binary, err = agentproc.Build(ctx, c.Dir, ""); err != nil {
		t.Fatal(err)
	}
	c.runScenarios(ctx, t)
}

// TestIntegrationScenariosWorkWithEtcd does the same with the scenarios that compare ctl with etcd.
func TestIntegrationScenariosWorkWithEtcd(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	c := smallConfig(t)
	c.Kind = Etcd
	c.Binary = testenv.RequireProgram(t, "etcd")
	c.runScenarios(ctx, t)
}

func TestProfilesAreWritten(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()
	c := smallConfig(t)
	c.Profiles = t.TempDir()
	var err error
	if c.Binary, err = agentproc.Build(ctx, c.Dir, ""); err != nil {
		t.Fatal(err)
	}
	if _, err := benchMemory(ctx, c); err != nil {
		t.Fatal(err)
	}
	if _, err := benchRegistration(ctx, c); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"memory-single-server-idle-heap.pprof", "register-c16-client1-cpu.pprof", "register-c1-server2-cpu.pprof"} {
		const gzipMagic = "\x1f\x8b"
		if b, err := os.ReadFile(filepath.Join(c.Profiles, name)); err != nil || !strings.HasPrefix(string(b), gzipMagic) {
			t.Errorf("%s = %.20q, %v; want a compressed profile", name, b, err)
		}
	}
}

// smallConfig returns a configuration with which each scenario takes a few seconds at most.
func smallConfig(t *testing.T) Config {
	c := DefaultConfig()
	c.Dir, c.Log = t.TempDir(), testLog{t}
	c.Clients, c.Duration, c.Trials, c.Keys, c.Watchers, c.Services, c.StabilityDuration, c.StateBytes = []int{4}, 200*time.Millisecond, 1, 500, 200, 50, time.Second, 4<<20
	c.Instances = []int{400}
	return c
}

func (c Config) runScenarios(ctx context.Context, t *testing.T) {
	for _, s := range Scenarios() {
		if c.Kind > s.Peers {
			continue
		}
		t.Run(s.Name, func(t *testing.T) {
			rows, err := s.Run(ctx, c)
			// A busy host may need longer for the first response.
			for longer := c; err == nil && longer.Duration < 3*time.Second && slices.ContainsFunc(rows, measuredNothing); {
				longer.Duration *= 5
				rows, err = s.Run(ctx, longer)
			}
			if err != nil {
				t.Fatal(err)
			}
			if len(rows) == 0 {
				t.Error("nothing was measured")
			}
			for _, m := range rows {
				if m.Errors > 0 || measuredNothing(m) {
					t.Errorf("%s: %d operations, %d errors: %s", m.Case, m.Ops, m.Errors, m.Problem)
				}
			}
		})
	}
}

func measuredNothing(m Measurement) bool { return m.Clients > 0 && m.Ops == 0 }

type testLog struct{ t *testing.T }

func (l testLog) Write(p []byte) (int, error) {
	l.t.Logf("%s", p)
	return len(p), nil
}
