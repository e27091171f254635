// Package keyring handles an agent's gossip encryption keys: their format, the file that stores them, and the messages
// in which members list them.
//
// It knows nothing about members; package gossip queries them. The keys are secret, so no error or log line contains
// one.
//
// The file and the messages use Serf's formats, so that Consul agents can read both.
package keyring

import (
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"github.com/hashicorp/memberlist"

	"github.com/ctl-sh/ctl/internal/util/logging"
)

// DecodeKey returns the bytes of a gossip key, which is base64 of 16, 24 or 32 bytes.
func DecodeKey(key string) ([]byte, error) {
	raw, err := base64.StdEncoding.DecodeString(key)
	if err != nil {
		return nil, errors.New("gossip encryption key is not valid base64; run `ctl keygen` to generate one")
	}
	if err := memberlist.ValidateKey(raw); err != nil {
		return nil, fmt.Errorf("Invalid key: %w", err) //nolint:staticcheck // clients match Consul's text
	}
	return raw, nil
}

// Open returns the keys in file, or a ring with the configured key if there is no such file; the
// first key encrypts. Without any key it returns nil. An empty file name stores nothing.
//
// The file overrides the configured key, so that an agent with an old configuration still has the
// current key after a rotation. If the file does not exist, Open creates it with the configured
// key.
func Open(file, key string, log *slog.Logger) (*memberlist.Keyring, error) {
	if file != "" {
		keys, err := readKeyFile(file)
		switch {
		case err == nil:
			if key != "" && !slices.Contains(keys, key) {
				log.Warn("ignoring the `encrypt` key because the keyring file contains different keys; the "+
					"keyring file takes precedence",
					logging.KeyFile, file, "hint", "rotate keys with the keyring API, or remove the file to use `encrypt`")
			}
			return newKeyring(keys)
		case !errors.Is(err, fs.ErrNotExist):
			return nil, err
		}
	}
	if key == "" {
		return nil, nil
	}
	if file != "" {
		if err := writeKeyFile(file, []string{key}); err != nil {
			return nil, err
		}
	}
	return newKeyring([]string{key})
}

func readKeyFile(file string) ([]string, error) {
	b, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("read keyring: %w", err)
	}
	var keys []string
	if err := json.Unmarshal(b, &keys); err != nil {
		return nil, fmt.Errorf("keyring %s is corrupt (%w); restore the file, or remove it to use the `encrypt` key", file, err)
	}
	if len(keys) == 0 {
		return nil, fmt.Errorf("keyring %s is empty; restore the file, or remove it to use the `encrypt` key", file)
	}
	for i, k := range keys {
		if _, err := DecodeKey(k); err != nil {
			return nil, fmt.Errorf("keyring %s: key %d: %w", file, i+1, err)
		}
	}
	return keys, nil
}

// writeKeyFile creates the file atomically: it gets its name only when it is complete and fsynced.
func writeKeyFile(file string, keys []string) error {
	b, err := json.MarshalIndent(keys, "", "  ")
	if err != nil {
		return fmt.Errorf("encode keyring: %w", err)
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		return fmt.Errorf("create keyring directory: %w", err)
	}
	tmp, err := os.CreateTemp(filepath.Dir(file), ".keyring-*") // has mode 0600
	if err != nil {
		return fmt.Errorf("create keyring: %w", err)
	}
	defer func() { _ = os.Remove(tmp.Name()) }() // fails after the rename
	_, err = tmp.Write(append(b, '\n'))
	if err = errors.Join(err, tmp.Sync(), tmp.Close()); err != nil {
		return fmt.Errorf("write keyring: %w", err)
	}
	if err := os.Rename(tmp.Name(), file); err != nil {
		return fmt.Errorf("install keyring: %w", err)
	}
	return nil
}

func newKeyring(keys []string) (*memberlist.Keyring, error) {
	raw := make([][]byte, len(keys))
	for i, k := range keys {
		var err error
		if raw[i], err = DecodeKey(k); err != nil {
			return nil, err
		}
	}
	return memberlist.NewKeyring(raw, raw[0])
}
