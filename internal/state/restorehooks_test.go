package state_test

import (
	"context"
	"testing"

	"github.com/ctl-sh/ctl/internal/state"
	"github.com/ctl-sh/ctl/internal/state/ca"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/state/virtualip"
	"github.com/ctl-sh/ctl/internal/util/codec"
)

func TestRestoreDoesNotRollBackBookkeeping(t *testing.T) {
	db, position := storetest.Open(t, state.Modules()...), uint64(0)
	apply := func(typ uint8, body codec.Message) any {
		position++
		return storetest.Apply(t, db, position, typ, body)
	}
	assign := func(service string) string {
		apply(virtualip.TypeAssign, &virtualip.Assignment{Services: []string{service}})
		tx, _ := db.Read()
		row, _, err := virtualip.Get(nil, tx, service)
		if err != nil {
			t.Fatal(err)
		}
		return row.AutomaticIP()
	}
	register := func(service string) {
		apply(catalog.TypeRegister, &catalog.Registration{
			Node:    catalog.Node{Node: "n", Address: "10.0.0.1"},
			Service: &catalog.Service{ID: service, Service: service},
		})
	}
	deregister := func(service string) {
		apply(catalog.TypeDeregister, &catalog.Removal{Node: "n", ServiceID: service, Remember: true, Member: true})
	}
	register("web")
	register("db")
	deregister("web")
	apply(kv.TypeChange, &kv.Change{Op: kv.Set, Key: "k", Value: []byte("saved")})
	backup := storetest.Dump(t, db)

	register("web")
	deregister("db")
	address := assign("late")
	serial := apply(ca.TypeAllocateSerial, &ca.AllocateSerial{}).(ca.AllocatedSerial).Serial
	apply(kv.TypeChange, &kv.Change{Op: kv.Set, Key: "k", Value: []byte("late")})
	since := position

	position++
	if err := storetest.Restore(t, db, position, backup, store.Replace{Jump: 1000}); err != nil {
		t.Fatal(err)
	}
	tx, _ := db.Read()
	if removed, _, err := catalog.NodeRemovals(nil, tx, "n"); err != nil || len(removed) != 1 || removed[0].ServiceID != "db" {
		t.Errorf("removals %+v, %v; want only that of db, because web runs again", removed, err)
	}
	if got := assign("other"); got == address {
		t.Errorf("the virtual address %s was assigned to a second service", got)
	}
	if got := apply(ca.TypeAllocateSerial, &ca.AllocateSerial{}).(ca.AllocatedSerial).Serial; got <= serial {
		t.Errorf("serial number %d, want one above %d", got, serial)
	}
	for since, want := range map[uint64]int{since: 1, store.RestoreIndex(tx) - 1: 1, store.RestoreIndex(tx): 0} {
		if c, _, err := kv.ChangedSince(context.Background(), nil, tx, "", since, "", 10); err != nil || len(c.Entries) != want {
			t.Errorf("keys changed since %d: %+v, %v; want %d", since, c, err, want)
		}
	}
}
