// Package layout draws the screen around a page: the header with the path of the page, warnings,
// the last line, and dialogs.
//
// A [Scene] contains everything that is drawn. The positions of the last screen are stored, to find
// the object of a click.
package layout

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	tea "charm.land/bubbletea/v2"

	"github.com/ctl-sh/ctl/internal/tui/format"
	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/ui"
)

// The minimum size of the screen.
const (
	minWidth  = 20
	minHeight = 4
	// tallHeader is the minimum height for a header with two lines.
	tallHeader = 12
	// maxHeader is the maximum width of the header of a page that is printed.
	maxHeader = 160
)

// Scene is the content of a screen.
type Scene struct {
	// Env is the environment of the page, for the point in time that it shows.
	Env *page.Env
	// State is the current state, and Now the current time.
	State *source.State
	Now   time.Time
	// Earlier is the earlier state that is shown, or nil. ShowsEarlier means that the page shows
	// it; some pages have no recorded data.
	Earlier      *source.State
	ShowsEarlier bool
	// Paused is the time at which updates were paused, or zero.
	Paused time.Time
	// Context and Datacenter are the names of the configured cluster, or "". Protected means that a
	// name must be typed to confirm destructive actions.
	Context, Datacenter string
	Protected           bool
	// Path contains the page and, before it, those from which it was opened.
	Path []page.Page
	// Notice is a message, or "".
	Notice      string
	NoticeLevel ui.Level
	// Typed is the filter that is being typed, or nil.
	Typed *ui.Input
	// Dialog covers part of the screen; nil if there is none.
	Dialog ui.Dialog
}

// page returns the page that is shown.
func (sc *Scene) page() page.Page { return sc.Path[len(sc.Path)-1] }

// Screen draws scenes and stores the positions of their parts.
type Screen struct {
	// Theme contains the colours and symbols.
	Theme *ui.Theme
	faded *ui.Theme // theme of a page while the connection is lost

	height int
	crumbs []crumb
	hints  []ui.HintPosition
	bodyY  int
	// dialogX and dialogY are the position of the dialog's content.
	dialogX, dialogY int
}

// crumb is the position of a page's name in the header, with its index in the path.
type crumb struct{ x, w, page int }

// New returns a Screen with these looks.
func New(l ui.ThemeOptions) *Screen {
	s := &Screen{}
	s.SetLooks(l)
	return s
}

// SetLooks changes the looks.
func (s *Screen) SetLooks(l ui.ThemeOptions) {
	s.Theme = ui.NewTheme(l)
	s.faded = s.Theme.Faded()
}

// Draw draws the screen: height lines of at most width cells, and the cursor, or nil.
func (s *Screen) Draw(sc *Scene, width, height int) ([]string, *tea.Cursor) {
	s.height = height
	if width <= 0 || height <= 0 {
		return nil, nil
	}
	if width < minWidth || height < minHeight {
		text := ui.Wrap("ctl needs "+strconv.Itoa(minWidth)+" columns and "+strconv.Itoa(minHeight)+" lines, 80x24 for everything", width)
		return ui.FitLineCount(text, height), nil
	}
	lines := s.above(sc, width, height)
	s.bodyY = len(lines)
	body := max(1, height-len(lines)-1)
	if sc.State.Connection.Link == source.Lost && !sc.ShowsEarlier {
		sc.Env.Theme = s.faded
	}
	lines = append(lines, ui.FitLineCount(sc.page().View(sc.Env, width, body), body)...)
	lines = ui.FitLineCount(lines, height-1)
	foot, cursor := s.footer(sc, width, height-1)
	lines = append(lines, foot)
	if sc.Dialog != nil {
		return s.overlay(sc.Dialog, lines, width, height)
	}
	return lines, cursor
}

// Page draws the page with the lines above it, for output that is not interactive: without the last
// line, and with at most height lines. In a wide output, the header keeps its parts together.
func (s *Screen) Page(sc *Scene, width, height int) []string {
	return append(s.above(sc, min(width, maxHeader), height), sc.page().View(sc.Env, width, height)...)
}

// above returns the lines above the page.
func (s *Screen) above(sc *Scene, width, height int) []string {
	return append(s.header(sc, width, height), s.banners(sc, width, height)...)
}

// Spot is the part of a screen at a position.
type Spot struct {
	// Action is that of a hint in the last line, or ui.NoAction.
	Action ui.Action
	// Crumb is the index of a page in Scene.Path, or -1.
	Crumb int
	// InPage means that the position is in the page; X and Y are relative to it.
	InPage bool
	X, Y   int
}

// At returns the part at column x of line y.
func (s *Screen) At(x, y int) Spot {
	spot := Spot{Crumb: -1}
	crumbLine := 1
	if s.height < tallHeader {
		crumbLine = 0
	}
	switch {
	case y == s.height-1:
		for _, h := range s.hints {
			if x >= h.X && x < h.X+h.Width {
				spot.Action = h.Action
				break
			}
		}
	case y == crumbLine:
		for _, c := range s.crumbs {
			if x >= c.x && x < c.x+c.w {
				spot.Crumb = c.page
			}
		}
	case y < s.height-1 && y >= s.bodyY:
		spot.InPage, spot.X, spot.Y = true, x, y-s.bodyY
	}
	return spot
}

// InDialog returns the position of column x of line y in the content of the dialog.
func (s *Screen) InDialog(x, y int) (dx, dy int) { return x - s.dialogX, y - s.dialogY }

// overlay draws the dialog over the screen.
func (s *Screen) overlay(d ui.Dialog, lines []string, width, height int) ([]string, *tea.Cursor) {
	wide := min(width, 76)
	if _, list := d.(*ui.Picker); list {
		if wide = min(width, 100); width-wide < 8 {
			wide = width // without remains of the page beside it
		}
	}
	inside, cx, cy := d.View(s.Theme, wide-4, height-2)
	box := ui.RenderBox(s.Theme, d.Title(), inside, wide)
	x, y := max(0, (width-ui.Width(box[0]))/2), max(0, (height-len(box))/2)
	lines = ui.Overlay(lines, box, x, y, width)
	s.dialogX, s.dialogY = x+2, y+1
	if cx < 0 || cy < 0 {
		return lines, nil
	}
	return lines, tea.NewCursor(s.dialogX+cx, s.dialogY+cy)
}

// level returns the level for a state of the connection.
func level(l source.Link) ui.Level {
	switch l {
	case source.Connected:
		return ui.Passing
	case source.Lost:
		return ui.Critical
	default:
		return ui.Warning
	}
}

// header draws the name and the state of the cluster, and the path of the page.
func (s *Screen) header(sc *Scene, width, height int) []string {
	crumbs := s.crumbView(sc, width, height)
	if height < tallHeader {
		return []string{crumbs}
	}
	th, conn := s.Theme, &sc.State.Connection
	b := &segments{width: width}
	name := sc.Context
	if name == "" {
		name = "ctl"
	}
	b.add(th.Context, " "+name+" ")
	b.add("", " "+cmp.Or(sc.Datacenter, conn.Agent.Datacenter))
	if conn.ReadOnly {
		b.add("", " ")
		b.add(th.ReadOnly, " READ-ONLY ")
	}
	if sc.Protected {
		b.add("", " ")
		b.add(th.Protected, " PROTECTED ")
	}
	if !sc.Paused.IsZero() {
		b.add("", " ")
		b.add(th.Notice, " PAUSED since "+sc.Paused.Format("15:04:05")+" ")
	}
	s.state(b, sc)
	return []string{b.String(), crumbs}
}

// state adds the state of the cluster, as much as fits, and the agent at the right.
func (s *Screen) state(b *segments, sc *Scene) {
	th, conn := s.Theme, &sc.State.Connection
	notes := page.Summary(sc.State, sc.Now)
	if l := level(conn.Link); l != ui.Passing || len(notes) == 0 {
		b.add("", "  ")
		b.add(th.Level(l), th.Glyph(l)+" "+conn.Link.String())
		b.add("", " "+conn.Address)
		return
	}
	if skew := conn.Skew.Abs(); skew >= 2*time.Second {
		notes = append(notes, page.Line(ui.Warning, "clocks differ by "+format.Age(skew)))
	}
	for i, n := range notes {
		text := n.Text
		if n.Level != ui.None {
			text = th.Glyph(n.Level) + " " + text
		}
		if i > 0 && b.used+2+ui.Width(text) > b.width {
			break
		}
		b.add("", "  ")
		b.add(th.Level(n.Level), text)
	}
	for _, agent := range []string{conn.Address + " (" + conn.Agent.Node + ")", cmp.Or(conn.Agent.Node, conn.Address)} {
		if conn.RTT > 0 {
			agent += " " + millis(conn.RTT)
		}
		if room := b.width - b.used - ui.Width(agent); room >= 2 {
			b.add("", ui.Spaces(room))
			b.add(th.Faint, agent)
			return
		}
	}
}

func millis(d time.Duration) string {
	if d < 10*time.Millisecond {
		return strconv.FormatFloat(float64(d)/1e6, 'f', 1, 64) + " ms"
	}
	return strconv.Itoa(int(d/time.Millisecond)) + " ms"
}

// segments is a line that is composed of parts and cut at its width.
type segments struct {
	b           strings.Builder
	used, width int
}

func (s *segments) add(style ui.Style, text string) {
	text = ui.Truncate(ui.Sanitize(text), s.width-s.used, "")
	s.used += ui.Width(text)
	s.b.WriteString(style.Render(text))
}

func (s *segments) String() string { return s.b.String() }

// crumbView draws the path of the page, and on the right the position in its list.
func (s *Screen) crumbView(sc *Scene, width, height int) string {
	th := s.Theme
	g, _, _ := sc.page().Grid()
	right := position(g)
	if f := g.Filter(); f != "" {
		right = "filter “" + f + "”  " + right
		if th.Glyphs.Ellipsis == "~" {
			right = "filter \"" + f + "\"  " + position(g)
		}
	}
	if height < tallHeader {
		link := sc.State.Connection.Link
		l := level(link)
		right += " " + th.Glyph(l)
		if l != ui.Passing {
			right += " " + link.String()
		}
	}
	right = ui.Truncate(right, width*2/3, "")
	first := 0 // index of the first page that fits
	room := width - ui.Width(right) - 1
	sep := " " + th.Glyphs.Crumb + " "
	length := func(path []page.Page) int {
		n := 0
		for i, p := range path {
			if i > 0 {
				n += ui.Width(sep)
			}
			n += ui.Width(ui.Sanitize(p.Title()))
		}
		return n
	}
	for first < len(sc.Path)-1 && length(sc.Path[first:]) > room {
		first++
	}
	b := &segments{width: room}
	s.crumbs = s.crumbs[:0]
	for i := first; i < len(sc.Path); i++ {
		if i > first {
			b.add(th.Faint, sep)
		}
		style := th.Crumb
		if i == len(sc.Path)-1 {
			style = th.Title
		}
		x := b.used
		b.add(style, sc.Path[i].Title())
		s.crumbs = append(s.crumbs, crumb{x, b.used - x, i})
	}
	return b.String() + ui.Spaces(width-b.used-ui.Width(right)) + th.Faint.Render(right)
}

// position returns "3 of 40", or "3 of 12 (40)" if some rows are hidden.
func position(g ui.Grid) string {
	n, total := g.Len(), g.Total()
	if total == 0 {
		return ""
	}
	text := strconv.Itoa(g.Position()) + " of " + strconv.Itoa(n)
	if g.Position() == 0 {
		text = strconv.Itoa(n)
	}
	if n != total {
		text += " (" + strconv.Itoa(total) + ")"
	}
	return text
}

// banners returns warnings about the whole dashboard, such as a lost connection.
func (s *Screen) banners(sc *Scene, width, height int) []string {
	var out []string
	add := func(style ui.Style, text string) {
		out = append(out, style.Render(ui.Pad(ui.Sanitize(" "+text), width, s.Theme.Glyphs.Ellipsis)))
	}
	conn, g := &sc.State.Connection, s.Theme.Glyphs
	if sc.Earlier != nil {
		add(s.Theme.Notice, s.earlierText(sc, height < tallHeader))
	}
	switch {
	case conn.Link == source.Lost:
		text := g.Critical + " disconnected: what you see is " + format.Age(sc.Now.Sub(conn.Since)) + " old"
		if height < tallHeader {
			text = g.Critical + " " + format.Age(sc.Now.Sub(conn.Since)) + " old"
		}
		add(s.Theme.Alarm, text+s.retry(sc))
	case conn.Link == source.Connecting && conn.Problem != nil:
		add(s.Theme.Alarm, g.Critical+" no agent yet: "+conn.Problem.Text+s.retry(sc))
	case sc.State.IsLeaderless():
		add(s.Theme.Alarm, g.Critical+" no leader: reads are stale, writes are off"+s.peers(sc.State))
	}
	if conn.Instead != "" && conn.Link == source.Connected {
		add(s.Theme.Notice, conn.Instead+" does not answer: using "+conn.Agent.Node+" at "+conn.Address)
	}
	if a := conn.Away; a.IsNoteworthy() && conn.Link == source.Connected {
		add(s.Theme.Notice, awayText(a)+" ("+sc.Env.Keys.Key(ui.Back)+" hides this)")
	}
	if height < tallHeader && len(out) > 1 {
		out = out[:1]
	}
	return out
}

// retry returns the time until the next attempt to connect.
func (s *Screen) retry(sc *Scene) string {
	conn, sep := &sc.State.Connection, " "+s.Theme.Glyphs.Dot+" "
	text := sep + "trying now"
	if !conn.RetryAt.IsZero() {
		text = sep + "next try in " + format.Age(conn.RetryAt.Sub(sc.Now)+time.Second-1)
	}
	if conn.Attempt > 1 {
		text += " (" + strconv.Itoa(conn.Attempt) + " so far)"
	}
	text += sep + sc.Env.Keys.Key(ui.Retry) + " now"
	if len(conn.Others) > 0 {
		text += sep + strconv.Itoa(len(conn.Others)) + " more addresses"
	}
	if conn.Problem != nil && conn.Link == source.Lost {
		text += sep + conn.Problem.Text
	}
	return text
}

// peers returns the possible leaders and when they were last known to be alive.
func (s *Screen) peers(state *source.State) string {
	var parts []string
	for _, p := range state.Cluster.Peers {
		text := cmp.Or(p.Name, p.ID)
		switch {
		case p.Ended:
			text += " (no answer)"
		case p.Known && p.LastContact > 0:
			text += " (heard " + millis(p.LastContact) + " ago)"
		case p.Serf != "":
			text += " (" + p.Serf + ")"
		}
		parts = append(parts, text)
	}
	if len(parts) == 0 {
		return ""
	}
	return " " + s.Theme.Glyphs.Dot + " " + strings.Join(parts, ", ")
}

// awayText summarises the changes while the connection was lost.
func awayText(a *source.OutageSummary) string {
	var parts []string
	if a.Leader != "" {
		parts = append(parts, "leader is now "+a.Leader)
	}
	add := func(n int, one, many string) {
		switch {
		case n == 1:
			parts = append(parts, "1 "+one)
		case n > 1:
			parts = append(parts, strconv.Itoa(n)+" "+many)
		}
	}
	add(len(a.ServicesCritical), "service critical", "services critical")
	add(len(a.ServicesRecovered), "service recovered", "services recovered")
	add(a.ServicesNew, "new service", "new services")
	add(a.ServicesGone, "service removed", "services removed")
	add(a.MembersChanged, "member changed", "members changed")
	add(int(min(a.Writes, 1<<31)), "write", "writes")
	span := format.Age(a.To.Sub(a.From))
	if a.To.Sub(a.From) < time.Second {
		span = "less than a second"
	}
	return "while away for " + span + ": " + strings.Join(parts, ", ")
}

// footer returns the last line: the text that is being typed, a message, or hints.
func (s *Screen) footer(sc *Scene, width, y int) (string, *tea.Cursor) {
	th := s.Theme
	s.hints = nil
	if sc.Typed != nil {
		text, at := sc.Typed.View(width - 2)
		return th.Key.Render("/") + text, tea.NewCursor(1+at, y)
	}
	if sc.Notice != "" {
		return th.Level(sc.NoticeLevel).Render(ui.Truncate(th.Glyph(sc.NoticeLevel)+" "+ui.Sanitize(sc.Notice), width, th.Glyphs.Ellipsis)), nil
	}
	gone, used := deleted(sc), 0
	if gone != "" {
		gone = ui.Truncate(th.Glyphs.Warning+" "+gone, width/2, th.Glyphs.Ellipsis)
		used = ui.Width(gone) + 2
		gone = th.Level(ui.Warning).Render(gone) + ui.Spaces(2)
	}
	line, places := ui.RenderHints(th, sc.Env.Keys, width-used, hints(sc))
	for i := range places {
		places[i].X += used
	}
	s.hints = places
	return gone + line, nil
}

// deleted returns a message if the selected object does not exist, or "".
func deleted(sc *Scene) string {
	g, _, _ := sc.page().Grid()
	id := ui.Sanitize(g.DeletedSelection())
	switch {
	case id == "", sc.ShowsEarlier && g.Total() == 0: // it is not known whether the object existed
		return ""
	case sc.ShowsEarlier:
		return id + " did not exist then"
	}
	return id + " is no longer listed"
}

// hints returns the hints of the page and the general ones, without actions that are not available.
func hints(sc *Scene) []ui.Hint {
	var out []ui.Hint
	for _, h := range sc.page().Hints(sc.Env) {
		if _, h.Denied = sc.Env.Lacks[h.Action]; h.Denied {
			h.Label = "(" + h.Label + ")" // also visible without colours
		}
		if sc.Env.ReadOnly == "" || !sc.Env.Keys.Binding(h.Action).Mutates {
			out = append(out, h)
		}
	}
	return append(out, ui.Hint{Action: ui.Search, Label: "search"}, ui.Hint{Action: ui.Help, Label: "help"}, ui.Hint{Action: ui.Quit, Label: "quit"})
}

// earlierText returns the line that shows the time of the earlier state.
func (s *Screen) earlierText(sc *Scene, short bool) string {
	dot, key := " "+s.Theme.Glyphs.Dot+" ", sc.Env.Keys.Key
	at := sc.Earlier.AsOf
	text := "state of " + at.Format("15:04:05") + ", " + format.Age(sc.Now.Sub(at)) + " ago"
	switch {
	case short && !sc.ShowsEarlier:
		return "now; others the " + text + dot + key(ui.Present) + " now"
	case short:
		return text + dot + key(ui.Present) + " now"
	case !sc.ShowsEarlier:
		text = "this page shows now, others the " + text
	}
	text += dot + key(ui.Older) + " older, " + key(ui.Newer) + " newer, " + key(ui.Present) + " returns to now"
	if sc.Earlier.Connection.Link == source.Lost {
		text += dot + "the agent was out of reach"
	}
	if e := sc.Earlier.Recent.Events; len(e) > 0 && sc.ShowsEarlier {
		last := &e[len(e)-1]
		text += dot + "last " + last.Kind.String() + ": " + last.Object + " " + last.Text
	}
	return text
}
