package manifest

import (
	"bytes"
	"cmp"
	"slices"
)

// Change is the difference between a wanted and an existing object. At least one of them is set.
type Change struct {
	Want *Document // nil to delete the object
	Have *Document // nil to create it
}

// Document returns the wanted document or, for a deletion, the existing one.
func (c Change) Document() Document {
	if c.Want != nil {
		return *c.Want
	}
	return *c.Have
}

// Verb returns "create", "update" or "delete".
func (c Change) Verb() string {
	switch {
	case c.Have == nil:
		return "create"
	case c.Want == nil:
		return "delete"
	default:
		return "update"
	}
}

// Plan returns the changes that turn the existing objects into the wanted ones. Objects that exist and are not wanted
// are deleted, so callers pass only those that they may delete. Both lists contain each object at most once.
//
// The order is that of dependencies: objects are written before those that refer to them, and deleted after them.
func Plan(want, have []Document) []Change {
	existing := make(map[objectID]*Document, len(have))
	for i := range have {
		existing[documentID(have[i])] = &have[i]
	}
	var changes []Change
	for i := range want {
		w := &want[i]
		h := existing[documentID(*w)]
		delete(existing, documentID(*w))
		if h == nil || !bytes.Equal(w.Spec, h.Spec) {
			changes = append(changes, Change{Want: w, Have: h})
		}
	}
	for _, h := range existing {
		changes = append(changes, Change{Have: h})
	}
	rank := map[string]int{}
	for i, k := range Kinds() {
		rank[k.Kind()] = i
	}
	slices.SortFunc(changes, func(a, b Change) int {
		x, y := a.Document(), b.Document()
		if deleteA, deleteB := a.Want == nil, b.Want == nil; deleteA != deleteB {
			if deleteA {
				return 1
			}
			return -1
		} else if deleteA {
			x, y = y, x
		}
		return cmp.Or(cmp.Compare(rank[x.Kind], rank[y.Kind]), cmp.Compare(x.Name, y.Name))
	})
	return changes
}

// compareByName compares documents of one kind.
func compareByName(a, b Document) int { return cmp.Compare(a.Name, b.Name) }

// Subtract returns the documents in list whose objects are not in others.
func Subtract(list, others []Document) []Document {
	known := make(map[objectID]bool, len(others))
	for _, d := range others {
		known[documentID(d)] = true
	}
	return slices.DeleteFunc(slices.Clone(list), func(d Document) bool { return known[documentID(d)] })
}
