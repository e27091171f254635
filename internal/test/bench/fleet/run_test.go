package fleet

import (
	"context"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
)

// TestAgentsReconnectToRestartedServers runs the measurement with few agents. It fails if an agent is not registered,
// or does not learn of a change after servers were killed.
func TestAgentsReconnectToRestartedServers(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	c := Config{Dir: t.TempDir(), Agents: []int{20, 50}, Watches: 1, Duration: time.Second, Out: t.Output()}
	var err error
	if c.Binary, err = agentproc.Build(ctx, c.Dir, ""); err != nil {
		t.Fatal(err)
	}
	if err := Run(ctx, c); err != nil {
		t.Fatal(err)
	}
}
