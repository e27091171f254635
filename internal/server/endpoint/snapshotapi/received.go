package snapshotapi

import (
	"bufio"
	"io"
	"os"

	"github.com/ctl-sh/ctl/internal/api/snapshot"
	"github.com/ctl-sh/ctl/internal/util/disk"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// received is an archive that arrives in pieces. While it arrives, its rows are checked, and its state is written to
// a file, uncompressed: decompressing it twice would take longer than all other steps of a restore.
type received struct {
	pieces  *io.PipeWriter
	checked chan struct{} // closed after the end of the archive, or its first fault

	// After checked:
	meta *snapshot.Meta
	err  error
	file *os.File // at the begin of the state
}

// receive prepares a server to receive an archive. The caller must call remove.
func (a *api) receive() (*received, error) {
	file, err := os.CreateTemp(a.Dir, "snapshot-*.tmp")
	if err != nil {
		return nil, stored(err)
	}
	_ = os.Remove(file.Name()) // nothing is left if the server is killed; Windows refuses it, and remove repeats it
	from, to := io.Pipe()
	r := &received{pieces: to, checked: make(chan struct{}), file: file}
	go func() { // ends with the pieces
		defer close(r.checked)
		r.meta, r.err = snapshot.Read(from, r.unpack(a))
		switch {
		case r.err == nil:
			_, r.err = file.Seek(0, io.SeekStart)
		case failure.Is(r.err, failure.Unsupported) && r.meta.Program != "":
			r.err = failure.Newf(failure.Unsupported, "%s saved the snapshot, and is newer than the leader: upgrade the servers, then restore it; nothing was changed: %w", r.meta.Program, r.err)
		}
		_ = from.Close() // further pieces are ignored, and the error is returned at the end
	}()
	return r, nil
}

var errConsul = failure.New(failure.Invalid, "the archive was made by Consul, whose state has another format; nothing was restored. "+
	"`ctl migrate` copies the state of a running Consul cluster, or of a snapshot that `consul snapshot decode` has decoded")

// unpack returns a function that checks a state and writes it to the file.
func (r *received) unpack(a *api) func(io.Reader) error {
	return func(in io.Reader) error {
		state := bufio.NewReader(in)
		if first, err := state.Peek(1); err == nil && first[0] >= 0x80 { // MessagePack
			return errConsul
		}
		out := bufio.NewWriterSize(fileWriter{r.file}, 256<<10)
		if err := a.DB.CheckBackup(io.TeeReader(state, out)); err != nil {
			return err
		}
		return out.Flush()
	}
}

// fileWriter gives the errors of a file their kind.
type fileWriter struct{ *os.File }

func (f fileWriter) Write(b []byte) (int, error) {
	n, err := f.File.Write(b)
	return n, stored(err)
}

// stored gives an error of the disk its kind.
func stored(err error) error {
	if disk.Full(err) {
		return failure.Newf(failure.NotStored, "the snapshot could not be stored on the leader; nothing was restored: %w", err)
	}
	return err
}

// write adds the next piece.
func (r *received) write(b []byte) {
	_, _ = r.pieces.Write(b) // fails only after a fault of the archive, which end returns
}

// end returns the description of the archive after its last piece, or its fault.
func (r *received) end() (*snapshot.Meta, error) {
	_ = r.pieces.Close() // never fails
	<-r.checked
	return r.meta, r.err
}

// remove releases the file. It may be called more than once.
func (r *received) remove() {
	_ = r.pieces.CloseWithError(io.ErrUnexpectedEOF)
	<-r.checked
	_ = r.file.Close() // only read from now on, or useless
	_ = os.Remove(r.file.Name())
}
