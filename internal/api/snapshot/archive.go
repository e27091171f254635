// Package snapshot reads and writes snapshot archives, the backups of a cluster's state that GET /v1/snapshot returns.
//
// An archive is a gzipped tar file with three members: meta.json, state.bin with the state, and SHA256SUMS with the
// hashes of both, in sha256sum format. Consul's archives have the same members but encode the state differently.
//
// Source: the public documentation of snapshots, and Consul's archives.
package snapshot

import (
	"archive/tar"
	"bufio"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"strings"
	"time"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

// Names of the members.
const (
	metaName  = "meta.json"
	stateName = "state.bin"
	sumsName  = "SHA256SUMS"
)

// maxMetadataSize is the maximum size of the members other than the state.
const maxMetadataSize = 1 << 20

// Meta describes a backup. The fields are those of Consul's meta.json.
type Meta struct {
	Version int
	// ID is term-index-milliseconds.
	ID string
	// Index is the index of the newest log entry in the state, and Term its term.
	Index, Term uint64
	// Peers is not used.
	Peers []byte
	// Configuration lists the cluster's servers at that time, for information only.
	Configuration      Configuration
	ConfigurationIndex uint64
	// Size is the size of the state in bytes.
	Size int64
	// Producer is the name and version of the binary that wrote the state; Consul does not set it.
	Producer string `json:"Program,omitempty"`
}

// Configuration is a list of servers.
type Configuration struct{ Servers []Server }

// Server is a Raft server. Suffrage is 0 for a voter.
type Server struct {
	Suffrage int
	ID       string
	Address  string
}

// countingHash hashes and counts what is written to it.
type countingHash struct {
	hash.Hash
	size int64
}

func (c *countingHash) Write(b []byte) (int, error) {
	c.size += int64(len(b))
	return c.Hash.Write(b)
}

// Write writes an archive. It calls writeState twice, which must write the same bytes each time: the first call
// determines their size and hash, which precede the state. This avoids buffering the state in memory or on disk.
func Write(w io.Writer, m Meta, writeState func(io.Writer) error) error {
	sum := &countingHash{Hash: sha256.New()}
	if err := writeState(sum); err != nil {
		return err
	}
	m.Size = sum.size
	meta, err := json.Marshal(&m)
	if err != nil {
		return fmt.Errorf("encode %s: %w", metaName, err)
	}
	zip, err := gzip.NewWriterLevel(w, gzip.BestSpeed)
	if err != nil {
		return err
	}
	out := tar.NewWriter(zip)
	now := time.Now()
	member := func(name string, size int64, write func(io.Writer) error) error {
		if err := out.WriteHeader(&tar.Header{Name: name, Mode: 0o600, Size: size, ModTime: now, Format: tar.FormatUSTAR}); err != nil {
			return fmt.Errorf("write %s: %w", name, err)
		}
		if err := write(out); err != nil {
			return fmt.Errorf("write %s: %w", name, err)
		}
		return nil
	}
	text := func(b []byte) func(io.Writer) error {
		return func(w io.Writer) error { _, err := w.Write(b); return err }
	}
	metaSum := sha256.Sum256(meta)
	sums := fmt.Appendf(nil, "%x  %s\n%x  %s\n", metaSum, metaName, sum.Sum(nil), stateName)
	return errors.Join(
		member(metaName, int64(len(meta)), text(meta)),
		member(stateName, m.Size, writeState),
		member(sumsName, int64(len(sums)), text(sums)),
		out.Close(), zip.Close(),
	)
}

// Read reads an archive, calls readState with a reader for the state, and returns the metadata. It fails as
// failure.Invalid, with Consul's messages where they exist, if the archive is truncated or corrupt, or has unknown
// members or trailing data. If the archive is intact and readState fails, Read returns the metadata and that error. The
// state is known to be intact only after Read has succeeded.
func Read(r io.Reader, readState func(io.Reader) error) (*Meta, error) {
	m, err := readArchive(bufio.NewReader(r), readState)
	if err != nil && failure.Is(err, failure.Internal) {
		err = failure.Wrap(failure.Invalid, err)
	}
	return m, err
}

func readArchive(in *bufio.Reader, readState func(io.Reader) error) (*Meta, error) {
	zip, err := gzip.NewReader(in)
	if err != nil {
		return nil, fmt.Errorf("failed to decompress snapshot: %w", err)
	}
	zip.Multistream(false)
	var meta, sums []byte
	var stateErr error
	found := map[string]*countingHash{}
	members := tar.NewReader(zip)
	for {
		h, err := members.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, fmt.Errorf("failed to read snapshot file: %w", err)
		}
		sum := &countingHash{Hash: sha256.New()}
		body := io.TeeReader(members, sum)
		switch h.Name {
		case metaName:
			meta, err = readMetadataFile(body)
		case sumsName:
			sums, err = readMetadataFile(body)
		case stateName:
			stateErr = readState(body)
			_, err = io.Copy(io.Discard, body) // a checksum mismatch explains more than the error from decoding a corrupt state
		default:
			return nil, fmt.Errorf("failed to read snapshot file: unexpected file %q in snapshot", h.Name)
		}
		if err != nil {
			return nil, fmt.Errorf("failed to read snapshot file: failed to read or write snapshot data: %w", err)
		}
		if found[h.Name] != nil {
			return nil, fmt.Errorf("failed to read snapshot file: duplicate file %q", h.Name)
		}
		found[h.Name] = sum
	}
	if err := verifyChecksums(found, sums); err != nil {
		return nil, fmt.Errorf("failed to read snapshot file: failed checking integrity of snapshot: %w", err)
	}
	var m Meta
	if err := json.Unmarshal(meta, &m); err != nil {
		return nil, fmt.Errorf("failed to read snapshot file: %s: %w", metaName, err)
	}
	if stateErr != nil {
		return &m, stateErr
	}
	if size := found[stateName].size; m.Size != size {
		return nil, fmt.Errorf("failed to read snapshot file: %s has %d bytes, but the size in %s is %d", stateName, size, metaName, m.Size)
	}
	return &m, checkNoTrailingData(zip, in)
}

func readMetadataFile(r io.Reader) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r, maxMetadataSize+1))
	if len(b) > maxMetadataSize {
		err = errors.New("the file is too large")
	}
	return b, err
}

// verifyChecksums compares the hashes of the members with those in SHA256SUMS.
func verifyChecksums(memberHashes map[string]*countingHash, sumsFile []byte) error {
	listed := map[string]string{}
	for line := range strings.Lines(string(sumsFile)) {
		sum, name, ok := strings.Cut(strings.TrimSpace(line), " ")
		if ok {
			listed[strings.TrimLeft(name, " *")] = sum
		}
	}
	for _, name := range []string{metaName, stateName} {
		switch {
		case memberHashes[name] == nil || listed[name] == "":
			return fmt.Errorf("file missing for %q", name)
		case !strings.EqualFold(listed[name], hex.EncodeToString(memberHashes[name].Sum(nil))):
			return fmt.Errorf("hash check failed for %q", name)
		}
	}
	return nil
}

// checkNoTrailingData fails if there is data after the tar file, other than tar's zero padding, or after the gzip
// stream.
func checkNoTrailingData(zip io.Reader, in *bufio.Reader) error {
	buf := make([]byte, 32<<10)
	unread := 0
	for {
		n, err := zip.Read(buf)
		if len(bytes.Trim(buf[:n], "\x00")) > 0 {
			unread += n
		}
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return fmt.Errorf("failed to read snapshot file: %w", err)
		}
	}
	if unread > 0 {
		return fmt.Errorf("%d unread uncompressed bytes remain", unread)
	}
	if _, err := in.ReadByte(); !errors.Is(err, io.EOF) {
		return errors.New("unexpected data after the end of the archive")
	}
	return nil
}
