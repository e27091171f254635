package kv

import (
	"fmt"
	"strings"

	"github.com/ctl-sh/ctl/internal/state/store"
)

// Child returns the child of prefix that contains key: the key truncated after the first separator
// that follows the prefix. ok is false if the key is not below prefix.
func Child(prefix, key, separator string) (child string, ok bool) {
	if !strings.HasPrefix(key, prefix) || len(key) == len(prefix) {
		return "", false
	}
	return cut(key, len(prefix), separator), true
}

// IsChild reports whether a child of a level, as returned by Child, exists: the key itself or, if
// it ends with the separator, any key with this prefix.
func IsChild(tx *store.Txn, child, separator string) (bool, error) {
	if !strings.HasSuffix(child, separator) {
		e, err := entry(tx, child)
		return e != nil, err
	}
	row, err := tx.First(TableEntries, store.IndexID+"_prefix", child)
	if err != nil {
		return false, fmt.Errorf("look below kv %q: %w", child, err)
	}
	return row != nil, nil
}

// Children calls visit with the children of prefix, in byte order, until it fails. Its cost does
// not depend on the number of keys further below.
func Children(tx *store.Txn, prefix, separator string, visit func(child string) error) error {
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
		child := cut(key, len(prefix), separator)
		if err := visit(child); err != nil {
			return err
		}
		if from = child + "\x00"; strings.HasSuffix(child, separator) {
			last := len(child) - 1
			from = child[:last] + string(child[last]+1)
		}
	}
}
