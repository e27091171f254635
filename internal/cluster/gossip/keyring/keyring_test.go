package keyring

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

var (
	redKey  = base64.StdEncoding.EncodeToString([]byte("0123456789abcdef0123456789abcdef"))
	blueKey = base64.StdEncoding.EncodeToString([]byte("fedcba9876543210"))
)

func TestOpen(t *testing.T) {
	for _, c := range []struct {
		name      string
		file      string   // content before; empty is no file
		key       string   // configured
		want      []string // keys of the ring; the first encrypts
		after     []string // keys in the file; nil is no file
		log, fail string
	}{
		{"the file is created with the configured key", "", redKey, []string{redKey}, []string{redKey}, "", ""},
		{"the file overrides the configured key", `["` + blueKey + `"]`, redKey, []string{blueKey}, []string{blueKey},
			"the keyring file contains different keys", ""},
		{"the file contains the configured key", `["` + blueKey + `","` + redKey + `"]`, redKey,
			[]string{blueKey, redKey}, []string{blueKey, redKey}, "", ""},
		{"no key is configured", `["` + blueKey + `"]`, "", []string{blueKey}, []string{blueKey}, "", ""},
		{"no file and no key", "", "", nil, nil, "", ""},
		{"a corrupt file", `["`, redKey, nil, nil, "", "is corrupt"},
		{"a file without keys", `[]`, redKey, nil, nil, "", "is empty"},
		{"a key of a wrong size", `["YWJj"]`, redKey, nil, nil, "", "key 1: Invalid key: key size must be 16, 24 or 32 bytes"},
	} {
		t.Run(c.name, func(t *testing.T) {
			file := filepath.Join(t.TempDir(), "serf", "local.keyring")
			if c.file != "" {
				if err := os.Mkdir(filepath.Dir(file), 0o700); err != nil {
					t.Fatal(err)
				}
				if err := os.WriteFile(file, []byte(c.file), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			var out bytes.Buffer
			ring, err := Open(file, c.key, slog.New(slog.NewTextHandler(&out, nil)))
			if c.fail != "" {
				if err == nil || !strings.Contains(err.Error(), c.fail) || strings.Contains(err.Error(), "YWJj") {
					t.Errorf("got %v, want an error with %q and without the key", err, c.fail)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			var got []string
			if ring != nil {
				for _, k := range ring.GetKeys() {
					got = append(got, base64.StdEncoding.EncodeToString(k))
				}
			}
			if diff := cmp.Diff(c.want, got); diff != "" {
				t.Errorf("keys (-want +got):\n%s", diff)
			}
			if !strings.Contains(out.String(), c.log) || c.log == "" && out.Len() > 0 {
				t.Errorf("logged %q, want %q", out.String(), c.log)
			}
			if diff := cmp.Diff(c.after, mustReadKeys(t, file)); diff != "" {
				t.Errorf("keys in the file (-want +got):\n%s", diff)
			}
		})
	}
}

func mustReadKeys(t *testing.T, file string) []string {
	t.Helper()
	b, err := os.ReadFile(file)
	if os.IsNotExist(err) {
		return nil
	}
	var keys []string
	if err == nil {
		err = json.Unmarshal(b, &keys)
	}
	if err != nil {
		t.Fatal(err)
	}
	return keys
}
