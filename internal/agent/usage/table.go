package usage

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
)

// table counts the heaviest groups of one grouping in fixed memory. A group with more than 1/[api.MaxTopRows] of the
// total load always has a row, and no count is too high. The zero value is empty.
//
// It is the Space-Saving algorithm (Metwally, Agrawal and El Abbadi, 2005), with evictions in batches.
type table struct {
	rows map[api.UsageKey]*row
	// floor is the highest load that a group without a row can have had.
	floor float64
}

type row struct {
	api.TopRow
	maxLoad float64 // its load plus the table's floor when it was added
}

// add adds the counts of r to the row with its key. It does not keep the key's strings.
func (t *table) add(r api.TopRow) {
	if known := t.rows[r.UsageKey]; known != nil {
		known.Add(r.Usage)
		known.maxLoad += r.Load()
		return
	}
	if t.rows == nil {
		t.rows = map[api.UsageKey]*row{}
	}
	if len(t.rows) == 2*api.MaxTopRows {
		t.evictLighterHalf()
	}
	r.UsageKey = mapNames(r.UsageKey, strings.Clone)
	t.rows[r.UsageKey] = &row{r, t.floor + r.Load()}
}

func (t *table) evictLighterHalf() {
	rows := slices.SortedFunc(maps.Values(t.rows), func(a, b *row) int { return cmp.Compare(b.maxLoad, a.maxLoad) })
	t.floor = rows[api.MaxTopRows].maxLoad
	clear(t.rows) // unlike delete, it leaves no tombstones that make the map grow
	for _, r := range rows[:api.MaxTopRows] {
		t.rows[r.UsageKey] = r
	}
}

// list returns the rows in no particular order.
func (t *table) list() []api.TopRow {
	rows := make([]api.TopRow, 0, len(t.rows))
	for _, r := range t.rows {
		rows = append(rows, r.TopRow)
	}
	return rows
}

// heaviest sums the rows with equal keys, and returns at most n in descending order of one of [api.TopColumns].
func heaviest(rows []api.TopRow, column string, n int) []api.TopRow {
	sums := make([]api.TopRow, 0, len(rows))
	at := make(map[api.UsageKey]int, len(rows))
	for _, r := range rows {
		if i, ok := at[r.UsageKey]; ok {
			sums[i].Add(r.Usage)
		} else {
			at[r.UsageKey], sums = len(sums), append(sums, r)
		}
	}
	slices.SortFunc(sums, func(a, b api.TopRow) int {
		return cmp.Or(
			cmp.Compare(b.Column(column), a.Column(column)),
			cmp.Compare(b.Load(), a.Load()),
			// Equal rows must not swap places between two queries.
			cmp.Compare(a.Node, b.Node),
			cmp.Compare(a.Address, b.Address),
			cmp.Compare(a.Token, b.Token),
			cmp.Compare(a.Route, b.Route),
			cmp.Compare(a.KeyPrefix, b.KeyPrefix),
			cmp.Compare(a.Service, b.Service),
		)
	})
	return sums[:min(n, len(sums))]
}

// groupings is the number of groupings. Arrays of this length have the order of [api.TopGroupings].
const groupings = len(api.TopGroupings)

var (
	keyTable     = slices.Index(api.TopGroupings[:], api.TopByKey)
	serviceTable = slices.Index(api.TopGroupings[:], api.TopByService)
)

// groupKey returns the fields of k that the grouping uses. It returns the zero key if k belongs to no group.
func groupKey(by string, k api.UsageKey) api.UsageKey {
	switch by {
	case api.TopByToken:
		return api.UsageKey{Token: k.Token}
	case api.TopByNode:
		return api.UsageKey{Node: k.Node}
	case api.TopByAddress:
		return api.UsageKey{Node: k.Node, Address: k.Address}
	case api.TopByRoute:
		return api.UsageKey{Route: k.Route}
	case api.TopByKey:
		return api.UsageKey{KeyPrefix: k.KeyPrefix}
	case api.TopByService:
		return api.UsageKey{Service: k.Service}
	default:
		return api.UsageKey{
			Token:   k.Token,
			Node:    k.Node,
			Address: k.Address,
		}
	}
}

// summary is the usage during one period. The zero value is empty.
type summary struct {
	total  api.Usage
	tables [groupings]table
}

// addToTable adds r to the table at index i, unless it belongs to none of that table's groups.
func (s *summary) addToTable(i int, r api.TopRow) {
	if r.UsageKey = groupKey(api.TopGroupings[i], r.UsageKey); r.UsageKey != (api.UsageKey{}) {
		s.tables[i].add(r)
	}
}
