package catalog

import (
	"encoding/hex"
	"fmt"
	"strings"

	"github.com/ctl-sh/ctl/internal/state/query"
	"github.com/ctl-sh/ctl/internal/state/store"
)

// ParseNodeIDPrefix returns the start of a UUID in canonical form. ok is false unless text consists of pairs of
// hexadecimal digits, at most 16, and of at most four hyphens in any place.
func ParseNodeIDPrefix(text string) (prefix string, ok bool) {
	digits := strings.ReplaceAll(text, "-", "")
	if _, err := hex.DecodeString(digits); err != nil || len(digits) > 32 || len(text)-len(digits) > 4 {
		return "", false
	}
	for _, at := range []int{20, 16, 12, 8} {
		if len(digits) > at {
			digits = digits[:at] + "-" + digits[at:]
		}
	}
	return digits, true
}

// NodesByIDPrefix returns the nodes whose ID starts with prefix, ignoring case, sorted by ID.
func NodesByIDPrefix(ws store.WatchSet, tx *store.Txn, prefix string) ([]*Node, error) {
	it, err := tx.Get(TableNodes, byNodeID+"_prefix", prefix)
	if err != nil {
		return nil, fmt.Errorf("list nodes by ID prefix %s: %w", prefix, err)
	}
	ws.Add(it.WatchCh())
	return store.Collect[Node](it), nil
}

// NodeServicesByNameOrID is like NodeServices. If no node has the name, it is read as a node's ID, or as a prefix that
// only one ID has. As in Consul, the last character of a prefix of odd length is ignored.
func NodeServicesByNameOrID(ws store.WatchSet, tx *store.Txn, name string) (*Node, []*Service, query.Result, error) {
	node, services, byName, err := NodeServices(ws, tx, name)
	if err != nil || node != nil || len(name) < 2 {
		return node, services, byName, err
	}
	prefix, ok := ParseNodeIDPrefix(name[:len(name)&^1])
	if !ok {
		return nil, nil, byName, nil
	}
	matches, err := NodesByIDPrefix(ws, tx, prefix)
	if err != nil {
		return nil, nil, byName, err
	}
	// Any node can gain or lose the prefix, so only the table's index never goes back.
	res := query.Result{Index: store.MaxIndex(tx, TableNodes, TableServices)}
	if len(matches) != 1 {
		return nil, nil, res, nil
	}
	node, services, byID, err := NodeServices(ws, tx, matches[0].Node)
	res.Found = byID.Found
	return node, services, res, err
}
