package workload

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
)

// RandomRaftFile returns a random Raft file in a server's data directory. kind modulo five selects a WAL segment, the
// WAL metadata, the mark, a snapshot's data or its metadata. If there is no such file, it tries the next kind. Like
// servers, it ignores unfinished snapshots, whose directories end in .tmp.
func RandomRaftFile(r *rand.Rand, dataDir string, kind int) (string, error) {
	kinds := []string{"wal/*.wal", "wal/meta", "mark", "snapshots/*[0-9]/state.bin", "snapshots/*[0-9]/meta.json"}
	for n := range kinds {
		found, err := filepath.Glob(filepath.Join(dataDir, "raft", filepath.FromSlash(kinds[(kind+n)%len(kinds)])))
		if err != nil {
			return "", err
		}
		if len(found) > 0 {
			return found[r.IntN(len(found))], nil
		}
	}
	return "", fmt.Errorf("%s has no Raft files", dataDir)
}

// CorruptFile flips a bit in a file or truncates it, and returns a description of the change.
func CorruptFile(r *rand.Rand, path string) (description string, err error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	// Log files are preallocated: corrupt only the used portion.
	used := len(bytes.TrimRight(b, "\x00"))
	if used == 0 {
		return "", fmt.Errorf("%s is empty", path)
	}
	if r.IntN(4) == 0 {
		n := r.IntN(used)
		b, description = b[:n], fmt.Sprintf("cut to %d of %d bytes", n, len(b))
	} else {
		bit := r.IntN(used * 8)
		b[bit/8] ^= 1 << (bit % 8)
		description = fmt.Sprintf("bit %d of byte %d", bit%8, bit/8)
	}
	return filepath.Base(filepath.Dir(path)) + "/" + filepath.Base(path) + ", " + description, os.WriteFile(path, b, 0o600)
}
