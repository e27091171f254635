package clusterinfo_test

import (
	"reflect"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/state/clusterinfo"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
)

func TestChange(t *testing.T) {
	for _, c := range []struct {
		name     string
		change   clusterinfo.Change
		want     clusterinfo.Info
		rejected bool
	}{
		{"the same again changes nothing", clusterinfo.Change{ID: "a", Format: 2}, clusterinfo.Info{ID: "a", Format: 2, CreateIndex: 5, ModifyIndex: 5}, false},
		{"the format rises", clusterinfo.Change{ID: "a", Format: 3}, clusterinfo.Info{ID: "a", Format: 3, CreateIndex: 5, ModifyIndex: 9}, false},
		{"the format never falls", clusterinfo.Change{ID: "a", Format: 1}, clusterinfo.Info{ID: "a", Format: 2, CreateIndex: 5, ModifyIndex: 5}, false},
		{"another cluster is refused", clusterinfo.Change{ID: "b", Format: 3}, clusterinfo.Info{ID: "a", Format: 2, CreateIndex: 5, ModifyIndex: 5}, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			db := storetest.Open(t, clusterinfo.Module())
			storetest.Apply(t, db, 5, clusterinfo.TypeChange, &clusterinfo.Change{ID: "a", Format: 2})
			_, err := storetest.TryApply(t, db, 9, clusterinfo.TypeChange, &c.change)
			rejected := err != nil
			tx, _ := db.Read()
			got, err := clusterinfo.Get(nil, tx)
			if err != nil || !reflect.DeepEqual(got, c.want) || rejected != c.rejected {
				t.Errorf("after %+v: %+v, refused %v, error %v; want %+v, refused %v", c.change, got, rejected, err, c.want, c.rejected)
			}
		})
	}
}

func TestResize(t *testing.T) {
	for _, c := range []struct {
		name   string
		resize clusterinfo.Resize
		want   uint64
	}{
		{"the cluster has grown", clusterinfo.Resize{Voters: 7}, 7},
		{"servers were lost", clusterinfo.Resize{Voters: 3}, 5},
		{"an operator has removed servers", clusterinfo.Resize{Voters: 3, Reduce: true}, 3},
	} {
		t.Run(c.name, func(t *testing.T) {
			db := storetest.Open(t, clusterinfo.Module())
			storetest.Apply(t, db, 5, clusterinfo.TypeChange, &clusterinfo.Change{ID: "a", Format: 2})
			storetest.Apply(t, db, 6, clusterinfo.TypeResize, &clusterinfo.Resize{Voters: 5})
			storetest.Apply(t, db, 7, clusterinfo.TypeResize, &c.resize)
			storetest.Apply(t, db, 8, clusterinfo.TypeChange, &clusterinfo.Change{ID: "a", Format: 3})
			tx, _ := db.Read()
			if got, err := clusterinfo.Get(nil, tx); err != nil || got.Voters != c.want || got.Format != 3 {
				t.Errorf("after %+v: %+v, %v; want %d voters", c.resize, got, err, c.want)
			}
		})
	}
}

func TestLineage(t *testing.T) {
	clusters, backups := map[string]*store.DB{}, map[string][]byte{"no ID": storetest.Dump(t, storetest.Open(t, clusterinfo.Module()))}
	for _, id := range []string{"a", "b", "c"} {
		clusters[id] = storetest.Open(t, clusterinfo.Module())
		storetest.Apply(t, clusters[id], 1, clusterinfo.TypeChange, &clusterinfo.Change{ID: id, Format: 1})
		backups[id] = storetest.Dump(t, clusters[id])
	}
	for i, step := range []struct{ cluster, backup, want string }{
		{"a", "a", "a"},
		{"b", "a", "b a"},
		{"c", "b", "c b a"},
		{"a", "c", "a c b"},
		{"c", "no ID", "c"},
	} {
		db, position := clusters[step.cluster], uint64(10*(i+1))
		if err := storetest.Restore(t, db, position, backups[step.backup], store.Replace{Jump: 100}); err != nil {
			t.Fatal(err)
		}
		storetest.Apply(t, db, position+1, clusterinfo.TypeChange, &clusterinfo.Change{ID: step.cluster, Format: position})
		backups[step.cluster] = storetest.Dump(t, db)
		tx, _ := db.Read()
		info, err := clusterinfo.Get(nil, tx)
		if got := strings.Join(info.Lineage(), " "); err != nil || got != step.want {
			t.Errorf("%s restored from %s: lineage %q, %v; want %q", step.cluster, step.backup, got, err, step.want)
		}
	}
}
