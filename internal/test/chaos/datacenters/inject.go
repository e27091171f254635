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

// inject begins a fault, checks the datacenters meanwhile, and ends it.
func (r *run) inject(ctx context.Context, f Fault) error {
	end, err := r.begin(ctx, f)
	if err != nil {
		return err
	}
	began := time.Now()
	r.checkDuring(ctx, f)
	backoff.Sleep(ctx, f.Hold-time.Since(began))
	return end()
}

// begin begins a fault and returns a function that ends it.
func (r *run) begin(ctx context.Context, f Fault) (end func() error, err error) {
	cluster := r.dcs[f.At].cluster
	heal := func() error { r.wan.Heal(); return nil }
	switch f.Act {
	case Cut:
		for other := range r.dcs {
			r.separate(r.wan.Network(f.At), other)
		}
		return heal, nil
	case OneWay:
		r.wan.Cut(r.wan.Network(f.At), r.wan.Network(f.To))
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
		return func() error { return start(cluster, all...) }, nil
	default: // those that need the leader
	}
	leader, err := r.leader(ctx, cluster)
	if err != nil {
		return nil, err
	}
	switch f.Act {
	case Kill:
		cluster.Kill(leader)
		return func() error { return start(cluster, leader) }, nil
	case Half:
		for _, i := range []int{leader, (leader + 1) % r.Servers} {
			addr := netip.MustParseAddr(r.wan.Site(f.At).Bind(i))
			for other := range r.dcs {
				r.separate(netip.PrefixFrom(addr, addr.BitLen()), other)
			}
		}
		return heal, nil
	default:
		return nil, fmt.Errorf("unknown act %q", f.Act)
	}
}

// separate drops all packets between a network and a datacenter.
func (r *run) separate(network netip.Prefix, dc int) {
	r.wan.Cut(network, r.wan.Network(dc))
	r.wan.Cut(r.wan.Network(dc), network)
}

func start(c *chaos.Cluster, servers ...int) error {
	var errs []error
	for _, i := range servers {
		errs = append(errs, c.Start(i))
	}
	return errors.Join(errs...)
}

// leader waits for a leader: the last fault may have just ended.
func (r *run) leader(ctx context.Context, c *chaos.Cluster) (int, error) {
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

// checkDuring checks during a fault that each datacenter answers its own agents, and those of the others
// that can reach one of its servers.
func (r *run) checkDuring(ctx context.Context, f Fault) {
	for from := range r.dcs {
		for to, dc := range r.dcs {
			promise := PromiseReach
			if from == to {
				promise = PromiseOwn
			}
			if f.concerns(from) || f.concerns(to) || f.separates(from, to) {
				continue
			}
			if err := r.serves(ctx, dc, from, r.AnswerBound); err != nil && ctx.Err() == nil {
				r.violate(workload.Violation{Promise: promise, Detail: fmt.Sprintf("during %v: %v", f, err)})
				return
			}
		}
	}
}

// recover waits until every agent reaches every datacenter.
func (r *run) recover(ctx context.Context) error {
	until := time.Now().Add(r.RecoverBound)
	for from := range r.dcs {
		for _, dc := range r.dcs {
			if err := r.serves(ctx, dc, from, time.Until(until)); err != nil {
				return err
			}
		}
	}
	return nil
}

// serves waits until a datacenter has acknowledged a write of each agent of another one, or of its own, and
// has answered a default read.
func (r *run) serves(ctx context.Context, dc *datacenter, from int, bound time.Duration) error {
	began := time.Now()
	until := began.Add(bound)
	agents := dc.cluster.Len()
	asking, ctx := errgroup.WithContext(ctx)
	for i := range agents {
		asking.Go(func() error {
			prober := &workload.Client{Cluster: dc.reach, Server: from*agents + i, Clock: r.clock}
			p, reason := r.dcs[from].cluster.Process(i), ""
			for {
				op := prober.Put(ctx, fmt.Sprintf("probe/%d", prober.Server), r.value())
				if op.Outcome == workload.Done && op.Swapped {
					if got, ok := prober.Get(ctx, op.Key, workload.Default); ok && got.Got.Value == op.Value {
						if took := time.Since(began); took > slow {
							fmt.Fprintf(r.Log, "%s of %s reached %s only after %v; before: %s\n",
								p.Spec.Name, name(from), name(dc.reach.dc), took.Round(time.Millisecond), reason)
						}
						return nil
					}
				}
				reason = refusal(ctx, dc.reach, prober.Server)
				if ctx.Err() != nil || time.Now().After(until) || !p.Running() {
					return fmt.Errorf("%s of %s does not reach %s within %v: %s\n%s",
						p.Spec.Name, name(from), name(dc.reach.dc), bound.Round(time.Second), reason, p.LogTail(2000))
				}
				backoff.Sleep(ctx, 20*time.Millisecond)
			}
		})
	}
	return asking.Wait()
}

// slow is the time after which the log names an agent that reaches a datacenter late.
const slow = 10 * time.Second

// refusal returns the answer to a read, which shows why a datacenter is not reached.
func refusal(ctx context.Context, to reach, agent int) string {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	a, err := to.Ask(ctx, agent, http.MethodGet, "/v1/kv/probe", "")
	if err != nil {
		return err.Error()
	}
	return fmt.Sprintf("status %d: %.200s", a.Status, a.Body)
}
