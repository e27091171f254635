// Package snapshot reads and writes backups of a cluster's state: the file that GET /v1/snapshot returns.
//
// An archive is a gzip file with a tar file of three members: meta.json, state.bin with the state, and
// SHA256SUMS with the hashes of both, in the format of sha256sum. Archives of Consul have the same members,
// but another encoding of the state.
//
// Source: the public documentation of snapshots, and archives of Consul.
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

// maxSmall is the maximum size of the members without the state.
const maxSmall = 1 << 20

// Meta describes a backup. The fields are those of Consul's meta.json.
type Meta struct {
	Version int
	// ID is term-index-milliseconds.
	ID string
	// Index is the index of the newest log entry in the state, and Term its term.
	Index, Term uint64
	// Peers is not used.
	Peers []byte
	// Configuration has the servers of the cluster at that time, only for information.
	Configuration      Configuration
	ConfigurationIndex uint64
	// Size is the size of the state in bytes.
	Size int64
	// Program is the name and version of the program that wrote the state; Consul does not set it.
	Program string `json:",omitempty"`
}

// Configuration is a list of servers.
type Configuration struct{ Servers []Server }

// Server is a server with its vote: Suffrage is 0 for a voter.
type Server struct {
	Suffrage int
	ID       string
	Address  string
}

// counter hashes and counts what is written to it.
type counter struct {
	hash.Hash
	size int64
}

func (c *counter) Write(b []byte) (int, error) {
	c.size += int64(len(b))
	return c.Hash.Write(b)
}

// Write writes an archive. It calls state twice, which must write the same bytes: first to determine their
// size and hash, because they precede the state. This needs no memory or disk space for the state.
func Write(w io.Writer, m Meta, state func(io.Writer) error) error {
	sum := &counter{Hash: sha256.New()}
	if err := state(sum); err != nil {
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
		member(stateName, m.Size, state),
		member(sumsName, int64(len(sums)), text(sums)),
		out.Close(), zip.Close(),
	)
}

// Read reads an archive, calls state with a reader for the state, and returns the description. It fails as
// failure.Invalid, with the texts of Consul where it has one, if the archive is truncated or damaged, has
// unknown members or data after its end. If the archive is undamaged and state fails, Read returns the
// description and the error of state. Only after Read has succeeded, the state is known to be undamaged.
func Read(r io.Reader, state func(io.Reader) error) (*Meta, error) {
	m, err := read(bufio.NewReader(r), state)
	if err != nil && failure.Is(err, failure.Internal) {
		err = failure.Wrap(failure.Invalid, err)
	}
	return m, err
}

func read(in *bufio.Reader, state func(io.Reader) error) (*Meta, error) {
	zip, err := gzip.NewReader(in)
	if err != nil {
		return nil, fmt.Errorf("failed to decompress snapshot: %w", err)
	}
	zip.Multistream(false)
	var meta, sums []byte
	var refused error
	found := map[string]*counter{}
	members := tar.NewReader(zip)
	for {
		h, err := members.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return nil, fmt.Errorf("failed to read snapshot file: %w", err)
		}
		sum := &counter{Hash: sha256.New()}
		body := io.TeeReader(members, sum)
		switch h.Name {
		case metaName:
			meta, err = small(body)
		case sumsName:
			sums, err = small(body)
		case stateName:
			refused = state(body)
			_, err = io.Copy(io.Discard, body) // wrong hashes explain more than the error of a damaged state
		default:
			return nil, fmt.Errorf("failed to read snapshot file: unexpected file %q in snapshot", h.Name)
		}
		if err != nil {
			return nil, fmt.Errorf("failed to read snapshot file: failed to read or write snapshot data: %w", err)
		}
		if found[h.Name] != nil {
			return nil, fmt.Errorf("failed to read snapshot file: %q occurs twice", h.Name)
		}
		found[h.Name] = sum
	}
	if err := verify(found, sums); err != nil {
		return nil, fmt.Errorf("failed to read snapshot file: failed checking integrity of snapshot: %w", err)
	}
	var m Meta
	if err := json.Unmarshal(meta, &m); err != nil {
		return nil, fmt.Errorf("failed to read snapshot file: %s: %w", metaName, err)
	}
	if refused != nil {
		return &m, refused
	}
	if size := found[stateName].size; m.Size != size {
		return nil, fmt.Errorf("failed to read snapshot file: %s has %d bytes, but the size in %s is %d", stateName, size, metaName, m.Size)
	}
	return &m, end(zip, in)
}

func small(r io.Reader) ([]byte, error) {
	b, err := io.ReadAll(io.LimitReader(r, maxSmall+1))
	if len(b) > maxSmall {
		err = errors.New("the file is too large")
	}
	return b, err
}

// verify compares the hashes of the members with those in SHA256SUMS.
func verify(found map[string]*counter, sums []byte) error {
	listed := map[string]string{}
	for line := range strings.Lines(string(sums)) {
		sum, name, ok := strings.Cut(strings.TrimSpace(line), " ")
		if ok {
			listed[strings.TrimLeft(name, " *")] = sum
		}
	}
	for _, name := range []string{metaName, stateName} {
		switch {
		case found[name] == nil || listed[name] == "":
			return fmt.Errorf("file missing for %q", name)
		case !strings.EqualFold(listed[name], hex.EncodeToString(found[name].Sum(nil))):
			return fmt.Errorf("hash check failed for %q", name)
		}
	}
	return nil
}

// end fails if there is data after the tar file, except for zeros, with which tar fills its blocks, or after
// the gzip file.
func end(zip io.Reader, in *bufio.Reader) error {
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
		return errors.New("there is data after the end of the archive")
	}
	return nil
}
