package snapshotapi

import (
	"bufio"
	"io"
	"os"

	"github.com/ctl-sh/ctl/internal/api/snapshot"
	"github.com/ctl-sh/ctl/internal/util/disk"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// upload is an archive that arrives in chunks. While it arrives, its rows are validated, and its state is written to a
// file, uncompressed: decompressing it twice would take longer than all other steps of a restore.
type upload struct {
	chunks  *io.PipeWriter
	checked chan struct{} // closed at the end of the archive, or on its first error

	// Valid after checked is closed:
	meta *snapshot.Meta
	err  error
	file *os.File // positioned at the start of the state
}

// newUpload prepares a server to receive an archive. The caller must call close.
func (a *snapshotAPI) newUpload() (*upload, error) {
	file, err := os.CreateTemp(a.Dir, "snapshot-*.tmp")
	if err != nil {
		return nil, wrapDiskFullError(err)
	}
	_ = os.Remove(file.Name()) // nothing is left if the server is killed; this fails on Windows, so close retries it
	from, to := io.Pipe()
	r := &upload{chunks: to, checked: make(chan struct{}), file: file}
	go func() { // exits after the last chunk
		defer close(r.checked)
		r.meta, r.err = snapshot.Read(from, r.newValidatingCopier(a))
		switch {
		case r.err == nil:
			_, r.err = file.Seek(0, io.SeekStart)
		case failure.Is(r.err, failure.Unsupported) && r.meta.Producer != "":
			r.err = failure.Newf(failure.Unsupported, "nothing was changed because the snapshot was saved by %s, which is "+
				"newer than the leader; upgrade the servers and try again: %w", r.meta.Producer, r.err)
		}
		_ = from.Close() // further chunks are ignored, and the error is returned at the end
	}()
	return r, nil
}

var errConsulArchive = failure.New(failure.Invalid, "cannot restore a Consul snapshot because it uses a different format; "+
	"nothing was restored. Use `ctl migrate` to import from a running Consul cluster or from the output of "+
	"`consul snapshot decode`")

// newValidatingCopier returns a function that checks a state and writes it to the file.
func (r *upload) newValidatingCopier(a *snapshotAPI) func(io.Reader) error {
	return func(in io.Reader) error {
		state := bufio.NewReader(in)
		if first, err := state.Peek(1); err == nil && first[0] >= 0x80 { // MessagePack
			return errConsulArchive
		}
		out := bufio.NewWriterSize(fileWriter{r.file}, 256<<10)
		if err := a.DB.CheckBackup(io.TeeReader(state, out)); err != nil {
			return err
		}
		return out.Flush()
	}
}

// fileWriter gives disk-full errors their failure kind.
type fileWriter struct{ *os.File }

func (f fileWriter) Write(b []byte) (int, error) {
	n, err := f.File.Write(b)
	return n, wrapDiskFullError(err)
}

// wrapDiskFullError gives a disk-full error the kind failure.NotStored.
func wrapDiskFullError(err error) error {
	if disk.IsFull(err) {
		return failure.Newf(failure.NotStored, "failed to store the snapshot on the leader, nothing was restored: %w", err)
	}
	return err
}

// writeChunk appends the next chunk.
func (r *upload) writeChunk(b []byte) {
	_, _ = r.chunks.Write(b) // fails only if the archive is invalid, which finish reports
}

// finish returns the archive's metadata after its last chunk, or its error.
func (r *upload) finish() (*snapshot.Meta, error) {
	_ = r.chunks.Close() // never fails
	<-r.checked
	return r.meta, r.err
}

// close releases the file. It may be called more than once.
func (r *upload) close() {
	_ = r.chunks.CloseWithError(io.ErrUnexpectedEOF)
	<-r.checked
	_ = r.file.Close() // only read from now on, or useless
	_ = os.Remove(r.file.Name())
}
