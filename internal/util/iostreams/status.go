package iostreams

import (
	"io"
	"sync"
)

// StatusLine is the last line on standard error's terminal, redrawn during a long operation. Other output appears above
// it. Its methods may be called concurrently.
type StatusLine struct {
	s *Streams

	mu      sync.Mutex
	shown   bool
	midLine bool // the last output did not end with a newline
}

// eraseLine moves the cursor to the start of the line and erases it. Source: ECMA-48.
const eraseLine = "\r\x1b[K"

// OpenStatusLine starts a status line on standard error, which must have none. Draw does nothing if
// standard error is not a suitable terminal. The caller must Close the line.
func (s *Streams) OpenStatusLine() *StatusLine {
	l := &StatusLine{s: s}
	s.Err.status = l
	if s.OutTerminal { // most likely the same terminal
		s.Out.status = l
	}
	return l
}

// SupportsStatusLine reports whether standard error is a terminal that supports a status line.
func (s *Streams) SupportsStatusLine() bool { return s.ErrTerminal && s.getenv("TERM") != "dumb" }

// Width returns the number of columns for Draw.
func (l *StatusLine) Width() int { return l.s.errWidth() - 1 } // text in the last column may wrap

// Draw replaces the text of the line, truncated to Width. Control characters are escaped.
func (l *StatusLine) Draw(text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.s.SupportsStatusLine() || l.midLine {
		return
	}
	runes := []rune(EscapeLine(text))
	l.writeRaw(eraseLine + string(runes[:min(len(runes), l.Width())]))
	l.shown = true
}

// Print writes a separate line to standard error, whether it is a terminal or not. Unlike
// Streams.Err, it may be used concurrently with the goroutine that writes there.
func (l *StatusLine) Print(text string) {
	defer l.suspendForWrite([]byte("\n"))()
	if l.s.ErrTerminal {
		text = escapeControls(text, allowLines)
	}
	l.writeRaw(text + "\n")
}

// Close removes the line.
func (l *StatusLine) Close() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.erase()
	l.s.Err.status, l.s.Out.status = nil, nil
}

// suspendForWrite erases the line before p is written. The line is not redrawn until release is called.
func (l *StatusLine) suspendForWrite(p []byte) (release func()) {
	l.mu.Lock()
	l.erase()
	if len(p) > 0 {
		l.midLine = p[len(p)-1] != '\n'
	}
	return l.mu.Unlock
}

func (l *StatusLine) erase() {
	if l.shown {
		l.writeRaw(eraseLine)
		l.shown = false
	}
}

// writeRaw draws text. Errors are ignored, because writing the results reports them, too.
func (l *StatusLine) writeRaw(text string) { _, _ = io.WriteString(l.s.Err.w, text) }
