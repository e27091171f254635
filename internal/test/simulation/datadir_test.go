package simulation

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/test/schedule"
	"github.com/ctl-sh/ctl/internal/util/backoff"
)

// testdata/data-N.tar.gz is the data directory of a single server, and data-N.json holds that server's responses before
// it stopped. Every later version must open the directory and return the same responses. A release that stores new data
// adds a directory with
//
//	go test ./internal/test/simulation -run TestDataOfEarlierVersionsOpens -write
//
// The private key in the directory belongs to a CA used only by this test.
var writeData = flag.Bool("write", false, "add a data directory of this version to testdata, for later versions to open")

// fixtureServer is the server whose data directory is stored in testdata.
var fixtureServer = &schedule.Server{Name: "keeper", Addr: netip.MustParseAddr("10.0.0.1"), Expect: 1}

func TestDataOfEarlierVersionsOpens(t *testing.T) {
	if *writeData {
		addFixture(t)
	}
	archives, err := filepath.Glob("testdata/data-*.tar.gz")
	if err != nil || len(archives) == 0 {
		t.Fatalf("testdata has no data of earlier versions: %v", err)
	}
	for _, archive := range archives {
		t.Run(filepath.Base(archive), func(t *testing.T) {
			t.Parallel()
			text, err := os.ReadFile(responsesPath(archive))
			if err != nil {
				t.Fatal(err)
			}
			var responses map[string]any
			if err := decodeJSON(text, &responses); err != nil {
				t.Fatal(err)
			}
			c := NewCluster(t.TempDir(), *level, 1)
			if err := unpackArchive(archive, c.DataDir(fixtureServer)); err != nil {
				t.Fatal(err)
			}
			err = runFixtureServer(t, c, 24*time.Hour, func(ctx context.Context) error {
				var lost []error
				for _, path := range slices.Sorted(maps.Keys(responses)) {
					now, err := getJSON(ctx, c, path)
					if err != nil {
						return err
					}
					for _, difference := range diffJSON("", responses[path], now) {
						lost = append(lost, fmt.Errorf("GET %s: %s", path, difference))
					}
				}
				return errors.Join(errors.Join(lost...), checkCanSignLeaf(ctx, c))
			})
			if err != nil {
				t.Errorf("this version does not read the data of an earlier one, so that the servers of existing clusters would not start, or lose data: %v\n"+
					"Stored data keeps its number, name and type. Add a new form beside the old one, and read both", err)
			}
		})
	}
}

// checkCanSignLeaf requests a certificate to check the CA's private key, which no response contains.
func checkCanSignLeaf(ctx context.Context, c *Cluster) error {
	var leaf struct{ CertPEM string }
	body, err := requestOK(ctx, c, http.MethodGet, "/v1/agent/connect/ca/leaf/new", "")
	if err != nil {
		return err
	}
	if err := decodeJSON(body, &leaf); err != nil || leaf.CertPEM == "" {
		return fmt.Errorf("a new certificate is %s: %w", body, err)
	}
	return nil
}

// addFixture stores a data directory with data of every kind, both in a snapshot and in the log
// after it.
func addFixture(t *testing.T) {
	t.Helper()
	c := NewCluster(t.TempDir(), *level, 1)
	responses := map[string]any{}
	err := runFixtureServer(t, c, 0, func(ctx context.Context) error {
		if err := storeAll(ctx, c, "snapshot", `{"LeafCertTTL": "100h"}`); err != nil {
			return err
		}
		backoff.Sleep(ctx, time.Hour) // the leader deletes expired data
		for i := range 250 {
			if _, err := requestOK(ctx, c, http.MethodPut, "/v1/kv/count", fmt.Sprint(i)); err != nil {
				return err
			}
		}
		backoff.Sleep(ctx, time.Minute)
		if taken, err := filepath.Glob(filepath.Join(c.DataDir(fixtureServer), "raft", "snapshots", "*", "state.bin")); len(taken) == 0 {
			return fmt.Errorf("the server has taken no snapshot: %w", err)
		}
		// Another key size creates another root certificate.
		if err := storeAll(ctx, c, "log", `{"LeafCertTTL": "100h", "PrivateKeyBits": 384}`); err != nil {
			return err
		}
		backoff.Sleep(ctx, time.Minute) // the agent writes its services to the catalog
		for _, path := range stablePaths {
			a, err := getJSON(ctx, c, path)
			if err != nil {
				return err
			}
			responses[path] = a
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	archive := ""
	for n := 1; ; n++ {
		archive = fmt.Sprintf("testdata/data-%d.tar.gz", n)
		if _, err := os.Stat(archive); errors.Is(err, fs.ErrNotExist) {
			break
		}
	}
	text, err := json.MarshalIndent(responses, "", " ")
	if err == nil {
		err = errors.Join(os.MkdirAll("testdata", 0o755), packArchive(c.DataDir(fixtureServer), archive), os.WriteFile(responsesPath(archive), append(text, '\n'), 0o644))
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%s is new: commit it with %s", archive, responsesPath(archive))
}

func responsesPath(archive string) string { return strings.TrimSuffix(archive, ".tar.gz") + ".json" }

// stablePaths are the reads whose responses must never change. None of them includes the ctl version.
var stablePaths = []string{
	"/v1/kv/?recurse",
	"/v1/catalog/services",
	"/v1/catalog/node/far-snapshot",
	"/v1/catalog/node/far-log",
	"/v1/health/node/keeper",
	"/v1/health/node/far-snapshot",
	"/v1/health/node/far-log",
	"/v1/coordinate/node/far-snapshot",
	"/v1/coordinate/node/far-log",
	"/v1/agent/services",
	"/v1/agent/checks",
	"/v1/connect/ca/roots",
	"/v1/connect/ca/configuration",
	"/v1/operator/autopilot/configuration",
	"/v1/status/peers",
}

// storeAll writes data of every kind. Its names end with where, the place that will have it:
// the snapshot or the log.
func storeAll(ctx context.Context, c *Cluster, where, caConfig string) error {
	far := `{"Node": "far-` + where + `", "Address": "192.0.2.1"`
	for _, r := range []struct{ method, path, body string }{
		{"PUT", "/v1/kv/WHERE/set?flags=7", "a value"},
		{"PUT", "/v1/kv/WHERE/made?cas=0", "made"},
		{"PUT", "/v1/kv/WHERE/made?cas=1", "refused"},
		{"PUT", "/v1/kv/WHERE/deleted", "deleted"},
		{"DELETE", "/v1/kv/WHERE/deleted", ""},
		{"PUT", "/v1/kv/WHERE/kept", "the index does not match"},
		{"DELETE", "/v1/kv/WHERE/kept?cas=1", ""},
		{"PUT", "/v1/kv/WHERE/tree/a", "a"},
		{"PUT", "/v1/kv/WHERE/tree/b", "b"},
		{"DELETE", "/v1/kv/WHERE/tree/?recurse", ""},
		{"PUT", "/v1/catalog/register", far + `, "NodeMeta": {"rack": "7"}, "Service": {"Service": "db", "Port": 5432, "Tags": ["primary"], "Meta": {"a": "b"}},
			"Check": {"CheckID": "db", "Name": "disk", "Status": "warning", "ServiceID": "db", "Output": "90 % full"}}`},
		{"PUT", "/v1/catalog/register", far + `, "Service": {"Service": "gone"}}`},
		{"PUT", "/v1/catalog/deregister", far + `, "ServiceID": "gone"}`},
		{"PUT", "/v1/coordinate/update", `{"Node": "far-WHERE", "Coord": {"Vec": [1, 2, 3, 4, 5, 6, 7, 8], "Error": 0.5, "Adjustment": 0.25, "Height": 0.125}}`},
		{"PUT", "/v1/agent/service/register", `{"Name": "near-WHERE", "Port": 80, "Check": {"CheckID": "near-WHERE", "TTL": "1000h"}}`},
		{"PUT", "/v1/agent/check/pass/near-WHERE?note=well", ""},
		{"PUT", "/v1/operator/autopilot/configuration", `{"CleanupDeadServers": false, "LastContactThreshold": "300ms", "MaxTrailingLogs": 300, "MinQuorum": 3, "ServerStabilizationTime": "11s"}`},
		{"PUT", "/v1/connect/ca/configuration", `{"Provider": "consul", "Config": ` + caConfig + `}`},
		{"GET", "/v1/agent/connect/ca/leaf/WHERE", ""},
	} {
		if _, err := requestOK(ctx, c, r.method, strings.ReplaceAll(r.path, "WHERE", where), strings.ReplaceAll(r.body, "WHERE", where)); err != nil {
			return err
		}
	}
	return nil
}

// runFixtureServer starts the server at a time after the beginning of fake time, calls f, and stops
// the server.
func runFixtureServer(t *testing.T, c *Cluster, at time.Duration, f func(context.Context) error) (err error) {
	t.Helper()
	runInBubble(t, func(ctx context.Context) {
		backoff.Sleep(ctx, at)
		if err = c.Start(fixtureServer); err == nil {
			if err = awaitWrite(ctx, c); err == nil {
				err = f(ctx)
			}
			err = errors.Join(err, c.Stop(fixtureServer))
		}
		err = errors.Join(err, c.Close())
	})
	return err
}

// awaitWrite waits until the server accepts writes.
func awaitWrite(ctx context.Context, c *Cluster) error {
	var err error
	for range 60 {
		if _, err = requestOK(ctx, c, http.MethodPut, "/v1/kv/started", ""); err == nil {
			return nil
		}
		backoff.Sleep(ctx, time.Second)
	}
	return fmt.Errorf("the server accepts no writes: %w", errors.Join(err, c.ExitError(fixtureServer)))
}

// requestOK returns the response body, or an error unless the status is 200.
func requestOK(ctx context.Context, c *Cluster, method, path, body string) ([]byte, error) {
	a, err := c.Request(ctx, fixtureServer.Slot, method, path, body)
	if err == nil && a.Status != http.StatusOK {
		err = fmt.Errorf("status %d: %s", a.Status, a.Body)
	}
	if err != nil {
		return nil, fmt.Errorf("%s %s: %w", method, path, err)
	}
	return a.Body, nil
}

func getJSON(ctx context.Context, c *Cluster, path string) (any, error) {
	body, err := requestOK(ctx, c, http.MethodGet, path, "")
	if err != nil {
		return nil, err
	}
	var a any
	return a, decodeJSON(body, &a)
}

// decodeJSON decodes JSON and keeps all digits of numbers.
func decodeJSON(text []byte, into any) error {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	return d.Decode(into)
}

// diffJSON lists the values in want that are missing or different in got. Additional object properties in got are
// allowed: later versions add some.
func diffJSON(path string, want, got any) []string {
	var all []string
	switch want := want.(type) {
	case map[string]any:
		members, ok := got.(map[string]any)
		if !ok {
			break
		}
		for _, name := range slices.Sorted(maps.Keys(want)) {
			all = append(all, diffJSON(path+"."+name, want[name], members[name])...)
		}
		return all
	case []any:
		elements, ok := got.([]any)
		if !ok || len(elements) != len(want) {
			break
		}
		for i := range want {
			all = append(all, diffJSON(fmt.Sprintf("%s[%d]", path, i), want[i], elements[i])...)
		}
		return all
	default:
		if want == got {
			return nil
		}
	}
	return []string{fmt.Sprintf("%s is %v, and was %v", path, got, want)}
}

func TestDiffJSON(t *testing.T) {
	for _, tt := range []struct {
		name, want, got string
		differences     int
	}{
		{"the same", `{"a": [1, {"b": null}]}`, `{"a": [1, {"b": null}]}`, 0},
		{"a further member", `{"a": 1}`, `{"a": 1, "b": 2}`, 0},
		{"a member less", `{"a": 1, "b": 2}`, `{"a": 1}`, 1},
		{"another value", `[{"a": 1}, {"a": 1}]`, `[{"a": 2}, {"a": "1"}]`, 2},
		{"a further element", `[1]`, `[1, 2]`, 1},
		{"another type", `{"a": {}}`, `{"a": []}`, 1},
		{"a large number", `9007199254740993`, `9007199254740992`, 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var want, got any
			if err := errors.Join(decodeJSON([]byte(tt.want), &want), decodeJSON([]byte(tt.got), &got)); err != nil {
				t.Fatal(err)
			}
			if all := diffJSON("", want, got); len(all) != tt.differences {
				t.Errorf("missing(%s, %s) = %q, want %d differences", tt.want, tt.got, all, tt.differences)
			}
		})
	}
}

// packArchive writes the regular files of a directory to an archive.
func packArchive(dir, archive string) error {
	var out bytes.Buffer
	compressed, err := gzip.NewWriterLevel(&out, gzip.BestCompression)
	if err != nil {
		return err
	}
	files := tar.NewWriter(compressed)
	err = filepath.WalkDir(dir, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		name, err := filepath.Rel(dir, path)
		if err != nil {
			return err
		}
		content, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		if err := files.WriteHeader(&tar.Header{Name: filepath.ToSlash(name), Size: int64(len(content)), Mode: 0o600}); err != nil {
			return err
		}
		_, err = files.Write(content)
		return err
	})
	if err = errors.Join(err, files.Close(), compressed.Close()); err != nil {
		return err
	}
	return os.WriteFile(archive, out.Bytes(), 0o644)
}

// unpackArchive extracts an archive written by packArchive into a directory.
func unpackArchive(archive, dir string) error {
	f, err := os.Open(archive)
	if err != nil {
		return err
	}
	defer f.Close()
	plain, err := gzip.NewReader(f)
	if err != nil {
		return err
	}
	for files := tar.NewReader(plain); ; {
		h, err := files.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		content, err := io.ReadAll(files)
		if err != nil {
			return err
		}
		path := filepath.Join(dir, filepath.FromSlash(h.Name))
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, content, 0o600)); err != nil {
			return err
		}
	}
}
