package state_test

import (
	"testing"

	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/peering"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/txn"
)

func TestNamedPortsWaitForOlderServers(t *testing.T) {
	t.Parallel()
	for want, s := range map[uint64]*catalog.Service{0: {Port: 1}, 7: {Ports: []catalog.NamedPort{{Name: "a"}}}} {
		ops := txn.Txn{Ops: []*txn.Op{{}, {Service: s}}}
		for _, body := range []store.Extended{
			&catalog.Registration{Service: s},
			&catalog.ScopedRegistration{Registration: catalog.Registration{Service: s}},
			&ops,
			&txn.ScopedTxn{Txn: ops},
			&peering.Import{Services: []*peering.Update{{Put: []*peering.Instance{{Service: *s}}}}},
		} {
			if got := body.RequiredFormat(); got != want {
				t.Errorf("%T with ports %v requires format %d, want %d", body, s.Ports, got, want)
			}
		}
	}
}
