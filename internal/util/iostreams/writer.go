package iostreams

import (
	"bufio"
	"io"
	"sync"
)

// Writer is standard output or standard error. If it is a terminal, control characters other than tabs and line endings
// are escaped, so that no text from a cluster can control it; anything else receives the bytes unchanged. ctl's own
// colors therefore need [WriteStyled].
//
// It stores the first error. After an error it writes no more, and every Write returns that error. Writes may be
// concurrent.
type Writer struct {
	w        io.Writer
	terminal *bool       // the field of Streams; nil if there is none
	status   *StatusLine // is removed before each write; nil if there is none

	mu      sync.Mutex // locked after status.mu
	err     error
	partial string // an incomplete UTF-8 sequence, which the next write may complete
}

// NewWriter returns a Writer to w, which is not a terminal.
func NewWriter(w io.Writer) *Writer { return &Writer{w: w} }

func (w *Writer) isTerminal() bool { return w.terminal != nil && *w.terminal }

// Write implements io.Writer.
func (w *Writer) Write(p []byte) (int, error) { return w.writeEscaped(p, allowLines) }

func (w *Writer) writeStyled(p []byte) (int, error) { return w.writeEscaped(p, allowLines|allowStyles) }

func (w *Writer) writeEscaped(p []byte, keep controlSet) (n int, err error) {
	if w.status != nil {
		defer w.status.suspendForWrite(p)()
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err != nil {
		return 0, w.err
	}
	if !w.isTerminal() {
		n, w.err = w.w.Write(p)
		return n, w.err
	}
	text := w.partial + string(p)
	end := len(text) - trailingPartialRuneLen(text)
	w.partial = text[end:]
	if _, w.err = io.WriteString(w.w, escapeControls(text[:end], keep)); w.err != nil {
		return 0, w.err
	}
	return len(p), nil
}

// Flush writes the bytes of an incomplete character at the end of the output. Errors are reported by Err.
func (w *Writer) Flush() { w.writeControlSequence("") }

// ClearScreen clears the terminal and its scrollback buffer. Errors are reported by Err.
func (w *Writer) ClearScreen() { w.writeControlSequence("\x1b[H\x1b[2J\x1b[3J") }

// writeControlSequence flushes any incomplete character and writes a control sequence.
func (w *Writer) writeControlSequence(sequence string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if text := EscapeLine(w.partial) + sequence; text != "" && w.err == nil {
		_, w.err = io.WriteString(w.w, text)
	}
	w.partial = ""
}

// WriteColored writes text in the color of tone. Unlike with WriteStyled, text may be untrusted. Callers check ColorOut
// or ColorErr first. Errors are reported by Err.
func (w *Writer) WriteColored(tone Tone, text string) {
	if w.isTerminal() {
		text = escapeControls(text, allowLines)
	}
	_, _ = w.writeStyled([]byte(colorize(tone, text))) // the error is stored
}

// Raw returns the underlying writer, for an operator's subprocess that writes there directly.
func (w *Writer) Raw() io.Writer { return w.w }

// Err returns the first error of a Write, or nil.
func (w *Writer) Err() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.err
}

// WriteStyled writes colored text to w, keeping the colors even if w is a terminal Writer or a Buffer in front of one.
// The caller must have escaped any cluster data in the text.
func WriteStyled(w io.Writer, text []byte) (err error) {
	switch w := w.(type) {
	case *Writer:
		_, err = w.writeStyled(text)
	case *Buffer:
		if err = w.Flush(); err == nil {
			err = WriteStyled(w.next, text)
		}
	default:
		_, err = w.Write(text)
	}
	return err
}

// Buffer is a bufio.Writer through which WriteStyled reaches a Writer.
type Buffer struct {
	*bufio.Writer
	next io.Writer
}

// NewBuffer returns a Buffer that writes to w.
func NewBuffer(w io.Writer) *Buffer { return &Buffer{bufio.NewWriterSize(w, 64<<10), w} }
