// Package paint writes frames to a terminal: only the differences from the previous frame, immediately
// after a pause, and every 8 ms while frames arrive faster.
//
//	Show(frame) --> newest frame --> Run compares its lines with those on the screen and writes
//	                                   - equal line:                nothing
//	                                   - line with equal beginning: the rest of the line
//	                                   - block that moved:          a command to scroll it
//	                                   - other line:                the line
//
// It does no layout: a frame consists of finished lines. Lines are compared, not cells, because most of
// them stay equal. Callers never wait for the terminal: only the newest frame counts. Nothing is
// written, and no goroutine wakes up, while nothing changes.
//
// BenchmarkFrame compares the package with the renderer of Bubble Tea, which compares cells: a frame
// takes 7 µs instead of 1.2 ms. In the dashboard, a change is visible after 4 ms instead of 10, and the
// first frame takes 33 ms of CPU time instead of 58; see docs/decisions/0032-paint-lines.md.
package paint

import (
	"context"
	"io"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/charmbracelet/x/ansi"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
)

// Frame is the content of the screen. Its lines must not be modified afterwards.
type Frame struct {
	// Width and Height are those of the terminal.
	Width, Height int
	// Lines are the lines from the top, each at most Width cells long. Styles end in the line in
	// which they begin. Lines beyond Height are ignored.
	Lines []string
	// Column and Line are the position of the cursor, from 0; a negative Line hides it.
	Column, Line int
	Title        string
	// Mouse requests events of clicks and the wheel.
	Mouse bool
	// Redraw is a counter: if it differs from that of the previous frame, the whole screen is
	// written.
	Redraw int
}

// escaped returns f, or a copy if it contains something that could control the terminal.
func (f *Frame) escaped() *Frame {
	unsafe := func(line string) bool { return iostreams.EscapeStyledLine(line) != line }
	title := iostreams.EscapeLine(f.Title)
	if title == f.Title && !slices.ContainsFunc(f.Lines, unsafe) {
		return f
	}
	safe := *f
	safe.Title, safe.Lines = title, make([]string, len(f.Lines))
	for i, line := range f.Lines {
		safe.Lines[i] = ansi.Truncate(iostreams.EscapeStyledLine(line), f.Width, "")
	}
	return &safe
}

// Pause is the minimum time between two frames.
const Pause = 8 * time.Millisecond

// Painter writes to a terminal. Create it with New and start it with Run. Show and Write never
// block; Enter and Leave wait until the terminal has received the pending output.
type Painter struct {
	out  io.Writer
	wake chan struct{}

	mu   sync.Mutex // not held while writing
	next *Frame     // newest frame, or nil
	raw  []byte     // sequences to write unchanged
	sync bool       // the terminal supports synchronized output
	core bool       // the terminal can measure text by graphemes

	// writing is held while writing. It is locked before mu.
	writing sync.Mutex
	on      bool   // between Enter and Leave
	last    *Frame // frame on the screen; nil if there is none
	lines   []string
	buf     []byte
}

// New returns a painter. It writes nothing before Enter.
func New(out io.Writer) *Painter {
	return &Painter{out: out, wake: make(chan struct{}, 1)}
}

// Run writes frames until ctx ends. If the terminal does not read, it returns later.
func (p *Painter) Run(ctx context.Context) {
	pause := time.NewTimer(0)
	defer pause.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-p.wake:
		}
		p.Flush()
		pause.Reset(Pause)
		select {
		case <-ctx.Done():
			return
		case <-pause.C:
		}
	}
}

// Show sets the frame to be shown. Control characters in it, other than styles, are escaped.
func (p *Painter) Show(f *Frame) {
	f = f.escaped()
	p.mu.Lock()
	p.next = f
	p.mu.Unlock()
	p.poke()
}

// Write queues b, which must consist of complete sequences, to be written before the next frame. It
// never fails.
func (p *Painter) Write(b []byte) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	p.mu.Lock()
	p.raw = append(p.raw, b...)
	p.mu.Unlock()
	p.poke()
	return len(b), nil
}

// Synchronize enables synchronized output (mode 2026), so that the terminal never shows half a
// frame.
func (p *Painter) Synchronize() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.sync = true
}

// Graphemes makes the terminal measure text by graphemes (mode 2027), as this package does.
func (p *Painter) Graphemes() {
	p.mu.Lock()
	p.core = true
	p.raw = append(p.raw, ansi.SetModeUnicodeCore...)
	p.mu.Unlock()
	p.poke()
}

// graphemes reports whether Graphemes was called.
func (p *Painter) graphemes() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.core
}

func (p *Painter) poke() {
	select {
	case p.wake <- struct{}{}:
	default:
	}
}

// The modes of a full screen: alternate screen, no cursor, no line wrapping, bracketed paste, and
// distinct codes for all keys.
const (
	modesOn = ansi.SetModeAltScreenSaveCursor + ansi.ResetModeTextCursorEnable + ansi.ResetModeAutoWrap + ansi.SetModeBracketedPaste +
		ansi.SetModifyOtherKeys2
	modesOff = ansi.ResetModifyOtherKeys + ansi.ResetModeBracketedPaste + ansi.SetModeAutoWrap + ansi.SetModeTextCursorEnable +
		ansi.ResetModeAltScreenSaveCursor
	mouseOn  = ansi.SetModeMouseButtonEvent + ansi.SetModeMouseExtSgr
	mouseOff = ansi.ResetModeMouseButtonEvent + ansi.ResetModeMouseExtSgr
	keyFlags = 1 // Kitty protocol: distinct codes for keys that are otherwise ambiguous
)

// Enter switches to the alternate screen and shows the newest frame.
func (p *Painter) Enter() {
	p.writing.Lock()
	defer p.writing.Unlock()
	if p.on {
		return
	}
	p.on, p.last, p.lines = true, nil, nil
	p.buf = append(p.buf[:0], modesOn...)
	p.buf = append(p.buf, ansi.PushKittyKeyboard(keyFlags)...)
	if p.graphemes() {
		p.buf = append(p.buf, ansi.SetModeUnicodeCore...)
	}
	p.flush()
}

// Leave restores the previous screen. Frames and output of later calls are kept until the next
// Enter.
func (p *Painter) Leave() {
	p.writing.Lock()
	defer p.writing.Unlock()
	if !p.on {
		return
	}
	p.buf = p.buf[:0]
	if p.last != nil && p.last.Mouse {
		p.buf = append(p.buf, mouseOff...)
	}
	if p.last != nil && p.last.Title != "" {
		p.buf = append(p.buf, ansi.SetWindowTitle("")...)
	}
	if p.graphemes() {
		p.buf = append(p.buf, ansi.ResetModeUnicodeCore...)
	}
	p.buf = append(append(p.buf, ansi.PopKittyKeyboard(1)...), modesOff...)
	p.on, p.last, p.lines = false, nil, nil
	p.write()
}

// Flush writes all pending output. It blocks while the terminal does not read.
func (p *Painter) Flush() {
	p.writing.Lock()
	defer p.writing.Unlock()
	if !p.on {
		return
	}
	p.buf = p.buf[:0]
	p.flush()
}

// flush appends pending output to buf and writes it.
func (p *Painter) flush() {
	p.mu.Lock()
	f, whole := p.next, p.sync
	p.buf, p.raw = append(p.buf, p.raw...), p.raw[:0]
	p.mu.Unlock()
	if f != nil && f != p.last {
		from := len(p.buf)
		if whole {
			p.buf = append(p.buf, ansi.SetModeSynchronizedOutput...)
		}
		before := len(p.buf)
		p.paint(f)
		switch {
		case len(p.buf) == before:
			p.buf = p.buf[:from] // nothing is different
		case whole:
			p.buf = append(p.buf, ansi.ResetModeSynchronizedOutput...)
		}
	}
	p.write()
}

func (p *Painter) write() {
	if len(p.buf) > 0 {
		// If the terminal has disconnected, reading from it fails, and a signal arrives.
		_, _ = p.out.Write(p.buf)
	}
}

// paint appends the differences between the screen and f.
func (p *Painter) paint(f *Frame) {
	last := p.last
	p.last = f
	if last == nil {
		last = &Frame{Line: -1}
	}
	if f.Title != last.Title {
		p.buf = append(p.buf, ansi.SetWindowTitle(f.Title)...)
	}
	switch {
	case f.Mouse == last.Mouse:
	case f.Mouse:
		p.buf = append(p.buf, mouseOn...)
	default:
		p.buf = append(p.buf, mouseOff...)
	}
	before := len(p.buf)
	if last.Line >= 0 {
		p.buf = append(p.buf, ansi.ResetModeTextCursorEnable...)
	}
	drawn := len(p.buf)
	if p.lines == nil || f.Width != last.Width || f.Height != last.Height || f.Redraw != last.Redraw {
		p.buf = append(p.buf, "\x1b[m\x1b[H\x1b[2J"...)
		p.lines = make([]string, f.Height)
	}
	p.scroll(f)
	for i := range p.lines {
		if line := f.line(i); line != p.lines[i] {
			p.line(i, p.lines[i], line, f.Width)
			p.lines[i] = line
		}
	}
	switch {
	case f.Line >= 0 && (len(p.buf) > drawn || f.Line != last.Line || f.Column != last.Column):
		p.buf = append(p.buf, ansi.CursorPosition(f.Column+1, f.Line+1)...)
		p.buf = append(p.buf, ansi.SetModeTextCursorEnable...)
	case f.Line >= 0:
		p.buf = p.buf[:before] // the cursor has not moved
	}
}

func (f *Frame) line(i int) string {
	if i < len(f.Lines) {
		return f.Lines[i]
	}
	return ""
}

// line appends the sequences that change the i-th line of the screen from old to now.
func (p *Painter) line(i int, old, now string, width int) {
	at, column := common(old, now)
	p.buf = append(p.buf, "\x1b["...)
	p.buf = strconv.AppendInt(p.buf, int64(i+1), 10)
	if column > 0 {
		p.buf = append(p.buf, ';')
		p.buf = strconv.AppendInt(p.buf, int64(column+1), 10)
	}
	p.buf = append(p.buf, 'H')
	p.buf = append(p.buf, now[at:]...)
	if strings.IndexByte(now, ansi.ESC) >= 0 && !strings.HasSuffix(now, "\x1b[m") {
		p.buf = append(p.buf, "\x1b[m"...)
	}
	// In the last column, the cursor is still on the last character.
	if cells(now) < width {
		p.buf = append(p.buf, "\x1b[K"...)
	}
}

// cells returns the number of cells that a line occupies.
func cells(s string) int {
	n := 0
	for i := 0; i < len(s); i++ {
		switch c := s[i]; {
		case c == ansi.ESC:
			if i = escape(s, i); i == len(s) {
				return n
			}
		case c >= 0x80:
			return ansi.StringWidth(s)
		default:
			n++
		}
	}
	return n
}

// escape returns the offset of the last byte of the sequence that begins at i, or the length of s.
// Lines contain only styles.
func escape(s string, i int) int {
	for i += 2; i < len(s); i++ {
		if c := s[i]; c >= 0x40 && c <= 0x7e {
			return i
		}
	}
	return len(s)
}

// minCommon is the minimum number of equal bytes at the beginning of a line that are not written
// again.
const minCommon = 16

// common returns the length of the equal beginning of both lines, in bytes and in cells. It ends at
// a place without a style, before an ASCII character, which cannot combine with the preceding one.
func common(old, now string) (at, column int) {
	styled := false
	for i := 0; i < len(old) && i < len(now) && old[i] == now[i]; i++ {
		switch c := now[i]; {
		case c == ansi.ESC:
			end := escape(now, i)
			if end == len(now) || end >= len(old) || old[i:end+1] != now[i:end+1] {
				return rest(now, at)
			}
			params := now[i+2 : end]
			styled = params != "" && params != "0"
			i = end
		case c < 0x80 && !styled:
			at = i
		}
	}
	return rest(now, at)
}

func rest(now string, at int) (int, int) {
	if at < minCommon {
		return 0, 0
	}
	return at, cells(now[:at])
}

// maxScroll is the maximum number of lines by which blocks are scrolled: a key moves a list by one
// line, the wheel by three.
const maxScroll = 3

// scroll makes the terminal move a block of lines if this replaces most of the changes.
func (p *Painter) scroll(f *Frame) {
	changed := 0
	for i := range p.lines {
		if f.line(i) != p.lines[i] {
			changed++
		}
	}
	if changed < 4 {
		return
	}
	best, by, top, bottom := 0, 0, 0, 0
	for d := -maxScroll; d <= maxScroll; d++ {
		if d == 0 {
			continue
		}
		n, from, to := 0, -1, -1
		for i := max(0, -d); i < min(len(p.lines), len(p.lines)-d); i++ {
			if line := f.line(i); line == p.lines[i+d] && line != p.lines[i] {
				n++
				if from < 0 {
					from = i
				}
				to = i
			}
		}
		if n > best {
			best, by, top, bottom = n, d, from, to
		}
	}
	if best < 4 || best*2 < changed {
		return
	}
	sequence := ansi.ScrollUp(by)
	if by > 0 {
		bottom += by
		copy(p.lines[top:], p.lines[top+by:bottom+1])
		clear(p.lines[bottom+1-by : bottom+1])
	} else {
		top += by
		sequence = ansi.ScrollDown(-by)
		copy(p.lines[top-by:bottom+1], p.lines[top:])
		clear(p.lines[top : top-by])
	}
	p.buf = append(p.buf, ansi.SetTopBottomMargins(top+1, bottom+1)...)
	p.buf = append(p.buf, sequence...)
	p.buf = append(p.buf, "\x1b[r"...)
}
