package gossip

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// secureAndReadSnapshot restricts the snapshot file and its directory to this user, because serf would
// make them readable to all. It returns the gossip addresses of the members that were alive when
// the agent stopped, without its own.
func (c Config) secureAndReadSnapshot() (previousMemberAddrs []string, err error) {
	if c.Dir == "" {
		return nil, nil
	}
	file := c.poolFilePath("snapshot")
	dir := filepath.Dir(file)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("create gossip directory: %w", err)
	}
	if err := os.Chmod(dir, 0o700); err != nil {
		return nil, fmt.Errorf("set permissions on gossip directory: %w", err)
	}
	f, err := os.OpenFile(file, os.O_RDONLY|os.O_CREATE, 0o600)
	if err != nil {
		return nil, fmt.Errorf("open gossip snapshot: %w", err)
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if err := os.Chmod(file, 0o600); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("set permissions on gossip snapshot: %w", err)
	}
	alive := parseAliveMemberAddrs(f, c.RejoinAfterLeave)
	delete(alive, c.memberName())
	return slices.Sorted(maps.Values(alive)), nil
}

// parseAliveMemberAddrs returns the addresses, by name, of the members that were alive at the end of a Serf snapshot.
// It skips unknown lines: addresses in a corrupt file are lost, which only makes the join slower.
func parseAliveMemberAddrs(r io.Reader, rejoinAfterLeave bool) map[string]string {
	alive := make(map[string]string)
	for lines := bufio.NewScanner(r); lines.Scan(); {
		line := lines.Text()
		if member, ok := strings.CutPrefix(line, "alive: "); ok {
			if i := strings.LastIndexByte(member, ' '); i > 0 {
				alive[member[:i]] = member[i+1:]
			}
		} else if name, ok := strings.CutPrefix(line, "not-alive: "); ok {
			delete(alive, name)
		} else if line == "leave" && !rejoinAfterLeave {
			clear(alive)
		}
	}
	return alive
}
