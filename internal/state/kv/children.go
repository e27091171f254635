package kv

import (
	"fmt"
	"strings"

	"github.com/ctl-sh/ctl/internal/state/store"
)

// ChildName returns the child of prefix that contains key: the key truncated after the first separator
// that follows the prefix. ok is false if the key is not below prefix.
func ChildName(prefix, key, separator string) (child string, ok bool) {
	if !strings.HasPrefix(key, prefix) || len(key) == len(prefix) {
		return "", false
	}
	return truncateAtSeparator(key, len(prefix), separator), true
}

// ChildExists reports whether a child, as returned by ChildName, exists: the key itself or, if it ends with the
// separator, any key with this prefix.
func ChildExists(tx *store.Txn, child, separator string) (bool, error) {
	if !strings.HasSuffix(child, separator) {
		e, err := getEntry(tx, child)
		return e != nil, err
	}
	row, err := tx.First(TableEntries, store.IndexID+"_prefix", child)
	if err != nil {
		return false, fmt.Errorf("look up kv prefix %q: %w", child, err)
	}
	return row != nil, nil
}

// ForEachChild calls visit with the children of prefix, in byte order, until it fails. Its cost does
// not depend on the number of keys further below.
func ForEachChild(tx *store.Txn, prefix, separator string, visit func(child string) error) error {
	for from := prefix; ; {
		it, err := tx.LowerBound(TableEntries, store.IndexID, from)
		if err != nil {
			return fmt.Errorf("list kv from %q: %w", from, err)
		}
		row := it.Next()
		if row == nil {
			return nil
		}
		key := row.(*Entry).Key
		if !strings.HasPrefix(key, prefix) {
			return nil
		}
		if key == prefix { // the key that equals the prefix belongs to the level above
			from = key + "\x00"
			continue
		}
		child := truncateAtSeparator(key, len(prefix), separator)
		if err := visit(child); err != nil {
			return err
		}
		var more bool
		if from, more = nextSeekKey(child, prefix, separator); !more {
			return nil
		}
	}
}
