package contexts

import (
	"strconv"
	"time"

	"github.com/ctl-sh/ctl/internal/tui/format"
	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// datacenterHasProblem reports whether a datacenter is known to have a problem.
func datacenterHasProblem(d *source.Datacenter) bool {
	return d.Leader == "" || d.Failing > 0 || d.RespondingServers() < len(d.Servers) || d.Problem != "" || worstDatacenterReplication(d) != nil
}

// roundTripCell returns the cell with the nearest server's round-trip time.
func roundTripCell(d *source.Datacenter) ui.Cell {
	if d.RoundTrip == 0 {
		return ui.Cell{Text: "unreachable", Level: ui.Critical, Glyph: true}
	}
	return ui.Cell{Text: "up, " + format.Latency(d.RoundTrip), Level: ui.Passing, Glyph: true}
}

func datacenterLeaderCell(d *source.Datacenter) ui.Cell {
	switch {
	case d.Leader != "":
		return ui.Cell{Text: d.Leader}
	case d.RoundTrip == 0:
		return notSurveyed
	}
	return ui.Cell{Text: "none", Level: ui.Critical, Glyph: true}
}

// worstDatacenterReplication returns the replica that is failing or lags the most, or nil if all are up to date.
func worstDatacenterReplication(d *source.Datacenter) (found *source.Replication) {
	for i := range d.Replicas {
		c := &d.Replicas[i]
		if c.Problem == "" && c.Lag < time.Second {
			continue
		}
		if found == nil || c.Problem != "" && found.Problem == "" || c.Lag > found.Lag && (c.Problem != "") == (found.Problem != "") {
			found = c
		}
	}
	return found
}

// summarizeDatacenterReplication summarizes a datacenter's replication from other datacenters.
func summarizeDatacenterReplication(d *source.Datacenter) string {
	switch c := worstDatacenterReplication(d); {
	case c == nil && len(d.Replicas) == 1:
		return "1 replica in sync"
	case c == nil:
		return strconv.Itoa(len(d.Replicas)) + " replicas in sync"
	case c.Problem != "":
		return "replication of " + c.What + " failing"
	default:
		return "replica of " + c.What + " " + format.Age(c.Lag) + " behind"
	}
}

// addDatacenterDetails adds a datacenter's servers and replication status.
func addDatacenterDetails(dc *source.Datacenter, d *page.Details) {
	unreachable := false
	for i := range dc.Servers {
		s := &dc.Servers[i]
		switch {
		case s.Problem == "":
			d.AddStatus(ui.Passing, s.Name+" is reachable at "+s.Address)
		case s.IsUnreachable():
			unreachable = true
			d.AddStatus(ui.Critical, s.Name+" is in the WAN pool, but unreachable at "+s.Address+": "+s.Problem)
		default:
			d.AddStatus(ui.Critical, s.Name+" is "+s.Status+": "+s.Problem)
		}
	}
	if unreachable {
		d.AddText(ui.Info, "RPC uses a different port than gossip. Open that TCP port between the servers in both "+
			"datacenters, or set advertise_addr_wan on servers that advertise a private address.")
	}
	if dc.Problem != "" {
		d.AddStatus(ui.Warning, dc.Problem)
	}
	for i := range dc.Replicas {
		c := &dc.Replicas[i]
		text := "replication of " + c.What + " from " + c.From + ": "
		switch {
		case c.Problem != "":
			text += c.Problem
			if c.Lag >= time.Second {
				text += ", for " + format.Age(c.Lag)
			}
			d.AddStatus(ui.Critical, text)
		case c.Lag >= time.Second:
			d.AddStatus(ui.Warning, text+format.Age(c.Lag)+" behind")
		default:
			d.AddStatus(ui.Passing, text+"in sync")
		}
	}
}
