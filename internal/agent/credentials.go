package agent

import (
	"github.com/ctl-sh/ctl/internal/agent/delegation"
	"github.com/ctl-sh/ctl/internal/cluster/rpc"
	"github.com/ctl-sh/ctl/internal/config"
)

// initCredentialDelegation builds the component that requests and accepts single-request credentials.
func (a *Agent) initCredentialDelegation(rt *config.Runtime) error {
	a.credentials = &delegation.Agent{
		Node:        rt.NodeName,
		ACLsEnabled: a.acls.Enabled,
		API:         a.apiWithCallerToken(),
		Pool:        a.pool,
		ServiceName: func(id string) string {
			if s := a.services.state.Service(id); s != nil {
				return s.Service
			}
			return ""
		},
	}
	return nil
}

// newCredentialIssuer returns the server component that issues single-request credentials.
func (a *Agent) newCredentialIssuer(rt *config.Runtime) (*delegation.Issuer, error) {
	return delegation.NewIssuer(delegation.IssuerConfig{
		Address: rt.RPC.Advertise.String(),
		ACLs:    a.acls,
		API:     a.apiWithCallerToken(),
		Caller:  rpc.CallerOf,
		Charge:  a.callerLimits.Charge,
		Count:   a.usage.Count,
		Members: func() (names []string) {
			for _, m := range a.lan.Members() {
				names = append(names, m.Name)
			}
			return names
		},
	})
}
