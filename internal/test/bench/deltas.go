package bench

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
)

// changesPerSecond times Config.Duration is the number of changes that a figure of the scenario "deltas" is the mean of.
const changesPerSecond = 600

// benchDeltas measures what a change costs while a client agent watches the service. The catalog has the largest of
// c.Instances, a tenth or a hundredth of it, and the service has a hundredth, a thousandth or a ten-thousandth.
func benchDeltas(ctx context.Context, c Config) (all []Measurement, err error) {
	largest := slices.Max(c.Instances)
	services := slices.Compact([]int{max(largest/10_000, 1), max(largest/1000, 1), max(largest/100, 1)})
	for _, instances := range []int{largest / 100, largest / 10, largest} {
		r := &catalogRun{Config: c, scenario: fmt.Sprintf("deltas: catalog of %d instances", instances)}
		err := r.runDeltas(ctx, instances, services)
		if all = append(all, r.results...); err != nil {
			return all, err
		}
	}
	return all, nil
}

// runDeltas measures a service of each size. Other services fill the catalog up to the number of instances.
func (r *catalogRun) runDeltas(ctx context.Context, instances int, sizes []int) error {
	if err := r.startAgents(ctx); err != nil {
		return err
	}
	defer r.agents.close()
	for _, size := range sizes {
		instances -= size
		for n := range size {
			node, name := "w"+strconv.Itoa(n), watchedService(size)
			setNode := txnOp{"Node": {"Verb": "set", "Node": map[string]string{"Node": node, "Address": "127.78.0.1"}}}
			if err := r.write(ctx, setNode, setServiceOp(node, name, 80, "v1"), setCheckOp(node, name, api.Passing)); err != nil {
				return err
			}
		}
	}
	if err := r.fill(ctx, instances/instancesPerNode); err != nil {
		return err
	}
	r.results = nil
	for _, size := range sizes {
		if err := r.measureDeltas(ctx, size); err != nil {
			return err
		}
	}
	return nil
}

func watchedService(size int) string { return "watched-" + strconv.Itoa(size) }

// measureDeltas changes a check again and again, each time after the client agent has received the previous change.
func (r *catalogRun) measureDeltas(ctx context.Context, size int) error {
	service, agent := watchedService(size), r.agents.procs[1]
	path := "health/service/" + service + "?tag=none&wait=1m&index=" // the agent filters, so that responses are small
	index, written := "1", 0
	change := func(count int) (err error) {
		for range count {
			if err := r.write(ctx, setCheckOp("w0", service, flippedStatus(written))); err != nil {
				return err
			}
			written++
			before := index
			if index, err = r.read(ctx, agent, path+before); err != nil || index == before {
				return cmp.Or(err, fmt.Errorf("the blocking query for %s missed a change", service))
			}
		}
		return nil
	}
	changes := max(int(r.Duration*changesPerSecond/time.Second), 2)
	if err := change(changes / 2); err != nil { // loads the service and warms up
		return err
	}
	before, countErr := r.bytesFromServer(ctx)
	cpu, err := r.serverCPU(func() error { return change(changes) })
	if err != nil {
		return err
	}
	name := fmt.Sprintf("service of %d instances, ", size)
	r.record(Measurement{Case: name + "server CPU per change", Size: size, Times: []time.Duration{cpu / time.Duration(changes)}})
	after, err := r.bytesFromServer(ctx)
	if err = cmp.Or(countErr, err); err != nil {
		fmt.Fprintf(r.Log, "cannot measure the traffic to the client agent: %v\n", err)
		return nil
	}
	r.record(Measurement{Case: name + "sent per change", Size: size, Bytes: (after - before) / int64(changes), Each: true})
	return nil
}
