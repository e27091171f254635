package compare

import (
	"context"
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/ctl-sh/ctl/internal/test/bench"
)

func TestParsePeers(t *testing.T) {
	t.Parallel()
	name, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	tests := []struct {
		name, list string
		want       []Target
		wantErr    string
	}{
		{name: "no peers", list: " "},
		{name: "the name decides the kind", list: "Consul1.16=P etcd=P before=P", want: []Target{
			{"Consul1.16", name, bench.Consul}, {"etcd", name, bench.Etcd}, {"before", name, bench.Ctl},
		}},
		{name: "a program without a name", list: "P", wantErr: "NAME=PATH pairs"},
		{name: "commas", list: "a=P,b=P", wantErr: "expected space-separated"},
		{name: "a name twice", list: "etcd=P etcd=P", wantErr: "name etcd is already in use"},
		{name: "the name of the first column", list: "ctl=P", wantErr: "name ctl is already in use"},
		{name: "a program that does not exist", list: "etcd=/no/etcd", wantErr: "etcd=/no/etcd"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			got, err := ParsePeers(strings.ReplaceAll(tt.list, "P", name))
			if (err != nil) != (tt.wantErr != "") || err != nil && !strings.Contains(err.Error(), tt.wantErr) {
				t.Fatalf("ParsePeers(%q): error %v, want %q", tt.list, err, tt.wantErr)
			}
			if diff := cmp.Diff(got, tt.want); diff != "" {
				t.Errorf("ParsePeers(%q) (-got +want):\n%s", tt.list, diff)
			}
		})
	}
}

func TestTargetsTakeTurns(t *testing.T) {
	t.Parallel()
	var order []string
	run := func(_ context.Context, c bench.Config) ([]bench.Measurement, error) {
		order = append(order, c.Binary)
		if len(order) == 2 {
			return nil, errors.New("no leader")
		}
		return []bench.Measurement{{}}, nil
	}
	c := bench.DefaultConfig()
	c.Dir = t.TempDir()
	results, err := Run(t.Context(), c,
		[]Target{{"ctl", "a", bench.Ctl}, {"consul", "b", bench.Consul}, {"etcd", "c", bench.Etcd}},
		[]bench.Scenario{{Name: "kv", Peers: bench.Etcd, Run: run}, {Name: "dns", Peers: bench.Consul, Run: run}}, 2)
	if got, want := strings.Join(order, ""), "abcbca"+"abba"; got != want {
		t.Errorf("order of the programs = %s, want %s", got, want)
	}
	if want := "kv with consul, run as Consul: no leader"; err == nil || err.Error() != want || len(results) != 9 {
		t.Errorf("%d results and error %v, want 9 and %s", len(results), err, want)
	}
}

func TestWriteTable(t *testing.T) {
	t.Parallel()
	put := func(name string, round int, rate float64) Result {
		return Result{bench.Measurement{Scenario: "kv", Case: "put", Clients: 64, Rate: rate, Ops: 1, CPU: time.Millisecond}, name, round}
	}
	failed := put("etcd", 2, 1000)
	failed.Errors, failed.Problem = 2, "timeout"
	var out strings.Builder
	err := WriteTable(&out, []Target{{Name: "ctl"}, {Name: "etcd"}}, []Result{
		// The ratio of the medians would be 3.
		put("ctl", 0, 2000), put("etcd", 0, 1000), put("ctl", 1, 8000), put("etcd", 1, 4000), put("ctl", 2, 3000), failed,
		{bench.Measurement{Scenario: "kv", Case: "get", Clients: 1}, "ctl", 0},
		{bench.Measurement{Scenario: "memory", Case: "dev agent", Bytes: 30 << 20}, "ctl", 0},
	})
	if err != nil {
		t.Fatal(err)
	}
	const want = `
kv

| case      | unit   | ctl  | etcd | ctl/etcd |
| ---       | ---    | ---  | ---  | ---      |
| put, c=64 | ops/s  | 3000 | 1000 | ×2.00    |
| put, c=64 | µs CPU | 1000 | 1000 | ×1.00    |

memory

| case      | unit | ctl  | etcd | ctl/etcd |
| ---       | ---  | ---  | ---  | ---      |
| dev agent | MiB  | 30.0 | -    | -        |
` + legend + `
etcd, put, c=64: 2 errors, such as: timeout

ctl, get, c=1: no operations completed in time; increase -duration
`
	if got := out.String(); got != want {
		t.Errorf("got:\n%s\nwant:\n%s", got, want)
	}
}
