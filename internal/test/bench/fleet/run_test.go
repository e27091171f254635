package fleet

import (
	"context"
	"os"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
)

func TestMain(m *testing.M) {
	ExitIfWorker()
	os.Exit(m.Run())
}

// TestMeasurements runs the measurements with few agents. They fail if an agent is not registered, misses a change, or
// loses its lock when servers are killed.
func TestMeasurements(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	binary, err := agentproc.Build(ctx, t.TempDir(), "")
	if err != nil {
		t.Fatal(err)
	}
	for name, run := range map[string]func(context.Context, Config) error{
		"outages": Run,
		"watch": func(ctx context.Context, c Config) error {
			return RunWatch(ctx, c, WatchConfig{Instances: 10, ChangesPerSecond: 20, Caches: 5})
		},
	} {
		t.Run(name, func(t *testing.T) {
			err := run(ctx, Config{
				Binary:          binary,
				Dir:             t.TempDir(),
				Agents:          []int{20, 50},
				AgentsPerWorker: 30,
				Watches:         1,
				Duration:        time.Second,
				Out:             t.Output(),
			})
			if err != nil {
				t.Fatal(err)
			}
		})
	}
}
