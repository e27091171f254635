package tui

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"time"
)

// PanicCollector collects panics from all goroutines of a dashboard, so that it can restore the terminal and write a
// report before it exits. It is safe for concurrent use.
type PanicCollector struct{ first chan recoveredPanic }

// NewPanicCollector returns an empty PanicCollector.
func NewPanicCollector() *PanicCollector { return &PanicCollector{make(chan recoveredPanic, 1)} }

type recoveredPanic struct {
	value any
	stack []byte
}

// Report records a panic with its value and stack. It never blocks; only the first panic counts.
func (f *PanicCollector) Report(value any, stack []byte) {
	select {
	case f.first <- recoveredPanic{value, stack}:
	default: // later panics are consequences of the first one
	}
}

// writeReportAndError writes the panic report and returns the error for Run. If it cannot write a file, it writes the
// report to fallback.
func (f recoveredPanic) writeReportAndError(dir, version string, fallback io.Writer) error {
	text := fmt.Sprintf("%s %s/%s %s\n\n%v\n\n%s", version, runtime.GOOS, runtime.GOARCH, runtime.Version(), f.value, f.stack)
	file, err := writePanicReport(dir, text)
	if err != nil {
		fmt.Fprintln(fallback, text)
		return fmt.Errorf("%w: %v; please report it with the text above and the output of `ctl debug` (%w)", ErrPanic, f.value, err)
	}
	return fmt.Errorf("%w: %v; please report it with %s and the output of `ctl debug`", ErrPanic, f.value, file)
}

// writePanicReport writes a file that only the operator can read, because a panic's value may contain
// data from the screen.
func writePanicReport(dir, text string) (string, error) {
	if dir == "" {
		return "", fmt.Errorf("no crash report directory is configured")
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return "", fmt.Errorf("cannot create the crash report directory: %w", err)
	}
	file := filepath.Join(dir, "dashboard-fault-"+time.Now().UTC().Format("20060102-150405")+".txt")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		return "", fmt.Errorf("cannot write the crash report: %w", err)
	}
	return file, nil
}
