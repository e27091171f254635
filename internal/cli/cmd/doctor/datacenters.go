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
				warning, "datacenter", d.Name, "Datacenter " + d.Name + " has no leader.", []string{"reported by its servers when queried from " + localDC},
				"Run `ctl doctor -http-addr ADDRESS` against an agent in that datacenter to find the cause.",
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
			members = append(members, at+" is alive according to gossip, but a request from "+from+" failed: "+s.Error)
		default:
			down = append(down, at+" has gossip status "+s.Status)
		}
	}
	switch {
	case len(members) > 0:
		return &finding{
			warning, "datacenter", to.Name, fmt.Sprintf("%d of %d servers in %s are members of the WAN gossip pool, but "+
				"requests from %s do not reach them.", len(members), len(to.Servers), to.Name, from), members,
			"Check that these servers are running. Requests use a different port than gossip, so also open the server RPC " +
				"port (8300/tcp) between the servers in both datacenters. If an address listed above is private, set " +
				"advertise_addr_wan on that server to an address that the other datacenter can reach.",
		}
	case len(down) == len(to.Servers) && len(down) > 0:
		return &finding{
			warning, "datacenter", to.Name, fmt.Sprintf("No server in %s can be reached from %s.", to.Name, from), down,
			"Restore connectivity to the datacenter. If it has lost its data, see docs/how-to/disaster-recovery.md. If it was " +
				"decommissioned, remove each of its servers with `ctl force-leave -wan -prune NAME." + to.Name + "`.",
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
				list = append(list, fmt.Sprintf("replication of %s to %s is %v behind", replica.What, d.Name, secondsToDuration(replica.Lag)))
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
				Summary:  fmt.Sprintf("Replication of %s to %s may be out of sync with %s.", replica.What, d.Name, replica.From),
				Evidence: []string{fmt.Sprintf("the leader in %s reports a replication lag of %v", d.Name, lag)},
				Fix: "Run `ctl monitor` on that leader to see the error. Replication is retried automatically. If ACLs " +
					"are denying it, set a valid token in acl.tokens.replication or in the mirror's configuration.",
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
		return d.Name + " (not responding)"
	}
	responding := 0
	for _, s := range d.Servers {
		if s.Error == "" {
			responding++
		}
	}
	return fmt.Sprintf("%s (%.1f ms, %d of %d servers)", d.Name, *d.RoundTrip*1000, responding, len(d.Servers))
}
