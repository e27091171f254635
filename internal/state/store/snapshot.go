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
// rows. Empty tables are left out, so that an older server can load the snapshot of a newer one if the tables that
// it does not know are empty. Each piece has the form
//
//	kind (1 byte)  length (uvarint)  bytes
//
// There is no checksum, because the file or connection that contains the snapshot has one.
const (
	pieceTable byte = 'T' // the name of the table to which the following rows belong
	pieceRow   byte = 'R' // one row, as encoded by its type
	pieceEnd   byte = 'E' // the number of rows, as a uvarint
)

// maxPieceBytes limits the memory that a reader allocates for one row. Persist fails for a larger row, because Raft would
// replace its log by a snapshot that no server can load.
const maxPieceBytes = 256 << 20

// Persist writes the state that tx reads. The same state gives the same bytes on every server. It can run
// concurrently with Apply and blocks only on w.
func (d *DB) Persist(tx *Txn, w io.Writer) error {
	out := newPieces(w)
	if err := d.persist(tx, "", out); err != nil {
		return err
	}
	return out.end()
}

// persist writes all tables, with a prefix before their names.
func (d *DB) persist(tx *Txn, prefix string, out *pieces) error {
	for _, name := range d.schema.order {
		it, err := tx.Get(name, IndexID)
		if err != nil {
			return fmt.Errorf("walk table %s: %w", name, err)
		}
		first := it.Next()
		if first == nil {
			continue
		}
		if err := out.table(prefix + name); err != nil {
			return fmt.Errorf("write table %s: %w", name, err)
		}
		for r := first; r != nil; r = it.Next() {
			if err := out.row(r.(marshaler)); err != nil {
				return fmt.Errorf("write row of %s: %w", name, err)
			}
		}
	}
	return nil
}

type marshaler interface {
	MarshalMsg([]byte) ([]byte, error)
}

// pieces writes the pieces of a snapshot.
type pieces struct {
	out  *bufio.Writer
	rows uint64
	buf  []byte
}

func newPieces(w io.Writer) *pieces { return &pieces{out: bufio.NewWriterSize(w, 256<<10)} }

func (p *pieces) table(name string) error { return p.write(pieceTable, []byte(name)) }

func (p *pieces) row(r marshaler) (err error) {
	if p.buf, err = r.MarshalMsg(p.buf[:0]); err != nil {
		return err
	}
	if len(p.buf) > maxPieceBytes {
		return failure.Newf(failure.TooLarge, "a row of %d bytes is above the limit of %d", len(p.buf), maxPieceBytes)
	}
	p.rows++
	return p.write(pieceRow, p.buf)
}

// end writes the number of rows.
func (p *pieces) end() error {
	if err := p.write(pieceEnd, binary.AppendUvarint(nil, p.rows)); err != nil {
		return fmt.Errorf("write end: %w", err)
	}
	return p.out.Flush()
}

func (p *pieces) write(kind byte, b []byte) error {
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
	fresh, prepared := tables.New(d.schema.compiled), tables.New(d.schema.compiled)
	tx, staging := fresh.Write(), prepared.Write()
	defer tx.Abort()
	defer staging.Abort()
	var restore *staged
	table, into := "", tx
	err := readPieces(r, func(kind byte, b []byte) error {
		if kind == pieceTable {
			name, isStaged := strings.CutPrefix(string(b), stagedPrefix)
			if table, into = name, tx; isStaged {
				into = staging
			}
			return nil
		}
		if table == "" && into == staging {
			var s Stage
			_, err := s.UnmarshalMsg(b)
			restore = &staged{restore: s.Restore, next: s.Seq, early: s.Early, data: prepared}
			return err
		}
		return d.insert(into, table, b)
	})
	if err != nil {
		return fmt.Errorf("load snapshot: %w", err)
	}
	tx.Commit()
	staging.Commit()
	d.staged.Store(restore)
	d.swap(newGeneration(fresh))
	return nil
}

// swap makes fresh the current state.
func (d *DB) swap(fresh *generation) {
	d.following.Lock()
	defer d.following.Unlock()
	old := d.now.Swap(fresh)
	close(old.abandoned)
	d.notify(Commit{Restored: true, Tx: fresh.data.Read()})
}

// readPieces calls visit with each table and row of a snapshot. It fails as Invalid if the snapshot is truncated or
// has another number of rows.
func readPieces(r io.Reader, visit func(kind byte, b []byte) error) error {
	in := bufio.NewReaderSize(r, 256<<10)
	var rows uint64
	var buf []byte
	for {
		kind, b, err := readPiece(in, buf)
		if failure.Is(err, failure.Internal) { // not if the reader has given its error a kind
			return failure.Wrap(failure.Invalid, err)
		}
		if err != nil {
			return err
		}
		buf = b
		switch kind {
		case pieceTable:
		case pieceRow:
			rows++
		case pieceEnd:
			want, n := binary.Uvarint(b)
			if n <= 0 || want != rows {
				return failure.Newf(failure.Invalid, "it contains %d rows instead of %d", rows, want)
			}
			return atEnd(in)
		default:
			return failure.Newf(failure.Invalid, "piece of unknown kind %q", kind)
		}
		if err := visit(kind, b); err != nil {
			return err
		}
	}
}

// atEnd fails unless in has no more data. A reader that verifies a checksum reports a mismatch here.
func atEnd(in io.ByteReader) error {
	switch _, err := in.ReadByte(); {
	case err == nil:
		return failure.New(failure.Invalid, "there is data after its end")
	case err == io.EOF: //nolint:errorlint // a wrapped EOF is a failure
		return nil
	default:
		return failure.Wrap(failure.Invalid, err)
	}
}

// readPiece reads the next piece. It reuses the memory of buf if it is large enough.
func readPiece(in *bufio.Reader, buf []byte) (byte, []byte, error) {
	kind, err := in.ReadByte()
	if err != nil {
		return 0, nil, cutShort(err)
	}
	n, err := binary.ReadUvarint(in)
	if err != nil {
		return 0, nil, cutShort(err)
	}
	if n > maxPieceBytes {
		return 0, nil, fmt.Errorf("a piece of %d bytes is above the limit of %d", n, maxPieceBytes)
	}
	if uint64(cap(buf)) < n {
		buf = make([]byte, n)
	}
	buf = buf[:n]
	if _, err := io.ReadFull(in, buf); err != nil {
		return 0, nil, cutShort(err)
	}
	return kind, buf, nil
}

func cutShort(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return errors.New("it is truncated")
	}
	return err
}
