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
	"github.com/ctl-sh/ctl/internal/httpapi"
	"github.com/ctl-sh/ctl/internal/httpapi/forward"
)

// requestACLPhase confirms a server of an older version for a client agent. The route needs no token and no leader.
func requestACLPhase(ctx context.Context, pool *rpc.Pool, addr string) (roster.LegacyProof, error) {
	resp, err := forward.Send(ctx, pool, addr, &httpapi.WireRequest{
		Method:   http.MethodGet,
		Path:     "/v1/ctl/acl/phase",
		RawQuery: "stale",
		Hops:     1,
		Own:      true,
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

// Holder is gossip.Pool.Holder, except that a server that responds keeps its name whatever gossip reports.
func (l apiAdapter) Holder(name string) (id, address string, alive bool) {
	for _, s := range l.a.backend.Roster().RespondingServers() {
		if host, _, err := net.SplitHostPort(s.Addr); err == nil && strings.EqualFold(s.Name, name) {
			return s.ID, host, true
		}
	}
	return l.a.lan.LookupNameHolder(name)
}
