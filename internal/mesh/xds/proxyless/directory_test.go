package proxyless

import (
	"encoding/json"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/mesh/proxycfg"
)

func TestDirectory(t *testing.T) {
	d := Directory(filepath.Join(t.TempDir(), "new"))
	ln, err := d.Listen()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := d.Listen(); err == nil || !strings.Contains(err.Error(), "in use") {
		t.Errorf("a second process got the error %v, want that the directory is in use", err)
	}
	s := &proxycfg.Snapshot{
		Roots: &proxycfg.Roots{PEM: "roots\n"},
		Leaf:  &proxycfg.Leaf{CertPEM: "certificate", KeyPEM: "key\n", URI: "spiffe://11111111-2222-3333-4444-555555555555.consul/ns/default/dc/dc1/svc/web"},
	}
	for range 2 { // the second time, nothing changes
		if err := d.WriteFiles(s); err != nil {
			t.Fatal(err)
		}
	}
	text, err := os.ReadFile(d.filePath(certificateFile))
	if err != nil || string(text) != "certificate\nkey\n" {
		t.Errorf("got the certificate %q, %v, want it with its key", text, err)
	}
	text, err = os.ReadFile(d.BootstrapPath())
	if err != nil || !json.Valid(text) || !strings.Contains(string(text), `"region": "dc1"`) {
		t.Errorf("got the bootstrap %s, %v", text, err)
	}
	files, err := os.ReadDir(string(d))
	if err != nil || len(files) != 4 {
		t.Errorf("got the files %v, %v, want 4", files, err)
	}
	for _, f := range append(files, nil) {
		path, want := string(d), os.FileMode(0o700)
		if f != nil {
			path, want = d.filePath(f.Name()), 0o600
		}
		if info, err := os.Stat(path); err != nil || info.Mode().Perm() != want {
			t.Errorf("%s has the mode %v, %v, want %v", path, info.Mode().Perm(), err, want)
		}
	}

	// A process that was killed leaves its socket.
	ln.(*net.UnixListener).SetUnlinkOnClose(false)
	if err := ln.Close(); err != nil {
		t.Fatal(err)
	}
	if ln, err = d.Listen(); err != nil {
		t.Fatal(err)
	}
	if err := ln.Close(); err != nil {
		t.Error(err)
	}
	if err := os.Chmod(string(d), 0o777); err != nil { // the mistake that is tested
		t.Fatal(err)
	}
	if _, err := d.Listen(); err == nil || !strings.Contains(err.Error(), "other users") {
		t.Errorf("got the error %v for a directory that all users can change", err)
	}
	if _, err := Directory("/" + strings.Repeat("x", 200)).Listen(); err == nil || !strings.Contains(err.Error(), "shorter path") {
		t.Errorf("got the error %v for a path that is too long", err)
	}
}
