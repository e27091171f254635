package snapshot

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"hash"
	"io"

	"github.com/hashicorp/raft"
)

// framingSink stores a snapshot. It puts bytes from the state machine into a frame, and verifies a frame
// from the leader.
type framingSink struct {
	raft.SnapshotSink
	header   Header
	onStored func(Header) error // called after the snapshot was fsynced

	first   []byte    // the first bytes, until they show the origin
	hash    hash.Hash // from the state machine: hash of the bytes so far
	check   *io.PipeWriter
	checked chan error // from the leader: the result of the verification
	failed  error      // the first failed write
	closed  bool
}

func newFramingSink(inner raft.SnapshotSink, h Header, onStored func(Header) error) *framingSink {
	return &framingSink{SnapshotSink: inner, header: h, onStored: onStored}
}

// Write implements io.Writer.
func (s *framingSink) Write(p []byte) (int, error) {
	if s.failed != nil {
		return 0, s.failed
	}
	if s.hash == nil && s.check == nil {
		s.first = append(s.first, p...)
		if len(s.first) < len(magic) {
			return len(p), nil
		}
		return len(p), s.startFramingOrVerifying()
	}
	return len(p), s.writeAndHash(p)
}

// startFramingOrVerifying uses the first bytes to determine whether they come from the state machine or the leader.
func (s *framingSink) startFramingOrVerifying() error {
	first := s.first
	s.first = nil
	if bytes.HasPrefix(first, []byte(magic)) {
		var r *io.PipeReader
		r, s.check = io.Pipe()
		s.checked = make(chan error, 1)
		go func() { // exits when Close or Cancel closes the pipe
			err := verifyFrame(r, s.header)
			_ = r.CloseWithError(errors.Join(err, io.ErrClosedPipe)) // further writes fail instead of blocking
			s.checked <- err
		}()
		return s.writeAndHash(first)
	}
	s.hash = sha256.New()
	head, err := s.header.encodeWithPreamble()
	if err == nil {
		err = s.writeAndHash(head)
	}
	if err == nil {
		err = s.writeAndHash(first)
	}
	return err
}

func (s *framingSink) writeAndHash(p []byte) error {
	if len(p) == 0 {
		return nil
	}
	_, err := s.SnapshotSink.Write(p)
	switch {
	case err != nil:
	case s.check != nil:
		_, err = s.check.Write(p)
	default:
		s.hash.Write(p)
	}
	s.failed = err
	return err
}

// Close implements io.Closer. It stores the snapshot. If the snapshot is incomplete, Close removes
// it and fails.
func (s *framingSink) Close() error {
	if s.closed {
		return nil
	}
	s.closed = true
	if err := s.writeOrVerifyTrailer(); err != nil {
		return errors.Join(fmt.Errorf("snapshot at index %d: %w", s.header.Index, err), s.SnapshotSink.Cancel())
	}
	if err := s.SnapshotSink.Close(); err != nil {
		return err
	}
	return s.onStored(s.header)
}

func (s *framingSink) writeOrVerifyTrailer() error {
	if s.failed == nil && s.hash == nil && s.check == nil {
		s.failed = s.startFramingOrVerifying()
	}
	if s.check != nil {
		_ = s.check.Close() // never fails
		return errors.Join(s.failed, <-s.checked)
	}
	if s.failed != nil {
		return s.failed
	}
	_, err := s.SnapshotSink.Write(s.hash.Sum(nil))
	return err
}

// Cancel implements raft.SnapshotSink.
func (s *framingSink) Cancel() error {
	if s.closed {
		return nil
	}
	s.closed = true
	if s.check != nil {
		_ = s.check.Close() // never fails
		<-s.checked         //nolint:errcheck // the snapshot is discarded
	}
	return s.SnapshotSink.Cancel()
}
