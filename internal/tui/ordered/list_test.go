package ordered

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
)

type item struct {
	name  string
	value int
}

// TestListsMatchReferenceMap adds and removes random rows and compares a list and a ranking with a map.
// Views must never change.
func TestListsMatchReferenceMap(t *testing.T) {
	for seed := range uint64(50) {
		rnd := rand.New(rand.NewPCG(seed, 1))
		l := List[item]{Key: func(i *item) string { return i.name }}
		r := Ranking[item]{Order: func(a, b *item) int {
			return cmp.Or(cmp.Compare(b.value, a.value), cmp.Compare(a.name, b.name))
		}}
		model := map[string]item{}
		type view struct{ got, want []*item }
		var views []view
		for range 200 {
			name := fmt.Sprint(rnd.IntN(20))
			switch rnd.IntN(8) {
			case 0:
				r.Update(l.Remove(name), nil)
				delete(model, name)
			case 1:
				var rows []*item
				clear(model)
				for range rnd.IntN(10) {
					i := item{fmt.Sprint(rnd.IntN(20)), rnd.IntN(5)}
					rows = append(rows, &i)
					model[i.name] = i
				}
				before := map[string]bool{}
				for _, i := range l.Rows {
					before[i.name] = true
				}
				l.Replace(rows, func(old, cur *item) {
					switch {
					case old != nil && !before[old.name], cur != nil && model[cur.name] != *cur, old == nil && before[cur.name]:
						t.Fatalf("diff of %v and %v", old, cur)
					}
				})
				r.Replace(l.Rows)
			default:
				i := item{name, rnd.IntN(5)}
				r.Update(l.Put(&i), &i)
				model[name] = i
			}
			if rnd.IntN(3) == 0 {
				views = append(views, view{l.View(), slices.Clone(l.Rows)}, view{r.View(), slices.Clone(r.rows)})
			}
			got := map[string]item{}
			for _, i := range l.Rows {
				got[i.name] = *i
			}
			sorted := slices.IsSortedFunc(l.Rows, func(a, b *item) int { return cmp.Compare(a.name, b.name) })
			if !maps.Equal(got, model) || len(l.Rows) != len(model) || !sorted {
				t.Fatalf("seed %d: the list holds %v, want %v", seed, got, model)
			}
			if len(r.rows) != len(model) || !slices.IsSortedFunc(r.rows, r.Order) {
				t.Fatalf("seed %d: the ranking holds %d rows, want %d, in order", seed, len(r.rows), len(model))
			}
			for _, i := range r.rows {
				if l.Get(i.name) != i {
					t.Fatalf("seed %d: the ranking holds %v, the list %v", seed, i, l.Get(i.name))
				}
			}
		}
		for _, v := range views {
			if !slices.Equal(v.got, v.want) {
				t.Fatalf("seed %d: a view has changed", seed)
			}
		}
	}
}

func TestRingKeepsTheNewest(t *testing.T) {
	r := Ring[int]{Max: 10}
	var views [][]int
	for i := range 100 {
		r.Add(i)
		views = append(views, r.View())
	}
	for i, v := range views {
		want := min(i+1, 10)
		if len(v) != want || v[0] != i+1-want || v[len(v)-1] != i {
			t.Fatalf("after %d: %v", i, v)
		}
	}
	if cap(r.items) > 40 {
		t.Errorf("a ring of 10 has room for %d", cap(r.items))
	}
	if !r.DropWhile(func(i *int) bool { return *i < 95 }) || len(r.View()) != 5 {
		t.Errorf("dropped to %v", r.View())
	}
}
