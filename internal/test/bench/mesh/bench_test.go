package mesh

import (
	"context"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
)

// TestChangesReachOnlyTheirProxies runs the measurement with few services, without a limit for the times.
func TestChangesReachOnlyTheirProxies(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 8*time.Minute)
	defer cancel()
	c := Config{Dir: t.TempDir(), Services: 200, Proxies: 10, Tokens: true, Changes: 50, Out: t.Output()}
	var err error
	if c.Binary, err = agentproc.Build(ctx, c.Dir, ""); err != nil {
		t.Fatal(err)
	}
	if err := Run(ctx, c); err != nil {
		t.Fatal(err)
	}
}
