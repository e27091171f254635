package tables

import "bytes"

// Group stands for the rows that have the same key in a Grouped index. It is immutable.
type Group struct {
	// Row is a row that has or had the key. It may have been replaced or deleted since, and it differs between servers
	// with the same rows, so only the fields that make up the key are meaningful.
	Row any
	// Count is the number of rows with the key, at least 1.
	Count int
}

// versionKey is the only key in the version tree of a Grouped index. It is written whenever a group is added or removed,
// which closes the channels of the index's watchers.
var versionKey = []byte{0}

// regroup moves a row from the group of before to that of after. Either may be nil.
func (tx *Txn) regroup(x *index, before, after any) error {
	var keys [2][]byte
	for i, row := range [2]any{before, after} {
		if row == nil {
			continue
		}
		rowKeys, err := x.rowKeys(row, nil)
		if err != nil {
			return err
		}
		keys[i] = rowKeys[0]
	}
	if before != nil && after != nil && bytes.Equal(keys[0], keys[1]) {
		return nil
	}
	if before != nil {
		tx.addToGroup(x, keys[0], before, -1)
	}
	if after != nil {
		tx.addToGroup(x, keys[1], after, 1)
	}
	return nil
}

func (tx *Txn) addToGroup(x *index, key []byte, row any, n int) {
	groups, g := tx.treeForWriting(x.tree), &Group{Row: row, Count: n}
	old, existed := groups.Insert(key, g)
	if existed {
		g.Count += old.(*Group).Count // no reader has seen g yet
	}
	if g.Count == 0 {
		groups.Delete(key)
	}
	if !existed || g.Count == 0 {
		tx.treeForWriting(x.versionTree()).Insert(versionKey, struct{}{})
	}
}
