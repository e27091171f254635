package pages

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/tui/format"
	"github.com/ctl-sh/ctl/internal/tui/object"
	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
	"github.com/ctl-sh/ctl/internal/util/shellquote"
)

func checkID(c *source.Check) string { return c.Node + "/" + c.ID }

// checkColumns returns the columns of the checks of an instance.
func checkColumns() []ui.Column[source.Check] {
	columns := []ui.Column[source.Check]{
		{Title: "Status", Cell: func(c *source.Check) ui.Cell { return format.StatusCell(c.Status) },
			Compare: func(a, b *source.Check) int {
				return cmp.Compare(format.SeverityRank(a.Status), format.SeverityRank(b.Status))
			}},
		{Title: "Check", Cell: func(c *source.Check) ui.Cell { return ui.Cell{Text: cmp.Or(c.Name, c.ID)} }},
	}
	return append(columns,
		ui.Column[source.Check]{Title: "Changes", Drop: 5, Right: true, Cell: func(c *source.Check) ui.Cell { return format.CountCell(flaps(c), ui.Warning) },
			Compare: func(a, b *source.Check) int { return cmp.Compare(flaps(a), flaps(b)) }},
		reasonColumn(func(c *source.Check) string { return c.Reason }),
		ui.Column[source.Check]{Title: "Type", Drop: 7, Wide: true, Cell: func(c *source.Check) ui.Cell { return ui.Cell{Text: c.Type} }},
		ui.Column[source.Check]{Title: "ID", Drop: 8, Wide: true, Cell: func(c *source.Check) ui.Cell { return ui.Cell{Text: c.ID} }},
	)
}

func flaps(c *source.Check) int {
	if c.History == nil {
		return 0
	}
	return c.History.Flaps
}

// instance shows an instance of a service, its checks, and the output of the selected check.
type instance struct {
	page.List[source.Check]
	service, node, id string
	at                *source.Instance // nil if it is unknown or was deleted
}

func newInstance(service, node, id string) *instance {
	p := &instance{service: service, node: node, id: id}
	p.Subject = page.NewSubject("checks of "+id, "An instance without checks counts as passing.", `service:read on "`+service+`"`)
	p.Details = page.DescribeCheck
	p.IsProblem = func(c *source.Check) bool { return c.Status != source.Passing }
	p.Table = ui.NewTable(checkID, checkColumns()...)
	return p
}

func (p *instance) Path() string                       { return "services/" + p.service + "/" + p.node + "/" + p.id }
func (p *instance) Title() string                      { return p.id + " on " + p.node }
func (p *instance) Command() string                    { return shellquote.FormatCommand("dash", p.Path()) + " --once" }
func (p *instance) Interest() source.Interest          { return source.Interest{Service: p.service} }
func (p *instance) Versions(s *source.State) [4]uint64 { return [4]uint64{s.Service.Version} }
func (p *instance) Ready(s *source.State) bool {
	return s.Service.Name == p.service && page.AllLoaded(s.Service.Status)
}

func (p *instance) Update(env *page.Env) {
	if env.State.Service.Name != p.service {
		if !env.State.AsOf.IsZero() {
			p.at = nil // the current instance did not exist at that time
			p.Table.Set(nil)
		}
		return
	}
	p.at = nil
	for _, i := range env.State.Service.Rows {
		if i.Node == p.node && i.ID == p.id {
			p.at = i
		}
	}
	if p.at == nil {
		p.Table.Set(nil)
		return
	}
	p.Table.Set(p.at.Checks)
}

func (p *instance) Data(*page.Env) any {
	if p.at == nil {
		return nil
	}
	return p.at
}

func (p *instance) status(s *source.State) source.Status {
	if s.Service.Name != p.service {
		return source.Status{Phase: source.Loading}
	}
	return s.Service.Status
}

func (p *instance) pairs() []string {
	i := p.at
	if i == nil {
		return nil
	}
	return []string{"health", i.Health, "service", i.Service, "address", i.Endpoint(), "node", i.Node,
		"tags", strings.Join(i.Tags, ","), "meta", meta(i.Meta)}
}

// meta returns the metadata as key=value pairs, sorted.
func meta(m map[string]string) string {
	parts := make([]string, 0, len(m))
	for k, v := range m {
		if v == "" {
			continue // many agents set empty values
		}
		parts = append(parts, k+"="+v)
	}
	slices.Sort(parts)
	return strings.Join(parts, " ")
}

func (p *instance) View(env *page.Env, width, height int) []string {
	st := p.status(env.State)
	if p.at == nil && st.Phase == source.Ready {
		return format.LimitLines(page.DrawNotes(env.Theme, []page.Note{page.NewNote(ui.Warning, "The instance "+p.id+" of "+p.service+" on "+p.node+" no longer exists."),
			page.NewNote(ui.Faint, env.Keys.Key(ui.Back)+" goes back; should it be registered again, it shows here.")}, width), height)
	}
	var above []string
	if height >= 10 && p.at != nil {
		above = format.Facts(env.Theme, width, p.pairs()...)
	}
	return p.ViewWithStatus(env, st, above, width, height)
}

func (p *instance) Sheet(env *page.Env) page.Sheet {
	s := p.SheetWithStatus(env, p.status(env.State), format.PlainFacts(p.pairs()...))
	if p.at == nil && p.status(env.State).Phase == source.Ready {
		s.Note = "The instance no longer exists."
	}
	return s
}

func (p *instance) Hints(*page.Env) []ui.Hint {
	return []ui.Hint{{Action: ui.Open, Label: "output"}, {Action: ui.Maintain, Label: "maintenance"}, {Action: ui.Delete, Label: "deregister"},
		{Action: ui.CopyValue, Label: "copy"}, {Action: ui.Find, Label: "filter"}, {Action: ui.CopyCtl, Label: "command"}}
}

// RequiredPermission implements page.PermissionProvider.
func (p *instance) RequiredPermission(ui.Action) (source.Permission, bool) {
	return source.WritePermission("service", p.service), true
}

func (p *instance) Do(env *page.Env, a ui.Action) page.Effect {
	if e, ok := p.DoCommonAction(env, a); ok {
		return e
	}
	switch a {
	case ui.Maintain, ui.Delete, ui.CopyCtl:
		if p.at == nil {
			return page.Message(ui.Warning, "The instance no longer exists; nothing was done.")
		}
		return actOnInstances(env, a, []*source.Instance{p.at}, env.State.Service.Rows, nil)
	default: // not used
	}
	c, ok := p.Table.Selected()
	if !ok {
		return page.NoSelectionMessage(p.Table)
	}
	switch a {
	case ui.Open:
		return page.Effect{Open: newCheck(p.service, "", c)}
	case ui.CopyValue:
		return page.Effect{Copy: c.Output, CopyLabel: "output of " + cmp.Or(c.Name, c.ID)}
	default:
		return page.Effect{}
	}
}

// check shows the output and the history of one check.
type check struct {
	viewer        *ui.Viewer
	service, node string // where the check is searched: one of them is set
	id, on        string // id and node of the check
	at            *source.Check
	last          *source.Check // the check before an earlier state was shown
	gone          bool
	unseen        bool // the displayed data is not from the requested time
	y             int
}

// newCheck returns the page of a check. It searches for the check in a service or, if that is
// empty, on a node.
func newCheck(service, node string, c *source.Check) *check {
	return &check{viewer: ui.NewViewer("", true), service: service, node: node, id: c.ID, on: c.Node, at: c, last: c}
}

func (p *check) Path() string {
	if p.service != "" {
		return "services/" + p.service + "/" + p.on
	}
	return "nodes/" + p.on
}
func (p *check) Title() string   { return cmp.Or(p.at.Name, p.id) }
func (p *check) Command() string { return shellquote.FormatCommand("dash", p.Path()) + " --once" }
func (p *check) Interest() source.Interest {
	return source.Interest{Service: p.service, Node: p.node}
}
func (p *check) Versions(s *source.State) [4]uint64 {
	return [4]uint64{s.Service.Version, s.Node.Version}
}
func (p *check) Ready(s *source.State) bool { return true }
func (p *check) Grid() (ui.Grid, int, int)  { return p.viewer, 0, p.y }
func (p *check) Data(*page.Env) any         { return p.at }

func (p *check) Update(env *page.Env) {
	s := env.State
	var all []*source.Check
	p.unseen = false
	switch {
	case p.service != "" && s.Service.Name == p.service && s.Service.Phase == source.Ready:
		for _, i := range s.Service.Rows {
			if i.Node == p.on {
				all = append(all, i.Checks...)
			}
		}
	case p.service == "" && s.Node.Name == p.node && s.Node.Phase == source.Ready:
		all = append(all, s.Node.Checks...)
		for _, i := range s.Node.Services {
			all = append(all, i.Checks...)
		}
	case s.AsOf.IsZero():
		return
	default:
		// Its history contains the output at that time, if it had been observed.
		p.gone = false
		c := asOf(p.last, s.AsOf)
		p.unseen = c == nil
		p.at = cmp.Or(c, p.last)
		return
	}
	p.gone = true
	for _, c := range all {
		if c.ID == p.id && c.Node == p.on {
			p.at, p.last, p.gone = c, c, false
		}
	}
}

// asOf returns the state of a check at a time, or nil if it had not been observed.
func asOf(c *source.Check, at time.Time) *source.Check {
	if c.History == nil {
		return nil
	}
	h := &source.History{Flaps: c.History.Flaps}
	for i, e := range c.History.Entries {
		switch {
		case !e.At.After(at):
			h.Entries = append(h.Entries, e)
		case i > 0 && c.History.Entries[i-1].Status != e.Status:
			h.Flaps--
		}
	}
	if len(h.Entries) == 0 {
		return nil
	}
	then := *c
	e := h.Entries[len(h.Entries)-1]
	then.Status, then.Output, then.History = e.Status, e.Output, h
	return &then
}

func (p *check) pairs() []string {
	c := p.at
	return []string{"node", c.Node, "service", c.ServiceName, "id", c.ID, "notes", format.FirstLine(c.Notes)}
}

func (p *check) View(env *page.Env, width, height int) []string {
	d := page.NewDetails(env, width)
	switch {
	case p.unseen:
		d.AddStatus(ui.Unknown, "This check was not recorded at "+format.Clock(env.State.AsOf)+"; this is its later output.")
	case p.gone:
		d.AddStatus(ui.Warning, "This check no longer exists; this is its last output.")
	}
	page.AddCheckStatus(env, p.at, d)
	d.AddFacts(p.pairs()...)
	above := format.LimitLines(d.Lines(), height/2)
	p.y = len(above)
	text := p.at.Output
	if strings.TrimSpace(text) == "" {
		text = "(no output)"
	}
	p.viewer.SetText(text)
	return append(above, page.Split{
		Rows:            len(ui.Wrap(text, width)),
		SideBySideWidth: page.AlwaysBelow,
		List:            func(width, height int) []string { return p.viewer.View(env.Theme, width, height) },
		Details:         func(d *page.Details) { page.DescribeCheckHistory(env, p.at, d) },
	}.View(env, width, height-len(above))...)
}

func (p *check) Sheet(env *page.Env) page.Sheet {
	s := page.Sheet{Facts: append(format.PlainFacts(append([]string{"status", p.at.Status, "reason", p.at.Reason}, p.pairs()...)...), ui.SplitLines(p.at.Output)...), Titles: []string{"Time", "Status", "Output"}}
	if p.at.History != nil {
		for _, e := range p.at.History.Entries {
			s.Rows = append(s.Rows, []string{format.Clock(e.At), e.Status, format.FirstLine(e.Output)})
		}
	}
	return s
}

func (p *check) Hints(*page.Env) []ui.Hint {
	return []ui.Hint{{Action: ui.Back, Label: "back"}, {Action: ui.CopyValue, Label: "copy output"}, {Action: ui.Find, Label: "filter"}, {Action: ui.ShowJSON, Label: "JSON"}}
}

func (p *check) Do(_ *page.Env, a ui.Action) page.Effect {
	switch a {
	case ui.CopyValue:
		return page.Effect{Copy: p.at.Output, CopyLabel: "output"}
	case ui.ShowJSON, ui.ShowYAML, ui.Describe:
		return page.OpenAsText(p.id, p.at, a)
	case ui.CopyCtl:
		return page.Effect{Copy: shellquote.FormatCommand("dash", p.Path()), CopyLabel: "command"}
	default: // not used
	}
	p.viewer.Do(a)
	return page.Effect{}
}

// SelectedObject implements Chooser.
func (p *check) SelectedObject() (object.Object, bool) { return object.FromRow(p.at) }
