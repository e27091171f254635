package lineage_test

import (
	"slices"
	"testing"

	"github.com/ctl-sh/ctl/internal/state/lineage"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
)

func TestChange(t *testing.T) {
	pinned := []string{"b", "a"}
	for _, c := range []struct {
		name    string
		lineage []string
		accept  bool
		stored  bool
	}{
		{"a descendant replaces the pin", []string{"c", "b", "a"}, false, true},
		{"so does a descendant of an ancestor", []string{"c", "a"}, false, true},
		{"an unrelated cluster is rejected", []string{"c", "d"}, false, false},
		{"an unknown cluster is rejected", nil, false, false},
		{"an operator accepts any cluster", []string{"c"}, true, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			db := storetest.Open(t, lineage.Module())
			storetest.Apply(t, db, 1, lineage.TypeChange, &lineage.Change{Pin: lineage.Pin{Datacenter: "dc1", Lineage: pinned}})
			change := &lineage.Change{Pin: lineage.Pin{Datacenter: "dc1", Lineage: c.lineage}, Accept: c.accept}
			_, rejected := storetest.TryApply(t, db, 2, lineage.TypeChange, change)
			want := pinned
			if c.stored {
				want = c.lineage
			}
			tx, _ := db.Read()
			got, err := lineage.GetPin(tx, "dc1")
			if err != nil || (rejected == nil) != c.stored || !slices.Equal(got.Lineage, want) {
				t.Errorf("after %+v (%v): got %+v, %v; want %v", change, rejected, got, err, want)
			}
		})
	}
}
