package datacenters

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/ctl-sh/ctl/internal/test/chaos"
	"github.com/ctl-sh/ctl/internal/test/workload"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// injectFault starts a fault, checks the datacenters meanwhile, and undoes it.
func (r *runner) injectFault(ctx context.Context, f Fault) error {
	undo, err := r.startFault(ctx, f)
	if err != nil {
		return err
	}
	began := time.Now()
	r.checkDuringFault(ctx, f)
	backoff.Sleep(ctx, f.Hold-time.Since(began))
	return undo()
}

// startFault starts a fault and returns a function that undoes it.
func (r *runner) startFault(ctx context.Context, f Fault) (undo func() error, err error) {
	cluster := r.dcs[f.DC].cluster
	heal := func() error { r.wan.Heal(); return nil }
	switch f.Kind {
	case Cut:
		for other := range r.dcs {
			r.partitionFrom(r.wan.Network(f.DC), other)
		}
		return heal, nil
	case OneWay:
		r.wan.Cut(r.wan.Network(f.DC), r.wan.Network(f.To))
		return heal, nil
	case Pause:
		p := cluster.Process(f.Server)
		return p.Resume, p.Pause()
	case Restart:
		all := make([]int, r.Servers)
		for i := range all {
			all[i] = i
		}
		cluster.Kill(all...)
		return func() error { return startServers(cluster, all...) }, nil
	default: // those that need the leader
	}
	leader, err := r.awaitLeader(ctx, cluster)
	if err != nil {
		return nil, err
	}
	switch f.Kind {
	case Kill:
		cluster.Kill(leader)
		return func() error { return startServers(cluster, leader) }, nil
	case Half:
		for _, i := range []int{leader, (leader + 1) % r.Servers} {
			addr := netip.MustParseAddr(r.wan.Site(f.DC).BindAddr(i))
			for other := range r.dcs {
				r.partitionFrom(netip.PrefixFrom(addr, addr.BitLen()), other)
			}
		}
		return heal, nil
	default:
		return nil, fmt.Errorf("unknown act %q", f.Kind)
	}
}

// partitionFrom drops all packets between a network and a datacenter.
func (r *runner) partitionFrom(network netip.Prefix, dc int) {
	r.wan.Cut(network, r.wan.Network(dc))
	r.wan.Cut(r.wan.Network(dc), network)
}

func startServers(c *chaos.Cluster, servers ...int) error {
	var errs []error
	for _, i := range servers {
		errs = append(errs, c.Start(i))
	}
	return errors.Join(errs...)
}

// awaitLeader waits for a leader, because the previous fault may have left none.
func (r *runner) awaitLeader(ctx context.Context, c *chaos.Cluster) (int, error) {
	ctx, cancel := context.WithTimeout(ctx, r.RecoverBound)
	defer cancel()
	for {
		leader, err := c.Leader(ctx)
		if err == nil || ctx.Err() != nil {
			return leader, err
		}
		backoff.Sleep(ctx, 20*time.Millisecond)
	}
}

// checkDuringFault checks that each datacenter serves its local agents, and remote agents that can reach one of its
// servers.
func (r *runner) checkDuringFault(ctx context.Context, f Fault) {
	for from := range r.dcs {
		for to, dc := range r.dcs {
			invariant := InvariantReachable
			if from == to {
				invariant = InvariantLocalAvailability
			}
			if f.disruptsLocally(from) || f.disruptsLocally(to) || f.partitions(from, to) {
				continue
			}
			if err := r.awaitServing(ctx, dc, from, r.ResponseBound); err != nil && ctx.Err() == nil {
				r.addViolations(workload.Violation{Invariant: invariant, Detail: fmt.Sprintf("during %v: %v", f, err)})
				return
			}
		}
	}
}

// awaitRecovery waits until every agent reaches every datacenter.
func (r *runner) awaitRecovery(ctx context.Context) error {
	until := time.Now().Add(r.RecoverBound)
	for from := range r.dcs {
		for _, dc := range r.dcs {
			if err := r.awaitServing(ctx, dc, from, time.Until(until)); err != nil {
				return err
			}
		}
	}
	return nil
}

// awaitServing waits until dc has acknowledged a write and served a default read for each agent of datacenter from,
// which may be dc itself.
func (r *runner) awaitServing(ctx context.Context, dc *datacenter, from int, bound time.Duration) error {
	began := time.Now()
	until := began.Add(bound)
	agents := dc.cluster.Len()
	g, ctx := errgroup.WithContext(ctx)
	for i := range agents {
		g.Go(func() error {
			prober := &workload.Client{Cluster: dc.router, Server: from*agents + i, Clock: r.elapsed}
			p, reason := r.dcs[from].cluster.Process(i), ""
			for {
				op := prober.Put(ctx, fmt.Sprintf("probe/%d", prober.Server), r.nextValue())
				if op.Outcome == workload.Done && op.Swapped {
					if got, ok := prober.Get(ctx, op.Key, workload.Default); ok && got.Got.Value == op.Value {
						if took := time.Since(began); took > slowThreshold {
							fmt.Fprintf(r.Log, "%s of %s reached %s only after %v; before: %s\n",
								p.Spec.Name, dcName(from), dcName(dc.router.dc), took.Round(time.Millisecond), reason)
						}
						return nil
					}
				}
				reason = describeProbeResponse(ctx, dc.router, prober.Server)
				if ctx.Err() != nil || time.Now().After(until) || !p.Running() {
					return fmt.Errorf("%s of %s does not reach %s within %v: %s\n%s",
						p.Spec.Name, dcName(from), dcName(dc.router.dc), bound.Round(time.Second), reason, p.LogTail(2000))
				}
				backoff.Sleep(ctx, 20*time.Millisecond)
			}
		})
	}
	return g.Wait()
}

// slowThreshold is the time after which the log names an agent that reaches a datacenter late.
const slowThreshold = 10 * time.Second

// describeProbeResponse returns the response to a read, which shows why a datacenter is unreachable.
func describeProbeResponse(ctx context.Context, router dcRouter, agent int) string {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	a, err := router.Request(ctx, agent, http.MethodGet, "/v1/kv/probe", "")
	if err != nil {
		return err.Error()
	}
	return fmt.Sprintf("status %d: %.200s", a.Status, a.Body)
}
