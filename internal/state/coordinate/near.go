package coordinate

import (
	"math"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/state/store"
)

// Origin is the node from which distances are calculated, in one state of the store. The zero
// Origin has no coordinate. It must be used by one goroutine at a time.
type Origin struct {
	tx   *store.Txn
	node string
	// segments contains the coordinates of the origin's node.
	segments []*Entry
	// distances caches the distances of nodes, because lists may contain a node many times.
	distances map[string]float64
}

// NewOrigin returns the Origin for a node, or the zero Origin if it has no coordinate.
func NewOrigin(tx *store.Txn, node string) (Origin, error) {
	if node == "" {
		return Origin{}, nil
	}
	segments, err := listNodeEntries(nil, tx, node)
	if err != nil || len(segments) == 0 {
		return Origin{}, err
	}
	return Origin{tx: tx, node: node, segments: segments, distances: map[string]float64{}}, nil
}

// HasCoordinate reports whether the origin has a coordinate.
func (o *Origin) HasCoordinate() bool { return len(o.segments) > 0 }

// Distance returns the estimated round-trip time to a node in seconds, or +Inf if the two have no coordinate in the
// same segment. The distance to the origin's own node is 0, not twice its height, because otherwise a neighbor could be
// nearer.
func (o *Origin) Distance(node string) (float64, error) {
	if o.HasCoordinate() && strings.EqualFold(node, o.node) {
		return 0, nil
	}
	if d, ok := o.distances[node]; ok {
		return d, nil
	}
	d := math.Inf(1)
	for _, from := range o.segments {
		to, err := getEntry(o.tx, node, from.Segment)
		if err != nil {
			return 0, err
		}
		if to != nil {
			d = min(d, Distance(&from.Coord, &to.Coord))
		}
	}
	o.distances[node] = d
	return d, nil
}

// SortByDistance sorts rows by the distance of their nodes, those of unknown distance last. It is stable, and
// does nothing if the origin has no coordinate. node returns the name of a row's node.
func SortByDistance[Row any](o *Origin, rows []Row, node func(Row) string) error {
	if !o.HasCoordinate() || len(rows) < 2 {
		return nil
	}
	type placed struct {
		row Row
		far float64
	}
	list := make([]placed, len(rows))
	for i, row := range rows {
		distance, err := o.Distance(node(row))
		if err != nil {
			return err
		}
		list[i] = placed{row, distance}
	}
	slices.SortStableFunc(list, func(a, b placed) int {
		switch {
		case a.far < b.far:
			return -1
		case a.far > b.far:
			return 1
		default:
			return 0
		}
	})
	for i := range list {
		rows[i] = list[i].row
	}
	return nil
}
