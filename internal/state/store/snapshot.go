package store

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/ctl-sh/ctl/internal/state/store/tables"
	"github.com/ctl-sh/ctl/internal/util/failure"
)

// A snapshot contains, for each table with rows, the table's name and its rows, and at the end the total number of
// rows. Empty tables are omitted, so that an older server can load a newer server's snapshot if the tables that it does
// not know are empty. Each frame has the form
//
//	kind (1 byte) length (uvarint) bytes
//
// There is no checksum, because the file or connection that contains the snapshot has one.
const (
	frameTable byte = 'T' // the name of the table to which the following rows belong
	frameRow   byte = 'R' // one row, as encoded by its type
	frameEnd   byte = 'E' // the number of rows, as a uvarint
)

// maxFrameBytes limits the memory that a reader allocates for one row. Persist fails for a larger row, because Raft
// would replace its log by a snapshot that no server can load.
const maxFrameBytes = 256 << 20

// Persist writes the state that tx reads. The same state gives the same bytes on every server. It can run
// concurrently with Apply and blocks only on w.
func (d *DB) Persist(tx *Txn, w io.Writer) error {
	out := newFrameWriter(w)
	if err := d.writeTables(tx, "", out); err != nil {
		return err
	}
	return out.writeTrailer()
}

// writeTables writes all tables, with a prefix before their names.
func (d *DB) writeTables(tx *Txn, prefix string, out *frameWriter) error {
	for _, name := range d.schema.order {
		it, err := tx.Get(name, IndexID)
		if err != nil {
			return fmt.Errorf("walk table %s: %w", name, err)
		}
		first := it.Next()
		if first == nil {
			continue
		}
		if err := out.writeTableName(prefix + name); err != nil {
			return fmt.Errorf("write table %s: %w", name, err)
		}
		for r := first; r != nil; r = it.Next() {
			if err := out.writeRow(r.(marshaler)); err != nil {
				return fmt.Errorf("write row of %s: %w", name, err)
			}
		}
	}
	return nil
}

type marshaler interface {
	MarshalMsg([]byte) ([]byte, error)
}

// frameWriter writes the frames of a snapshot.
type frameWriter struct {
	out  *bufio.Writer
	rows uint64
	buf  []byte
}

func newFrameWriter(w io.Writer) *frameWriter {
	return &frameWriter{out: bufio.NewWriterSize(w, 256<<10)}
}

func (p *frameWriter) writeTableName(name string) error {
	return p.writeFrame(frameTable, []byte(name))
}

func (p *frameWriter) writeRow(r marshaler) (err error) {
	if p.buf, err = r.MarshalMsg(p.buf[:0]); err != nil {
		return err
	}
	if len(p.buf) > maxFrameBytes {
		return failure.Newf(failure.TooLarge, "row of %d bytes exceeds the limit of %d", len(p.buf), maxFrameBytes)
	}
	p.rows++
	return p.writeFrame(frameRow, p.buf)
}

// writeTrailer writes the number of rows.
func (p *frameWriter) writeTrailer() error {
	if err := p.writeFrame(frameEnd, binary.AppendUvarint(nil, p.rows)); err != nil {
		return fmt.Errorf("write trailer: %w", err)
	}
	return p.out.Flush()
}

func (p *frameWriter) writeFrame(kind byte, b []byte) error {
	var head [1 + binary.MaxVarintLen64]byte
	head[0] = kind
	n := binary.PutUvarint(head[1:], uint64(len(b)))
	if _, err := p.out.Write(head[:1+n]); err != nil {
		return err
	}
	_, err := p.out.Write(b)
	return err
}

// Load replaces the whole content by one that Persist wrote. It decodes the snapshot completely first and changes
// nothing if it is invalid: truncated, with an unknown table, a row that cannot be decoded, or a wrong number of
// rows. Blocking queries on the old state return.
func (d *DB) Load(r io.Reader) error {
	next, stagedData := tables.New(d.schema.compiled), tables.New(d.schema.compiled)
	tx, staging := next.Write(), stagedData.Write()
	defer tx.Abort()
	defer staging.Abort()
	var restore *stagedRestore
	table, into := "", tx
	err := readFrames(r, func(kind byte, b []byte) error {
		if kind == frameTable {
			name, isStaged := strings.CutPrefix(string(b), stagedPrefix)
			if table, into = name, tx; isStaged {
				into = staging
			}
			return nil
		}
		if table == "" && into == staging {
			var s Stage
			_, err := s.UnmarshalMsg(b)
			restore = &stagedRestore{restoreID: s.Restore, nextSeq: s.Seq, outOfOrder: s.Early, data: stagedData}
			return err
		}
		return d.decodeAndInsert(into, table, b)
	})
	if err != nil {
		return fmt.Errorf("load snapshot: %w", err)
	}
	tx.Commit()
	staging.Commit()
	d.staged.Store(restore)
	d.replaceStateAndNotify(newGeneration(next))
	return nil
}

// replaceStateAndNotify makes next the current state, wakes blocking queries and notifies the subscribers.
func (d *DB) replaceStateAndNotify(next *generation) {
	d.commitMu.Lock()
	defer d.commitMu.Unlock()
	old := d.current.Swap(next)
	close(old.abandoned)
	d.notifySubscribers(Commit{Restored: true, Tx: next.data.Read()})
}

// readFrames calls visit with each table and row of a snapshot. It fails with Invalid if the snapshot is truncated or
// has the wrong number of rows.
func readFrames(r io.Reader, visit func(kind byte, b []byte) error) error {
	in := bufio.NewReaderSize(r, 256<<10)
	var rows uint64
	var buf []byte
	for {
		kind, b, err := readFrame(in, buf)
		if failure.Is(err, failure.Internal) { // the error has no kind of its own
			return failure.Wrap(failure.Invalid, err)
		}
		if err != nil {
			return err
		}
		buf = b
		switch kind {
		case frameTable:
		case frameRow:
			rows++
		case frameEnd:
			want, n := binary.Uvarint(b)
			if n <= 0 || want != rows {
				return failure.Newf(failure.Invalid, "invalid snapshot: found %d rows, expected %d", rows, want)
			}
			return expectEOF(in)
		default:
			return failure.Newf(failure.Invalid, "invalid snapshot: unknown frame type %q", kind)
		}
		if err := visit(kind, b); err != nil {
			return err
		}
	}
}

// expectEOF fails unless in has no more data. A reader that verifies a checksum reports a mismatch here.
func expectEOF(in io.ByteReader) error {
	switch _, err := in.ReadByte(); {
	case err == nil:
		return failure.New(failure.Invalid, "unexpected data after the end of the snapshot")
	case err == io.EOF: //nolint:errorlint // a wrapped EOF is a failure
		return nil
	default:
		return failure.Wrap(failure.Invalid, err)
	}
}

// readFrame reads the next frame. It reuses buf if it is large enough.
func readFrame(in *bufio.Reader, buf []byte) (byte, []byte, error) {
	kind, err := in.ReadByte()
	if err != nil {
		return 0, nil, mapTruncationError(err)
	}
	n, err := binary.ReadUvarint(in)
	if err != nil {
		return 0, nil, mapTruncationError(err)
	}
	if n > maxFrameBytes {
		return 0, nil, fmt.Errorf("frame of %d bytes exceeds the limit of %d", n, maxFrameBytes)
	}
	if uint64(cap(buf)) < n {
		buf = make([]byte, n)
	}
	buf = buf[:n]
	if _, err := io.ReadFull(in, buf); err != nil {
		return 0, nil, mapTruncationError(err)
	}
	return kind, buf, nil
}

func mapTruncationError(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return errors.New("snapshot is truncated")
	}
	return err
}
