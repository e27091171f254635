package snapshot

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"fmt"
	"io"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/util/failure"
)

func writeTestArchive(t testing.TB, state string) []byte {
	t.Helper()
	var out bytes.Buffer
	err := Write(&out, Meta{Version: 1, ID: "2-9-1", Index: 9, Term: 2}, func(w io.Writer) error { _, err := io.WriteString(w, state); return err })
	if err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

func readAll(archive []byte) (m *Meta, state string, err error) {
	m, err = Read(bytes.NewReader(archive), func(r io.Reader) error {
		b, err := io.ReadAll(r)
		state = string(b)
		return err
	})
	return m, state, err
}

func TestWriteAndRead(t *testing.T) {
	m, state, err := readAll(writeTestArchive(t, "the state"))
	if err != nil || state != "the state" || m.Index != 9 || m.Size != 9 {
		t.Errorf("%+v, %q, %v", m, state, err)
	}
}

func TestTruncatedArchivesAreRejected(t *testing.T) {
	good := writeTestArchive(t, strings.Repeat("state", 50))
	for n := range good {
		if _, _, err := readAll(good[:n]); !failure.Is(err, failure.Invalid) {
			t.Errorf("%d of %d bytes: %v", n, len(good), err)
		}
	}
	for n := range good {
		corrupt := bytes.Clone(good)
		corrupt[n] ^= 4
		if _, state, err := readAll(corrupt); err == nil && state != strings.Repeat("state", 50) {
			t.Errorf("byte %d is changed, and the state, too", n)
		}
	}
}

// packArchive creates an archive with arbitrary members.
func packArchive(t *testing.T, tail int, members ...string) []byte {
	t.Helper()
	var out bytes.Buffer
	zip := gzip.NewWriter(&out)
	w := tar.NewWriter(zip)
	for i := 0; i < len(members); i += 2 {
		if err := w.WriteHeader(&tar.Header{Name: members[i], Mode: 0o600, Size: int64(len(members[i+1]))}); err != nil {
			t.Fatal(err)
		}
		if _, err := io.WriteString(w, members[i+1]); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := zip.Write(make([]byte, tail)); err != nil {
		t.Fatal(err)
	}
	if err := zip.Close(); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

func TestChangedArchives(t *testing.T) {
	const meta, state = `{"Index":9,"Size":5}`, "state"
	sums := fmt.Sprintf("%x  meta.json\n%x  state.bin\n", sha256.Sum256([]byte(meta)), sha256.Sum256([]byte(state)))
	cut := fmt.Sprintf("%x  meta.json\n%x  state.bin\n", sha256.Sum256([]byte(meta)), sha256.Sum256([]byte("sta")))
	for _, c := range []struct {
		name    string
		archive []byte
		want    string
	}{
		{"packed again by tar, in blocks of 10 KiB", packArchive(t, 5000, "state.bin", state, "meta.json", meta, "SHA256SUMS", sums), ""},
		{"nothing", nil, "failed to decompress snapshot: EOF"},
		{"text", []byte("hello world"), "failed to decompress snapshot: "},
		{"meta.json changed", packArchive(t, 0, "meta.json", meta+" ", "state.bin", state, "SHA256SUMS", sums), `failed to read snapshot file: failed checking integrity of snapshot: hash check failed for "meta.json"`},
		{"state.bin changed", packArchive(t, 0, "meta.json", meta, "state.bin", "State", "SHA256SUMS", sums), `failed to read snapshot file: failed checking integrity of snapshot: hash check failed for "state.bin"`},
		{"no SHA256SUMS", packArchive(t, 0, "meta.json", meta, "state.bin", state), `failed to read snapshot file: failed checking integrity of snapshot: file missing for "meta.json"`},
		{"a fourth file", packArchive(t, 0, "meta.json", meta, "state.bin", state, "extra", "", "SHA256SUMS", sums), `failed to read snapshot file: unexpected file "extra" in snapshot`},
		{"state.bin truncated, with the right hash", packArchive(t, 0, "meta.json", meta, "state.bin", "sta", "SHA256SUMS", cut), "failed to read snapshot file: state.bin has 3 bytes, but the size in meta.json is 5"},
		{"two bytes more", append(writeTestArchive(t, state), 0, 0), "unexpected data after the end of the archive"},
	} {
		_, _, err := readAll(c.archive)
		if c.want == "" && err == nil {
			continue
		}
		if err == nil || !strings.HasPrefix(err.Error(), c.want) || c.want == "" {
			t.Errorf("%s: %v, want %s", c.name, err, c.want)
		}
	}
}
