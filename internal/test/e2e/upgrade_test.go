package e2e

import (
	"archive/tar"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
)

// testdata/first-release.tar.gz is the data directory of a server of the first version after a
// kill -9. It has the keys kept/1 to kept/320 without kept/7, a node that was registered by hand,
// two snapshots, and a log with later entries. Every later version must open it.
func TestDataOfTheFirstVersionOpens(t *testing.T) {
	binDir := binaryDir(t)
	dir := t.TempDir()
	extractArchive(t, "testdata/first-release.tar.gz", filepath.Join(dir, "data"))
	p, err := agentproc.Start(agentproc.Spec{
		Binary: filepath.Join(binDir, "ctl"), Dir: dir, Name: "kept", Bind: addresses.Loopback(1)[0], Server: true, Expect: 1,
	})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Kill()
	ctx, cancel := context.WithTimeout(t.Context(), waitTimeout)
	defer cancel()
	if err := p.Await(ctx, 50*time.Millisecond, func(ctx context.Context) bool { return p.Put(ctx, http.DefaultClient, "new", "1") }); err != nil {
		t.Fatalf("%v: %s", err, p.LogTail(2000))
	}
	var keys []struct {
		Key                      string
		Value                    []byte
		CreateIndex, ModifyIndex uint64
	}
	mustGetJSON(t, p, "/v1/kv/kept/?recurse", &keys)
	found := map[string]string{}
	for _, k := range keys {
		found[k.Key] = string(k.Value)
		if k.CreateIndex == 0 || k.ModifyIndex != k.CreateIndex {
			t.Errorf("key %s has CreateIndex %d and ModifyIndex %d", k.Key, k.CreateIndex, k.ModifyIndex)
		}
	}
	for i := 1; i <= 320; i++ {
		key, want := fmt.Sprint("kept/", i), fmt.Sprint("value ", i)
		if i == 7 {
			want = "" // deleted
		}
		if found[key] != want {
			t.Errorf("%s = %q, want %q", key, found[key], want)
		}
	}
	var services []struct{ Address string }
	if mustGetJSON(t, p, "/v1/catalog/service/db", &services); len(services) != 1 || services[0].Address != "10.0.0.9" {
		t.Errorf("service db is %+v, want one at 10.0.0.9", services)
	}
	var peers struct{ Servers []struct{ ID string } }
	mustGetJSON(t, p, "/v1/operator/raft/configuration", &peers)
	if len(peers.Servers) != 1 || peers.Servers[0].ID != "5f0e2a7c-9d1b-4c53-8a64-2b7de0c1f3a9" {
		t.Errorf("Raft configuration %+v, want the server under its old id", peers)
	}
	// The leader must create a cluster ID, which the first version did not have.
	identity := filepath.Join(dir, "data", "raft", "identity")
	if err := p.Await(ctx, 50*time.Millisecond, func(context.Context) bool {
		b, err := os.ReadFile(identity)
		var id struct {
			Cluster string
			Strict  bool
		}
		return err == nil && len(b) > 12 && json.Unmarshal(b[8:len(b)-4], &id) == nil && id.Cluster != "" && id.Strict
	}); err != nil {
		t.Errorf("the cluster has no id: %v", err)
	}
}

func mustGetJSON(t *testing.T, p *agentproc.Process, path string, into any) {
	t.Helper()
	resp, err := http.Get("http://" + p.Spec.HTTPAddr() + path)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if err := json.NewDecoder(resp.Body).Decode(into); err != nil {
		t.Fatalf("GET %s: %s, %v", path, resp.Status, err)
	}
}

// extractArchive extracts the regular files of an archive into dir.
func extractArchive(t *testing.T, archive, dir string) {
	t.Helper()
	f, err := os.Open(archive)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	plain, err := gzip.NewReader(f)
	if err != nil {
		t.Fatal(err)
	}
	for files := tar.NewReader(plain); ; {
		h, err := files.Next()
		if errors.Is(err, io.EOF) {
			return
		}
		if err != nil {
			t.Fatal(err)
		}
		if h.Typeflag != tar.TypeReg {
			continue
		}
		path := filepath.Join(dir, filepath.Clean("/"+h.Name))
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		content, err := io.ReadAll(files)
		if err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, content, 0o600); err != nil {
			t.Fatal(err)
		}
	}
}
