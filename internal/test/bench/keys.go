package bench

import (
	"context"
	"errors"
	"fmt"

	"github.com/ctl-sh/ctl/internal/test/bench/load"
)

// Number of keys and size of values in the KV scenarios.
const (
	benchKeys  = 1000
	valueBytes = 128
)

func benchKey(n int) string { return fmt.Sprintf("bench/%06d", n) }

// objectForRequest returns the object for the n-th request of a client, so that the requests spread over all objects.
func objectForRequest(client, n, objects int) int { return (client*7919 + n*104729) % objects }

// writeKeys writes n keys through an agent and fails if not all were acknowledged.
func (c Config) writeKeys(ctx context.Context, address string, n int) error {
	p := c.Kind.newProtocol()
	return sendAll(ctx, p.dial, address, n, func(buf []byte, k int) []byte { return p.appendPut(buf, address, benchKey(k), 0, k) })
}

// sendAll sends n requests with 64 clients, and fails if one is rejected.
func sendAll(ctx context.Context, dial load.Dialer, address string, n int, request func(buf []byte, n int) []byte) error {
	r, err := load.RunCounted(ctx, dial, address, 64, n, request)
	if err == nil && r.Errors > 0 {
		err = errors.New(r.Problem)
	}
	if err != nil {
		return fmt.Errorf("send %d requests to %s: %w", n, address, err)
	}
	return nil
}

// keyCase is a single-key workload.
type keyCase struct {
	name  string
	agent int
	mode  string // consistency mode of a read; empty for a write
}

func benchKV(ctx context.Context, c Config) ([]Measurement, error) {
	dir, err := c.makeTempDir("kv")
	if err != nil {
		return nil, err
	}
	a, err := c.startAgents(ctx, dir, 1, connLimitSettings(1000))
	if err != nil {
		return nil, err
	}
	defer a.close()
	// A server that forwards requests to the leader does more work, and runs would differ.
	if c.Kind != Etcd {
		if err := a.moveLeaderToForwardingTarget(ctx, a.servers); err != nil {
			return nil, err
		}
	}
	leader, follower, err := a.findLeader(ctx)
	if err != nil {
		return nil, err
	}
	if err := c.writeKeys(ctx, a.procs[leader].Spec.HTTPAddr(), benchKeys); err != nil {
		return nil, err
	}
	var out []Measurement
	for _, k := range []keyCase{
		{"put leader", leader, ""},
		{"put follower", follower, ""},
		{"put client agent", a.servers, ""},
		{"get default leader", leader, "default"},
		{"get default follower", follower, "default"},
		{"get default client agent", a.servers, "default"},
		{"get consistent leader", leader, "consistent"},
		{"get consistent follower", follower, "consistent"},
		{"get stale follower", follower, "stale"},
	} {
		if c.Kind == Etcd && (k.agent == a.servers || k.mode == "default") {
			continue
		}
		for _, clients := range c.Clients {
			m, err := a.measureKeyLoad(ctx, c, k, clients)
			if err != nil {
				return out, err
			}
			m.Scenario = "kv: three servers, fsync enabled, 128 B values"
			c.logResult(m)
			out = append(out, m)
		}
	}
	return out, nil
}

// measureKeyLoad runs one closed loop of requests for single keys.
func (a *agentSet) measureKeyLoad(ctx context.Context, c Config, k keyCase, clients int) (Measurement, error) {
	p, address := c.Kind.newProtocol(), a.procs[k.agent].Spec.HTTPAddr()
	request := func(buf []byte, client, n int) []byte {
		if k.mode == "" {
			return p.appendPut(buf, address, benchKey(objectForRequest(client, n, benchKeys)), client, n)
		}
		return p.appendGet(buf, address, benchKey(objectForRequest(client, n, benchKeys)), k.mode)
	}
	return a.measureProfiledLoop(ctx, c, "kv", k.name, load.Loop{Address: address, Dial: p.dial, Clients: clients, Request: request})
}

// benchLists measures listing all keys with a prefix. An agent caches the response for an unchanged list, so a second
// case changes a key before each list.
func benchLists(ctx context.Context, c Config) ([]Measurement, error) {
	return c.withThreeServers(ctx, "lists", func(a *agentSet, leader string) ([]Measurement, error) {
		if err := c.writeKeys(ctx, leader, min(c.Keys, 10_000)); err != nil {
			return nil, err
		}
		p := c.Kind.newProtocol()
		var out []Measurement
		for _, k := range []struct {
			name, prefix string
			change       bool
		}{
			{"1,000 keys, unchanged", "bench/000", false},
			{"10,000 keys, unchanged", "bench/00", false},
			{"1,000 keys, write before each list", "bench/000", true},
			{"10,000 keys, write before each list", "bench/00", true},
		} {
			l := load.Loop{Address: leader, Dial: p.dial, Clients: 1, Request: func(buf []byte, _, _ int) []byte {
				return p.appendList(buf, leader, k.prefix)
			}}
			if k.change {
				l.Dial = load.WithPrecedingRequest(p.dial, func(buf []byte, n int) []byte { return p.appendPut(buf, leader, benchKey(0), 1, n) })
			}
			m, err := a.measureProfiledLoop(ctx, c, "lists", k.name, l)
			if err != nil {
				return out, err
			}
			m.Scenario = "lists: 128 B values, on the leader of three servers"
			c.logResult(m)
			out = append(out, m)
		}
		return out, nil
	})
}
