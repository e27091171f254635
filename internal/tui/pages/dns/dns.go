// Package dns contains the page that sends DNS queries to the agent.
package dns

import (
	"cmp"
	"strconv"
	"strings"

	"github.com/ctl-sh/ctl/internal/tui/format"
	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
	"github.com/ctl-sh/ctl/internal/util/shellquote"
)

// record is a record of a response, with its section.
type record struct {
	source.DNSRecord
	id      string
	section string
}

// lookupPage sends a DNS query to the agent and shows the response.
type lookupPage struct {
	page.List[record]
	question        source.DNSQuestion
	response        *source.DNSResponse
	err             error
	waiting         bool
	history         []string
	newInstancePage func(service, node, id string) page.Page
}

// New returns the page for a query: a name, optionally with a type and @server. newInstancePage returns the page for a
// service instance.
func New(query string, newInstancePage func(service, node, id string) page.Page) page.Page {
	p := &lookupPage{question: parseDigArgs(query), newInstancePage: newInstancePage}
	p.Subject, p.Details = page.Subject{Name: "records"}, addRecordDetails
	p.Table = ui.NewTable(func(r *record) string { return r.id },
		ui.Column[record]{Title: "Name", Max: 60, Cell: func(r *record) ui.Cell { return ui.Cell{Text: r.Name} }},
		ui.Column[record]{Title: "Type", Cell: func(r *record) ui.Cell { return ui.Cell{Text: r.Type} }},
		ui.Column[record]{Title: "Data", Elastic: true, Max: 80, Cell: func(r *record) ui.Cell { return ui.Cell{Text: r.Data} }},
		ui.Column[record]{Title: "TTL", Drop: 1, Right: true, Cell: func(r *record) ui.Cell { return ui.Cell{Text: format.Age(r.TTL)} }},
		ui.Column[record]{Title: "Instance", Drop: 2, Cell: func(r *record) ui.Cell { return ui.Cell{Text: r.Instance} }},
		ui.Column[record]{Title: "Section", Drop: 3, Cell: func(r *record) ui.Cell { return ui.Cell{Text: r.section, Level: ui.Faint} }},
	)
	return p
}

// parseDigArgs parses "name", "name TYPE" and "name TYPE @server", as dig does.
func parseDigArgs(text string) source.DNSQuestion {
	var q source.DNSQuestion
	for w := range strings.FieldsSeq(text) {
		switch {
		case strings.HasPrefix(w, "@"):
			q.Server = w[1:]
		case q.Name == "":
			q.Name = w
		default:
			q.Type = strings.ToUpper(w)
		}
	}
	return q
}

// InitialEffect sends the page's query. Without a name it does not prompt for one, so that the shortcuts of other pages
// still work.
func (p *lookupPage) InitialEffect(*page.Env) page.Effect {
	if p.question.Name == "" {
		return page.Effect{}
	}
	return p.sendQuery()
}

func (p *lookupPage) sendQuery() page.Effect {
	p.waiting, p.response, p.err = true, nil, nil
	p.Table.Set(nil)
	q := p.question
	return page.Effect{Probe: &q, Reply: func(a source.DNSResponse, err error) page.Effect {
		p.waiting = false
		if p.err = err; err == nil {
			p.response = &a
		}
		p.fillTable()
		return page.Effect{}
	}}
}

func (p *lookupPage) fillTable() {
	if p.response == nil {
		return
	}
	var rows []*record
	add := func(section string, all []source.DNSRecord) {
		for _, r := range all {
			rows = append(rows, &record{DNSRecord: r, section: section, id: section + strconv.Itoa(len(rows))})
		}
	}
	add("answer", p.response.Answers)
	add("authority", p.response.Authority)
	add("extra", p.response.Extra)
	p.Table.Set(rows)
}

func (p *lookupPage) promptForQuery(*page.Env) page.Effect {
	prompt := &ui.InputDialog{Question: "DNS lookup", Hint: "Name, with optional type and @server, such as web.service.consul SRV",
		Validate: func(s string) string {
			if parseDigArgs(s).Name == "" {
				return "Enter a name, or press esc to cancel."
			}
			return ""
		}}
	prompt.Input.History = p.history
	if p.question.Name != "" {
		prompt.Input.Set(strings.TrimSpace(p.question.Name + " " + p.question.Type))
	}
	return page.Effect{Dialog: prompt, Then: func(a ui.DialogResult) page.Effect {
		if !a.OK {
			return page.Effect{}
		}
		p.history = append(p.history, a.Text)
		p.question = parseDigArgs(a.Text)
		return p.sendQuery()
	}}
}

// Unrecorded implements page.Unrecorded.
func (*lookupPage) Unrecorded() {}

func (p *lookupPage) Path() string {
	if p.question.Name == "" {
		return "dns"
	}
	return "dns/" + p.question.Name
}
func (p *lookupPage) Title() string                        { return "DNS" }
func (p *lookupPage) Interest() source.Interest            { return source.Interest{} }
func (p *lookupPage) Versions(*source.State) (v [4]uint64) { return v }
func (p *lookupPage) Update(*page.Env)                     {}
func (p *lookupPage) Ready(*source.State) bool             { return !p.waiting }
func (p *lookupPage) Command() string {
	return strings.TrimSpace("dig @127.0.0.1 -p 8600 " + shellquote.Quote(cmp.Or(p.question.Name, "web.service.consul")) + " " + p.question.Type)
}

func (p *lookupPage) Data(*page.Env) any {
	if p.response == nil {
		return nil
	}
	return p.response
}

func (p *lookupPage) factPairs() []string {
	if p.response == nil {
		return nil
	}
	a := p.response
	truncated := ""
	if a.Truncated {
		truncated = "yes"
	}
	return []string{"query", strings.TrimSpace(a.Question.Name + " " + a.Question.Type), "server", a.Server, "status", a.Code, "time", format.Latency(a.Took),
		"size", strconv.Itoa(a.Size) + " B", "truncated", truncated}
}

// emptyNotes returns the reason why there are no records.
func (p *lookupPage) emptyNotes(env *page.Env) []page.Note {
	switch {
	case p.waiting:
		return []page.Note{page.NewNote(ui.Info, "Looking up "+p.question.Name+"…")}
	case p.err != nil:
		return []page.Note{page.NewNote(ui.Critical, "Lookup failed for "+p.question.Name+"."), page.NewNote(ui.Faint, p.err.Error()),
			page.NewNote(ui.None, "Press "+env.Keys.Key(ui.Retry)+" to retry, or "+env.Keys.Key(ui.Edit)+" to edit the query.")}
	case p.response == nil:
		return []page.Note{page.NewNote(ui.Info, "To query the agent's DNS server, press "+env.Keys.Key(ui.Open)+" and type a name."),
			page.NewNote(ui.Faint, "web.service.consul: healthy instances of a service"),
			page.NewNote(ui.Faint, "web.service.consul SRV: healthy instances with their ports"),
			page.NewNote(ui.Faint, "node-1.node.consul: address of a node")}
	case p.Table.Total() == 0:
		return []page.Note{page.NewNote(ui.Info, "No records returned ("+p.response.Code+")."),
			page.NewNote(ui.Faint, "A service name resolves only if the service has a healthy instance.")}
	}
	return nil
}

func (p *lookupPage) View(env *page.Env, width, height int) []string {
	lines := format.LimitLines(format.Facts(env.Theme, width, p.factPairs()...), height-2)
	if n := p.emptyNotes(env); n != nil {
		return format.LimitLines(append(lines, page.DrawNotes(env.Theme, n, width)...), height)
	}
	return p.ViewWithStatus(env, source.Status{Phase: source.Ready}, lines, width, height)
}

func addRecordDetails(_ *page.Env, r *record, d *page.Details) {
	d.SetTitle(r.Name + " " + r.Type)
	d.AddText(ui.None, r.Data)
	d.AddFacts("TTL", format.Age(r.TTL), "instance", r.Instance, "section", r.section)
}

func (p *lookupPage) Sheet(env *page.Env) page.Sheet {
	titles, rows := p.Table.Export()
	return page.Sheet{Facts: format.PlainFacts(p.factPairs()...), Titles: titles, Rows: rows, Note: page.JoinNotes(p.emptyNotes(env)), Select: func(i int) { p.Table.SelectIndex(i) }}
}

func (p *lookupPage) Hints(*page.Env) []ui.Hint {
	if p.question.Name == "" {
		return []ui.Hint{{Action: ui.Open, Label: "query"}}
	}
	return []ui.Hint{{Action: ui.Edit, Label: "query"}, {Action: ui.Retry, Label: "retry"}, {Action: ui.Open, Label: "instance"}, {Action: ui.CopyValue, Label: "copy"}, {Action: ui.CopyCtl, Label: "command"}}
}

func (p *lookupPage) Do(env *page.Env, a ui.Action) page.Effect {
	switch a {
	case ui.Edit:
		return p.promptForQuery(env)
	case ui.Retry:
		if p.question.Name != "" {
			return p.sendQuery()
		}
		return p.promptForQuery(env)
	case ui.CopyCtl:
		return page.Effect{Copy: p.Command(), CopyLabel: "command"}
	default: // not used
	}
	if e, ok := p.DoCommonAction(env, a); ok {
		return e
	}
	r, ok := p.Table.Selected()
	if !ok {
		if a == ui.Open {
			return p.promptForQuery(env)
		}
		return page.NoSelectionMessage(p.Table)
	}
	switch a {
	case ui.Open:
		name, _, _ := strings.Cut(strings.TrimPrefix(p.question.Name, "_"), ".")
		if node, id, found := strings.Cut(r.Instance, "/"); found {
			return page.Effect{Open: p.newInstancePage(name, node, id)}
		}
		return page.Message(ui.Info, "No known service instance matches this record.")
	case ui.CopyValue:
		return page.Effect{Copy: r.Data, CopyLabel: "record"}
	default:
		return page.Effect{}
	}
}
