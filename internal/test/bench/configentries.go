package bench

import (
	"context"
	"fmt"
	"time"

	"github.com/ctl-sh/ctl/internal/test/bench/load"
)

const (
	// entryServices is the number of services with a configuration entry.
	entryServices = 5000
	// entryTrials is the number of measured writes, before and after the others.
	entryTrials = 200
)

// benchConfigEntries measures how long it takes to write one more config entry when there are none, and when thousands
// of services have one. The entries refer to others, so the leader must search for those that a change can break.
func benchConfigEntries(ctx context.Context, c Config) ([]Measurement, error) {
	p, err := c.startSingleAgent(ctx, "entries", false, nil)
	if err != nil {
		return nil, err
	}
	defer p.Kill()
	address := p.Spec.HTTPAddr()
	client, err := load.Dial(address, 4096)
	if err != nil {
		return nil, err
	}
	defer client.Close()
	var buf []byte
	write := func(name string) (time.Duration, error) {
		body := fmt.Appendf(nil, `{"Kind":"service-resolver","Name":%q,"Subsets":{"v1":{"Filter":"Service.Meta.version == v1"}},"Failover":{"*":{"Service":"%s-backup"}}}`, name, name)
		buf = load.AppendPut(buf[:0], address, "/v1/config", body)
		begin := time.Now()
		status, resp, err := client.Do(buf)
		if err == nil && status != 200 {
			err = fmt.Errorf("write entry %s: status %d: %s", name, status, resp)
		}
		return time.Since(begin), err
	}
	few := Measurement{Scenario: "entries: single server, sequential writes with fsync", Case: "add an entry to a nearly empty store"}
	many := Measurement{Scenario: few.Scenario, Case: fmt.Sprintf("add an entry to a store of %d", entryServices)}
	for n := range entryServices + entryTrials {
		took, err := write(fmt.Sprintf("service-%d", n))
		if err != nil {
			return nil, err
		}
		if n < entryTrials {
			few.Times = append(few.Times, took)
		} else if n >= entryServices {
			many.Times = append(many.Times, took)
		}
	}
	ratio := float64(load.Percentile(sortedTimes(many.Times), 50)) / float64(load.Percentile(sortedTimes(few.Times), 50))
	fmt.Fprintf(c.Log, "adding an entry to a store of %d takes %.2fx as long as with a nearly empty store\n", entryServices, ratio)
	return []Measurement{few, many}, nil
}
