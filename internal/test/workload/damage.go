package workload

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
)

// RaftFile returns a random Raft file of a server's data directory. kind modulo five selects
// a log file, the list of log files, the mark, the data of a snapshot or its metadata. If
// there is no such file, RaftFile takes the next kind. It ignores unfinished snapshots, whose directories end in .tmp, as
// servers do.
func RaftFile(r *rand.Rand, dataDir string, kind int) (string, error) {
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

// Damage flips a bit of a file or truncates it, and returns a description of the damage.
func Damage(r *rand.Rand, path string) (damage string, err error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	// Log files are preallocated: damage only the part with data.
	used := len(bytes.TrimRight(b, "\x00"))
	if used == 0 {
		return "", fmt.Errorf("%s is empty", path)
	}
	if r.IntN(4) == 0 {
		n := r.IntN(used)
		b, damage = b[:n], fmt.Sprintf("cut to %d of %d bytes", n, len(b))
	} else {
		bit := r.IntN(used * 8)
		b[bit/8] ^= 1 << (bit % 8)
		damage = fmt.Sprintf("bit %d of byte %d", bit%8, bit/8)
	}
	return filepath.Base(filepath.Dir(path)) + "/" + filepath.Base(path) + ", " + damage, os.WriteFile(path, b, 0o600)
}
