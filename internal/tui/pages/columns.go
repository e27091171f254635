package pages

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/tui/object"
	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// Column is a configured column of a list. With Value it is a new column, otherwise it changes the
// column with the same title.
type Column struct {
	Title string
	// Value is a template with fields of the list's objects.
	Value string
	// Width is the maximum width in cells; zero means 40, or no change.
	Width int
	// Right aligns the text to the right, Wide shows the column only in wide mode, Hide removes it.
	Right, Wide, Hide bool
	// After is the title of the preceding column; empty means the last position.
	After string
}

// columnEditor is a table whose columns can be changed.
type columnEditor interface {
	Titles() []string
	ConfigureColumn(title string, width int, wide, hide bool)
	InsertTextColumn(c ui.TextColumn, after string)
}

// configurableLists are the lists with configurable columns, with the kinds of their objects.
var configurableLists = []struct {
	name, kind string
	table      func() columnEditor
}{
	{"services", "service", func() columnEditor { return newServicesPage().Table }},
	{"instances", "instance", func() columnEditor { return newServicePage("").Table }},
	{"nodes", "node", func() columnEditor { return newNodesPage().Table }},
	{"members", "member", func() columnEditor { return newMembersPage().Table }},
	{"checks", "check", func() columnEditor { return newOverviewPage().Table }},
	{"servers", "server", func() columnEditor { return newRaftPage().Table }},
}

// ListNames returns the names of the lists with configurable columns.
func ListNames() []string {
	var out []string
	for _, l := range configurableLists {
		out = append(out, l.name)
	}
	return out
}

// ValidateColumns validates the configured columns of a list.
func ValidateColumns(list string, columns []Column) error {
	for _, l := range configurableLists {
		if l.name == list {
			t := l.table()
			for _, c := range columns {
				if err := applyColumn(t, l.kind, c); err != nil {
					return err
				}
			}
			return nil
		}
	}
	return fmt.Errorf("unknown list %q: use %s", list, strings.Join(ListNames(), ", "))
}

// ApplyColumns applies the configured columns to a page. They have been validated; columns that only fit another list
// of the same kind are ignored.
func ApplyColumns(p page.Page, columns map[string][]Column) {
	if len(columns) == 0 {
		return
	}
	var t columnEditor
	list := ""
	switch p := p.(type) {
	case *servicesPage:
		list, t = "services", p.Table
	case *servicePage:
		list, t = "instances", p.Table
	case *nodesPage:
		list, t = "nodes", p.Table
	case *membersPage:
		list, t = "members", p.Table
	case *overviewPage:
		list, t = "checks", p.Table
	case *instancePage:
		list, t = "checks", p.Table
	case *raftPage:
		list, t = "servers", p.Table
	default:
		return
	}
	for _, l := range configurableLists {
		if l.name != list {
			continue
		}
		for _, c := range columns[list] {
			_ = applyColumn(t, l.kind, c) // as documented above
		}
	}
}

// legacyColumnTitles maps former column titles to the current ones, because configurations may still contain them.
var legacyColumnTitles = map[string]string{
	"says":       "Reason",
	"flaps":      "Changes",
	"last":       "History",
	"if it goes": "On failure",
}

// applyColumn applies a column to a list of objects of a kind.
func applyColumn(table columnEditor, kind string, c Column) error {
	titles := table.Titles()
	has := func(title string) bool {
		return slices.ContainsFunc(titles, func(t string) bool { return strings.EqualFold(t, title) })
	}
	current := func(title string) string {
		if now := legacyColumnTitles[strings.ToLower(title)]; !has(title) && has(now) {
			return now
		}
		return title
	}
	c.After = current(c.After)
	if c.Value == "" {
		c.Title = current(c.Title)
	}
	switch {
	case strings.TrimSpace(c.Title) == "":
		return fmt.Errorf("column title is required")
	case c.Width < 0 || c.Width > 500:
		return fmt.Errorf("column %q: width must be between 1 and 500", c.Title)
	case c.After != "" && !has(c.After):
		return fmt.Errorf("column %q: unknown column %q in \"after\": use %s", c.Title, c.After, strings.Join(titles, ", "))
	case c.Value == "" && !has(c.Title):
		return fmt.Errorf("unknown column %q: set \"value\" to add it, or use %s", c.Title, strings.Join(titles, ", "))
	case c.Value == "":
		table.ConfigureColumn(c.Title, c.Width, c.Wide, c.Hide)
		return nil
	case c.Hide:
		return fmt.Errorf("column %q: \"value\" and \"hide\" are mutually exclusive", c.Title)
	case has(c.Title):
		return fmt.Errorf("column %q already exists: use another title", c.Title)
	}
	t, err := object.ParseTemplate(c.Value, []string{kind})
	if err != nil {
		return fmt.Errorf("column %q: %w", c.Title, err)
	}
	if field := t.FirstCommonField(); field != "" {
		return fmt.Errorf("column %q: {{.%s}} has the same value in every row", c.Title, field)
	}
	table.InsertTextColumn(ui.TextColumn{Title: c.Title, Max: c.Width, Right: c.Right, Wide: c.Wide, Drop: 1, Compare: compareNumbersOrText, Text: func(row any) string {
		o, _ := object.FromRow(row)
		return t.Expand(o, nil)
	}}, c.After)
	return nil
}

// compareNumbersOrText compares two strings, numerically if both are numbers.
func compareNumbersOrText(a, b string) int {
	x, errX := strconv.ParseFloat(a, 64)
	y, errY := strconv.ParseFloat(b, 64)
	if errX == nil && errY == nil {
		return cmp.Compare(x, y)
	}
	return cmp.Compare(a, b)
}

var _ = []page.ObjectSelector{(*servicesPage)(nil), (*nodePage)(nil), (*checkPage)(nil)}
