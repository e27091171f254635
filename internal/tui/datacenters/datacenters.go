// Package datacenters reads the names and states of the known datacenters for the dashboard. They have no index, so they are
// polled.
package datacenters

import (
	"context"
	"reflect"
	"slices"

	"github.com/ctl-sh/ctl/internal/api/health"
	"github.com/ctl-sh/ctl/internal/tui/api"
	"github.com/ctl-sh/ctl/internal/tui/poll"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

// List contains the datacenters that were read. All methods except Readers are called under the lock of the poll.Agent.
type List struct {
	status poll.Status
	names  []string
	states map[string]*source.Datacenter // nil until they were read
}

// Start sets the receiver of the results.
func (l *List) Start(st poll.Status) { l.status = st }

// Want does nothing: all datacenters are read.
func (l *List) Want(source.Interest) {}

// Readers returns the function that reads the datacenters until its context ends.
func (l *List) Readers(a *poll.Agent, _ source.Interest) map[string]func(context.Context) {
	return map[string]func(context.Context){"datacenters": func(ctx context.Context) {
		for {
			var names []string
			_, err := a.Get(ctx, "/v1/catalog/datacenters", nil, &names)
			if err != nil {
				a.Failed(ctx, err, l.status.Fail)
			} else {
				a.Update(func() { l.set(names, l.states) }) // the states may take longer
				states := readStates(ctx, a)
				if ctx.Err() != nil {
					return // the states are not complete
				}
				a.Update(func() { l.set(names, states) })
			}
			if !poll.Sleep(ctx, poll.LongPause) {
				return
			}
		}
	}}
}

// readStates returns nothing if the agent does not report the states, or the token lacks the right.
func readStates(ctx context.Context, a *poll.Agent) map[string]*source.Datacenter {
	states := map[string]*source.Datacenter{}
	var rows []*health.Datacenter
	if _, err := a.Get(ctx, health.DatacentersPath, nil, &rows); err == nil {
		for _, r := range rows {
			states[r.Name] = api.DatacenterRow(r)
		}
	}
	return states
}

func (l *List) set(names []string, states map[string]*source.Datacenter) {
	if !l.status.Current() || !slices.Equal(l.names, names) || !reflect.DeepEqual(l.states, states) {
		l.names, l.states = names, states
		l.status.Ready(false)
	}
}

// State returns the datacenters for display.
func (l *List) State(st source.Status) source.Datacenters {
	return source.Datacenters{Status: st, Names: l.names, States: l.states, Complete: l.states != nil}
}
