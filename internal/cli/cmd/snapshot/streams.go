package snapshot

import (
	"errors"
	"io"
	"os"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
	"github.com/ctl-sh/ctl/internal/util/outfile"
)

// standardStream is the file name for standard input or output.
const standardStream = "-"

// isStandardOutput reports whether name is "-" or another name of standard output, such as /dev/stdout.
func isStandardOutput(s *iostreams.Streams, name string) bool {
	out, isFile := s.Out.Raw().(*os.File)
	if name == standardStream || !isFile {
		return name == standardStream
	}
	named, err := os.Stat(name)
	open, openErr := out.Stat()
	return err == nil && openErr == nil && os.SameFile(named, open)
}

// withOutputWriter calls write with the destination of a snapshot, unless that is a terminal. See [outfile.Write].
func withOutputWriter(s *iostreams.Streams, name string, write func(io.Writer) error) error {
	errTerminal := cli.Failf("cannot write a snapshot to a terminal; specify a file or redirect stdout")
	if isStandardOutput(s, name) {
		if s.OutTerminal {
			return errTerminal
		}
		return write(s.Out.Raw())
	}
	var writeErr error
	err := outfile.Write(name, func(file *os.File) error {
		if writeErr = errTerminal; !iostreams.IsTerminal(file) {
			writeErr = write(file)
		}
		return writeErr
	})
	if err != nil && writeErr == nil {
		return cli.Failf("Error writing %s: %w", name, err)
	}
	return err
}

// openInput opens the file with a snapshot, or standard input for "-".
func openInput(s *iostreams.Streams, name string) (io.ReadCloser, error) {
	if name == standardStream {
		if s.InTerminal {
			return nil, cli.Failf("cannot read a snapshot from a terminal; specify a file or redirect stdin")
		}
		return io.NopCloser(s.In), nil
	}
	file, err := os.Open(name)
	if err != nil {
		return nil, cli.Failf("Error opening the file: %w", err)
	}
	return file, nil
}

// withSeekableFile calls fn with a file that has the content of in, so that it can be read twice. Unless in is a
// regular file, it is copied to a temporary file that only the owner can read.
func withSeekableFile(in io.Reader, fn func(file *os.File, size int64) error) error {
	if file, ok := in.(*os.File); ok {
		if info, err := file.Stat(); err == nil && info.Mode().IsRegular() {
			return fn(file, info.Size())
		}
	}
	file, err := os.CreateTemp("", "ctl-snapshot-*")
	if err != nil {
		return cli.Failf("Error buffering the snapshot: %w; set TMPDIR to a writable directory", err)
	}
	// The file contains secrets, so it is unlinked at once if the OS allows that while it is open.
	if os.Remove(file.Name()) != nil {
		defer os.Remove(file.Name())
	}
	defer file.Close()
	size, err := io.Copy(file, in)
	_, seekErr := file.Seek(0, io.SeekStart)
	if err = errors.Join(err, seekErr); err != nil {
		return cli.Failf("Error buffering the snapshot: %w", err)
	}
	return fn(file, size)
}
