package coordinate_test

import (
	"fmt"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/coordinate"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// coordAt returns a coordinate at this number of milliseconds on the first axis.
func coordAt(ms float64) coordinate.Coordinate {
	c := coordinate.Coordinate{Vec: make([]float64, coordinate.Dimensions), Error: 0.2, Height: 1e-5}
	c.Vec[0] = ms / 1000
	return c
}

func openDB(t testing.TB) *store.DB {
	return storetest.Open(t, catalog.Module(), coordinate.Module())
}

func addNode(t testing.TB, db *store.DB, index uint64, id, name string) {
	t.Helper()
	storetest.Apply(t, db, index, catalog.TypeRegister, &catalog.Registration{Node: catalog.Node{ID: id, Node: name, Address: "10.0.0.1"}})
}

func applyEntries(t testing.TB, db *store.DB, index uint64, entries ...*coordinate.Entry) {
	t.Helper()
	storetest.Apply(t, db, index, coordinate.TypeUpdate, &coordinate.Update{Entries: entries})
}

func listEntries(t testing.TB, db *store.DB) ([]string, uint64) {
	t.Helper()
	tx, _ := db.Read()
	entries, res, err := coordinate.Entries(nil, tx)
	if err != nil {
		t.Fatal(err)
	}
	var out []string
	for _, e := range entries {
		out = append(out, fmt.Sprintf("%s/%s %.0f", e.Node, e.Segment, e.Coord.Vec[0]*1000))
	}
	return out, res.Index
}

func TestUpdate(t *testing.T) {
	db := openDB(t)
	addNode(t, db, 1, "", "b")
	addNode(t, db, 2, "", "A")
	for _, c := range []struct {
		name  string
		index uint64
		entry coordinate.Entry
		want  []string
		moved uint64
	}{
		{"first", 3, coordinate.Entry{Node: "b", Coord: coordAt(1)}, []string{"b/ 1"}, 3},
		{"the same again", 4, coordinate.Entry{Node: "b", Coord: coordAt(1)}, []string{"b/ 1"}, 3},
		{"of a node that is not there", 5, coordinate.Entry{Node: "c", Coord: coordAt(1)}, []string{"b/ 1"}, 3},
		{"of a name in other letters", 6, coordinate.Entry{Node: "a", Coord: coordAt(2)}, []string{"A/ 2", "b/ 1"}, 6},
		{"another place", 7, coordinate.Entry{Node: "B", Coord: coordAt(3)}, []string{"A/ 2", "b/ 3"}, 7},
		{"another segment", 8, coordinate.Entry{Node: "b", Segment: "x", Coord: coordAt(4)}, []string{"A/ 2", "b/ 3", "b/x 4"}, 8},
	} {
		t.Run(c.name, func(t *testing.T) {
			tx, _ := db.Read()
			changed, err := coordinate.WouldChangeState(tx, &c.entry)
			if err != nil || changed != (c.moved == c.index) {
				t.Errorf("news: %v, %v", changed, err)
			}
			applyEntries(t, db, c.index, &c.entry)
			got, index := listEntries(t, db)
			if d := cmp.Diff(got, c.want); d != "" || index != c.moved {
				t.Errorf("index %d, want %d; entries (- got, + want):\n%s", index, c.moved, d)
			}
		})
	}
}

func TestInvalidCoordinatesAreRejected(t *testing.T) {
	db := openDB(t)
	addNode(t, db, 1, "", "n")
	short, nan := coordAt(1), coordAt(1)
	short.Vec = short.Vec[:3]
	nan.Vec[7] = math.NaN()
	height, adjustment, trust := coordAt(1), coordAt(1), coordAt(1)
	height.Height, adjustment.Adjustment, trust.Error = math.Inf(1), math.Inf(-1), math.NaN()
	for _, c := range []struct {
		coord coordinate.Coordinate
		want  string
	}{
		{short, "coordinate of node n: invalid coordinate: Vec has 3 dimensions, expected 8"},
		{nan, "coordinate of node n: invalid coordinate: Vec[7] is NaN, expected a finite number of seconds"},
		{height, "coordinate of node n: invalid coordinate: Height is +Inf, expected a finite number"},
		{adjustment, "coordinate of node n: invalid coordinate: Adjustment is -Inf, expected a finite number"},
		{trust, "coordinate of node n: invalid coordinate: Error is NaN, expected a finite number"},
		{coordinate.Coordinate{}, "coordinate of node n: invalid coordinate: Vec has 0 dimensions, expected 8"},
	} {
		// Together with a valid one: no part of a rejected update is stored.
		_, err := storetest.TryApply(t, db, 5, coordinate.TypeUpdate, &coordinate.Update{Entries: []*coordinate.Entry{
			{Node: "n", Segment: "good", Coord: coordAt(1)}, {Node: "n", Coord: c.coord},
		}})
		if !failure.Is(err, failure.Invalid) || err.Error() != c.want {
			t.Errorf("got %v, want %s", err, c.want)
		}
	}
	if _, err := storetest.TryApply(t, db, 6, coordinate.TypeUpdate, &coordinate.Update{Entries: []*coordinate.Entry{nil}}); !failure.Is(err, failure.Invalid) {
		t.Errorf("an entry that is nil: %v", err)
	}
	if got, index := listEntries(t, db); len(got) != 0 || index != 0 {
		t.Errorf("stored %v at %d", got, index)
	}
}

func TestCoordinatesAreDeletedWithTheirNode(t *testing.T) {
	const id = "8b1d9a3e-0a57-4f10-9ccd-c2dcdd3e9e6a"
	for _, c := range []struct {
		name string
		typ  uint8
		body codec.Message
		want []string
	}{
		{"deregistered", catalog.TypeDeregister, &catalog.Removal{Node: "B"}, []string{"a/ 1", "ba/ 2"}},
		{"renamed", catalog.TypeRegister, &catalog.Registration{Node: catalog.Node{ID: id, Node: "c", Address: "10.0.0.1"}}, []string{"a/ 1", "ba/ 2"}},
		{"another goes", catalog.TypeDeregister, &catalog.Removal{Node: "a"}, []string{"b/ 3", "b/x 4", "ba/ 2"}},
		{"a service of it goes", catalog.TypeDeregister, &catalog.Removal{Node: "b", ServiceID: "s"}, []string{"a/ 1", "b/ 3", "b/x 4", "ba/ 2"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			db := openDB(t)
			addNode(t, db, 1, "", "a")
			addNode(t, db, 2, id, "b")
			addNode(t, db, 3, "", "ba")
			applyEntries(t, db, 4, &coordinate.Entry{Node: "a", Coord: coordAt(1)}, &coordinate.Entry{Node: "ba", Coord: coordAt(2)},
				&coordinate.Entry{Node: "b", Coord: coordAt(3)}, &coordinate.Entry{Node: "b", Segment: "x", Coord: coordAt(4)})
			tx, _ := db.Read()
			ws := store.WatchSet{}
			if _, res, err := coordinate.NodeEntries(ws, tx, "b"); err != nil || res.Index != 4 || !res.Found {
				t.Errorf("before: %+v, %v", res, err)
			}
			storetest.Apply(t, db, 9, c.typ, c.body)
			if got, _ := listEntries(t, db); !slices.Equal(got, c.want) {
				t.Errorf("got %q, want %q", got, c.want)
			}
			woken := false
			for ch := range ws {
				select {
				case <-ch:
					woken = true
				default:
				}
			}
			tx, _ = db.Read()
			entries, res, err := coordinate.NodeEntries(nil, tx, "b")
			deleted := len(entries) == 0
			if err != nil || woken != deleted || deleted && (res.Index != 9 || res.Found) || !deleted && res.Index != 4 {
				t.Errorf("who watched the node was woken: %v; it has %d coordinates, %+v, %v", woken, len(entries), res, err)
			}
		})
	}
}

func TestDistance(t *testing.T) {
	here := coordAt(0)
	tall, low, drag := coordAt(10), coordAt(10), coordAt(10)
	tall.Height = 0.005
	low.Adjustment = -0.004
	drag.Adjustment = -0.5
	flat := coordinate.Coordinate{Vec: []float64{1}}
	for _, c := range []struct {
		name string
		to   *coordinate.Coordinate
		want float64 // ms
	}{
		{"space and both heights", new(coordAt(10)), 10.02},
		{"a high link", &tall, 15.01},
		{"an adjustment", &low, 6.02},
		{"an adjustment that takes all away", &drag, 10.02},
		{"itself", &here, 0.02},
		{"nobody knows", nil, math.Inf(1)},
		{"another number of dimensions", &flat, math.Inf(1)},
	} {
		t.Run(c.name, func(t *testing.T) {
			there, back := coordinate.Distance(&here, c.to)*1000, coordinate.Distance(c.to, &here)*1000
			if there != back || math.Abs(there-c.want) > 1e-9 && there != c.want {
				t.Errorf("there %v, back %v, want %v", there, back, c.want)
			}
		})
	}
}

func TestDrift(t *testing.T) {
	was, is := coordAt(1), coordAt(4)
	is.Height += 0.002
	is.Adjustment -= 0.001
	if got := coordinate.Drift(&was, &is).Round(time.Microsecond); got != 6*time.Millisecond {
		t.Errorf("moved by %v, want 6ms", got)
	}
	distance := coordAt(1e300)
	for _, c := range []*coordinate.Coordinate{nil, {Vec: []float64{1}}, &distance} {
		if got := coordinate.Drift(&was, c); got != math.MaxInt64 {
			t.Errorf("to %+v: %v", c, got)
		}
	}
}

func TestSort(t *testing.T) {
	db := openDB(t)
	for i, name := range []string{"a", "b", "c", "d", "e", "t", "nowhere"} {
		addNode(t, db, uint64(i+1), "", name)
	}
	tall := coordAt(0) // behind a slow link
	tall.Height = 0.01
	applyEntries(t, db, 10, &coordinate.Entry{Node: "t", Coord: tall}, &coordinate.Entry{Node: "a", Coord: coordAt(0)}, &coordinate.Entry{Node: "b", Coord: coordAt(9)}, &coordinate.Entry{Node: "c", Coord: coordAt(-5)},
		&coordinate.Entry{Node: "d", Coord: coordAt(5)}, &coordinate.Entry{Node: "e", Segment: "x", Coord: coordAt(1)})
	for _, c := range []struct {
		name, from, rows, want string
	}{
		{"the node itself first, the far ones later", "a", "bda", "adb"},
		{"the node itself before a neighbour whose link is quicker", "t", "abt", "tab"},
		{"names in any case", "A", "BDa", "aDB"},
		{"the same distance keeps its order", "a", "dcdc", "dcdc"},
		{"unknown ones last and in order", "a", "zbyax", "abzyx"},
		{"a node whose coordinate is in another segment is unknown", "a", "ebd", "dbe"},
		{"from within a segment only those in it", "e", "bea", "eba"},
		{"from a node that is not there", "q", "bda", "bda"},
		{"from a node without a coordinate", "nowhere", "bda", "bda"},
		{"from nobody", "", "bda", "bda"},
		{"nothing", "a", "", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			tx, _ := db.Read()
			here, err := coordinate.NewOrigin(tx, c.from)
			if err != nil {
				t.Fatal(err)
			}
			rows := []byte(c.rows)
			if err := coordinate.SortByDistance(&here, rows, func(b byte) string { return string(b) }); err != nil || string(rows) != c.want {
				t.Errorf("got %s, want %s, %v", rows, c.want, err)
			}
		})
	}
}

func TestModule(t *testing.T) {
	var log []store.Entry
	add := func(typ uint8, m codec.Message) {
		body, err := codec.Encode(m)
		if err != nil {
			t.Fatal(err)
		}
		log = append(log, store.Entry{Index: uint64(len(log) + 1), Type: typ, Body: body})
	}
	for i := range 12 {
		name := fmt.Sprint("n", i%5)
		add(catalog.TypeRegister, &catalog.Registration{Node: catalog.Node{Node: name, Address: "10.0.0.1"}})
		bad := coordAt(1)
		bad.Vec = nil
		add(coordinate.TypeUpdate, &coordinate.Update{Entries: []*coordinate.Entry{{Node: name, Coord: coordAt(float64(i % 3))}, {Node: "n4", Coord: coordAt(float64(i))}}})
		add(coordinate.TypeUpdate, &coordinate.Update{Entries: []*coordinate.Entry{{Node: name, Coord: bad}}})
		if i%4 == 3 {
			add(catalog.TypeDeregister, &catalog.Removal{Node: name})
		}
	}
	storetest.CheckDeterminism(t, log, catalog.Module(), coordinate.Module())
}

func BenchmarkSort100(b *testing.B) {
	db := openDB(b)
	names := make([]string, 100)
	for i := range names {
		names[i] = fmt.Sprint("node", i)
		addNode(b, db, uint64(2*i+1), "", names[i])
		applyEntries(b, db, uint64(2*i+2), &coordinate.Entry{Node: names[i], Coord: coordAt(float64(i * 7919 % 100))})
	}
	b.ReportAllocs()
	rows := make([]int, len(names))
	for b.Loop() {
		for i := range rows {
			rows[i] = i
		}
		tx, _ := db.Read()
		here, err := coordinate.NewOrigin(tx, "node0")
		if err != nil {
			b.Fatal(err)
		}
		if err := coordinate.SortByDistance(&here, rows, func(i int) string { return names[i] }); err != nil {
			b.Fatal(err)
		}
	}
}
