package bench

import (
	"context"
	"net"

	"github.com/ctl-sh/ctl/internal/test/bench/load"
)

func benchDNS(ctx context.Context, c Config) ([]Measurement, error) {
	const count = 3
	a, leader, _, err := c.startDiscoveryCluster(ctx, "dns", 200)
	if err != nil {
		return nil, err
	}
	defer a.close()
	if err := registerWebInstances(a.procs[leader].Spec.HTTPAddr(), count); err != nil {
		return nil, err
	}
	var out []Measurement
	for _, k := range []struct {
		name  string
		agent int
		qtype uint16
	}{
		{"A on the leader", leader, load.TypeA},
		{"SRV on the leader", leader, load.TypeSRV},
		{"A on a client agent", a.servers, load.TypeA},
		{"SRV on a client agent", a.servers, load.TypeSRV},
	} {
		question := load.NewDNSQuery(k.qtype)
		at := net.JoinHostPort(a.procs[k.agent].Spec.Bind, "8600")
		for _, clients := range c.reducedClientCounts() {
			m, err := a.measureProfiledLoop(ctx, c, "dns", k.name, load.Loop{Address: at, Clients: clients, Dial: load.DialDNS(count), Request: func(buf []byte, _, _ int) []byte { return append(buf, question...) }})
			if err != nil {
				return out, err
			}
			m.Scenario = "dns: UDP lookups of a service with 3 instances, three servers and a client agent"
			c.logResult(m)
			out = append(out, m)
		}
	}
	return out, nil
}
