package api

import (
	"time"

	"github.com/ctl-sh/ctl/internal/api/health"
	"github.com/ctl-sh/ctl/internal/tui/source"
)

// DatacenterRow returns a datacenter for the dashboard.
func DatacenterRow(j *health.Datacenter) *source.Datacenter {
	d := &source.Datacenter{Name: j.Name, Leader: j.Leader, Failing: -1, Problem: j.Error}
	if j.RoundTrip != nil {
		d.RoundTrip = seconds(*j.RoundTrip)
	}
	if j.Failing != nil {
		d.Failing = *j.Failing
	}
	for _, s := range j.Servers {
		d.Servers = append(d.Servers, source.DatacenterServer{Name: s.Name, Address: s.Address, Status: s.Status, Problem: s.Error})
	}
	for _, c := range j.Copies {
		d.Copies = append(d.Copies, source.Copy{What: c.What, From: c.From, Lag: seconds(c.Lag), Problem: c.Error})
	}
	return d
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }
