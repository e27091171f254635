package workload

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// CheckObserved checks the invariants for reads in every mode: they return only values of writes that were not
// rejected, with one index per value; a list is a consistent snapshot; and a client never reads an older state from the
// same run of a server.
func CheckObserved(ops []Op) []Violation {
	w := indexWrites(ops)
	seen, violations := w.checkValues(ops)
	violations = append(violations, w.checkSnapshots(ops, seen)...)
	return append(violations, checkMonotonic(ops)...)
}

// writeIndex indexes a history's writes for checking its reads.
type writeIndex struct {
	startedAt map[string]time.Duration // by value: when its write began
	rejected  map[string]Op            // by value
	deleted   map[string]bool          // by key: a delete may have been applied
}

func indexWrites(ops []Op) writeIndex {
	w := writeIndex{startedAt: map[string]time.Duration{}, rejected: map[string]Op{}, deleted: map[string]bool{}}
	for _, op := range ops {
		switch op.Kind {
		case Put, CAS:
			w.startedAt[op.Value] = op.Call
			if op.Outcome == Rejected || op.Outcome == Done && op.Kind == CAS && !op.Swapped {
				w.rejected[op.Value] = op
			}
		case Delete:
			if op.Outcome != Rejected {
				w.deleted[op.Key] = true
			}
		default: // reads
		}
	}
	return w
}

// forEachEntry calls yield for every entry in the result of a read.
func forEachEntry(op Op, yield func(key string, e Entry)) {
	switch op.Kind {
	case Get:
		yield(op.Key, op.Got)
	case List:
		for key, e := range op.Listed {
			yield(key, e)
		}
	default: // writes
	}
}

// checkValues checks the entries of all reads, and returns them by key in order of index.
func (w writeIndex) checkValues(ops []Op) (map[string][]Entry, []Violation) {
	var violations []Violation
	index := map[string]uint64{}  // by value
	seen := map[string][]Entry{}  // by key
	holder := map[uint64]string{} // by index: one raft index changes one of our keys
	for _, op := range ops {
		forEachEntry(op, func(key string, e Entry) {
			if e.Value == "" {
				return
			}
			call, ok := w.startedAt[e.Value]
			if !ok || call > op.Return {
				violations = append(violations, Violation{InvariantWritten, fmt.Sprintf("%v returned %q, which was never written", op, e.Value)})
				return
			}
			if write, ok := w.rejected[e.Value]; ok {
				violations = append(violations, Violation{InvariantRejected, fmt.Sprintf("%v saw the value of %v", op, write)})
			}
			switch before, ok := index[e.Value]; {
			case !ok:
				index[e.Value] = e.Modify
				seen[key] = append(seen[key], e)
				if other, taken := holder[e.Modify]; taken && other != e.Value {
					violations = append(violations, Violation{InvariantOneIndex, fmt.Sprintf("%q and %q both have index %d", other, e.Value, e.Modify)})
				}
				holder[e.Modify] = e.Value
			case before != e.Modify:
				violations = append(violations, Violation{InvariantOneIndex, fmt.Sprintf("%v: %q had index %d before", op, e.Value, before)})
			}
		})
	}
	for _, list := range seen {
		slices.SortFunc(list, func(a, b Entry) int { return cmp.Compare(a.Modify, b.Modify) })
	}
	return seen, violations
}

// checkSnapshots compares every list with the entries of all reads: a list with index I must
// have the newest entry of each key whose index is not above I.
func (w writeIndex) checkSnapshots(ops []Op, seen map[string][]Entry) []Violation {
	var violations []Violation
	for _, op := range ops {
		if op.Kind != List {
			continue
		}
		for key, known := range seen {
			got := op.Listed[key]
			if got.Modify > op.Index {
				violations = append(violations, Violation{InvariantSnapshot, fmt.Sprintf("%v holds %s with index %d", op, key, got.Modify)})
			}
			for _, e := range known {
				missed := e.Modify > got.Modify && e.Modify <= op.Index
				if missed && (got.Value != "" || !w.deleted[key]) {
					violations = append(violations, Violation{InvariantSnapshot, fmt.Sprintf("%v holds %q of %s, not %q of index %d", op, got.Value, key, e.Value, e.Modify)})
					break
				}
			}
		}
	}
	return violations
}

// checkMonotonic compares successive reads of a key by the same client from the same run of a server. A client's
// operations are sequential, so Call gives their order. After a restart a server may correctly return an older state to
// stale reads.
func checkMonotonic(ops []Op) []Violation {
	type readerKey struct {
		client, server, run int
		key                 string
	}
	ops = slices.Clone(ops)
	slices.SortStableFunc(ops, func(a, b Op) int { return cmp.Compare(a.Call, b.Call) })
	last := map[readerKey]Op{}
	var violations []Violation
	for _, op := range ops {
		if op.Kind != Get && op.Kind != List {
			continue
		}
		v := readerKey{op.Client, op.Server, op.Run, op.Key}
		if before, ok := last[v]; ok && op.Index < before.Index {
			violations = append(violations, Violation{InvariantMonotonic, fmt.Sprintf("%v after %v", op, before)})
		}
		last[v] = op
	}
	return violations
}
