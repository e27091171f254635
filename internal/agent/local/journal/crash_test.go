package journal

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"
)

// sector is the unit that a disk writes completely or not at all.
const sector = 64 // small, so that frames span some

// simDisk simulates a disk: synced is durable, writes may be lost.
type simDisk struct {
	mu      sync.Mutex
	synced  []byte
	writes  []pendingWrite
	syncs   int
	failing string // the next operation that fails: "write" or "flush"
}

type pendingWrite struct {
	at int64
	b  []byte
}

// recordingFile is a file that records its writes on a disk.
type recordingFile struct {
	file
	disk *simDisk
}

var errDisk = errors.New("input/output error")

func (r *recordingFile) WriteAt(b []byte, at int64) (int, error) {
	r.disk.mu.Lock()
	defer r.disk.mu.Unlock()
	if r.disk.failing == "write" {
		r.disk.failing = ""
		n, _ := r.file.WriteAt(b[:len(b)/2], at)
		return n, errDisk
	}
	r.disk.writes = append(r.disk.writes, pendingWrite{at, append([]byte(nil), b...)})
	return r.file.WriteAt(b, at)
}

// Sync fsyncs the simulated disk; the real file does not need it.
func (r *recordingFile) Sync() error {
	r.disk.mu.Lock()
	defer r.disk.mu.Unlock()
	r.disk.syncs++
	if r.disk.failing == "flush" {
		r.disk.failing = ""
		return errDisk
	}
	for _, w := range r.disk.writes {
		r.disk.synced = applyWrite(r.disk.synced, w)
	}
	r.disk.writes = nil
	return nil
}

func applyWrite(b []byte, w pendingWrite) []byte {
	if missing := int(w.at) + len(w.b) - len(b); missing > 0 {
		b = append(b, make([]byte, missing)...)
	}
	copy(b[w.at:], w.b)
	return b
}

// afterPowerFailure returns possible content after a power failure: random sectors and a random length of the unsynced
// writes.
func (d *simDisk) afterPowerFailure(r *rand.Rand) []byte {
	b := append([]byte(nil), d.synced...)
	for _, w := range d.writes {
		for at := 0; at < len(w.b); at += sector {
			if r.IntN(3) > 0 {
				b = applyWrite(b, pendingWrite{w.at + int64(at), w.b[at:min(at+sector, len(w.b))]})
			}
		}
	}
	if grown := len(b) - len(d.synced); grown > 0 && r.IntN(3) == 0 {
		b = b[:len(d.synced)+r.IntN(grown)]
	}
	return b
}

// attachTo records the writes of j on d.
func (d *simDisk) attachTo(t *testing.T, j *Journal) {
	t.Helper()
	j.open = func(path string) (file, error) {
		f, err := openFile(path)
		if err != nil {
			return nil, err
		}
		d.synced, err = os.ReadFile(path) // it was fsynced before it was renamed
		d.writes = nil
		return &recordingFile{f, d}, err
	}
	must(t, j.f.Close())
	f, err := j.open(j.path)
	must(t, err)
	j.f = f
}

// TestPowerFailure appends, fsyncs sometimes, and simulates a power failure. The file must then contain all synced
// changes, followed only by a prefix of the later ones, and Open must not report corruption.
func TestPowerFailure(t *testing.T) {
	t.Parallel()
	for seed := range uint64(200) {
		r := rand.New(rand.NewPCG(seed, 1))
		dir := t.TempDir()
		j, _ := mustOpen(t, filepath.Join(dir, "j"))
		d := &simDisk{}
		d.attachTo(t, j)
		states := []map[string]string{{}}
		acknowledged := 0
		for range 5 + r.IntN(40) {
			records, now := randomChange(r, states[len(states)-1])
			m, err := j.Append(records...)
			must(t, err)
			states = append(states, now)
			switch r.IntN(16) {
			case 0, 1, 2:
				must(t, j.Sync(m))
				acknowledged = len(states) - 1
			case 3:
				j.syncMu.Lock()
				j.mu.Lock()
				must(t, j.rewriteLiveRecords())
				j.mu.Unlock()
				j.syncMu.Unlock()
				acknowledged = len(states) - 1
			}
		}
		_, found := readFrom(d.afterPowerFailure(r))
		if found.Corruption != nil {
			t.Fatalf("seed %d: a power cut is called damage: %v", seed, found.Corruption)
		}
		if got := toStrings(found.Values); !isOneOf(got, states[acknowledged:]) {
			t.Fatalf("seed %d: got %v, promised %v", seed, got, states[acknowledged])
		}
		must(t, j.Close())
	}
}

func isOneOf(got map[string]string, states []map[string]string) bool {
	for _, s := range states {
		if cmp.Equal(got, s) {
			return true
		}
	}
	return false
}

func randomChange(r *rand.Rand, before map[string]string) (records []Record, after map[string]string) {
	after = map[string]string{}
	maps.Copy(after, before)
	for range 1 + r.IntN(3) {
		key := string(rune('a' + r.IntN(6)))
		if delete(after, key); r.IntN(4) == 0 {
			records = append(records, removeRecord(key))
			continue
		}
		after[key] = strconv.Itoa(r.Int()) + strings.Repeat("v", r.IntN(200))
		records = append(records, putRecord(key, after[key]))
	}
	return records, after
}

func TestFailures(t *testing.T) {
	t.Parallel()
	for _, failing := range []string{"write", "flush"} {
		t.Run("a "+failing+" that fails", func(t *testing.T) {
			t.Parallel()
			path := filepath.Join(t.TempDir(), "j")
			j, _ := mustOpen(t, path)
			d := &simDisk{}
			d.attachTo(t, j)
			appendAndSync(t, j, putRecord("a", "1"))
			d.failing = failing
			m, err := j.Append(putRecord("b", strings.Repeat("2", 100)))
			if failing == "flush" {
				must(t, err)
				if err = j.Sync(m); j.writeErr == nil {
					t.Error("the journal is not marked as broken after a failed flush")
				}
				if again := j.Sync(m); !errors.Is(again, errDisk) {
					t.Errorf("second flush = %v, want %v", again, again)
				}
			}
			if !errors.Is(err, errDisk) || !strings.Contains(err.Error(), path) {
				t.Errorf("got %v", err)
			}
			appendAndSync(t, j, putRecord("c", "3")) // the disk works again
			_, got := mustOpen(t, path)
			want := map[string]string{"a": "1", "c": "3"}
			if failing == "flush" {
				want["b"] = strings.Repeat("2", 100)
			}
			if d := cmp.Diff(got, want); d != "" {
				t.Errorf("got - want +:\n%s", d)
			}
			must(t, j.Close())
		})
	}
}

func TestCorruptionIsNotCopied(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "j")
	j, _ := mustOpen(t, path)
	appendAndSync(t, j, putRecord("a", "first"))
	appendAndSync(t, j, putRecord("b", "second"))
	_, err := j.f.WriteAt([]byte("x"), fileHeaderSize+frameHeaderSize+3)
	must(t, err)
	j.mu.Lock()
	err = j.rewriteLiveRecords()
	j.mu.Unlock()
	if err == nil || !strings.Contains(err.Error(), "at offset 20") {
		t.Errorf("got %v", err)
	}
	appendAndSync(t, j, putRecord("c", "third"))
	must(t, j.Close())
	j, found, err := Open(path)
	must(t, err)
	if d := cmp.Diff(toStrings(found.Values), map[string]string{"b": "second", "c": "third"}); d != "" || len(found.Corruption) != 1 {
		t.Errorf("damage %v, got - want +:\n%s", found.Corruption, d)
	}
	must(t, j.Close())
}

// TestKill kills a process that stores values one after the other. All values that it reported as
// stored must be in the file.
func TestKill(t *testing.T) {
	const variable = "CTL_JOURNAL_KILL"
	if path := os.Getenv(variable); path != "" {
		j, _ := mustOpen(t, path)
		for i := range 1_000_000 {
			appendAndSync(t, j, putRecord(strconv.Itoa(i%50), strconv.Itoa(i)+strings.Repeat("x", 100_000)))
			fmt.Println("kept", i)
		}
	}
	t.Parallel()
	path := filepath.Join(t.TempDir(), "j")
	for _, killAfter := range []int{1, 90, 200} { // the file is replaced every 90 or so
		cmd := exec.Command(os.Args[0], "-test.run=^TestKill$")
		cmd.Env = append(os.Environ(), variable+"="+path)
		out, err := cmd.StdoutPipe()
		must(t, err)
		must(t, cmd.Start())
		last := -1
		lines := bufio.NewScanner(out)
		for lines.Scan() {
			if _, err := fmt.Sscanf(lines.Text(), "kept %d", &last); err == nil && last >= killAfter {
				must(t, cmd.Process.Kill())
				break
			}
		}
		for lines.Scan() { // it printed these before it was killed
			_, _ = fmt.Sscanf(lines.Text(), "kept %d", &last)
		}
		_, _ = io.Copy(io.Discard, out)
		_ = cmd.Wait() // it was killed
		if last < killAfter {
			t.Fatalf("the process ended by itself after value %d", last)
		}
		_, found, err := Open(path)
		must(t, err)
		for i := max(0, last-49); i <= last; i++ {
			got, _, _ := strings.Cut(string(found.Values[strconv.Itoa(i%50)]), "x")
			if n, err := strconv.Atoi(got); err != nil || n < i {
				t.Errorf("after %d: %d is %q", last, i%50, got)
			}
		}
		if found.Corruption != nil {
			t.Error(found.Corruption)
		}
		must(t, os.Remove(path))
	}
}

// FuzzRead reads arbitrary content: it must not panic, the remaining content must give the same
// result again, and values must be those in complete frames.
func FuzzRead(f *testing.F) {
	path := filepath.Join(f.TempDir(), "j")
	writeHistory(f, path)
	whole, err := os.ReadFile(path)
	must(f, err)
	f.Add(whole)
	f.Add(whole[fileHeaderSize:])
	f.Add([]byte(magic))
	f.Fuzz(func(t *testing.T, b []byte) {
		j, found := readFrom(b)
		if j.end < 0 || j.end > int64(len(b)) || found.TruncatedBytes < 0 || found.TruncatedBytes != int64(len(b))-j.end || len(j.positions) != len(found.Values) {
			t.Fatalf("end %d of %d, cut %d, %d places of %d values", j.end, len(b), found.TruncatedBytes, len(j.positions), len(found.Values))
		}
		again, same := readFrom(b[:j.end])
		if d := cmp.Diff(toStrings(same.Values), toStrings(found.Values)); d != "" || same.TruncatedBytes != 0 || again.liveBytes != j.liveBytes || len(same.Corruption) != len(found.Corruption) {
			t.Errorf("cut %d, %d and %d damages, again - first +:\n%s", same.TruncatedBytes, len(same.Corruption), len(found.Corruption), d)
		}
		for key, p := range j.positions {
			if value := found.Values[key]; !bytes.HasSuffix(b[p.offset:p.offset+p.size], value) {
				t.Errorf("%q is not at %d", key, p.offset)
			}
		}
	})
}

// FuzzOpen opens arbitrary files: it must not panic, the values that it returns must be in the resulting file, and the
// second Open must report no corruption.
func FuzzOpen(f *testing.F) {
	path := filepath.Join(f.TempDir(), "j")
	writeHistory(f, path)
	whole, err := os.ReadFile(path)
	must(f, err)
	f.Add(whole)
	f.Add(whole[:len(whole)-3])
	f.Add([]byte{})
	f.Add([]byte(magic))
	one, err := encodeFrame([]Record{putRecord("k", "v")}, fileHeaderSize, fileHeaderSize)
	must(f, err)
	f.Add(append(encodeFileHeader(fileHeaderSize), one...))
	f.Add(append(append(encodeFileHeader(fileHeaderSize), "torn"...), one...))
	f.Fuzz(func(t *testing.T, b []byte) {
		path := filepath.Join(t.TempDir(), "j")
		must(t, os.WriteFile(path, b, 0o600))
		j, found, err := Open(path)
		if err != nil {
			if !strings.Contains(err.Error(), "newer version of ctl") {
				t.Fatal(err)
			}
			return
		}
		appendAndSync(t, j, putRecord("more", "x"))
		must(t, j.Close())
		j, got := mustOpen(t, path)
		must(t, j.f.Close())
		want := toStrings(found.Values)
		want["more"] = "x"
		if d := cmp.Diff(got, want); d != "" {
			t.Errorf("got - want +:\n%s", d)
		}
	})
}
