package bench

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/test/chaos"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// silenceCase is a way in which a leader becomes silent without closing its connections.
type silenceCase struct {
	name       string
	begin, end func(leader int) error
}

// benchSilentLeader measures the time without writes after the leader has become silent.
func benchSilentLeader(ctx context.Context, c Config) (all []Measurement, err error) {
	dir, err := c.makeTempDir("silent")
	if err != nil {
		return nil, err
	}
	const servers = 3
	fabric, err := chaos.NewFabric(servers)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, fabric.Close()) }()
	cluster := chaos.NewCluster(chaos.ClusterConfig{Binary: c.Binary, Dir: dir, Servers: servers}, fabric)
	defer cluster.Close()
	for i := range servers {
		if err := cluster.Start(i); err != nil {
			return nil, err
		}
	}
	cases := []silenceCase{{
		"suspended process",
		func(leader int) error { return cluster.Process(leader).Pause() },
		func(leader int) error { return cluster.Process(leader).Resume() },
	}}
	if fabric.CanIsolate() {
		cases = append(cases, silenceCase{"disconnected host", fabric.Isolate, fabric.Heal})
	}
	for _, s := range cases {
		m := Measurement{Scenario: "silent: time until writes resume after the leader stops responding", Case: s.name}
		for trial := range c.Trials {
			took, err := s.measureFailover(ctx, cluster)
			if err != nil {
				return all, fmt.Errorf("%s %d: %w", s.name, trial+1, err)
			}
			fmt.Fprintf(c.Log, "%s %d: %s ms\n", s.name, trial+1, formatMillis(took))
			m.Times = append(m.Times, took)
		}
		all = append(all, m)
	}
	return all, nil
}

// measureFailover silences the leader until another server accepts a write, and returns how long that took.
func (s silenceCase) measureFailover(ctx context.Context, c *chaos.Cluster) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for i := range c.Len() {
		if _, err := timeToFirstWrite(ctx, c, i); err != nil {
			return 0, err
		}
	}
	backoff.Sleep(ctx, time.Second) // the servers elect no leader meanwhile
	leader, err := c.Leader(ctx)
	if err != nil {
		return 0, err
	}
	if err := s.begin(leader); err != nil {
		return 0, err
	}
	took, err := timeToFirstWrite(ctx, c, (leader+1)%c.Len(), (leader+2)%c.Len())
	return took, errors.Join(err, s.end(leader))
}

// timeToFirstWrite sends a write every 10 ms, to the given servers in turn, and returns the time until one is accepted.
// It does not wait for earlier responses, because a write that was forwarded to a silent leader gets none.
func timeToFirstWrite(ctx context.Context, c *chaos.Cluster, servers ...int) (time.Duration, error) {
	began := time.Now()
	ctx, cancel := context.WithCancel(ctx)
	var writes sync.WaitGroup
	defer writes.Wait()
	defer cancel()
	accepted := make(chan time.Duration, 1)
	next := time.NewTicker(10 * time.Millisecond)
	defer next.Stop()
	for n := 0; ; n++ {
		writes.Go(func() {
			a, err := c.Request(ctx, servers[n%len(servers)], http.MethodPut, "/v1/kv/bench/silent", strconv.Itoa(n))
			if err == nil && a.Status == http.StatusOK {
				select {
				case accepted <- time.Since(began):
				default: // an earlier one was accepted
				}
			}
		})
		select {
		case took := <-accepted:
			return took, nil
		case <-next.C:
		case <-ctx.Done():
			return 0, fmt.Errorf("no write was accepted: %w", ctx.Err())
		}
	}
}
