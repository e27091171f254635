package agent

import (
	"context"

	"github.com/ctl-sh/ctl/internal/api/client"
	"github.com/ctl-sh/ctl/internal/cluster/gossip"
	"github.com/ctl-sh/ctl/internal/util/logging"
)

// reachDatacenter returns a function that fails if no server of a datacenter answers the agent with this API.
func reachDatacenter(own client.Transport) func(ctx context.Context, datacenter string) error {
	api := client.New(own)
	return func(ctx context.Context, datacenter string) error {
		_, err := api.Get(ctx, "/v1/status/leader", client.Options{Datacenter: datacenter, Stale: true}, nil)
		return client.StripStatus(err)
	}
}

// streamView is the agent as its change stream sees it. It implements
// streamapi.Local.
type streamView struct{ a *Agent }

// Datacenter implements streamapi.Local.
func (v streamView) Datacenter() string { return v.a.rt.Load().Datacenter }

// Members implements streamapi.Local.
func (v streamView) Members(wan bool) ([]gossip.Member, <-chan struct{}) {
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
func (v streamView) Subscribe(level string, json bool) (*logging.Subscription, error) {
	return v.a.cfg.Logs.Subscribe(level, json)
}
