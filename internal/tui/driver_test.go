package tui

import (
	"strings"
	"testing"
	"time"

	tea "charm.land/bubbletea/v2"

	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/tui/tuitest"
)

// driver runs a model without a terminal. Each command completes before the next key is pressed.
type driver struct {
	*Model
	t      *testing.T
	feed   *tuitest.Feed
	copied string // last text copied to the clipboard
	quit   bool
	// lastEdit is the last value opened in the editor.
	lastEdit *page.Edit
}

func newDriver(t *testing.T, s *source.State, path string) *driver {
	t.Helper()
	feed := tuitest.NewFeed(s)
	feed.OnQueryDNS = func(q source.DNSQuestion) (source.DNSResponse, error) {
		return source.DNSResponse{Question: q, Server: "127.0.0.1:8600", Took: 300 * time.Microsecond, Code: "NOERROR", Size: 120,
			Answers: []source.DNSRecord{{Name: q.Name + ".", Type: "A", Data: "10.0.0.7", Instance: "client-1/web-1"}, {Name: q.Name + ".", Type: "A", Data: "10.0.0.8", Instance: "server-1/web-2"}}}, nil
	}
	d := &driver{Model: New(newTestConfig(t, feed, path)), t: t, feed: feed}
	d.Update(tea.WindowSizeMsg{Width: 120, Height: 40})
	d.runCmd(d.runInitialEffect())
	return d
}

func (d *driver) setState(s *source.State) {
	d.feed.Set(s)
	d.Update(stateChangedMsg{d.cluster.closed})
}

// runCmd runs a command and the commands that result from it.
func (d *driver) runCmd(cmd tea.Cmd) {
	if cmd == nil {
		return
	}
	done := make(chan tea.Msg, 1)
	go func() { done <- cmd() }()
	select {
	case msg := <-done:
		d.deliverMsg(msg)
	case <-time.After(30 * time.Second):
		d.t.Error("a command is still running")
	}
}

func (d *driver) deliverMsg(msg tea.Msg) {
	switch msg := msg.(type) {
	case nil:
	case tea.BatchMsg:
		for _, c := range msg {
			d.runCmd(c)
		}
	case draftWrittenMsg:
		if msg.err != nil {
			d.t.Error(msg.err)
		}
		d.lastEdit = msg.edit
	case tea.QuitMsg:
		d.quit = true
	case stateChangedMsg:
		d.Update(msg) // without waiting for the next change, which the driver triggers
	case surveyResultMsg:
		d.Update(msg) // without repeating the survey
	default:
		if text, ok := msg.(copyMsg); ok {
			d.copied = string(text)
		}
		_, cmd := d.Update(msg)
		d.runCmd(cmd)
	}
}

var namedKeys = map[string]tea.Key{
	"enter": {Code: tea.KeyEnter}, "esc": {Code: tea.KeyEscape}, "space": {Code: tea.KeySpace, Text: " "}, "tab": {Code: tea.KeyTab},
	"up": {Code: tea.KeyUp}, "down": {Code: tea.KeyDown}, "left": {Code: tea.KeyLeft}, "right": {Code: tea.KeyRight},
	"end": {Code: tea.KeyEnd}, "home": {Code: tea.KeyHome}, "backspace": {Code: tea.KeyBackspace},
}

// press presses a key, given by its name.
func (d *driver) press(name string) {
	d.t.Helper()
	k, ok := namedKeys[name]
	switch {
	case ok:
	case strings.HasPrefix(name, "ctrl+"):
		k = tea.Key{Code: rune(name[len("ctrl+")]), Mod: tea.ModCtrl}
	case len([]rune(name)) == 1:
		k = tea.Key{Code: []rune(name)[0], Text: name}
	default:
		d.t.Fatalf("no key is called %q", name)
	}
	_, cmd := d.Update(tea.KeyPressMsg(k))
	d.runCmd(cmd)
}

func (d *driver) typeText(text string) {
	for _, r := range text {
		d.press(string(r))
	}
}

func (d *driver) screenText() string {
	return strings.Join(StripStyles(strings.Split(d.View().Content, "\n")), "\n")
}

// assertShows fails unless all texts are on the screen.
func (d *driver) assertShows(texts ...string) {
	d.t.Helper()
	s := d.screenText()
	for _, want := range texts {
		if !strings.Contains(s, want) {
			d.t.Errorf("%q is not on the screen:\n%s", want, s)
		}
	}
}
