package ui

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

type testRow struct {
	id    string
	group int
}

func newTestTable() *Table[testRow] {
	return NewTable(func(t *testRow) string { return t.id },
		Column[testRow]{Title: "Name", Cell: func(t *testRow) Cell { return Cell{Text: t.id} }},
		Column[testRow]{Title: "Group", Cell: func(t *testRow) Cell { return Cell{Text: fmt.Sprint("g", t.group)} },
			Compare: func(a, b *testRow) int { return a.group - b.group }})
}

// TestSelectionNeverMovesToAnotherObject applies random changes of the data, the order and the
// filter to a table, and sometimes selects a row. The selected object must be the one that was
// selected, or none.
func TestSelectionNeverMovesToAnotherObject(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		table := newTestTable()
		var rows []*testRow
		next := 0
		chosen, passes := "", func(*testRow) bool { return true }
		moved := false // the operator has selected a row
		filter, keep := passes, passes
		insert := func(n int) {
			rows = slices.Clone(rows)
			for range n {
				at := rapid.IntRange(0, len(rows)).Draw(t, "at")
				rows = slices.Insert(rows, at, &testRow{fmt.Sprintf("o%03d", next), next % 5})
				next++
			}
			table.Set(rows)
		}
		insert(rapid.IntRange(0, 20).Draw(t, "first"))
		if r, ok := table.Selected(); ok {
			chosen = r.id
		}
		t.Repeat(map[string]func(*rapid.T){
			"insert": func(t *rapid.T) { insert(rapid.IntRange(1, 5).Draw(t, "n")) },
			"delete": func(t *rapid.T) {
				if len(rows) == 0 {
					t.Skip("nothing there")
				}
				i := rapid.IntRange(0, len(rows)-1).Draw(t, "i")
				rows = slices.Delete(slices.Clone(rows), i, i+1)
				table.Set(rows)
			},
			"delete what is selected": func(t *rapid.T) {
				rows = slices.DeleteFunc(slices.Clone(rows), func(r *testRow) bool { return r.id == chosen })
				table.Set(rows)
			},
			"replace all by new rows of the same objects": func(t *rapid.T) {
				rows = slices.Clone(rows)
				for i, r := range rows {
					rows[i] = &testRow{r.id, (r.group + 1) % 5}
				}
				table.Set(rows)
			},
			"empty and back": func(t *rapid.T) {
				table.Set(nil)
				table.Set(rows)
			},
			"shuffle": func(t *rapid.T) {
				rows = rapid.Permutation(rows).Draw(t, "rows")
				table.Set(rows)
			},
			"sort":    func(*rapid.T) { table.Do(Sort) },
			"reverse": func(*rapid.T) { table.Do(Reverse) },
			"columns": func(*rapid.T) { table.Do(Right) },
			"click a header": func(t *rapid.T) {
				table.View(NewTheme(ThemeOptions{}), 60, 5)
				table.Click(rapid.IntRange(0, 20).Draw(t, "x"), 0)
			},
			"filter": func(t *rapid.T) {
				text := rapid.SampledFrom([]string{"", "o00", "!o00", "group:g3", "~o1"}).Draw(t, "filter")
				f := ParseFilter(text)
				filter = func(r *testRow) bool {
					return f.Match(2, func(i int) string { return []string{"Name", "Group"}[i] },
						func(i int) string { return []string{r.id, fmt.Sprint("g", r.group)}[i] })
				}
				table.SetFilter(text)
			},
			"problems only": func(t *rapid.T) {
				keep = passes
				if rapid.Bool().Draw(t, "on") {
					keep = func(r *testRow) bool { return r.group > 2 }
				}
				table.SetRowPredicate(keep)
			},
			"draw": func(t *rapid.T) {
				table.View(NewTheme(ThemeOptions{}), rapid.IntRange(1, 80).Draw(t, "w"), rapid.IntRange(0, 30).Draw(t, "h"))
			},
			"move": func(t *rapid.T) {
				table.Do(rapid.SampledFrom([]Action{Up, Down, PageUp, PageDown, Home, End}).Draw(t, "where"))
				if r, ok := table.Selected(); ok {
					chosen, moved = r.id, true
				}
			},
			"": func(t *rapid.T) {
				if !moved {
					chosen = table.SelectedID() // the first row is selected automatically
				}
				i := slices.IndexFunc(rows, func(r *testRow) bool { return r.id == chosen })
				got, ok := table.Selected()
				switch {
				case ok && got.id != chosen:
					t.Fatalf("selected = %s, want %s", got.id, chosen)
				case i < 0 && ok:
					t.Fatalf("selected = %s, which does not exist", got.id)
				case i < 0 && chosen != "" && table.DeletedSelection() != chosen:
					t.Fatalf("after the deletion of %s, Deleted() = %q", chosen, table.DeletedSelection())
				case i >= 0 && filter(rows[i]) && keep(rows[i]) && !ok:
					t.Fatalf("%s matches, but is not selected", chosen)
				case i >= 0 && ok && got != rows[i]:
					t.Fatalf("Selected() returned an old row of %s", chosen)
				case i >= 0 && table.DeletedSelection() != "":
					t.Fatalf("%s exists, but is reported as deleted", chosen)
				}
			},
		})
	})
}

// TestSelectedRowStaysWhenItNoLongerMatches changes the group of a selected row in a filtered table.
func TestSelectedRowStaysWhenItNoLongerMatches(t *testing.T) {
	table := newTestTable()
	rows := func(group int) []*testRow { return []*testRow{{"a", 1}, {"b", group}, {"c", 1}} }
	shown := func(when string, want ...string) {
		t.Helper()
		var got []string
		for _, r := range table.Rows() {
			got = append(got, r.id)
		}
		if !slices.Equal(got, want) {
			t.Errorf("rows %s = %q, want %q", when, got, want)
		}
	}
	table.Set(rows(1))
	table.SetFilter("group:g1")
	table.Select("b")
	table.Set(rows(2))
	shown("after the selected one changed", "a", "b", "c")
	table.Set(rows(2))
	shown("after another change", "a", "b", "c")
	table.Do(Down)
	table.Set(rows(2))
	shown("after the selection moved", "a", "c")
	table.Set(rows(1))
	table.Select("b")
	table.Set(rows(2))
	table.SetFilter("group:g1 !x")
	shown("after a new filter", "a", "c")
}

// TestTreeSelectionNeverMovesToAnotherKey does the same with a tree of keys.
func TestTreeSelectionNeverMovesToAnotherKey(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		keys := map[string]bool{}
		for range rapid.IntRange(1, 30).Draw(t, "keys") {
			keys[rapid.StringMatching(`[ab](/[abc]){0,3}`).Draw(t, "key")] = true
		}
		tree := NewTree()
		set := func() { tree.Set(func(id string) Branch { return listChildren(keys, id) }) }
		set()
		chosen := ""
		note := func() {
			if n, ok := tree.Selected(); ok {
				chosen = n.ID
			}
		}
		note()
		t.Repeat(map[string]func(*rapid.T){
			"insert": func(t *rapid.T) {
				keys[rapid.StringMatching(`[ab](/[abc]){0,3}`).Draw(t, "key")] = true
				set()
			},
			"delete": func(t *rapid.T) {
				for k := range keys {
					if strings.HasPrefix(k, rapid.StringMatching(`[ab](/[abc])?`).Draw(t, "below")) {
						delete(keys, k)
					}
				}
				set()
			},
			"filter": func(t *rapid.T) {
				tree.SetFilter(rapid.SampledFrom([]string{"", "a/b", "!c", "zz"}).Draw(t, "filter"))
			},
			"draw": func(t *rapid.T) {
				tree.View(NewTheme(ThemeOptions{}), rapid.IntRange(1, 80).Draw(t, "w"), rapid.IntRange(0, 30).Draw(t, "h"))
			},
			"move": func(t *rapid.T) {
				tree.Do(rapid.SampledFrom([]Action{Up, Down, Home, End, Left, Right}).Draw(t, "where"))
				note()
			},
			"open or close": func(t *rapid.T) {
				if n, ok := tree.Selected(); ok && n.Branch {
					tree.Toggle(n.ID)
					note()
				}
			},
			"": func(t *rapid.T) {
				if n, ok := tree.Selected(); ok && n.ID != chosen && chosen != "" {
					t.Fatalf("selected = %q, want %q", n.ID, chosen)
				} else if ok && !keyExists(keys, n.ID) {
					t.Fatalf("selected = %q, which does not exist", n.ID)
				} else if !ok && tree.DeletedSelection() != "" && keyExists(keys, tree.DeletedSelection()) {
					t.Fatalf("%q exists, but is reported as deleted", tree.DeletedSelection())
				}
				note()
			},
		})
	})
}

// TestTreeNotesAreNotSelected moves over the line that is shown while nodes are loading, which
// disappears afterwards.
func TestTreeNotesAreNotSelected(t *testing.T) {
	loaded := false
	tree := NewTree()
	set := func() {
		tree.Set(func(id string) Branch {
			switch {
			case id == "":
				return Branch{Nodes: []Node{{ID: "a/", Label: "a/", Branch: true}, {ID: "b", Label: "b"}}}
			case loaded:
				return Branch{Nodes: []Node{{ID: "a/x", Label: "x"}}}
			}
			return Branch{Note: "loading"}
		})
	}
	set()
	tree.Do(Right)
	tree.Do(Down)
	if n, ok := tree.Selected(); !ok || n.ID != "b" {
		t.Errorf("down from the branch selects %q", n.ID)
	}
	tree.Do(Up)
	if n, ok := tree.Selected(); !ok || n.ID != "a/" {
		t.Errorf("and up again %q", n.ID)
	}
	loaded = true
	set()
	tree.Do(Right)
	if n, ok := tree.Selected(); !ok || n.ID != "a/x" {
		t.Errorf("into the branch: %q", n.ID)
	}
}

// TestTreeIsReloadedDuringAMovement moves while the tree has only the line that is shown while it is loaded.
func TestTreeIsReloadedDuringAMovement(t *testing.T) {
	tree := NewTree()
	tree.Select("a/x", "a/")
	load := func(id string) Branch {
		if id == "" {
			return Branch{Nodes: []Node{{ID: "a/", Label: "a/", Branch: true}}}
		}
		return Branch{Nodes: []Node{{ID: "a/x", Label: "x"}}}
	}
	tree.Set(load)
	tree.Set(func(string) Branch { return Branch{Note: "loading"} })
	tree.Do(Up)
	tree.Set(load)
	if n, ok := tree.Selected(); !ok || n.ID != "a/x" {
		t.Errorf("selected = %q, %t, want a/x", n.ID, ok)
	}
}

func keyExists(keys map[string]bool, id string) bool {
	for k := range keys {
		if k == id || strings.HasSuffix(id, "/") && strings.HasPrefix(k, id) {
			return true
		}
	}
	return false
}

// listChildren returns one level of the keys.
func listChildren(keys map[string]bool, prefix string) Branch {
	found := map[string]bool{}
	for k := range keys {
		if rest, ok := strings.CutPrefix(k, prefix); ok && rest != "" {
			if i := strings.Index(rest, "/"); i >= 0 {
				rest = rest[:i+1]
			}
			found[prefix+rest] = true
		}
	}
	var b Branch
	for id := range found {
		b.Nodes = append(b.Nodes, Node{ID: id, Label: strings.TrimPrefix(id, prefix), Branch: strings.HasSuffix(id, "/")})
	}
	slices.SortFunc(b.Nodes, func(a, b Node) int { return strings.Compare(a.ID, b.ID) })
	return b
}
