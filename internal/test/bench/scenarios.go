package bench

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/ctl-sh/ctl/internal/test/bench/load"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// Config configures the scenarios.
type Config struct {
	Binary            string        // path to the binary
	Kind              Kind          // the system that Binary runs
	Dir               string        // for the agents' data; fsync costs nothing unless it is on a disk
	Clients           []int         // client counts for the KV scenarios
	Duration          time.Duration // duration of one load
	Trials            int           // number of starts and failovers
	Keys              int           // number of keys in the restart and memory scenarios
	Watchers          int           // number of concurrent blocking queries
	Services          int           // number in the scenario "register"; "services" has five times as many
	Instances         []int         // catalog sizes in the scenarios "catalog" and "deltas"
	StabilityDuration time.Duration // duration of the scenario that counts elections
	StateBytes        int64         // total size of the values in the scenario "snapshots"
	Profiles          string        // directory for profiles of the agents; empty for none
	Log               io.Writer     // progress
}

// DefaultConfig returns the values that `make bench` uses.
func DefaultConfig() Config {
	return Config{
		Clients: []int{1, 16, 64, 256}, Duration: 5 * time.Second, Trials: 9,
		Keys: 100_000, Watchers: 10_000, Services: 1000, StabilityDuration: 10 * time.Minute, StateBytes: largeState, Log: io.Discard,
		Instances: []int{100_000, 200_000},
	}
}

// Scenario is a named benchmark.
type Scenario struct {
	Name        string
	Description string // for the usage text
	// Peers is the last Kind that runs the scenario.
	Peers Kind
	// Optional scenarios run only if they are named.
	Optional bool
	Run      func(context.Context, Config) ([]Measurement, error)
}

// Scenarios returns all scenarios in the order in which they run.
func Scenarios() []Scenario {
	return []Scenario{
		{"kv", "KV put and get through the leader, a follower and a client agent (three servers)", Etcd, false, benchKV},
		{"lists", "listing 1,000 and 10,000 keys, with and without writes in between", Etcd, false, benchLists},
		{"tls", "KV put with and without TLS", Ctl, false, benchTLSOverhead},
		{"locks", "64 clients acquiring and releasing locks", Consul, false, benchLocks},
		{"txn", "transactions with 16 operations each", Consul, false, benchTransactions},
		{"expiry", "time from TTL expiry to deletion, at 1,000 keys per second", Ctl, false, benchExpiry},
		{"startup", "time from process start to first write: dev mode, disk-backed server, and restart with many keys", Etcd, false, benchStartup},
		{"failover", "time until writes resume after the leader is killed", Etcd, false, benchFailover},
		{"silent", "time until writes resume after the leader is suspended or disconnected", Ctl, false, benchSilentLeader},
		{"memory", "resident memory, idle and with many keys", Etcd, false, benchMemory},
		{"watchers", "blocking queries on one key: time to the last response, and memory per query", Etcd, false, benchWatchers},
		{"register", "time to register services with an agent and sync them to the catalog", Consul, false, benchRegistration},
		{"health", "health queries for a service with 100 instances through the leader, a follower and a client agent", Consul, false, benchHealth},
		{"acl", "KV get and DNS with and without ACLs, and during a flood of invalid tokens", Ctl, false, benchACLOverhead},
		{"authorized", "KV get, KV put and service registration with a least-privilege ACL token", Ctl, false, benchAuthorizedRequests},
		{"entries", "writing a config entry to a nearly empty store and to a store with 5,000 entries", Ctl, false, benchConfigEntries},
		{"dns", "A and SRV lookups over UDP for a service with 3 instances, on a server and a client agent", Consul, false, benchDNS},
		{"fanout", "1,000 blocking queries on one service: time to the last response", Consul, false, benchFanout},
		{"datacenters", "cross-datacenter reads and 1,000 blocking queries with WAN latency, and how many queries cross the WAN", Ctl, false, benchCrossDC},
		{"services", "idle memory and CPU usage of an agent with many services and checks", Consul, false, benchManyServices},
		{"calm", "leader elections under full load (see -calm)", Ctl, true, benchLeaderStability},
		{"growth", "reads, writes, lists, snapshots, restarts and memory as the state grows to ten times -keys and -services", Ctl, true, benchGrowth},
		{"catalog", "CPU time of large lists, traffic to a watching agent, memory and restart with a large catalog (see -instances)", Consul, true, benchCatalog},
		{"deltas", "CPU time and bytes per change to a watched service, by the size of the service and of the catalog", Consul, true, benchDeltas},
		{"snapshots", "saving and restoring a large snapshot: time, memory and concurrent write rate (see -state)", Ctl, true, benchSnapshots},
	}
}

func (c Config) makeTempDir(name string) (string, error) {
	return os.MkdirTemp(c.Dir, name+"-")
}

// measureLoop runs one closed loop and measures the CPU time of all agents.
func (a *agentSet) measureLoop(ctx context.Context, c Config, l load.Loop) (Measurement, error) {
	var before, after time.Duration
	var beforeErr, afterErr error
	l.Warmup, l.Duration = c.Duration/5, c.Duration
	l.Measure = func(end bool) {
		if end {
			after, afterErr = a.totalCPUTime()
		} else {
			before, beforeErr = a.totalCPUTime()
		}
	}
	r, err := l.Run(ctx)
	if err != nil {
		return Measurement{}, err
	}
	m := Measurement{Clients: l.Clients, Rate: r.Rate(), Ops: r.Ops, Errors: r.Errors, Problem: r.Problem, P50: r.P50, P99: r.P99}
	if beforeErr == nil && afterErr == nil && r.Ops > 0 {
		m.CPU = (after - before) / time.Duration(r.Ops)
	}
	return m, nil
}

// logResult logs the result of a loop as progress.
func (c Config) logResult(m Measurement) {
	fmt.Fprintf(c.Log, "%s, %d clients: %.0f/s, p50 %s ms, p99 %s ms, %s µs CPU, %d errors\n", m.Case, m.Clients, m.Rate, formatMillis(m.P50), formatMillis(m.P99), formatMicros(m.CPU), m.Errors)
}

func sortedTimes(times []time.Duration) []time.Duration {
	return slices.Sorted(slices.Values(times))
}

func benchLeaderStability(ctx context.Context, c Config) ([]Measurement, error) {
	dir, err := c.makeTempDir("calm")
	if err != nil {
		return nil, err
	}
	a, err := c.startAgents(ctx, dir, 0, nil)
	if err != nil {
		return nil, err
	}
	defer a.close()
	leader, follower, err := a.findLeader(ctx)
	if err != nil {
		return nil, err
	}
	before, err := a.readStat(ctx, leader, "raft", "term")
	if err != nil {
		return nil, err
	}
	address := a.procs[leader].Spec.HTTPAddr()
	reads := make(chan error, 1)
	go func() { // awaited below
		_, err := load.Loop{Address: a.procs[follower].Spec.HTTPAddr(), Clients: 64, Duration: c.StabilityDuration, Request: func(buf []byte, client, n int) []byte {
			return load.AppendGet(buf, "bench", "/v1/kv/bench/ready")
		}}.Run(ctx)
		reads <- err
	}()
	r, err := load.Loop{Address: address, Clients: 64, Duration: c.StabilityDuration, Request: func(buf []byte, client, n int) []byte {
		return load.AppendPutKey(buf, address, benchKey((client*7919+n)%benchKeys), client, n, valueBytes)
	}}.Run(ctx)
	if readErr := <-reads; err == nil {
		err = readErr
	}
	if err != nil {
		return nil, err
	}
	after, err := a.readStat(ctx, leader, "raft", "term")
	if err != nil {
		return nil, err
	}
	name := "calm: 64 writers and 64 readers for " + c.StabilityDuration.String()
	return []Measurement{
		{Scenario: name, Case: "elections", Count: after - before},
		{Scenario: name, Case: "writes", Count: int64(r.Ops)},
		{Scenario: name, Case: "errors", Count: int64(r.Errors), Problem: r.Problem},
	}, nil
}

func benchMemory(ctx context.Context, c Config) ([]Measurement, error) {
	name := "memory: RSS after idling for " + c.Duration.String()
	var out []Measurement
	measure := func(what string, dev bool, keys int) error {
		p, err := c.startSingleAgent(ctx, "memory", dev, nil)
		if err != nil {
			return err
		}
		defer p.Kill()
		if err := c.writeKeys(ctx, p.Spec.HTTPAddr(), keys); err != nil {
			return err
		}
		backoff.Sleep(ctx, c.Duration)
		u, err := p.Usage()
		if err != nil {
			return err
		}
		private, err := p.PrivateRSS()
		if err != nil {
			return err
		}
		out = append(out,
			Measurement{Scenario: name, Case: what, Bytes: u.RSS},
			Measurement{Scenario: name, Case: what + ", excluding file-backed pages", Bytes: private})
		return c.singleAgentSet(p).profileHeap(ctx, c, "memory "+what)
	}
	if c.Kind != Etcd {
		if err := measure("dev agent, idle", true, 0); err != nil {
			return nil, err
		}
	}
	if err := measure("single server, idle", false, 0); err != nil {
		return out, err
	}
	if err := measure("single server, "+strconv.Itoa(c.Keys)+" keys with 128 B values", false, c.Keys); err != nil {
		return out, err
	}
	if info, err := os.Stat(c.Binary); err == nil {
		out = append(out, Measurement{Scenario: name, Case: "binary size", Bytes: info.Size()})
	}
	return out, nil
}
