// Package ptyterm provides a pseudo-terminal for tests and benchmarks that can stop reading on demand.
//
// It does not interpret its input; tests that need the screen contents use tmux. It supports only Linux: on other
// systems the package is empty.
package ptyterm

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// Terminal is a pseudo terminal. Its methods may be called concurrently.
type Terminal struct {
	Master *os.File // the user's side
	Slave  *os.File // the application's side

	mu        sync.Mutex
	data      []byte
	total     int       // number of bytes read
	reads     int       // number of reads with data
	lastRead  time.Time // time of the last read with data
	dataReady chan struct{}
	paused    bool
	cond      *sync.Cond
	done      chan struct{}
}

// Open returns a terminal with the given size and starts reading from it. The caller must close it.
func Open(columns, lines int) (*Terminal, error) {
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, fmt.Errorf("open a pseudo terminal: %w", err)
	}
	t := &Terminal{Master: master, dataReady: make(chan struct{}, 1), done: make(chan struct{})}
	t.cond = sync.NewCond(&t.mu)
	if err := t.openSlave(columns, lines); err != nil {
		master.Close()
		return nil, err
	}
	go t.readLoop()
	return t, nil
}

// openSlave unlocks and opens the slave. It uses the master's descriptor through SyscallConn, because Fd
// would make it blocking, and Close would hang.
func (t *Terminal) openSlave(columns, lines int) error {
	raw, err := t.Master.SyscallConn()
	if err != nil {
		return fmt.Errorf("open a pseudo terminal: %w", err)
	}
	var n int
	var inner error
	err = raw.Control(func(fd uintptr) {
		if inner = unix.IoctlSetPointerInt(int(fd), unix.TIOCSPTLCK, 0); inner == nil {
			n, inner = unix.IoctlGetInt(int(fd), unix.TIOCGPTN)
		}
	})
	if err == nil {
		err = inner
	}
	if err != nil {
		return fmt.Errorf("unlock a pseudo terminal: %w", err)
	}
	if t.Slave, err = os.OpenFile("/dev/pts/"+strconv.Itoa(n), os.O_RDWR|unix.O_NOCTTY, 0); err != nil {
		return fmt.Errorf("open a pseudo terminal: %w", err)
	}
	return t.Resize(columns, lines)
}

// Resize changes the size of the terminal.
func (t *Terminal) Resize(columns, lines int) error {
	raw, err := t.Master.SyscallConn()
	if err != nil {
		return fmt.Errorf("resize a pseudo terminal: %w", err)
	}
	var inner error
	if err := raw.Control(func(fd uintptr) {
		inner = unix.IoctlSetWinsize(int(fd), unix.TIOCSWINSZ, &unix.Winsize{Row: uint16(lines), Col: uint16(columns)})
	}); err != nil {
		return fmt.Errorf("resize a pseudo terminal: %w", err)
	}
	return inner
}

// maxBuffered is the maximum number of output bytes retained.
const maxBuffered = 4 << 20

func (t *Terminal) readLoop() {
	defer close(t.done)
	buf := make([]byte, 64<<10)
	for {
		t.mu.Lock()
		for t.paused {
			t.cond.Wait()
		}
		t.mu.Unlock()
		n, err := t.Master.Read(buf)
		if err != nil {
			return
		}
		t.mu.Lock()
		t.data = append(t.data, buf[:n]...)
		if len(t.data) > maxBuffered {
			t.data = append([]byte(nil), t.data[len(t.data)-maxBuffered/2:]...)
		}
		t.total += n
		t.reads++
		t.lastRead = time.Now()
		t.mu.Unlock()
		select {
		case t.dataReady <- struct{}{}:
		default:
		}
	}
}

// PauseReading stops reading until ResumeReading, like a frozen terminal.
func (t *Terminal) PauseReading() {
	t.mu.Lock()
	t.paused = true
	t.mu.Unlock()
}

// ResumeReading undoes PauseReading.
func (t *Terminal) ResumeReading() {
	t.mu.Lock()
	t.paused = false
	t.mu.Unlock()
	t.cond.Broadcast()
}

// Output returns the output since the last ClearOutput.
func (t *Terminal) Output() []byte {
	t.mu.Lock()
	defer t.mu.Unlock()
	return bytes.Clone(t.data)
}

// ClearOutput discards the buffered output.
func (t *Terminal) ClearOutput() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.data = nil
}

// ReadStats returns the number of bytes read, the number of non-empty reads, and the time of the last one.
func (t *Terminal) ReadStats() (total, reads int, last time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.total, t.reads, t.lastRead
}

// AwaitText waits for text to appear in the output since the last ClearOutput. It returns false on timeout.
func (t *Terminal) AwaitText(text string, timeout time.Duration) bool {
	expired := time.After(timeout)
	for {
		if bytes.Contains(t.Output(), []byte(text)) {
			return true
		}
		select {
		case <-t.dataReady:
		case <-t.done:
			return bytes.Contains(t.Output(), []byte(text))
		case <-expired:
			return false
		}
	}
}

// SendKeys writes keystrokes, given as the bytes that a terminal sends.
func (t *Terminal) SendKeys(keys string) error {
	_, err := t.Master.WriteString(keys)
	return err
}

// Termios returns the terminal's settings, for comparison.
func (t *Terminal) Termios() (unix.Termios, error) {
	s, err := unix.IoctlGetTermios(int(t.Slave.Fd()), unix.TCGETS)
	if err != nil {
		return unix.Termios{}, fmt.Errorf("read the settings of a pseudo terminal: %w", err)
	}
	return *s, nil
}

// Close closes the terminal.
func (t *Terminal) Close() {
	t.ResumeReading()
	t.Slave.Close()
	t.Master.Close()
	<-t.done
}
