package agent

import (
	"github.com/ctl-sh/ctl/internal/agent/delegation"
	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/config"
)

// credentials returns the component that requests and accepts credentials for single requests.
func (a *Agent) credentials(rt *config.Runtime) *delegation.Agent {
	return &delegation.Agent{
		Node:        rt.NodeName,
		ACLsEnabled: a.access.Enabled,
		API:         a.clientAPI(),
		Pool:        a.pool,
		ServiceName: func(id string) string {
			if s := a.services.state.Service(id); s != nil {
				return s.Service
			}
			return ""
		},
	}
}

// newIssuer returns the component of a server that issues these credentials.
func (a *Agent) newIssuer(rt *config.Runtime) (*delegation.Issuer, error) {
	return delegation.NewIssuer(delegation.IssuerConfig{
		Address: rt.RPC.Advertise.String(),
		ACLs:    a.access,
		API:     a.clientAPI(),
		Caller:  rpc.CallerOf,
		Members: func() (names []string) {
			for _, m := range a.lan.Members() {
				names = append(names, m.Name)
			}
			return names
		},
	})
}
