package tui

import (
	"cmp"
	"slices"
	"strings"
	"time"

	tea "charm.land/bubbletea/v2"

	"github.com/ctl-sh/ctl/internal/tui/dialogs"
	"github.com/ctl-sh/ctl/internal/tui/layout"
	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/pages"
	"github.com/ctl-sh/ctl/internal/tui/rights"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// Model is the dashboard. It implements tea.Model and is used by one loop.
//
// Its parts do not know each other: the cluster and the point in time that is shown, the visited
// pages, the prompt, the question and the screen. Each message is passed to the part that handles
// it; run executes the effects that pages request.
type Model struct {
	c        Config
	cluster  cluster
	history  history
	prompt   prompt
	question question
	search   dialogs.Search
	menu     dialogs.Menu
	editor   editor
	commands commands
	surveys  surveys
	mouse    mouse
	details  page.DetailsSize
	follower follower
	rights   *rights.Rights

	tokenAsked bool // the operator was asked for a token in this session

	notice    string
	noticeLvl ui.Level
	command   string // equivalent of the last action, for copying

	shown         playback // point in time of the page's data
	interest      source.Interest
	versions      [4]uint64 // versions of the page's data
	headerVersion uint64    // sum of the versions of the header's data

	screen        *layout.Screen
	width, height int
	dirty         bool // the content of the screen has changed since it was drawn
	drawn         tea.View
	pace          pace
}

// pace measures how long drawing a change takes, so that frequent changes of many rows cause fewer
// frames.
type pace struct {
	began time.Time     // time of the first change that has not been drawn; zero if there is none
	cost  time.Duration // duration from the last change to its frame
}

// share limits the time for drawing changes to one part in share of the total time.
const share = 10

// pause returns the time to wait before processing the next change.
func (p *pace) pause() time.Duration { return min(share*p.cost-p.cost, 500*time.Millisecond) }

func (p *pace) begin() { p.began = time.Now() }

// drawn records that all changes have been drawn.
func (p *pace) drawn() {
	if !p.began.IsZero() {
		p.cost, p.began = time.Since(p.began), time.Time{}
	}
}

// New returns the model of a dashboard. It only reads the current state of the feed.
func New(c Config) *Model {
	if c.Keys == nil {
		c.Keys = pages.Keys()
	}
	if c.Now == nil {
		c.Now = time.Now
	}
	m := &Model{c: c, mouse: mouse{on: !c.NoMouse}, editor: editor{program: c.Editor, drafts: c.Drafts}, dirty: true}
	m.cluster, m.rights = newCluster(&m.c), rights.New(c.Session.Feed)
	m.surveys.commands = &m.commands.Group
	m.screen = layout.New(m.c.looks())
	m.visit(&visit{page: c.Start})
	return m
}

// updateTheme creates the theme again after its properties have changed.
func (m *Model) updateTheme() {
	m.screen.SetLooks(m.c.looks())
	m.dirty = true
}

// env returns the data and settings for the current page.
func (m *Model) env() *page.Env {
	env := &page.Env{State: m.cluster.state, Theme: m.screen.Theme, Keys: m.c.Keys, Now: m.c.Now(), Cluster: m.cluster.name(),
		Require: m.c.Session.Require, ReadOnly: m.cluster.readOnly(), Contexts: m.c.Contexts, Details: m.details}
	m.cluster.apply(env, m.history.current.page)
	return env
}

// busy reports whether a dialog or the prompt receives the keys.
func (m *Model) busy() bool { return m.question.open() || m.prompt.open() }

// Messages of the loop.
type (
	changedMsg struct{ session chan struct{} }
	tickMsg    struct{}
	flushMsg   struct{}
)

// Init implements tea.Model.
func (m *Model) Init() tea.Cmd {
	return tea.Batch(m.cluster.wait(0), tick(), m.surveys.follow(m.history.current.page, &m.c), m.begin())
}

// tick updates displayed ages, and data whose changes are not signalled.
func tick() tea.Cmd { return tea.Tick(time.Second, func(time.Time) tea.Msg { return tickMsg{} }) }

// Update implements tea.Model.
func (m *Model) Update(msg tea.Msg) (tea.Model, tea.Cmd) {
	switch msg := msg.(type) {
	case changedMsg:
		if msg.session != m.cluster.ended {
			return m, nil // from a session that has ended
		}
		m.pace.begin()
		m.update()
		m.dirty = m.dirty || m.search.Interest() != 0
		return m, tea.Batch(m.cluster.wait(m.pace.pause()), m.follow(), m.requestToken())
	case tickMsg:
		m.update()
		m.dirty = true
		return m, tick()
	}
	cmd := m.handle(msg)
	m.followPlayback()
	if read := m.follow(); read != nil {
		cmd = tea.Batch(cmd, read)
	}
	m.updateInterest()
	if look := m.surveys.follow(m.history.current.page, &m.c); look != nil {
		cmd = tea.Batch(cmd, look)
	}
	return m, cmd
}

// follow reads more data about the selected row for its details, and for the text in the search.
func (m *Model) follow() tea.Cmd {
	return tea.Batch(m.follower.follow(m.history.current.page), m.search.Follow(m.question.dialog, m.c.Session.Feed),
		m.rights.Follow(m.env(), m.history.current.page))
}

// handle passes a message to the part that handles it. Most messages change the screen.
func (m *Model) handle(msg tea.Msg) tea.Cmd {
	dirty := m.dirty
	m.dirty = true
	switch msg := msg.(type) {
	case tea.WindowSizeMsg:
		m.width, m.height = msg.Width, msg.Height
	case tea.KeyPressMsg:
		return m.key(msg.String(), msg.Key().Text)
	case tea.PasteMsg:
		switch {
		case m.question.open():
			m.question.paste(msg.Content)
		case m.prompt.open():
			m.prompt.paste(msg.Content, m.history.grid(), m.c.Filters)
		}
	case tea.MouseClickMsg, tea.MouseWheelMsg, flushMsg:
		return m.mouseMsg(msg)
	case tea.BackgroundColorMsg:
		m.c.Looks.Light = !msg.IsDark()
		m.updateTheme()
	case tea.ColorProfileMsg:
		m.c.setProfile(msg.Profile)
		m.updateTheme()
	case tea.ResumeMsg:
	case actedMsg:
		return m.acted(msg)
	case repliedMsg:
		return m.run(msg.reply(msg.answer, msg.err))
	case dialogs.FoundMsg:
		m.search.Answered(msg)
	case listedMsg:
		cmd := m.run(msg.then())
		m.refresh()
		return cmd
	case saidMsg:
		m.notify(msg.level, msg.text)
	case nextMsg:
		return m.next(msg)
	case draftMsg, editedMsg, textMsg:
		e, cmd := m.editor.next(msg)
		return tea.Batch(cmd, m.run(e))
	case switchedMsg:
		return m.switched(msg)
	case ranMsg:
		m.ran(msg)
	case restedMsg:
		m.dirty = dirty
		return m.follower.rested(msg)
	case rights.RestedMsg:
		m.dirty = dirty
		return m.rights.Rested(msg, m.env(), m.history.current.page)
	case rights.AnsweredMsg:
		m.rights.Answered(msg, m.c.Now())
	case surveyedMsg:
		m.dirty = dirty
		return m.surveyed(msg)
	default:
		m.dirty = dirty
	}
	return nil
}

// update reads the newest state, unless updates are paused.
func (m *Model) update() {
	state := m.c.Session.Feed.Current() // also while paused, because the feed signals only after a read
	if !m.cluster.paused.IsZero() {
		return
	}
	why := m.cluster.readOnly()
	m.cluster.state = state
	if why != "" && why != m.cluster.readOnly() && m.notice == page.Refused(why).Message {
		m.notice, m.dirty = "", true // the reason has ended
	}
	if v := m.history.current.page.Versions(state); v != m.versions && !m.cluster.appliesTo(m.history.current.page) {
		m.versions = v
		m.refresh()
	}
	if seen := state.Connection.Version + state.Cluster.Version; seen != m.headerVersion {
		m.headerVersion = seen
		m.dirty = true
	}
	m.updateInterest()
}

// refresh updates the page from the state that is shown.
func (m *Model) refresh() {
	m.history.current.page.Update(m.env())
	m.dirty = true
}

// followPlayback updates the page if the point in time that is shown has changed.
func (m *Model) followPlayback() {
	if m.shown == m.cluster.playback {
		return
	}
	m.shown = m.cluster.playback
	if m.cluster.live() {
		m.versions = [4]uint64{}
		m.update()
	}
	m.refresh()
}

// updateInterest reports to the feed which data is visible, if that has changed.
func (m *Model) updateInterest() {
	want := m.history.current.page.Interest()
	m.follower.add(m.history.current.page, &want)
	want.Sections |= m.search.Interest()
	if !sameInterest(want, m.interest) {
		m.interest = want
		m.c.Session.Feed.Interest(want)
	}
}

func sameInterest(a, b source.Interest) bool {
	return a.Sections == b.Sections && a.Service == b.Service && a.Node == b.Node && a.Key == b.Key &&
		a.Session == b.Session && a.ACL == b.ACL && a.LogLevel == b.LogLevel && slices.Equal(a.Prefixes, b.Prefixes)
}

// requestToken asks for a token, once a session, if the agent requires one.
func (m *Model) requestToken() tea.Cmd {
	why := dialogs.NeedsToken(&m.cluster.state.Connection)
	if why == "" || m.tokenAsked || m.busy() || m.c.Connect == nil {
		return nil
	}
	m.tokenAsked = true
	return m.run(dialogs.Token(m.env(), m.c.Session.Datacenter, why))
}

// visit shows a page and adds it to the history.
func (m *Model) visit(v *visit) {
	m.history.visit(v)
	m.showCurrent()
}

// showCurrent shows the current page of the history.
func (m *Model) showCurrent() {
	v := m.history.current
	m.prompt.input = nil
	if !v.customized {
		pages.Customize(v.page, m.c.Columns)
		v.customized = true
	}
	m.versions = v.page.Versions(m.cluster.state)
	m.refresh()
	m.updateInterest()
}

// open opens a page from another one; if that is nil, the page is a screen.
func (m *Model) open(p page.Page, from *visit) tea.Cmd {
	m.visit(&visit{page: p, from: from})
	return m.begin()
}

// begin executes the first effect of the page, if it has one.
func (m *Model) begin() tea.Cmd {
	if b, ok := m.history.current.page.(pages.Beginner); ok {
		return m.run(b.Begin(m.env()))
	}
	return nil
}

// notify shows a message until the next key.
func (m *Model) notify(l ui.Level, text string) {
	m.notice, m.noticeLvl = text, l
}

// run executes the effects that a page requests.
func (m *Model) run(e page.Effect) tea.Cmd {
	var cmds []tea.Cmd
	if e.Back && m.history.back() {
		m.showCurrent()
	}
	if e.Open != nil {
		cmds = append(cmds, m.open(e.Open, m.history.current))
	}
	if e.Message != "" {
		m.notify(e.Level, e.Message)
	}
	if e.Ask != nil {
		m.question.ask(e)
		return tea.Batch(cmds...)
	}
	feed, by := m.c.Session.Feed, requester{m.history.current, m.cluster.ended}
	if len(e.Act) > 0 {
		m.command = e.Act[len(e.Act)-1].Command()
		m.notify(ui.Info, "Working: "+e.Act[0].Describe()+"…")
		cmds = append(cmds, act(feed, e, m.editor.unsaved))
	}
	if e.Probe != nil {
		cmds = append(cmds, probe(feed, e))
	}
	if e.Find != "" {
		cmds = append(cmds, find(feed, e))
	}
	if e.Copy != "" {
		said, cmd := clipboard(m.c.Clipboard).put(e.What, e.Copy, ui.Cut(ui.Clean(e.Copy), 60, m.screen.Theme.Glyphs.Ellipsis))
		m.notify(said.level, said.text)
		cmds = append(cmds, cmd)
	}
	if e.Fetch != nil {
		m.notify(ui.Info, "Reading "+e.Fetch.What+"…")
		cmds = append(cmds, fetch(&m.c, *e.Fetch, by))
	}
	if e.File != nil {
		cmds = append(cmds, openFile(*e.File, by))
	}
	if e.Edit != nil {
		cmds = append(cmds, m.editor.begin(e.Edit))
	}
	if e.Switch != nil {
		if connect, to := m.c.Connect, *e.Switch; connect == nil {
			m.notify(ui.Warning, "There are no other contexts.")
		} else {
			to.Context = cmp.Or(to.Context, m.c.Session.Context) // only the datacenter changes
			cmds = append(cmds, func() tea.Msg {
				s, err := connect(to)
				return switchedMsg{s, to, err}
			})
		}
	}
	if e.Do != ui.NoAction {
		cmds = append(cmds, m.do(e.Do))
	}
	if e.Line != "" {
		cmds = append(cmds, m.execute(e.Line))
	}
	if e.Run != nil {
		e.Run()
		cmds = append(cmds, m.commands.confirmed)
		m.commands.confirmed = nil
	}
	return tea.Batch(cmds...)
}

// acted shows the result of an action and continues with its next effect.
func (m *Model) acted(msg actedMsg) tea.Cmd {
	m.notice = "" // removes "Working: …"
	drop := m.editor.written(msg.draft, msg.err)
	if msg.err == nil && msg.unselect != nil {
		msg.unselect()
	}
	switch {
	case msg.done != nil:
		e := msg.done(msg.outcome, msg.err)
		if msg.err != nil && msg.draft != "" && e.Message != "" {
			e.Message += "; your text is kept in " + msg.draft
		}
		return tea.Batch(drop, m.run(e))
	case msg.err != nil:
		m.notify(ui.Critical, msg.failure())
	default:
		m.notify(ui.Passing, msg.outcome.Text+" · "+m.c.Keys.Key(ui.CopyCtl)+" copies: "+m.command)
	}
	return drop
}

// next continues with the result of a read. If the operator has opened another page or dialog
// meanwhile, it drops the result: the next key could otherwise answer an unexpected question.
func (m *Model) next(msg nextMsg) tea.Cmd {
	e := msg.then()
	if e.Message == "" && (msg.requester != requester{m.history.current, m.cluster.ended} || m.busy()) {
		m.notify(ui.Warning, "The action was cancelled, because you opened another page; repeat it.")
		return nil
	}
	m.notice = "" // removes "Reading …"
	return m.run(e)
}

// switched shows another cluster.
func (m *Model) switched(msg switchedMsg) tea.Cmd {
	if msg.err != nil {
		m.notify(ui.Critical, msg.err.Error())
		return nil
	}
	m.end()
	m.c.Session = msg.session
	for i := range m.c.Contexts {
		m.c.Contexts[i].Current = m.c.Contexts[i].Name == cmp.Or(msg.session.Context, page.NoContext)
	}
	m.cluster = newCluster(&m.c)
	m.updateTheme()
	m.command, m.editor.unsaved = "", ""
	m.rights, m.tokenAsked = rights.New(m.c.Session.Feed), false
	// Show the same screen in the other cluster, but not the objects that were open.
	name, _, _ := strings.Cut(m.history.current.page.Path(), "/")
	if msg.to.Path != "" {
		name = msg.to.Path
	}
	p, err := pages.Open(name)
	if err != nil || name == "contexts" {
		p = m.c.Start
	}
	m.history, m.interest = history{}, source.Interest{}
	m.visit(&visit{page: p})
	m.c.Session.Feed.Interest(m.interest)
	m.notify(ui.Passing, "Now in "+m.cluster.name())
	return tea.Batch(m.cluster.wait(0), m.begin())
}

// end closes the session and stops the surveys.
func (m *Model) end() {
	m.surveys.end()
	m.cluster.end()
}

// View implements tea.Model. It is called after every message, so it draws only if the content has
// changed.
func (m *Model) View() tea.View {
	if m.dirty {
		v, lines := m.draw()
		v.Content = strings.Join(lines, "\n")
		m.drawn = v
	}
	return m.drawn
}

// draw draws the screen and returns its lines and the settings of the terminal.
func (m *Model) draw() (tea.View, []string) {
	m.dirty = false
	v := tea.NewView("")
	v.AltScreen = true
	v.WindowTitle = "ctl " + ui.Clean(m.history.current.page.Path())
	if m.mouse.on {
		v.MouseMode = tea.MouseModeCellMotion
	}
	lines, cursor := m.screen.Draw(m.scene(), m.width, m.height)
	v.Cursor = cursor
	m.pace.drawn()
	return v, lines
}

// scene returns the content of the screen.
func (m *Model) scene() *layout.Scene {
	c, env := &m.cluster, m.env()
	env.Lacks = m.rights.Lacking(env, m.history.current.page)
	return &layout.Scene{
		Env:          env,
		State:        c.state,
		Now:          m.c.Now(),
		Earlier:      c.earlier,
		ShowsEarlier: c.appliesTo(m.history.current.page),
		Paused:       c.paused,
		Context:      m.c.Session.Context,
		Datacenter:   m.c.Session.Datacenter,
		Protected:    m.c.Session.Require != "",
		Path:         m.history.current.path(),
		Notice:       m.notice,
		NoticeLevel:  m.noticeLvl,
		Typed:        m.prompt.input,
		Dialog:       m.question.dialog,
	}
}
