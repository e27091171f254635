// Package coordinate holds the network coordinates: each node's position in the network, from which the round-trip time
// between any two nodes is estimated without measuring it.
//
// A coordinate consists of a position in eight dimensions, a height for the access link, and an adjustment that
// corrects past errors (Vivaldi with height and adjustment). Gossip estimates it from the round-trip times of its
// probes; this package neither estimates nor measures.
//
// A node has at most one coordinate per network segment. A coordinate with a non-finite value or the wrong number of
// dimensions is rejected. Coordinates are deleted with their node, in the same log entry. An update for a node that is
// not in the catalog is ignored, because updates may arrive before the registration. An update that changes nothing
// bumps no index.
//
// The package does not use the network, gossip or a clock: coordinatesync decides when an agent sends its coordinate,
// and coordinateapi batches the updates.
//
// Source: the public documentation of network coordinates; Dabek et al., Vivaldi (2004), and Ledlie et al., Network
// Coordinates in the Wild (2007).
package coordinate

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
	"github.com/ctl-sh/ctl/internal/util/codec"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// TypeUpdate is the command type of coordinates in the log. The number is never reused.
const TypeUpdate uint8 = 30

// Table is the name of the table of coordinates.
const Table = "coordinates"

// Dimensions is the number of dimensions of every coordinate.
const Dimensions = 8

// Module returns the coordinate table, command and trigger.
func Module() store.Module {
	return store.Module{
		Name: "coordinate",
		Tables: []store.Table{{
			Schema: &store.TableSchema{Name: Table, Indexes: map[string]*store.IndexSchema{
				store.IndexID: {Name: store.IndexID, Unique: true, Indexer: store.PairKey(func(e *Entry) (string, string) {
					return strings.ToLower(e.Node), e.Segment
				}, false)},
			}},
			New: func() codec.Message { return new(Entry) },
		}},
		Commands: []store.Command{store.NewCommand(TypeUpdate, "coordinate.update", applyUpdate)},
		Triggers: []store.Trigger{{
			Name: "coordinate.coordinates-of-node", Table: catalog.TableNodes, OnDelete: func(tx *store.WriteTxn, row any) error {
				return removeNodeCoordinates(tx, row.(*catalog.Node).Node)
			},
		}},
	}
}

func removeNodeCoordinates(tx *store.WriteTxn, node string) error {
	entries, err := listNodeEntries(nil, tx.Txn, node)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if err := tx.Remove(Table, e); err != nil {
			return err
		}
	}
	return nil
}

// applyUpdate applies an Update. It has no result.
func applyUpdate(tx *store.WriteTxn, u *Update) (any, error) {
	for _, e := range u.Entries {
		if e == nil {
			return nil, failure.New(failure.Invalid, "coordinate update is missing a node")
		}
		if err := e.Coord.Validate(); err != nil {
			return nil, failure.Newf(failure.Invalid, "coordinate of node %s: %w", e.Node, err)
		}
	}
	for _, e := range u.Entries {
		if err := putIfChangedAndRegistered(tx, e); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

func putIfChangedAndRegistered(tx *store.WriteTxn, e *Entry) error {
	n, same, err := lookupNodeAndCompare(tx.Txn, e)
	if err != nil || n == nil || same {
		return err
	}
	row := *e
	row.Node, row.ModifyIndex = n.Node, tx.Index
	return tx.Put(Table, &row)
}

// lookupNodeAndCompare returns the node of an entry, or nil if it is not in the catalog, and whether the stored
// coordinate is the same.
func lookupNodeAndCompare(tx *store.Txn, e *Entry) (n *catalog.Node, coordinateUnchanged bool, err error) {
	if n, err = catalog.NodeByName(tx, e.Node); err != nil || n == nil {
		return nil, false, err
	}
	old, err := getEntry(tx, e.Node, e.Segment)
	return n, old != nil && old.Coord.Equal(&e.Coord), err
}

// WouldChangeState reports whether an entry would change the state: its node is in the catalog, and the stored
// coordinate is different.
func WouldChangeState(tx *store.Txn, e *Entry) (bool, error) {
	n, same, err := lookupNodeAndCompare(tx, e)
	return n != nil && !same, err
}

func getEntry(tx *store.Txn, node, segment string) (*Entry, error) {
	row, err := tx.First(Table, store.IndexID, strings.ToLower(node), segment)
	if err != nil {
		return nil, fmt.Errorf("get coordinate of node %s: %w", node, err)
	}
	if row == nil {
		return nil, nil
	}
	return row.(*Entry), nil
}

func listNodeEntries(ws store.WatchSet, tx *store.Txn, node string) ([]*Entry, error) {
	it, err := tx.Get(Table, store.IndexID+"_prefix", strings.ToLower(node))
	if err != nil {
		return nil, fmt.Errorf("list coordinates of node %s: %w", node, err)
	}
	ws.Add(it.WatchCh())
	return store.Collect[Entry](it), nil
}

// Entries returns all coordinates, sorted by node, and the table's index.
func Entries(ws store.WatchSet, tx *store.Txn) ([]*Entry, query.Result, error) {
	it, err := tx.Get(Table, store.IndexID)
	if err != nil {
		return nil, query.Result{}, fmt.Errorf("list coordinates: %w", err)
	}
	ws.Add(it.WatchCh())
	return store.Collect[Entry](it), query.Result{Index: store.MaxIndex(tx, Table), Found: true}, nil
}

// NodeEntries returns a node's coordinates, one per segment. The index is their highest ModifyIndex or, if there are
// none, the table's index.
func NodeEntries(ws store.WatchSet, tx *store.Txn, node string) ([]*Entry, query.Result, error) {
	entries, err := listNodeEntries(ws, tx, node)
	if err != nil {
		return nil, query.Result{}, err
	}
	res := query.Result{Index: store.MaxIndex(tx, Table)}
	if len(entries) > 0 {
		res = query.Result{Found: true}
		for _, e := range entries {
			res.Index = max(res.Index, e.ModifyIndex)
		}
	}
	return entries, res, nil
}

// Validate returns an error if c is invalid: a wrong number of dimensions, or a value that is not
// finite, which would make every distance calculated from it invalid.
func (c *Coordinate) Validate() error {
	if len(c.Vec) != Dimensions {
		return fmt.Errorf("invalid coordinate: Vec has %d dimensions, expected %d", len(c.Vec), Dimensions)
	}
	for i, f := range c.Vec {
		if !isFinite(f) {
			return fmt.Errorf("invalid coordinate: Vec[%d] is %v, expected a finite number of seconds", i, f)
		}
	}
	for _, v := range []struct {
		name  string
		value float64
	}{{"Error", c.Error}, {"Adjustment", c.Adjustment}, {"Height", c.Height}} {
		if !isFinite(v.value) {
			return fmt.Errorf("invalid coordinate: %s is %v, expected a finite number", v.name, v.value)
		}
	}
	return nil
}

func isFinite(f float64) bool { return !math.IsNaN(f) && !math.IsInf(f, 0) }

// Equal reports whether the coordinates are identical.
func (c *Coordinate) Equal(other *Coordinate) bool {
	return c.Error == other.Error && c.Adjustment == other.Adjustment && c.Height == other.Height && slices.Equal(c.Vec, other.Vec)
}

// Distance returns the estimated round-trip time between two coordinates, in seconds: the distance
// in space, plus both heights and, unless the result would not be positive, both adjustments. It is
// +Inf if one is nil or their dimensions differ.
func Distance(a, b *Coordinate) float64 {
	if a == nil || b == nil || len(a.Vec) != len(b.Vec) {
		return math.Inf(1)
	}
	d := euclideanDistance(a, b) + a.Height + b.Height
	if adjusted := d + a.Adjustment + b.Adjustment; adjusted > 0 {
		return adjusted
	}
	return d
}

// euclideanDistance ignores height and adjustment.
func euclideanDistance(a, b *Coordinate) float64 {
	sum := 0.0
	for i, x := range a.Vec {
		d := x - b.Vec[i]
		sum += d * d
	}
	return math.Sqrt(sum)
}

// Drift returns an upper bound for the error of an estimate that uses b instead of a: the distance
// in space plus the changes of height and adjustment. If it cannot be calculated, as in Distance,
// it is the maximum duration.
func Drift(a, b *Coordinate) time.Duration {
	if a == nil || b == nil || len(a.Vec) != len(b.Vec) {
		return math.MaxInt64
	}
	s := (euclideanDistance(a, b) + math.Abs(a.Height-b.Height) + math.Abs(a.Adjustment-b.Adjustment)) * float64(time.Second)
	if s >= math.MaxInt64 {
		return math.MaxInt64
	}
	return time.Duration(s)
}
