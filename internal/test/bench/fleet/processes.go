package fleet

import (
	"context"
	"fmt"
	"path/filepath"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// runProcesses measures agents that run as separate processes.
func (f *fleet) runProcesses(ctx context.Context) error {
	var agents []*agentproc.Process
	defer func() {
		for _, p := range agents {
			p.Kill()
		}
	}()
	n := f.Agents[len(f.Agents)-1]
	fmt.Fprintf(f.Out, "%d servers, %d agent processes\n", servers, n)
	err := f.measurePhase(ctx, "agent startup", func() error {
		for i, addr := range f.alloc.Loopback(n) {
			name := agentName(i)
			p, err := agentproc.Start(agentproc.Spec{
				Binary: f.Binary, Dir: filepath.Join(f.Dir, name), Name: name, Bind: addr,
				Join: []string{f.procs[0].Spec.Bind, f.procs[1].Spec.Bind, f.procs[2].Spec.Bind},
			})
			if err != nil {
				return err
			}
			agents = append(agents, p)
		}
		var nodes []struct{}
		for len(nodes) < n+servers {
			if err := f.getJSON(ctx, f.procs[0], "/v1/catalog/nodes", &nodes); err != nil {
				return err
			}
			if !backoff.Sleep(ctx, time.Second) {
				return ctx.Err()
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	used := func() (cpu time.Duration, resident int64) {
		for _, p := range agents {
			u, _ := p.Usage() // known on Linux only
			cpu, resident = cpu+u.CPU, resident+u.RSS
		}
		return cpu, resident
	}
	return f.measurePhase(ctx, atRest, func() error {
		before, _ := used()
		if !backoff.Sleep(ctx, f.Duration) {
			return ctx.Err()
		}
		after, resident := used()
		fmt.Fprintf(f.Out, "  per agent: %.2f%% of a core, %d MiB\n",
			100*(after-before).Seconds()/f.Duration.Seconds()/float64(n), resident>>20/int64(n))
		return nil
	})
}
