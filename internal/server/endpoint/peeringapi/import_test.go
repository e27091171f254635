package peeringapi

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/server/endpoint"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/peering"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// importLog is an importer whose writes are applied directly.
type importLog struct {
	*importer
	t       *testing.T
	index   uint64
	largest int // bytes of the largest entry
}

func newImportLog(t *testing.T) *importLog {
	l := &importLog{t: t}
	a := &peeringAPI{
		Deps: endpoint.Deps{DB: storetest.Open(t, catalog.Module(), peering.Module()), Applier: l},
		Config: Config{
			Host:        "127.0.0.1",
			MaxImported: maxImportedBytes,
			Servers:     func() ([]string, string) { return nil, "" },
		},
	}
	l.importer = newImporter(a, &peering.Peering{Name: "b", ID: "id", State: peering.Active}, &link{})
	if _, err := l.Apply(t.Context(), peering.TypeChange, &peering.Change{Name: "b", Peering: l.p}); err != nil {
		t.Fatal(err)
	}
	return l
}

func (l *importLog) Apply(_ context.Context, typ uint8, body codec.Message) (any, error) {
	l.index++
	l.largest = max(l.largest, body.Msgsize())
	return storetest.TryApply(l.t, l.DB, l.index, typ, body)
}

// putInstance stores an instance of a service.
func (l *importLog) putInstance(service, id string) error {
	in := &peering.Instance{Node: catalog.Node{Node: "n"}, Service: catalog.Service{ID: id, Service: service}}
	update := &peering.ReceivedUpdate{Update: peering.Update{Name: service, Put: []*peering.Instance{in}}}
	return l.storeChanges(l.t.Context(), &pendingChanges{services: map[string]*peering.ReceivedUpdate{service: update}})
}

// TestSmallMessageCausesBoundedEntries lets a peer delete all its services with an empty list.
func TestSmallMessageCausesBoundedEntries(t *testing.T) {
	l := newImportLog(t)
	for i := range 64 {
		if err := l.putInstance(fmt.Sprint(i, strings.Repeat("x", 65000)), "id"); err != nil {
			t.Fatal(err)
		}
	}
	if err := l.storeChanges(t.Context(), &pendingChanges{names: map[string]bool{}}); err != nil {
		t.Fatal(err)
	}
	tx, _ := l.DB.Read()
	if left, err := peering.ImportedServices(nil, tx, "b"); err != nil || len(left) > 0 || l.largest > 1<<20+1<<10 {
		t.Errorf("got %d services, %v and an entry of %d bytes, want none and about 1 MiB at most", len(left), err, l.largest)
	}
}

// TestImportedServiceFitsIntoALogEntry grows one service, which is one row in a snapshot.
func TestImportedServiceFitsIntoALogEntry(t *testing.T) {
	l := newImportLog(t)
	var err error
	for i := 0; err == nil && i < 10; i++ {
		err = l.putInstance("web", fmt.Sprint(i, strings.Repeat("x", 7<<20)))
	}
	if !failure.Is(err, failure.TooLarge) {
		t.Errorf("got the error %v, want TooLarge", err)
	}
	empty := &peering.ReceivedUpdate{Update: peering.Update{Name: "web"}, All: map[peering.Key]bool{}}
	err = l.storeChanges(t.Context(), &pendingChanges{services: map[string]*peering.ReceivedUpdate{"web": empty}})
	if err != nil || l.largest > 31<<20 {
		t.Errorf("removing all instances: got %v and an entry of %d bytes, want at most 31 MiB", err, l.largest)
	}
}
