package model

import (
	"context"
	"reflect"
	"slices"

	"github.com/ctl-sh/ctl/internal/api/health"
	"github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/poll"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

// datacenterLoader loads the names and states of the datacenters. They have no index, so they are polled. All methods
// except Readers are called under the poll.Agent's lock.
type datacenterLoader struct {
	status poll.StatusReporter
	names  []string
	states map[string]*source.Datacenter // nil until read
}

// SetReporter sets where read results are reported.
func (l *datacenterLoader) SetReporter(st poll.StatusReporter) { l.status = st }

// SetInterest does nothing: all datacenters are always read.
func (l *datacenterLoader) SetInterest(source.Interest) {}

// Readers returns the loop that polls the datacenters until its context is canceled.
func (l *datacenterLoader) Readers(a *poll.Agent, _ source.Interest) map[string]func(context.Context) {
	return map[string]func(context.Context){"datacenters": func(ctx context.Context) {
		for {
			var names []string
			_, err := a.Get(ctx, "/v1/catalog/datacenters", nil, &names)
			if err != nil {
				a.HandleError(ctx, err, l.status.Fail)
			} else {
				a.Update(func() { l.set(names, l.states) }) // the states may take longer
				states := readDatacenterHealth(ctx, a)
				if ctx.Err() != nil {
					return // the states are not complete
				}
				a.Update(func() { l.set(names, states) })
			}
			if !poll.Sleep(ctx, poll.SlowInterval) {
				return
			}
		}
	}}
}

// readDatacenterHealth returns an empty map if the agent does not report the states or the token lacks permission.
func readDatacenterHealth(ctx context.Context, a *poll.Agent) map[string]*source.Datacenter {
	states := map[string]*source.Datacenter{}
	var rows []*health.Datacenter
	if _, err := a.Get(ctx, health.DatacentersPath, nil, &rows); err == nil {
		for _, r := range rows {
			states[r.Name] = api.DatacenterRow(r)
		}
	}
	return states
}

func (l *datacenterLoader) set(names []string, states map[string]*source.Datacenter) {
	if !l.status.IsCurrent() || !slices.Equal(l.names, names) || !reflect.DeepEqual(l.states, states) {
		l.names, l.states = names, states
		l.status.Ready(false)
	}
}

// State returns the datacenters for display.
func (l *datacenterLoader) State(st source.Status) source.Datacenters {
	return source.Datacenters{Status: st, Names: l.names, States: l.states, Complete: l.states != nil}
}
