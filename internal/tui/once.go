package tui

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/tui/page"
	"github.com/ctl-sh/ctl/internal/tui/pages"
	"github.com/ctl-sh/ctl/internal/tui/search"
	"github.com/ctl-sh/ctl/internal/tui/source"
	"github.com/ctl-sh/ctl/internal/util/iostreams"

	"github.com/charmbracelet/x/ansi"
)

// Form is the output format of Once.
type Form uint8

// The formats of Once.
const (
	// AsScreen is the page as on the screen, in full length.
	AsScreen Form = iota
	// AsJSON is the data of the page.
	AsJSON
)

// Once writes the first page as soon as all of its data has been loaded. It fails if the agent
// cannot be reached before ctx ends, or if the object of the page cannot be read.
func Once(ctx context.Context, c Config, w io.Writer, form Form, width int) error {
	m, err := load(ctx, c)
	if err != nil {
		return err
	}
	defer m.end()
	if form == AsJSON {
		b, err := jsonText(m.history.current.page.Data(m.env()))
		if err != nil {
			return err
		}
		_, err = w.Write(b)
		return err
	}
	// Enough space for all rows, the facts around them and the figures of the overview.
	height := max(40, m.history.grid().Len()+30)
	lines := m.screen.Page(m.scene(), width, height)
	if m.c.Looks.Plain || m.c.Looks.Dumb {
		lines = Plain(lines)
	}
	lines = removeFillers(lines, m.screen.Theme.Glyphs.Vertical)
	return iostreams.WriteStyled(w, []byte(strings.TrimRight(strings.Join(lines, "\n"), "\n ")+"\n"))
}

// removeFillers keeps only one of consecutive lines that contain nothing, or only the line between
// two columns.
func removeFillers(lines []string, rule string) []string {
	kept, filler := lines[:0:0], false
	for _, l := range lines {
		text := strings.TrimSpace(ansi.Strip(l))
		empty := text == "" || text == rule
		if !empty || !filler {
			kept = append(kept, l)
		}
		filler = empty
	}
	return kept
}

// maxAttempts is the number of attempts to reach the agent.
const maxAttempts = 3

// load returns a model whose first page has all of its data.
func load(ctx context.Context, c Config) (*Model, error) {
	m := New(c)
	m.details = page.NoDetails // nothing is selected
	feed := c.Session.Feed
	if b, ok := m.history.current.page.(pages.Beginner); ok {
		if err := askNow(ctx, feed, b.Begin(m.env())); err != nil {
			m.end()
			return nil, err
		}
	}
	for {
		m.update()
		conn := &m.cluster.state.Connection
		switch {
		case conn.Unauthorized != nil && strings.Contains(conn.Unauthorized.Text, "ACL not found"): // no read can succeed
			m.end()
			return nil, conn.Unauthorized
		case conn.Link == source.Connected && m.history.current.page.Ready(m.cluster.state) && page.Loaded(m.cluster.state.Recent.Status) &&
			!m.cluster.state.Gaps.Pending:
			m.history.current.page.Update(m.env())
			m.surveyOnce(ctx)
			return m, nil
		case conn.Link != source.Connected && conn.Problem != nil && conn.Problem.Kind == source.Denied:
			m.end()
			return nil, conn.Problem
		case conn.Link != source.Connected && conn.Problem != nil && conn.Attempt >= maxAttempts:
			m.end()
			return nil, fmt.Errorf("reach the agent at %s: %w", conn.Address, conn.Problem)
		}
		select {
		case <-feed.Changed():
		case <-ctx.Done():
			m.end()
			if conn.Problem != nil {
				return nil, fmt.Errorf("reach the agent at %s: %w", conn.Address, conn.Problem)
			}
			return nil, fmt.Errorf("the agent at %s did not send all data in time", conn.Address)
		}
	}
}

// askNow executes the DNS query or the search with which a page begins. It ignores other effects,
// which need an operator.
func askNow(ctx context.Context, feed source.Feed, e page.Effect) error {
	if e.Probe == nil && e.Find == "" {
		return nil
	}
	// Wait for the connection before sending the query.
	for feed.Current().Connection.Link != source.Connected {
		select {
		case <-feed.Changed():
		case <-ctx.Done():
			return fmt.Errorf("reach the agent at %s: %w", feed.Current().Connection.Address, ctx.Err())
		}
	}
	if e.Find != "" {
		e.Found(search.Ask(ctx, feed, e.Find)) // the page shows an error
		return nil
	}
	a, err := feed.Probe(ctx, *e.Probe)
	e.Reply(a, err)
	return err
}

// OnceTimeout is the recommended timeout of Once.
const OnceTimeout = 10 * time.Second

// Plain removes styles and trailing spaces.
func Plain(lines []string) []string {
	out := make([]string, len(lines))
	for i, l := range lines {
		out[i] = strings.TrimRight(ansi.Strip(l), " ")
	}
	return out
}
