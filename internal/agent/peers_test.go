package agent

import (
	"math"
	"testing"

	"github.com/ctl-sh/ctl/internal/agent/metrics"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/configentry"
	"github.com/ctl-sh/ctl/internal/state/peering"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
)

func TestGaugesOfPeers(t *testing.T) {
	db := storetest.Open(t, peering.Module(), configentry.Module(), catalog.Module())
	m := metrics.New(metrics.Config{})
	var g objectGauges
	gauge := m.Gauge("peering.healthy", metrics.Label{Name: "peer_name", Value: "a"})
	was := uint64(0)
	for i, c := range []struct {
		name     string
		row      *peering.Peering // nil deletes it
		isLeader bool
		want     float64
	}{
		{"connected", &peering.Peering{ID: "1", State: peering.Active}, true, 1},
		{"on another server", &peering.Peering{ID: "1", State: peering.Active}, false, math.NaN()},
		{"without a connection", &peering.Peering{ID: "1", State: peering.Failing}, true, 0},
		{"deleted", nil, true, math.NaN()},
	} {
		index := uint64(i + 1)
		storetest.Apply(t, db, index, peering.TypeChange, &peering.Change{Name: "a", Was: was, Peering: c.row})
		was = index
		tx, _ := db.Read()
		values := objectGauges{}
		values.addPeerings(m, tx, c.isLeader)
		g.publishValues(values)
		if got := gauge.Value(); got != c.want && !(math.IsNaN(got) && math.IsNaN(c.want)) {
			t.Errorf("%s: %v, want %v", c.name, got, c.want)
		}
	}
}
