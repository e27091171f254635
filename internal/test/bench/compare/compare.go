// Package compare runs the scenarios of package bench against several binaries, and writes their results side by side.
//
// It measures nothing itself. The binaries take turns, because the speed of a shared host changes within minutes; each
// round starts with a different binary; and a ratio is the median of the per-round ratios.
package compare

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/test/bench"
)

// Target is a binary to measure.
type Target struct {
	Name string // the title of its column
	Path string
	Kind bench.Kind
}

// ParsePeers parses a list such as "consul=/usr/bin/consul etcd=etcd before=old/ctl". A name that starts with "consul"
// or "etcd" means that system, and any other name a version of ctl. It fails if a binary does not exist.
func ParsePeers(list string) ([]Target, error) {
	var peers []Target
	for word := range strings.FieldsSeq(list) {
		name, path, _ := strings.Cut(word, "=")
		if name == "" || path == "" || strings.Contains(path, "=") {
			return nil, fmt.Errorf("invalid peer %q: expected space-separated NAME=PATH pairs, such as 'consul=/usr/bin/consul etcd=etcd'", word)
		}
		if name == "ctl" || slices.ContainsFunc(peers, func(p Target) bool { return p.Name == name }) {
			return nil, fmt.Errorf("%s: name %s is already in use; choose another, such as %[2]s2", word, name)
		}
		path, err := exec.LookPath(path)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", word, err)
		}
		p := Target{Name: name, Path: path}
		switch name := strings.ToLower(name); {
		case strings.HasPrefix(name, "consul"):
			p.Kind = bench.Consul
		case strings.HasPrefix(name, "etcd"):
			p.Kind = bench.Etcd
		}
		peers = append(peers, p)
	}
	return peers, nil
}

// Result is one measurement of one target.
type Result struct {
	bench.Measurement
	Binary string `json:"program"`
	Round  int    `json:"round"` // from 0
}

// Run runs each scenario the given number of times with each target that can run it. It continues after a scenario has
// failed, and returns all results together with all errors. It stops when ctx is done.
func Run(ctx context.Context, c bench.Config, targets []Target, scenarios []bench.Scenario, rounds int) ([]Result, error) {
	var results []Result
	var failures error
	for _, s := range scenarios {
		for round := range rounds {
			for i := range targets {
				p := targets[(round+i)%len(targets)]
				if p.Kind > s.Peers {
					continue
				}
				fmt.Fprintf(c.Log, "%s, round %d of %d: %s, run as %s\n", s.Name, round+1, rounds, p.Name, p.Kind)
				rows, err := runOnce(ctx, c, p, s)
				for _, m := range rows {
					results = append(results, Result{Measurement: m, Binary: p.Name, Round: round})
				}
				if err != nil {
					failures = errors.Join(failures, fmt.Errorf("%s with %s, run as %s: %w", s.Name, p.Name, p.Kind, err))
				}
				if ctx.Err() != nil {
					return results, failures
				}
			}
		}
	}
	return results, failures
}

// runOnce runs a scenario and deletes its data.
func runOnce(ctx context.Context, c bench.Config, p Target, s bench.Scenario) (rows []bench.Measurement, err error) {
	if c.Dir, err = os.MkdirTemp(c.Dir, ""); err != nil {
		return nil, err
	}
	defer os.RemoveAll(c.Dir)
	c.Binary, c.Kind = p.Path, p.Kind
	return s.Run(ctx, c)
}
