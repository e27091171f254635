package kv

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"runtime"
	"runtime/debug"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/cli"
	"github.com/ctl-sh/ctl/internal/util/iostreams"
	"github.com/spf13/cobra"
)

// manyKeys is the number of keys that the streaming tests read. Their JSON alone has 6 MB.
const manyKeys = 60_000

// newKeysServer returns a server that responds to every request with n keys, generated on the fly.
func newKeysServer(t *testing.T, n int) *httptest.Server {
	t.Helper()
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		b := bufio.NewWriterSize(w, 64<<10)
		defer b.Flush()
		io.WriteString(b, "[")
		for i := range n {
			if i > 0 {
				io.WriteString(b, ",")
			}
			fmt.Fprintf(b, `{"LockIndex":0,"Key":"k/%07d","Flags":0,"Value":"dmFsdWU=","CreateIndex":%d,"ModifyIndex":%d}`, i, i+10, i+10)
		}
		io.WriteString(b, "]")
	}))
	t.Cleanup(srv.Close)
	return srv
}

// heapSamplingWriter counts lines and records the peak heap size after a GC, because the amount of uncollected garbage
// depends on the host.
type heapSamplingWriter struct {
	lines, writes int
	heap          uint64
}

func (c *heapSamplingWriter) Write(p []byte) (int, error) {
	c.lines += strings.Count(string(p), "\n")
	if c.writes++; c.writes%4 == 0 {
		var m runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&m)
		c.heap = max(c.heap, m.HeapAlloc)
	}
	return len(p), nil
}

// TestReadsAreConstantInMemory reads many keys in every format that can be streamed, and limits the
// heap to a few megabytes.
func TestReadsAreConstantInMemory(t *testing.T) {
	const limit = 4 << 20
	// On a busy host, uncollected garbage would count as the command's memory, so run the GC early.
	defer debug.SetGCPercent(debug.SetGCPercent(25))
	for _, c := range []struct {
		args  string
		lines int
	}{
		{"kv get -recurse k/", manyKeys},
		{"kv get -recurse -o jsonl k/", manyKeys},
		{"kv get -recurse -o table k/", manyKeys + 1},
		{"kv export k/", 5*manyKeys + 2},
	} {
		t.Run(c.args, func(t *testing.T) {
			srv := newKeysServer(t, manyKeys)
			var out heapSamplingWriter
			streams, _, errOut := iostreams.NewForTest("")
			streams.Out = iostreams.NewWriter(&out)
			f := &cli.Factory{Streams: streams, LookupEnv: func(name string) (string, bool) { return srv.URL, name == "CTL_HTTP_ADDR" }}
			root := f.Root("ctl", "Test", "Test.", &cobra.Command{Use: "version", Run: func(*cobra.Command, []string) {}}, NewCommand(f))
			runtime.GC()
			var before runtime.MemStats
			runtime.ReadMemStats(&before)
			if code := f.Run(context.Background(), root, strings.Fields(c.args)); code != 0 {
				t.Fatalf("exit code %d: %s", code, errOut)
			}
			if out.lines != c.lines {
				t.Errorf("%d lines, want %d", out.lines, c.lines)
			}
			if out.heap == 0 || out.heap > before.HeapAlloc+limit {
				t.Errorf("the heap grew from %d to %d bytes, limit %d more", before.HeapAlloc, out.heap, limit)
			}
			t.Logf("heap at most %d KiB, %d KiB before", out.heap>>10, before.HeapAlloc>>10)
		})
	}
}

// TestTruncatedResponses checks that a truncated response is not mistaken for a complete one.
func TestTruncatedResponses(t *testing.T) {
	for _, c := range []struct{ name, args, body, out, err string }{
		{"in a key", "kv get -recurse a", `[{"Key":"a","Value":"MQ=="},{"Key":`, "a:1\n", "Error querying Consul agent: the response ended after 1 key: unexpected EOF\n"},
		{"behind a key", "kv get -recurse a", `[{"Key":"a","Value":"MQ=="}`, "a:1\n", "Error querying Consul agent: the response ended after 1 key: "},
		{"export stays open", "kv export", `[{"Key":"a","Value":"MQ=="}`, "[\n\t{\n\t\t\"key\": \"a\",\n\t\t\"flags\": 0,\n\t\t\"value\": \"MQ==\"\n\t}", "Error querying Consul agent: the response ended"},
		{"no JSON", "kv get -recurse a", `<html>`, "", "Error querying Consul agent: read keys: invalid character '<'"},
		{"null", "kv get -recurse a", `null`, "", ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, c.body) }))
			defer srv.Close()
			streams, out, errOut := iostreams.NewForTest("")
			f := &cli.Factory{Streams: streams, LookupEnv: func(name string) (string, bool) { return srv.URL, name == "CTL_HTTP_ADDR" }}
			root := f.Root("ctl", "Test", "Test.", &cobra.Command{Use: "version", Run: func(*cobra.Command, []string) {}}, NewCommand(f))
			code := f.Run(t.Context(), root, strings.Fields(c.args))
			if (code == 0) != (c.err == "") || out.String() != c.out || !strings.HasPrefix(errOut.String(), c.err) {
				t.Errorf("exit code %d, out %q, err %q", code, out, errOut)
			}
		})
	}
}
