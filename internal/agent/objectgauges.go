package agent

import (
	"math"
	"time"

	"github.com/ctl-sh/ctl/internal/agent/metrics"
	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/api/mirror"
	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/peering"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// objectGauges contains the gauge values of objects that come and go, such as peerings.
type objectGauges map[*metrics.Gauge]float64

// publishValues sets the gauges to new values. Those that no longer have a value become NaN.
func (o *objectGauges) publishValues(values objectGauges) {
	for gauge := range *o {
		if _, ok := values[gauge]; !ok {
			gauge.Set(math.NaN())
		}
	}
	for gauge, v := range values {
		gauge.Set(v)
	}
	*o = values
}

// addCatalogCounts adds the number of services, and of mesh instances by kind.
func (o objectGauges) addCatalogCounts(m *metrics.Metrics, tx *store.Txn, datacenter metrics.Label) {
	groups, _, err := catalog.ServiceGroups(nil, tx)
	if err != nil {
		return
	}
	const native = "connect-native"
	names, instances := map[string]bool{}, map[string]int{}
	for _, g := range groups {
		names[g.Name()] = true
		instances[g.Kind()] += g.Instances
		if g.ConnectNative() {
			instances[native] += g.Instances
		}
	}
	o[m.Gauge("state.services", datacenter)] = float64(len(names))
	for _, kind := range []string{
		native, api.KindConnectProxy, api.KindMeshGateway, api.KindIngressGateway, api.KindTerminatingGateway, api.KindAPIGateway,
	} {
		o[m.Gauge("state.connect_instances", datacenter, metrics.Label{Name: "kind", Value: kind})] = float64(instances[kind])
	}
}

// addPeerings adds the gauges of peerings. Only the leader has values for them.
func (o objectGauges) addPeerings(m *metrics.Metrics, tx *store.Txn, isLeader bool) {
	all, _, err := peering.List(nil, tx)
	if err != nil || !isLeader {
		return
	}
	exports, _, err := peering.ExportedServices(nil, tx)
	if err != nil {
		return
	}
	for _, p := range all {
		label := metrics.Label{Name: "peer_name", Value: p.Name}
		o[m.Gauge("peering.healthy", label)] = boolToFloat(p.State == peering.Active)
		o[m.Gauge("peering.exported_services", label)] = float64(len(exports.ServicesForPeer(p.Name)))
	}
}

// addDatacenterReplication adds the gauges of table replication from the primary datacenter, which the leader runs.
func (o objectGauges) addDatacenterReplication(m *metrics.Metrics, all map[string]endpoint.ReplicationStatus, now time.Time) {
	for resource, c := range all {
		// The tables are unknown until an attempt succeeds, so only this gauge shows that a new leader cannot replicate.
		label := metrics.Label{Name: "resource", Value: resource}
		o[m.Gauge("leader.replication.failing", label)] = boolToFloat(c.IsFailing())
		lag := 0.0
		if c.IsFailing() {
			lag = now.Sub(c.Succeeded).Seconds()
		}
		for table, index := range c.Tables {
			name := "leader.replication." + table
			o[m.Gauge(name+".status")] = boolToFloat(!c.IsFailing())
			o[m.Gauge(name+".index")] = float64(index)
			o[m.Gauge(name+".lag")] = lag
		}
	}
}

// addKVMirrors adds the gauges of the KV mirrors that this server runs, by target prefix.
func (o objectGauges) addKVMirrors(m *metrics.Metrics, states []mirror.State, now time.Time) {
	for i := range states {
		s := &states[i]
		label := metrics.Label{Name: "prefix", Value: s.Target}
		o[m.Gauge("kv_mirror.lag", label)] = s.Lag(now).Seconds()
		o[m.Gauge("kv_mirror.keys", label)] = float64(s.Keys)
		o[m.Gauge("kv_mirror.failing", label)] = boolToFloat(s.Err != nil)
	}
}
