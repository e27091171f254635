package server

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/cluster/roster"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// wanJoinInterval is how often a server checks that all servers of its datacenter are in the WAN pool.
const wanJoinInterval = time.Minute

// keepLANServersInWAN adds all servers of the LAN pool to the WAN pool, so that joining one server of another
// datacenter is enough. It returns nil when ctx is canceled.
//
// Members are compared by name: in the WAN pool they may have other addresses (`advertise_addr_wan`).
func keepLANServersInWAN(ctx context.Context, localRaftID string, lan *roster.Roster, wan *gossip.Pool, log *slog.Logger) error {
	foreign := foreignServers{}
	for {
		_, changed := lan.Changes().Watch()
		if names := foreign.update(lan.Members(), wan.Members(), time.Now()); len(names) > 0 {
			log.Error("another cluster in the WAN pool uses the same datacenter name, so requests from other "+
				"datacenters may reach the wrong cluster; restart one of the clusters with an empty data_dir "+
				"and a different `datacenter`", "servers", names)
		}
		in := map[string]bool{}
		for _, m := range wan.Members() {
			if m.Status == gossip.StatusAlive {
				in[strings.ToLower(m.Name)] = true
			}
		}
		for _, server := range lan.Servers() {
			name := strings.ToLower(gossip.WANName(server.Name, server.Datacenter))
			if server.Status != gossip.StatusAlive || server.WANAddr == "" || in[name] || server.RaftID == localRaftID {
				continue
			}
			if _, err := wan.Join(ctx, []string{server.WANAddr}); err != nil {
				log.Debug("failed to join a local server in the WAN pool, will retry", "server", server.Name, "error", err)
			}
		}
		backoff.SleepUntilSignal(ctx, changed, wanJoinInterval)
		if ctx.Err() != nil {
			return nil
		}
	}
}

// foreignServers contains the servers in the WAN pool that claim to be in this datacenter, but are not in its LAN pool,
// with the time at which they were first seen. Gossip rejects them if it knows their cluster; it does not while both
// clusters start for the first time.
type foreignServers map[string]time.Time

// update records the foreign servers and returns the names of those present for longer than wanJoinInterval. A starting
// server needs some time to find its LAN peers.
func (f foreignServers) update(lan, wan []gossip.Member, now time.Time) (overdue []string) {
	if len(lan) == 0 {
		return nil // the pool has not started
	}
	datacenter := lan[0].Tags["dc"]
	present := map[string]bool{}
	for _, server := range serversFromMembers(wan) {
		inLAN := slices.ContainsFunc(lan, func(m gossip.Member) bool {
			return strings.EqualFold(gossip.WANName(m.Name, datacenter), server.Name)
		})
		if inLAN || server.Status != gossip.StatusAlive || !strings.EqualFold(server.Datacenter, datacenter) {
			continue
		}
		present[server.Name] = true
		if since, known := f[server.Name]; !known {
			f[server.Name] = now
		} else if now.Sub(since) >= wanJoinInterval {
			overdue = append(overdue, server.Name)
		}
	}
	maps.DeleteFunc(f, func(name string, _ time.Time) bool { return !present[name] })
	return overdue
}
