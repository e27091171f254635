package doctor

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/api/health"
	"github.com/hashicorp/consul/api"
)

// datacenters are all datacenters; there are none if no agent reports them.
type datacenters struct {
	// known is the report of a server of this datacenter, and reports has those of the others, by name: connections may
	// be blocked in one direction.
	known   []*health.Datacenter
	reports map[string][]*health.Datacenter
	err     error // reason why they are unknown
	// suspended contains the sources that each datacenter no longer replicates, by the name of that datacenter.
	suspended map[string][]foreignSource
	unknown   []string // reasons why suspended may be incomplete
}

// readDatacenters reads the reports through the first agent that reaches a server.
func (o *options) readDatacenters(ctx context.Context, views []*view) (d datacenters) {
	i := slices.IndexFunc(views, func(v *view) bool { return !v.cutOff() })
	if i < 0 {
		return d
	}
	_, err := o.get(ctx, views[i], health.DatacentersPath, &d.known)
	if refusal, ok := errors.AsType[api.StatusError](err); ok && refusal.Code == http.StatusNotFound {
		return d // Consul's agents do not report them
	}
	d.err = err
	d.suspended, d.unknown = o.readSuspended(ctx, views[i], d.known)
	d.reports = map[string][]*health.Datacenter{}
	var all sync.WaitGroup
	var mu sync.Mutex
	for _, to := range d.known {
		if to.RoundTrip == nil || to.Name == views[i].self.Config.Datacenter {
			continue
		}
		all.Go(func() {
			var list []*health.Datacenter
			// A datacenter with an older version, or where the token is not valid, reports nothing.
			_, _ = o.get(ctx, views[i], health.DatacentersPath+"?"+url.Values{"dc": {to.Name}}.Encode(), &list)
			mu.Lock()
			defer mu.Unlock()
			d.reports[to.Name] = list
		})
	}
	all.Wait()
	return d
}

// checkDatacenters reports datacenters that are joined, but cannot be used.
func checkDatacenters(c *cluster) []finding {
	var list []finding
	if len(c.home()) == 0 {
		return nil
	}
	own := c.home()[0].self.Config.Datacenter
	for _, d := range c.datacenters.known {
		if d.Name == own {
			continue
		}
		if f := unreachable(own, d); f != nil {
			if d.RoundTrip == nil {
				f.Evidence = append(f.Evidence, c.outdated(d.Name)...)
			}
			list = append(list, *f)
		} else if d.RoundTrip != nil && d.Leader == "" {
			list = append(list, finding{
				warning, "datacenter", d.Name, "The datacenter " + d.Name + " has no leader.", []string{"according to its servers, asked by a server of " + own},
				"`ctl doctor -http-addr ADDRESS` with the address of one of its agents shows the reason.",
			})
		}
		for _, back := range c.datacenters.reports[d.Name] {
			if f := unreachable(d.Name, back); f != nil && back.Name == own {
				list = append(list, *f)
			}
		}
	}
	return slices.Concat(list, checkSuspended(c), checkCopies(c))
}

// unreachable returns a finding if servers of from do not reach some servers of a datacenter, or nil.
func unreachable(from string, to *health.Datacenter) *finding {
	var members, ended []string
	for _, s := range to.Servers {
		at := fmt.Sprintf("%s (%s)", s.Name, s.Address)
		switch {
		case s.Error == "":
		case s.Status == "alive":
			members = append(members, at+" is alive according to gossip; a request from "+from+" fails: "+s.Error)
		default:
			ended = append(ended, at+" is "+s.Status)
		}
	}
	switch {
	case len(members) > 0:
		return &finding{
			warning, "datacenter", to.Name, fmt.Sprintf("%d of %d servers of %s are members of the WAN pool, but requests from %s do not reach them.", len(members), len(to.Servers), to.Name, from), members,
			"Check that these servers are running. If so, requests use another port than gossip: open the server port (8300/tcp) between the servers of both datacenters. If an address above is private, set advertise_addr_wan on that server to one that the other datacenter reaches.",
		}
	case len(ended) == len(to.Servers) && len(ended) > 0:
		return &finding{
			warning, "datacenter", to.Name, fmt.Sprintf("No server of %s can be reached from %s.", to.Name, from), ended,
			"Restore the connection to the datacenter. If it has lost its data, see docs/how-to/recover.md. If it was removed for good, remove each of its servers: `ctl force-leave -wan -prune NAME." + to.Name + "`.",
		}
	}
	return nil
}

// staleCopy is the lag from which a copy of another datacenter is reported.
const staleCopy = time.Minute

// outdated describes the copies of a datacenter's data that fail because it cannot be reached.
func (c *cluster) outdated(from string) (list []string) {
	for _, d := range c.datacenters.known {
		for _, copied := range d.Copies {
			if copied.From == from && copied.Error != "" {
				list = append(list, fmt.Sprintf("the copy of %s in %s is %v old", copied.What, d.Name, age(copied.Lag)))
			}
		}
	}
	return list
}

func age(s float64) time.Duration { return time.Duration(s * float64(time.Second)).Round(time.Second) }

// checkCopies reports copies of other datacenters' data that fail or lag behind, unless their source cannot be reached.
func checkCopies(c *cluster) []finding {
	var list []finding
	away := map[string]bool{}
	for _, d := range c.datacenters.known {
		away[d.Name] = d.RoundTrip == nil
	}
	for _, d := range c.datacenters.known {
		for _, copied := range d.Copies {
			lag := age(copied.Lag)
			if away[copied.From] || c.datacenters.isSuspended(d.Name, copied.From) || copied.Error == "" && lag < staleCopy {
				continue
			}
			f := finding{
				Severity: warning, Check: "copy", Subject: d.Name + "/" + copied.What,
				Summary:  fmt.Sprintf("The copy of %s in %s may differ from %s.", copied.What, d.Name, copied.From),
				Evidence: []string{fmt.Sprintf("the leader of %s reports a lag of %v", d.Name, lag)},
				Fix:      "The log of that leader shows the reason (`ctl monitor`). It retries by itself; if ACLs deny it, set a valid acl.tokens.replication, or the mirror's token.",
			}
			if copied.Error != "" {
				f.Evidence = append(f.Evidence, copied.Error)
			}
			list = append(list, f)
		}
	}
	return list
}

// otherDatacenters describes the datacenters in a line; it is empty if there is only one.
func (c *cluster) otherDatacenters() string {
	if len(c.datacenters.known) < 2 {
		return ""
	}
	var all []string
	for _, d := range c.datacenters.known {
		all = append(all, distance(d))
	}
	return strings.Join(all, ", ")
}

// distance describes how a datacenter answers.
func distance(d *health.Datacenter) string {
	if d.RoundTrip == nil {
		return d.Name + " (does not answer)"
	}
	answering := 0
	for _, s := range d.Servers {
		if s.Error == "" {
			answering++
		}
	}
	return fmt.Sprintf("%s (%.1f ms, %d of %d servers)", d.Name, *d.RoundTrip*1000, answering, len(d.Servers))
}
