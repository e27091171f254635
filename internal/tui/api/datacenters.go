package api

import (
	"time"

	"github.com/ctl-sh/ctl/internal/api/health"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

// DatacenterRow converts a datacenter for display.
func DatacenterRow(j *health.Datacenter) *source.Datacenter {
	d := &source.Datacenter{Name: j.Name, Leader: j.Leader, Failing: -1, Problem: j.Error}
	if j.RoundTrip != nil {
		d.RoundTrip = secondsToDuration(*j.RoundTrip)
	}
	if j.Failing != nil {
		d.Failing = *j.Failing
	}
	for _, s := range j.Servers {
		d.Servers = append(d.Servers, source.DatacenterServer{Name: s.Name, Address: s.Address, Status: s.Status, Problem: s.Error})
	}
	for _, c := range j.Replicas {
		d.Replicas = append(d.Replicas, source.Replication{What: c.What, From: c.From, Lag: secondsToDuration(c.Lag), Problem: c.Error})
	}
	return d
}

func secondsToDuration(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }
