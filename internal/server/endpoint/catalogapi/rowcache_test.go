package catalogapi

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

type testRow struct{ id, value int }

func newTestList(name string, rows []*testRow, text func(*testRow) string) *rowList[*testRow] {
	return &rowList[*testRow]{
		key:     rowCacheKey{list: name},
		rows:    slices.DeleteFunc(slices.Clone(rows), func(r *testRow) bool { return r == nil }),
		compare: func(a, b *testRow) int { return cmp.Compare(a.id, b.id) },
		text:    func(r *testRow) (string, error) { return text(r), nil },
	}
}

func newTestRows(n int) []*testRow {
	rows := make([]*testRow, n)
	for i := range rows {
		rows[i] = &testRow{id: i}
	}
	return rows
}

// TestEachRowIsEncodedOnce inserts, replaces and deletes rows between requests that see different rows.
func TestEachRowIsEncodedOnce(t *testing.T) {
	var c rowCache
	r, rows, encoded := rand.New(rand.NewPCG(1, 2)), newTestRows(4*minCachedRows), map[*testRow]bool{}
	for step := range 300 {
		for range r.IntN(6) {
			i := r.IntN(len(rows))
			if rows[i] = (&testRow{i, step}); r.IntN(3) == 0 {
				rows[i] = nil
			}
		}
		l := newTestList("list", rows, func(row *testRow) string {
			if encoded[row] {
				t.Fatalf("step %d: row %v was encoded again", step, *row)
			}
			if encoded[row] = true; row.value%2 == 1 {
				return noMatch
			}
			return fmt.Sprint(*row)
		})
		every := 1 + r.IntN(3)
		l.visible = func(row *testRow) bool { return row.id%every == 0 }
		texts, selected, err := l.selectRows(&c)
		var got, want []string
		for _, i := range selected {
			got = append(got, texts[i])
		}
		for _, row := range l.rows {
			if l.visible(row) && row.value%2 == 0 {
				want = append(want, fmt.Sprint(*row))
			}
		}
		if err != nil || !slices.Equal(got, want) {
			t.Fatalf("step %d: got %v, %v; want %v", step, got, err, want)
		}
	}
}

func TestRowCacheIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c rowCache
		rows := newTestRows(minCachedRows)
		request := func(name string, bytes int) {
			t.Helper()
			text := strings.Repeat("x", bytes/len(rows))
			if _, _, err := newTestList(name, rows, func(*testRow) string { return text }).selectRows(&c); err != nil {
				t.Fatal(err)
			}
			c.mu.Lock()
			defer c.mu.Unlock()
			if c.lists[rowCacheKey{list: name}] == nil || len(c.lists) > maxRowCacheLists || len(c.lists) > 1 && c.bytes > maxRowCacheBytes {
				t.Fatalf("after %s: %d lists with %d bytes, want that list and at most %d with %d", name, len(c.lists), c.bytes, maxRowCacheLists, maxRowCacheBytes)
			}
		}
		for i := range 2 * maxRowCacheLists {
			request(fmt.Sprint("small ", i), 1000)
		}
		for i := range 5 {
			request(fmt.Sprint("large ", i), maxRowCacheBytes/3)
		}
		request("too large", 2*maxRowCacheBytes)
		time.Sleep(rowCacheTTL)
		synctest.Wait()
		c.mu.Lock()
		defer c.mu.Unlock()
		if len(c.lists) > 0 || c.bytes != 0 {
			t.Errorf("%d lists with %d bytes are left after %s, want none", len(c.lists), c.bytes, rowCacheTTL)
		}
	})
}
