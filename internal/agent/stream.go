package agent

import (
	"context"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// newDatacenterProbe returns a function that fails if no server of a datacenter responds through transport.
func newDatacenterProbe(transport client.Transport) func(ctx context.Context, datacenter string) error {
	api := client.New(transport)
	return func(ctx context.Context, datacenter string) error {
		_, err := api.Get(ctx, "/v1/status/leader", client.Options{Datacenter: datacenter, Stale: true}, nil)
		return client.StripStatus(err)
	}
}

// streamAdapter exposes the agent to its change stream. It implements streamapi.Local.
type streamAdapter struct{ a *Agent }

// Datacenter implements streamapi.Local.
func (v streamAdapter) Datacenter() string { return v.a.rt.Load().Datacenter }

// Members implements streamapi.Local.
func (v streamAdapter) Members(wan bool) ([]gossip.Member, <-chan struct{}) {
	p := v.a.lan
	if wan {
		p = v.a.wan
	}
	if p == nil {
		return nil, nil
	}
	_, changed := p.Changes().Watch()
	return p.Members(), changed
}

// Subscribe implements streamapi.Local.
func (v streamAdapter) Subscribe(level string, json bool) (*logging.Subscription, error) {
	return v.a.cfg.Logs.Subscribe(level, json)
}
