package snapshot_test

import (
	"bytes"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	archive "github.com/ctl-sh/ctl/internal/api/snapshot"
	"github.com/ctl-sh/ctl/internal/cli/clitest"
	"github.com/ctl-sh/ctl/internal/cli/cmd/snapshot"
	"github.com/ctl-sh/ctl/internal/state/catalog"
	"github.com/ctl-sh/ctl/internal/state/kv"
	"github.com/ctl-sh/ctl/internal/state/store/storetest"
)

// buildArchive returns an archive with the keys a/b/1, a/b/2 and c.
func buildArchive(t *testing.T) []byte {
	t.Helper()
	db := storetest.Open(t, catalog.Module(), kv.Module())
	for i, key := range []string{"a/b/1", "a/b/2", "c"} {
		storetest.Apply(t, db, uint64(i+1), kv.TypeChange, &kv.Change{Op: kv.Set, Key: key, Value: bytes.Repeat([]byte("x"), 1000)})
	}
	tx, _ := db.Read()
	var out bytes.Buffer
	if err := archive.Write(&out, archive.Meta{Version: 1, ID: "2-3-1", Index: 3, Term: 2}, func(w io.Writer) error { return db.Persist(tx, w) }); err != nil {
		t.Fatal(err)
	}
	return out.Bytes()
}

// TestAgent checks that operators who know Consul's snapshot agent learn what replaces it.
func TestAgent(t *testing.T) {
	got := clitest.Do(t, snapshot.NewCommand, clitest.Run{Args: []string{"snapshot", "agent", "-config-file=a.json"}})
	if !strings.Contains(got.Err, "Copy the snapshot_agent block to the server configuration") || got.Code != 1 {
		t.Errorf("%+v", got)
	}
}

func TestSaveVerifiesBeforeItReplacesAFile(t *testing.T) {
	good := buildArchive(t)
	for _, c := range []struct {
		name, body, out, err, kept string
	}{
		{"a whole archive", string(good), "Saved and verified snapshot to index 3\n", "", string(good)},
		{"half an archive", string(good[:len(good)/2]), "", "Error verifying the snapshot", "old"},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()
			file := filepath.Join(dir, "backup.snap")
			if err := os.WriteFile(file, []byte("old"), 0o600); err != nil {
				t.Fatal(err)
			}
			agent := clitest.NewAgent(t, map[string]clitest.Response{"GET /v1/snapshot": {Body: c.body}})
			got := clitest.Do(t, snapshot.NewCommand, clitest.Run{Args: []string{"snapshot", "save", file}, Agent: agent})
			if got.Out != c.out || !strings.Contains(got.Err, c.err) || (got.Code == 0) != (c.err == "") {
				t.Errorf("%+v", got)
			}
			if b, err := os.ReadFile(file); err != nil || string(b) != c.kept {
				t.Errorf("the file has %d bytes, %v", len(b), err)
			}
			if left, _ := os.ReadDir(dir); len(left) != 1 {
				t.Errorf("left: %v", left)
			}
		})
	}
}

func TestRestoreReadsTheFileFirst(t *testing.T) {
	good, file := buildArchive(t), filepath.Join(t.TempDir(), "backup.snap")
	agent := clitest.NewAgent(t, map[string]clitest.Response{"PUT /v1/snapshot": {}})
	for _, c := range []struct {
		content  []byte
		out, err string
		requests int
	}{
		{good[:100], "", "Error reading " + file, 0},
		{good, "Restored snapshot\n", "", 1},
	} {
		if err := os.WriteFile(file, c.content, 0o600); err != nil {
			t.Fatal(err)
		}
		got := clitest.Do(t, snapshot.NewCommand, clitest.Run{Args: []string{"snapshot", "restore", file}, Agent: agent})
		if got.Out != c.out || !strings.Contains(got.Err, c.err) || len(agent.Requests()) != c.requests {
			t.Errorf("%d bytes: %+v, requests %v", len(c.content), got, agent.RequestLines())
		}
	}
	if body := agent.Requests()[0].Body; body != string(good) {
		t.Errorf("sent %d of %d bytes", len(body), len(good))
	}
}

func TestProgressOfARestore(t *testing.T) {
	file := filepath.Join(t.TempDir(), "backup.snap")
	if err := os.WriteFile(file, buildArchive(t), 0o600); err != nil {
		t.Fatal(err)
	}
	agent := clitest.NewAgent(t, map[string]clitest.Response{"PUT /v1/snapshot": {}})
	got := clitest.Do(t, snapshot.NewCommand, clitest.Run{Args: []string{"snapshot", "restore", "-progress=json", file}, Agent: agent})
	if sending, restoring, _ := strings.Cut(got.Err, "\n"); !strings.Contains(sending, `"What":"Sending"`) || !strings.Contains(restoring, `"What":"Restoring"`) {
		t.Errorf("progress as JSON: %s", got.Err)
	}
	got = clitest.Do(t, snapshot.NewCommand, clitest.Run{Args: []string{"snapshot", "restore", file}, Agent: agent})
	if got.Err != "" {
		t.Errorf("progress without a terminal: %q", got.Err)
	}
}

func TestInspect(t *testing.T) {
	file := filepath.Join(t.TempDir(), "backup.snap")
	if err := os.WriteFile(file, buildArchive(t), 0o600); err != nil {
		t.Fatal(err)
	}
	got := clitest.Do(t, snapshot.NewCommand, clitest.Run{Args: []string{"snapshot", "inspect", "-kvdetails", "-kvdepth=1", "-kvfilter=a", file}})
	for _, want := range []string{" ID           2-3-1\n", " Index        3\n", " KVS          3          3KB\n", " Key Name      Count      Size\n", " a             2          2KB\n"} {
		if !strings.Contains(strings.Join(strings.Fields(got.Out), " "), strings.Join(strings.Fields(want), " ")) {
			t.Errorf("no %q in\n%s%s", want, got.Out, got.Err)
		}
	}
	got = clitest.Do(t, snapshot.NewCommand, clitest.Run{Args: []string{"snapshot", "inspect", "-format=json", file}})
	if !strings.Contains(got.Out, `"StatsKV": null`) || !strings.Contains(got.Out, `"Name": "KVS"`) {
		t.Errorf("JSON: %s%s", got.Out, got.Err)
	}
}

func TestDecode(t *testing.T) {
	good := string(buildArchive(t))
	args := []string{"snapshot", "decode", "-"}
	got := clitest.Do(t, snapshot.NewCommand, clitest.Run{Args: args, In: good})
	var keys []string
	for line := range strings.Lines(got.Out) {
		var row struct {
			Type string
			Data struct {
				Key   string
				Value []byte
			}
		}
		if err := json.Unmarshal([]byte(line), &row); err != nil {
			t.Fatalf("line %q: %v", line, err)
		}
		if row.Type == "KVS" && len(row.Data.Value) == 1000 {
			keys = append(keys, row.Data.Key)
		}
	}
	if want := []string{"a/b/1", "a/b/2", "c"}; !slices.Equal(keys, want) {
		t.Errorf("got keys %q, want %q; stderr: %s", keys, want, got.Err)
	}
	got = clitest.Do(t, snapshot.NewCommand, clitest.Run{Args: args, In: good[:len(good)-20]})
	if got.Code != 1 || got.Out != "" {
		t.Errorf("truncated archive: got %+v, want exit code 1 and no output", got)
	}
}
