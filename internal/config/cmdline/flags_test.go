package cmdline

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/util/hclfile"
	"github.com/google/go-cmp/cmp"
	"github.com/spf13/pflag"
)

// memFiles is a file system in memory; paths have no leading slash.
type memFiles struct{ fstest.MapFS }

func (m memFiles) Stat(p string) (fs.FileInfo, error) { return fs.Stat(m.MapFS, filepath.ToSlash(p)) }
func (m memFiles) ReadDir(p string) ([]fs.DirEntry, error) {
	return fs.ReadDir(m.MapFS, filepath.ToSlash(p))
}
func (m memFiles) ReadFile(p string) ([]byte, error) {
	return fs.ReadFile(m.MapFS, filepath.ToSlash(p))
}

func newMemFiles(pairs ...string) memFiles {
	m := memFiles{fstest.MapFS{}}
	for i := 0; i < len(pairs); i += 2 {
		m.MapFS[pairs[i]] = &fstest.MapFile{Data: []byte(pairs[i+1])}
	}
	return m
}

// flagLoad parses a command line and loads the configuration.
func flagLoad(t *testing.T, f hclfile.FS, args ...string) (*config.Config, []hclfile.Warning, error) {
	t.Helper()
	set := pflag.NewFlagSet("agent", pflag.ContinueOnError)
	flags := Bind(set)
	if err := set.Parse(args); err != nil {
		t.Fatal(err)
	}
	return flags.Load(f)
}

func TestDataInAConfigurationDirectory(t *testing.T) {
	for _, c := range []struct{ name, file, text, warns, problem string }{
		{"data of an agent", "server_metadata.json", `{"last_seen_unix":1}`, "contains agent data", ""},
		{"a damaged file of the agent", "server_metadata.json", `{"last_`, "contains agent data", ""},
		{"a file of the agent that is not JSON", "node-id", "0123", "contains agent data", ""},
		{"data of others", "state.json", `{"last_seen_unix":1,"xyzzy_plugh":{}}`, "contains no configuration keys", ""},
		{"a misspelt key", "x.json", `{"encrpyt":"x"}`, "", `did you mean "encrypt"?`},
		{"an unknown key and a known one", "x.json", `{"last_seen_unix":1,"server":true}`, "", "last_seen_unix: invalid config key"},
	} {
		t.Run(c.name, func(t *testing.T) {
			_, warnings, err := flagLoad(t, newMemFiles("d/a.json", `{"data_dir":"/d"}`, "d/"+c.file, c.text), "--config-dir=d")
			if c.problem == "" && err != nil || c.problem != "" && (err == nil || !strings.Contains(err.Error(), c.problem)) {
				t.Errorf("got error %v, want %q", err, c.problem)
			}
			if text := fmt.Sprint(warnings); c.warns != "" && !strings.Contains(text, c.warns) {
				t.Errorf("got warnings %s, want %q", text, c.warns)
			}
		})
	}
	if _, _, err := flagLoad(t, newMemFiles("state.json", `{"last_seen_unix":1}`), "--config-file=state.json"); err == nil {
		t.Error("no error for a named file without configuration keys")
	}
}

func TestFlagsLoad(t *testing.T) {
	f := newMemFiles("a.json", `{"data_dir":"/a","retry_join":["a1"],"node_name":"file","ports":{"http":1}}`, "d/b.json", `{"retry_join":["b1"]}`, "plain", `{"data_dir":"/p"}`)
	for _, c := range []struct {
		name    string
		args    []string
		check   func(*config.Config) any
		want    any
		wantErr string
	}{
		{name: "list flag before files", args: []string{"--config-file=a.json", "--config-dir=d", "--retry-join=flag1", "--join=flag2"},
			check: func(c *config.Config) any { return c.RetryJoin }, want: []string{"flag2", "flag1", "a1", "b1"}},
		{name: "list flag is not split at commas", args: []string{"--dev", "--retry-join=a,b"}, check: func(c *config.Config) any { return c.RetryJoin }, want: []string{"a,b"}},
		{name: "scalar flag after files, -hcl last", args: []string{"--config-file=a.json", "--node=flag", "--http-port=2", `--hcl=ports { http = 3 }`},
			check: func(c *config.Config) any { return []any{c.NodeName, c.Ports.HTTP} }, want: []any{"flag", 3}},
		{name: "flag set to false", args: []string{"--dev", "--ui=false"}, check: func(c *config.Config) any { return c.UI.Enabled }, want: false},
		{name: "the command lines of today", args: strings.Fields("--server --disable-host-node-id --bind=127.0.0.2 --bootstrap-expect=3 --client=0.0.0.0 --ui --data-dir=/x"),
			check: func(c *config.Config) any {
				return []any{c.Server, c.BindAddr, c.BootstrapExpect, c.ClientAddr, c.UI.Enabled}
			}, want: []any{true, "127.0.0.2", 3, "0.0.0.0", true}},
		{name: "node meta", args: []string{"--dev", "--node-meta=a:1", "--node-meta", "b:2"}, check: func(c *config.Config) any { return c.NodeMeta }, want: map[string]string{"a": "1", "b": "2"}},
		{name: "config format", args: []string{"--config-file=plain", "--config-format=json"}, check: func(c *config.Config) any { return c.DataDir }, want: "/p"},
		{name: "bad config format", args: []string{"--config-format=yaml"}, wantErr: `-config-format must be either "hcl" or "json"`},
		{name: "missing file, nothing invented", args: []string{"--config-file=nope.json"}, wantErr: "nope.json: cannot read"},
		{name: "bad fragment", args: []string{"--dev", "--hcl=a = = b"}, wantErr: "flag -hcl[0]:1:5: not valid HCL"},
		{name: "flag named in a broken rule", args: []string{"--data-dir=/x", "--bootstrap-expect=3"}, wantErr: "flag -bootstrap-expect: bootstrap_expect: 'bootstrap_expect > 0' requires 'server = true'"},
	} {
		t.Run(c.name, func(t *testing.T) {
			cfg, _, err := flagLoad(t, f, c.args...)
			if c.wantErr != "" {
				if err == nil || !strings.Contains(err.Error(), c.wantErr) || strings.Contains(err.Error(), "problems") {
					t.Fatalf("got %v, want one problem with %q", err, c.wantErr)
				}
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			if d := cmp.Diff(c.check(cfg), c.want); d != "" {
				t.Errorf("got - want +:\n%s", d)
			}
		})
	}
}

// TestIssueConfiguration loads the first server.json that ctl users wrote.
func TestIssueConfiguration(t *testing.T) {
	f := newMemFiles("c/server.json", `{
  "datacenter": "consul_cluster",
  "bind_addr": "192.168.17.161",
  "data_dir": "/opt/consul/data",
  "log_level": "INFO",
  "node_name": "consul-server01",
  "server": true,
  "bootstrap_expect": 3,
  "client_addr": "0.0.0.0",
  "enable_syslog": true,
  "rejoin_after_leave": true,
  "ui": true,
  "log_file": "/opt/consul/log",
  "retry_join": ["192.168.17.161", "192.168.16.197", "192.168.17.221"]
}`)
	c, warnings, err := flagLoad(t, f, "--config-dir=c")
	if err != nil {
		t.Fatal(err)
	}
	if _, _, err := c.Resolve(config.Host{}); err != nil {
		t.Error(err)
	}
	ui := 0
	for _, w := range warnings {
		if w.Key == "ui" {
			ui++
		}
	}
	if ui != 1 {
		t.Errorf("%d warnings about ui, want 1:\n%v", ui, warnings)
	}
}

// TestExamples loads every directory of configs/ as an agent would.
func TestExamples(t *testing.T) {
	root := filepath.Join("..", "..", "..", "configs")
	seen := 0
	err := filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.IsDir() || path == root {
			return err
		}
		if e.Name() == "monitoring" { // for Prometheus and Grafana
			return filepath.SkipDir
		}
		entries, err := os.ReadDir(path)
		if err != nil || !strings.Contains(strings.Join(entryNames(entries), " "), ".") {
			return err
		}
		seen++
		t.Run(filepath.Base(path), func(t *testing.T) {
			if _, _, err := flagLoad(t, hclfile.OS{}, "--config-dir="+path); err != nil {
				t.Error(err)
			}
		})
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if seen < 7 {
		t.Errorf("only %d example directories", seen)
	}
}

func entryNames(entries []fs.DirEntry) []string {
	var list []string
	for _, e := range entries {
		list = append(list, e.Name())
	}
	return list
}

// TestFlagNames pins the names of all flags, because scripts use them.
func TestFlagNames(t *testing.T) {
	fs := pflag.NewFlagSet("agent", pflag.ContinueOnError)
	Bind(fs)
	var got []string
	fs.VisitAll(func(f *pflag.Flag) { got = append(got, f.Name) })
	want := strings.Fields(`advertise advertise-wan allow-write-http-from alt-domain auto-reload-config bind bootstrap bootstrap-expect
		check_output_max_size client config-dir config-file config-format data-dir datacenter default-query-time dev disable-host-node-id
		disable-keyring-file dns-port domain enable-local-script-checks enable-script-checks encrypt grpc-port grpc-tls-port hcl http-port
		https-port join join-wan log-file log-json log-level log-rotate-bytes log-rotate-duration log-rotate-max-files max-query-time node
		node-id node-meta non-voting-server partition pid-file primary-gateway protocol raft-protocol read-replica recursor rejoin
		retry-interval retry-interval-wan retry-join retry-join-wan retry-max retry-max-wan segment serf-lan-allowed-cidrs serf-lan-bind
		serf-lan-port serf-wan-allowed-cidrs serf-wan-bind serf-wan-port server server-port syslog ui ui-content-path ui-dir`)
	slices.Sort(got)
	if d := cmp.Diff(got, want); d != "" {
		t.Errorf("got - want +:\n%s", d)
	}
}
