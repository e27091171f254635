// Package compare runs the scenarios of package loadgen with several programs, and writes their results side by side.
//
// It measures nothing itself. Rules that keep it right: the programs take turns, because the speed of a shared machine changes
// within minutes; each round begins with another program; a ratio is the median of the ratios within the rounds.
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

// Program is a program to measure.
type Program struct {
	Name string // the title of its column
	Path string
	Kind bench.Kind
}

// ParsePeers reads a list such as "consul=/usr/bin/consul etcd=etcd before=old/ctl". A name that begins with "consul" or
// "etcd" means that program, and any other name a version of ctl. It fails if a program does not exist.
func ParsePeers(list string) ([]Program, error) {
	var peers []Program
	for word := range strings.FieldsSeq(list) {
		name, path, _ := strings.Cut(word, "=")
		if name == "" || path == "" || strings.Contains(path, "=") {
			return nil, fmt.Errorf("%q is not NAME=PROGRAM: separate them by spaces, as in 'consul=/usr/bin/consul etcd=etcd'", word)
		}
		if name == "ctl" || slices.ContainsFunc(peers, func(p Program) bool { return p.Name == name }) {
			return nil, fmt.Errorf("%s: the name %s is in use; choose another, such as %[2]s2", word, name)
		}
		path, err := exec.LookPath(path)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", word, err)
		}
		p := Program{Name: name, Path: path}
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

// Result is one measurement of one program.
type Result struct {
	bench.Measurement
	Program string `json:"program"`
	Round   int    `json:"round"` // from 0
}

// Run runs each scenario the given number of times with each program that can run it. It continues after a scenario has failed,
// and returns all results together with all errors. It stops when ctx ends.
func Run(ctx context.Context, c bench.Config, programs []Program, scenarios []bench.Scenario, rounds int) ([]Result, error) {
	var results []Result
	var failures error
	for _, s := range scenarios {
		for round := range rounds {
			for i := range programs {
				p := programs[(round+i)%len(programs)]
				if p.Kind > s.Peers {
					continue
				}
				fmt.Fprintf(c.Log, "%s, round %d of %d: %s, run as %s\n", s.Name, round+1, rounds, p.Name, p.Kind)
				rows, err := runOnce(ctx, c, p, s)
				for _, m := range rows {
					results = append(results, Result{Measurement: m, Program: p.Name, Round: round})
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
func runOnce(ctx context.Context, c bench.Config, p Program, s bench.Scenario) (rows []bench.Measurement, err error) {
	if c.Dir, err = os.MkdirTemp(c.Dir, ""); err != nil {
		return nil, err
	}
	defer os.RemoveAll(c.Dir)
	c.Binary, c.Kind = p.Path, p.Kind
	return s.Run(ctx, c)
}
