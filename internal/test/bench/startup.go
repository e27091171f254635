package bench

import (
	"context"
	"fmt"
	"strconv"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// singleSpec returns the specification of a dev agent, or of a single server with data on disk.
func (c Config) singleSpec(name string, dev bool, extra map[string]any) (agentproc.Spec, error) {
	dir, err := c.makeTempDir(name)
	var alloc agentproc.Allocator
	return c.Kind.newProtocol().serverSpec(agentproc.Spec{
		Binary: c.Binary, Dir: dir, Name: name, Bind: alloc.Loopback(1)[0],
		Dev: dev, Server: true, Expect: 1, Extra: c.withProfiles(extra),
	}), err
}

// startSingleAgent starts one agent and waits for its first write.
func (c Config) startSingleAgent(ctx context.Context, name string, dev bool, extra map[string]any) (*agentproc.Process, error) {
	spec, err := c.singleSpec(name, dev, extra)
	if err != nil {
		return nil, err
	}
	p, _, err := timedStart(ctx, c.Kind, spec)
	return p, err
}

// timedStart starts an agent and returns the time from exec to its first
// acknowledged write.
func timedStart(ctx context.Context, k Kind, spec agentproc.Spec) (*agentproc.Process, time.Duration, error) {
	p, err := agentproc.Start(spec)
	if err != nil {
		return nil, 0, err
	}
	if err := awaitWrite(ctx, k, p, 2*time.Minute); err != nil {
		p.Kill()
		return nil, 0, err
	}
	return p, time.Since(p.Started), nil
}

func benchStartup(ctx context.Context, c Config) ([]Measurement, error) {
	const name = "startup: time from process start to first acknowledged write"
	var out []Measurement
	for _, dev := range []bool{true, false} {
		if dev && c.Kind == Etcd {
			continue
		}
		m := Measurement{Scenario: name, Case: map[bool]string{true: "dev agent", false: "empty disk-backed server"}[dev]}
		for range c.Trials {
			took, err := c.timeFirstStart(ctx, dev)
			if err != nil {
				return out, err
			}
			m.Times = append(m.Times, took)
		}
		out = append(out, m)
		fmt.Fprintf(c.Log, "%s: %s\n", m.Case, m.formatValue())
	}
	again, err := c.measureRestarts(ctx, name)
	return append(out, again...), err
}

func (c Config) timeFirstStart(ctx context.Context, dev bool) (time.Duration, error) {
	spec, err := c.singleSpec("startup", dev, nil)
	if err != nil {
		return 0, err
	}
	p, took, err := timedStart(ctx, c.Kind, spec)
	if err != nil {
		return 0, err
	}
	p.Kill()
	return took, nil
}

// measureRestarts measures the restart of one server with many keys, after SIGKILL and after SIGTERM.
func (c Config) measureRestarts(ctx context.Context, name string) ([]Measurement, error) {
	p, err := c.startSingleAgent(ctx, "restart", false, nil)
	if err != nil {
		return nil, err
	}
	if err := c.writeKeys(ctx, p.Spec.HTTPAddr(), c.Keys); err != nil {
		p.Kill()
		return nil, err
	}
	keys := strconv.Itoa(c.Keys)
	killed := Measurement{Scenario: name, Case: "restart with " + keys + " keys, after SIGKILL"}
	stopped := Measurement{Scenario: name, Case: "restart with " + keys + " keys, after SIGTERM"}
	for i := range 2 * c.Trials {
		m := &killed
		if i%2 == 0 {
			p.Kill()
		} else {
			m = &stopped
			if err := p.Stop(30 * time.Second); err != nil {
				return nil, err
			}
		}
		var took time.Duration
		if p, took, err = timedStart(ctx, c.Kind, p.Spec); err != nil {
			return nil, err
		}
		m.Times = append(m.Times, took)
	}
	p.Kill()
	fmt.Fprintf(c.Log, "%s: %s\n%s: %s\n", killed.Case, killed.formatValue(), stopped.Case, stopped.formatValue())
	return []Measurement{killed, stopped}, nil
}

func benchFailover(ctx context.Context, c Config) ([]Measurement, error) {
	dir, err := c.makeTempDir("failover")
	if err != nil {
		return nil, err
	}
	a, err := c.startAgents(ctx, dir, 0, nil)
	if err != nil {
		return nil, err
	}
	defer a.close()
	m := Measurement{Scenario: "failover: time until writes resume after the leader is killed (SIGKILL)", Case: "three servers, defaults"}
	for trial := range c.Trials {
		took, err := a.measureFailover(ctx)
		if err != nil {
			return nil, fmt.Errorf("failover %d: %w", trial+1, err)
		}
		fmt.Fprintf(c.Log, "failover %d: %s ms\n", trial+1, formatMillis(took))
		m.Times = append(m.Times, took)
	}
	return []Measurement{m}, nil
}

// measureFailover kills the leader, returns the time to the first write through another server, and
// restarts the killed one.
func (a *agentSet) measureFailover(ctx context.Context) (time.Duration, error) {
	leader, _, err := a.findLeader(ctx)
	if err != nil {
		return 0, err
	}
	trial, stop := context.WithTimeout(ctx, time.Minute)
	defer stop()
	done := make(chan time.Duration, a.servers)
	began := time.Now()
	a.procs[leader].Kill()
	pollers := 0
	for i := range a.servers {
		if i == leader {
			continue
		}
		pollers++
		go func() { // exits when the trial's context is done
			if err := a.awaitWrite(trial, i, time.Minute); err != nil {
				done <- 0
				return
			}
			done <- time.Since(began)
		}()
	}
	took := <-done
	for range pollers - 1 {
		if other := <-done; took == 0 || other != 0 && other < took {
			took = other
		}
	}
	if took == 0 {
		return 0, fmt.Errorf("no write succeeded within one minute\n%s", a.procs[(leader+1)%a.servers].LogTail(3000))
	}
	p, _, err := timedStart(ctx, a.kind, a.procs[leader].Spec)
	if err != nil {
		return 0, err
	}
	a.procs[leader] = p
	backoff.Sleep(ctx, 2*time.Second) // the next trial needs three servers that have caught up
	return took, nil
}
