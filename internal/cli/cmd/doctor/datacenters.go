package doctor

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/api/health"
	"github.com/ctl-sh/ctl/internal/cli/agentconn"
)

// datacenterReports describes all datacenters. It is empty if no agent reports them.
type datacenterReports struct {
	// known is a local server's report, and reports holds those of the other datacenters, by name, because connections
	// may be blocked in one direction.
	known   []*health.Datacenter
	reports map[string][]*health.Datacenter
	err     error // reason why they are unknown
	// suspended maps each datacenter to the sources that it no longer replicates.
	suspended map[string][]api.ForeignError
	unknown   []string // reasons why suspended may be incomplete
}

// readDatacenters reads the reports through the first agent that reaches a server.
func (o *options) readDatacenters(ctx context.Context, views []*agentView) (d datacenterReports) {
	i := slices.IndexFunc(views, func(v *agentView) bool { return !v.isClientCutOffFromServers() })
	if i < 0 {
		return d
	}
	agent := o.clientFor(views[i], nil)
	known, err := agent.Datacenters(ctx, client.Options{})
	if agentconn.IsNotFound(err) {
		return d // Consul's agents do not report them
	}
	d.known, d.err = known, err
	d.suspended, d.unknown = o.readSuspendedReplication(ctx, views[i], d.known)
	d.reports = map[string][]*health.Datacenter{}
	var all sync.WaitGroup
	var mu sync.Mutex
	for _, to := range d.known {
		if to.RoundTrip == nil || to.Name == views[i].self.Config.Datacenter {
			continue
		}
		all.Go(func() {
			// A datacenter with an older version, or where the token is not valid, reports nothing.
			list, _ := agent.Datacenters(ctx, client.Options{Datacenter: to.Name})
			mu.Lock()
			defer mu.Unlock()
			d.reports[to.Name] = list
		})
	}
	all.Wait()
	return d
}

// checkFederatedDatacenters reports WAN-federated datacenters that are unusable.
func checkFederatedDatacenters(c *clusterState) []finding {
	var list []finding
	if len(c.localDCViews()) == 0 {
		return nil
	}
	localDC := c.localDCViews()[0].self.Config.Datacenter
	for _, d := range c.datacenters.known {
		if d.Name == localDC {
			continue
		}
		if f := unreachableServersFinding(localDC, d); f != nil {
			if d.RoundTrip == nil {
				f.Evidence = append(f.Evidence, c.describeStaleDCReplicas(d.Name)...)
			}
			list = append(list, *f)
		} else if d.RoundTrip != nil && d.Leader == "" {
			list = append(list, finding{
				warning, "datacenter", d.Name, "The datacenter " + d.Name + " has no leader.", []string{"according to its servers, asked by a server of " + localDC},
				"`ctl doctor -http-addr ADDRESS` with the address of one of its agents shows the reason.",
			})
		}
		for _, back := range c.datacenters.reports[d.Name] {
			if f := unreachableServersFinding(d.Name, back); f != nil && back.Name == localDC {
				list = append(list, *f)
			}
		}
	}
	return slices.Concat(list, checkSuspendedReplication(c), checkDatacenterReplication(c))
}

// unreachableServersFinding returns a finding if the servers in from cannot reach some servers in to, or nil.
func unreachableServersFinding(from string, to *health.Datacenter) *finding {
	var members, down []string
	for _, s := range to.Servers {
		at := fmt.Sprintf("%s (%s)", s.Name, s.Address)
		switch {
		case s.Error == "":
		case s.Status == "alive":
			members = append(members, at+" is alive according to gossip; a request from "+from+" fails: "+s.Error)
		default:
			down = append(down, at+" is "+s.Status)
		}
	}
	switch {
	case len(members) > 0:
		return &finding{
			warning, "datacenter", to.Name, fmt.Sprintf("%d of %d servers of %s are members of the WAN pool, but requests from %s do not reach them.", len(members), len(to.Servers), to.Name, from), members,
			"Check that these servers are running. If so, requests use another port than gossip: open the server port (8300/tcp) between the servers of both datacenters. If an address above is private, set advertise_addr_wan on that server to one that the other datacenter reaches.",
		}
	case len(down) == len(to.Servers) && len(down) > 0:
		return &finding{
			warning, "datacenter", to.Name, fmt.Sprintf("No server of %s can be reached from %s.", to.Name, from), down,
			"Restore the connection to the datacenter. If it has lost its data, see docs/how-to/disaster-recovery.md. If it was removed for good, remove each of its servers: `ctl force-leave -wan -prune NAME." + to.Name + "`.",
		}
	}
	return nil
}

// maxReplicationLag is the lag at which a replica of another datacenter's data is reported.
const maxReplicationLag = time.Minute

// describeStaleDCReplicas describes the replicas that are failing because their source datacenter is unreachable.
func (c *clusterState) describeStaleDCReplicas(sourceDC string) (list []string) {
	for _, d := range c.datacenters.known {
		for _, replica := range d.Replicas {
			if replica.From == sourceDC && replica.Error != "" {
				list = append(list, fmt.Sprintf("the copy of %s in %s is %v old", replica.What, d.Name, secondsToDuration(replica.Lag)))
			}
		}
	}
	return list
}

func secondsToDuration(s float64) time.Duration {
	return time.Duration(s * float64(time.Second)).Round(time.Second)
}

// checkDatacenterReplication reports replication that is failing or lagging, unless its source is unreachable.
func checkDatacenterReplication(c *clusterState) []finding {
	var list []finding
	unreachable := map[string]bool{}
	for _, d := range c.datacenters.known {
		unreachable[d.Name] = d.RoundTrip == nil
	}
	for _, d := range c.datacenters.known {
		for _, replica := range d.Replicas {
			lag := secondsToDuration(replica.Lag)
			if unreachable[replica.From] || c.datacenters.isReplicationSuspended(d.Name, replica.From) || replica.Error == "" && lag < maxReplicationLag {
				continue
			}
			f := finding{
				Severity: warning, Check: "copy", Subject: d.Name + "/" + replica.What,
				Summary:  fmt.Sprintf("The copy of %s in %s may differ from %s.", replica.What, d.Name, replica.From),
				Evidence: []string{fmt.Sprintf("the leader of %s reports a lag of %v", d.Name, lag)},
				Fix:      "The log of that leader shows the reason (`ctl monitor`). It retries by itself; if ACLs deny it, set a valid acl.tokens.replication, or the mirror's token.",
			}
			if replica.Error != "" {
				f.Evidence = append(f.Evidence, replica.Error)
			}
			list = append(list, f)
		}
	}
	return list
}

// summarizeDatacenters describes the datacenters in one line, or returns "" if there is only one.
func (c *clusterState) summarizeDatacenters() string {
	if len(c.datacenters.known) < 2 {
		return ""
	}
	var all []string
	for _, d := range c.datacenters.known {
		all = append(all, describeDatacenter(d))
	}
	return strings.Join(all, ", ")
}

// describeDatacenter formats a datacenter's round-trip time and how many of its servers respond.
func describeDatacenter(d *health.Datacenter) string {
	if d.RoundTrip == nil {
		return d.Name + " (does not answer)"
	}
	responding := 0
	for _, s := range d.Servers {
		if s.Error == "" {
			responding++
		}
	}
	return fmt.Sprintf("%s (%.1f ms, %d of %d servers)", d.Name, *d.RoundTrip*1000, responding, len(d.Servers))
}
