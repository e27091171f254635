package agent

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"strings"

	"github.com/ctl-sh/ctl/internal/cluster/roster"
	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/forward"
)

// initRoster sets the roster of this datacenter's servers. A server has built its own.
func (a *Agent) initRoster(rt *config.Runtime) error {
	if rt.Server {
		a.roster = a.server.Roster()
		return nil
	}
	a.roster = roster.New(roster.Config{
		Datacenter: rt.Datacenter,
		Gossip:     a.lan,
		Pool:       a.pool,
		Legacy:     requestACLPhase,
		Logger:     a.componentLogger("agent.client"),
	})
	return nil
}

// requestACLPhase confirms a server of an older version for a client agent. The route needs no token and no leader.
func requestACLPhase(ctx context.Context, pool *rpc.Pool, addr string) (roster.LegacyProof, error) {
	resp, err := forward.Send(ctx, pool, addr, &httpapi.WireRequest{
		Method:    http.MethodGet,
		Path:      "/v1/ctl/acl/phase",
		RawQuery:  "stale",
		Hops:      1,
		FromAgent: true,
	})
	if err != nil {
		return roster.LegacyProof{}, err
	}
	if resp.Status != http.StatusOK {
		return roster.LegacyProof{}, fmt.Errorf("read the ACL phase: status %d: %.200s", resp.Status, resp.Body)
	}
	var body struct {
		Phase      string
		Configured bool
	}
	if err := json.Unmarshal(resp.Body, &body); err != nil || body.Configured {
		return roster.LegacyProof{}, err // a server with acl.enabled publishes no phase
	}
	return roster.LegacyProof{ACLPhase: body.Phase}, nil
}

// lookupNodeNameHolder is [gossip.Pool.LookupNameHolder], except that a server that responds keeps its name whatever
// gossip reports.
func (a *Agent) lookupNodeNameHolder(name string) (id, address string, alive bool) {
	for _, s := range a.roster.RespondingServers() {
		if host, _, err := net.SplitHostPort(s.Addr); err == nil && strings.EqualFold(s.Name, name) {
			return s.ID, host, true
		}
	}
	return a.lan.LookupNameHolder(name)
}
