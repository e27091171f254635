// Package snapshot stores a Raft server's snapshots and detects corrupt ones before they are used.
//
// The files are those of raft's FileSnapshotStore, whose meta.json has no checksum. This package wraps the state in a
// frame: a header with index, term and configuration, the state machine's bytes, and a SHA-256 of both. Before the
// state machine or another server gets any byte, the frame is checked against meta.json and its hash. Servers send each
// other the whole frame, so the receiver verifies it again.
//
// A state machine's state must not begin with the frame's magic bytes. DESIGN.md in package consensus describes the
// format.
package snapshot

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"reflect"

	"github.com/hashicorp/raft"
)

// A frame consists of magic, the length of the header (4 bytes, little endian), the header as JSON,
// the state, and the SHA-256 of everything before it.
const (
	magic        = "\x9bctlsnap"
	preambleSize = len(magic) + 4
	sumSize      = sha256.Size
	maxHeader    = 1 << 20 // enough for a configuration of thousands of servers
)

// Header describes a snapshot.
type Header struct {
	Version            raft.SnapshotVersion
	Index, Term        uint64
	Configuration      raft.Configuration
	ConfigurationIndex uint64
}

func headerFromMeta(m *raft.SnapshotMeta) Header {
	return Header{m.Version, m.Index, m.Term, m.Configuration, m.ConfigurationIndex}
}

func (h Header) equal(o Header) bool {
	return h.Version == o.Version && h.Index == o.Index && h.Term == o.Term &&
		h.ConfigurationIndex == o.ConfigurationIndex &&
		reflect.DeepEqual(h.Configuration.Servers, o.Configuration.Servers)
}

// encodeWithPreamble returns the beginning of the frame, with the header.
func (h Header) encodeWithPreamble() ([]byte, error) {
	j, err := json.Marshal(h)
	if err != nil {
		return nil, fmt.Errorf("encode snapshot header: %w", err)
	}
	b := append(make([]byte, 0, preambleSize+len(j)), magic...)
	b = binary.LittleEndian.AppendUint32(b, uint32(len(j)))
	return append(b, j...), nil
}

var errFrame = errors.New("snapshot frame is invalid or truncated")

// frameReader reads the state from a frame.
type frameReader struct {
	src     io.Reader
	hash    hash.Hash
	storage []byte
	buf     []byte // the part of storage that was read but not returned; its last sumSize bytes may be the hash
	eof     bool
}

// NewReader reads the header of a frame from src and returns it with a reader for the state. If the
// hash does not match, that reader returns an error instead of io.EOF at the end.
func NewReader(src io.Reader) (Header, io.Reader, error) {
	var h Header
	r := &frameReader{src: src, hash: sha256.New(), storage: make([]byte, chunkSize+sumSize)}
	head := make([]byte, preambleSize)
	if _, err := io.ReadFull(src, head); err != nil {
		return h, nil, errors.Join(errFrame, err)
	}
	n := binary.LittleEndian.Uint32(head[len(magic):])
	if !bytes.HasPrefix(head, []byte(magic)) || n > maxHeader {
		return h, nil, errFrame
	}
	j := make([]byte, n)
	if _, err := io.ReadFull(src, j); err != nil {
		return h, nil, errors.Join(errFrame, err)
	}
	if err := json.Unmarshal(j, &h); err != nil {
		return h, nil, errors.Join(errFrame, err)
	}
	r.hash.Write(head) // a hash never fails
	r.hash.Write(j)
	return h, r, nil
}

const chunkSize = 64 << 10

// Read implements io.Reader.
func (r *frameReader) Read(p []byte) (int, error) {
	for len(r.buf) <= sumSize {
		if r.eof {
			return 0, r.verifyTrailer()
		}
		if err := r.fillBuffer(); err != nil {
			return 0, err
		}
	}
	n := copy(p, r.buf[:len(r.buf)-sumSize])
	r.hash.Write(r.buf[:n])
	r.buf = r.buf[n:]
	return n, nil
}

func (r *frameReader) fillBuffer() error {
	held := copy(r.storage, r.buf)
	n, err := r.src.Read(r.storage[held:])
	r.buf = r.storage[:held+n]
	if errors.Is(err, io.EOF) {
		r.eof, err = true, nil
	}
	return err
}

func (r *frameReader) verifyTrailer() error {
	if len(r.buf) < sumSize {
		return errFrame
	}
	if !bytes.Equal(r.buf, r.hash.Sum(nil)) {
		return errors.New("snapshot hash mismatch")
	}
	return io.EOF
}

// verifyFrame reads a whole frame and returns an error if it is corrupt or its header is not want.
func verifyFrame(src io.Reader, want Header) error {
	h, r, err := NewReader(src)
	if err != nil {
		return err
	}
	if !h.equal(want) {
		return fmt.Errorf("snapshot header (index %d, term %d) does not match the index, term or configuration in meta.json "+
			"(index %d, term %d)",
			h.Index, h.Term, want.Index, want.Term)
	}
	_, err = io.Copy(io.Discard, r)
	return err
}
