// Package top contains the page that lists the heaviest callers of the datacenter, and the dialogs that set and lift
// rate limits. `ctl top` opens the page, or prints a [Report] with the same columns.
package top

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/api"
	"github.com/ctl-sh/ctl/internal/tui/format"
	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// Options select what the page shows.
type Options struct {
	// By is one of [api.TopGroupings], and Sort one of [api.TopColumns].
	By, Sort string
	// MaxRows limits the number of rows; 0 means all.
	MaxRows int
}

type topPage struct {
	page.List[Row]
	Options
	report   *Report
	barGlyph string
}

// Open returns the page for a path: "", GROUPING or GROUPING/COLUMN.
func Open(path string) (page.Page, error) {
	by, sortBy, _ := strings.Cut(path, "/")
	o := Options{By: cmp.Or(by, api.TopGroupings[0]), Sort: cmp.Or(sortBy, api.TopColumns[0])}
	switch {
	case !slices.Contains(api.TopGroupings[:], o.By):
		return nil, fmt.Errorf("cannot group by %q: use %s", by, strings.Join(api.TopGroupings[:], ", "))
	case !slices.Contains(api.TopColumns[:], o.Sort):
		return nil, fmt.Errorf("cannot sort by %q: use %s", sortBy, strings.Join(api.TopColumns[:], ", "))
	}
	return New(o), nil
}

// New returns the page for valid options.
func New(o Options) page.Page {
	p := &topPage{Options: o, report: NewReport(&source.Top{}, 0)}
	p.Subject = page.NewSubject("requests", "None were counted in the last minute.", "operator:read")
	p.SectionStatus = func(s *source.State) source.Status {
		st := s.Top.Status
		if st.Phase == source.Ready && s.Top.Sample.By != p.By {
			st.Phase = source.Loading
		}
		return st
	}
	p.IsProblem = func(r *Row) bool { return r.Rejections > 0 || len(r.limits) > 0 }
	p.Details, p.SideBySideWidth = p.addDetails, page.AlwaysBelow
	p.buildTable()
	return p
}

// barWidth is the width of the bar for the whole load.
const barWidth = 10

// buildTable replaces the table with an empty one for the options. Its selection stays on the first row until the
// operator moves it.
func (p *topPage) buildTable() {
	bar := ui.Column[Row]{Drop: len(dropOrder) + 1, Cell: func(r *Row) ui.Cell {
		cells := max(0, min(barWidth, int(math.Round(barWidth*r.Share))))
		return ui.Cell{Text: ui.Pad(strings.Repeat(p.barGlyph, cells), barWidth, ""), Level: ui.Info}
	}}
	columns := slices.Concat(NameColumns(p.By), slices.Insert(UsageColumns(p.Sort), 1, bar), LimitColumns(p.By))
	p.Table = ui.NewTable((*Row).ID, columns...)
	p.Table.SortDescending(usageTitles[p.Sort])
	p.Table.SetFollow(true)
}

func (p *topPage) Update(env *page.Env) {
	top := &env.State.Top
	if top.Sample.By != p.By {
		top = &source.Top{}
	}
	p.report = NewReport(top, p.MaxRows)
	p.barGlyph = env.Theme.Glyphs.Spark[len(env.Theme.Glyphs.Spark)-2]
	// Empty columns would displace others on a narrow screen.
	limited := slices.ContainsFunc(p.report.Rows, func(r *Row) bool { return len(r.limits) > 0 })
	p.Table.ConfigureColumn("Limit", 0, false, !limited)
	p.Table.ConfigureColumn("Token", 0, false, p.By == api.TopByCaller && !p.report.hasTokens)
	p.Table.Set(p.report.Rows)
}

// facts returns the totals as alternating labels and values, or nil if there is no sample.
func (p *topPage) facts(env *page.Env) []string {
	total := p.report.Total
	if total.seconds == 0 {
		return nil
	}
	facts := []string{
		"per second", total.FormatRates(),
		"period", fmt.Sprintf("last %.0f s", total.seconds),
		"not listed", p.report.Other.FormatShare() + " of the load",
	}
	if n := len(env.State.Top.Limits); n > 0 {
		facts = append(facts, "rate limits", strconv.Itoa(n))
	}
	return facts
}

func (p *topPage) View(env *page.Env, width, height int) []string {
	var above []string
	for _, text := range p.report.Warnings {
		above = append(above, page.DrawNotes(env.Theme, []page.Note{page.NewNote(ui.Warning, text)}, width)...)
	}
	if height >= page.MinSplitHeight {
		above = slices.Concat(format.Facts(env.Theme, width, "group by", p.formatGroupings()),
			format.Facts(env.Theme, width, p.facts(env)...), above)
	}
	return p.ViewWithStatus(env, p.SectionStatus(env.State), above, width, height)
}

// formatGroupings lists the groupings, with the current one in brackets.
func (p *topPage) formatGroupings() string {
	return strings.Replace(strings.Join(api.TopGroupings[:], " "), p.By, "["+p.By+"]", 1)
}

func (p *topPage) Sheet(env *page.Env) page.Sheet {
	facts := format.PlainFacts(append([]string{"group by", p.By, "sort by", p.Sort}, p.facts(env)...)...)
	sheet := p.SheetWithStatus(env, p.SectionStatus(env.State), append(facts, p.report.Warnings...))
	bar := slices.Index(sheet.Titles, "")
	sheet.Titles = slices.Delete(sheet.Titles, bar, bar+1)
	for i, row := range sheet.Rows {
		sheet.Rows[i] = slices.Delete(row, bar, bar+1)
	}
	return sheet
}

// addDetails adds a row's limits, its full names and what its requests are.
func (p *topPage) addDetails(env *page.Env, r *Row, d *page.Details) {
	d.SetTitle(p.rowName(r))
	for _, l := range r.limits {
		d.AddStatus(ui.Warning, describeLimit(env, l))
	}
	var facts []string
	if r.hasAccessorID() {
		facts = []string{"AccessorID", r.Token, "description", r.Description}
	}
	d.AddFacts(append(facts, "node", r.Node, "address", r.Address)...)
	switch {
	case r.dns:
		d.AddText(ui.Faint, "DNS queries have no token and cannot be rate limited.")
	case r.Token == api.UnknownToken:
		d.AddText(ui.Faint, "These requests use tokens that do not exist or have expired.")
	case r.Token == api.CredentialToken:
		d.AddText(ui.Faint, "These requests use single-request credentials. Each also counts for the token it stands for.")
	case r.Token == api.AnonymousAccessorID:
		d.AddText(ui.Faint, "These requests have no token, so they use the anonymous token.")
	case r.Address == api.AgentAddress:
		d.AddText(ui.Faint, "The agent sends these requests itself, for example for anti-entropy and its cache.")
	}
	d.AddFacts("per second", r.FormatRates())
}

// rowName returns the names in a row as one phrase.
func (p *topPage) rowName(r *Row) string {
	var names []string
	for _, c := range NameColumns(p.By) {
		if c.Title != "Token" || p.By == api.TopByToken || p.report.hasTokens {
			names = append(names, c.Cell(r).Text)
		}
	}
	return strings.Join(names, ", ")
}

func (p *topPage) Path() string {
	switch {
	case p.Sort != api.TopColumns[0]:
		return "top/" + p.By + "/" + p.Sort
	case p.By != api.TopGroupings[0]:
		return "top/" + p.By
	}
	return "top"
}

func (p *topPage) Title() string   { return "Top" }
func (p *topPage) Command() string { return "ctl top -by=" + p.By + " -sort=" + p.Sort }
func (p *topPage) Interest() source.Interest {
	return source.Interest{Sections: source.SectionTop, TopBy: p.By, TopSort: p.Sort}
}
func (p *topPage) Versions(s *source.State) [4]uint64 { return [4]uint64{s.Top.Version} }
func (p *topPage) Data(*page.Env) any                 { return p.VisibleRows() }

// Unrecorded implements page.Unrecorded.
func (*topPage) Unrecorded() {}

// RequiredPermission implements page.PermissionProvider.
func (*topPage) RequiredPermission(ui.Action) (source.Permission, bool) {
	return source.WritePermission("operator", ""), true
}

func (p *topPage) Hints(*page.Env) []ui.Hint {
	hints := []ui.Hint{
		{Action: ui.Group, Label: "group"},
		{Action: ui.Sort, Label: "sort"},
		{Action: ui.Limit, Label: "limit"},
	}
	if r, ok := p.Table.Selected(); ok && len(r.limits) > 0 {
		hints = append(hints, ui.Hint{Action: ui.LiftLimit, Label: "lift limit"})
	}
	return append(hints, ui.Hint{Action: ui.Find, Label: "filter"}, ui.Hint{Action: ui.Pause, Label: "pause"})
}

func (p *topPage) Do(env *page.Env, a ui.Action) page.Effect {
	switch a {
	case ui.Group:
		p.By = nextName(api.TopGroupings[:], p.By)
	case ui.Sort: // the servers sort, because they return only the first rows
		p.Sort = nextName(api.TopColumns[:], p.Sort)
	case ui.CopyCtl:
		return page.Effect{Copy: p.Command(), CopyLabel: "command"}
	case ui.Mark: // limits are set one at a time
		return page.Effect{}
	default:
		return p.DoOnSelected(env, a, func(r *Row) page.Effect { return doOnRow(env, a, r) })
	}
	filter := p.Table.Filter()
	p.buildTable()
	p.Table.SetFilter(filter)
	p.ApplyProblemFilter()
	p.Update(env)
	return page.Effect{}
}

func doOnRow(env *page.Env, a ui.Action, r *Row) page.Effect {
	switch a {
	case ui.Limit:
		return promptForLimit(env, r)
	case ui.LiftLimit:
		return confirmLift(env, r)
	case ui.CopyValue:
		return page.Effect{Copy: cmp.Or(r.Token, r.Node, r.Route, r.KeyPrefix, r.Service), CopyLabel: "name"}
	default:
		return page.Effect{}
	}
}

// nextName returns the name that follows current. The first name follows the last.
func nextName(names []string, current string) string {
	return names[(slices.Index(names, current)+1)%len(names)]
}
