package validate

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/cli/clitest"
)

func TestValidate(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"good.json":  `{"data_dir": "/tmp/ctl", "server": true, "bootstrap": true}`,
		"warns.json": `{"data_dir": "/tmp/ctl", "datacenter": "consul_cluster"}`,
		"bad.json":   `{"data_dir": "/tmp/ctl", "servr": true}`,
		"good.txt":   `data_dir = "/tmp/ctl"`,
		"dir/a.json": `{"data_dir": "/tmp/ctl"}`,
		"dir/b.hcl":  `node_name = "n1"`,
		"defs.json":  `{"data_dir": "/tmp/ctl", "bind_addr": "127.0.0.1", "service": {"name": "x", "check": {"http": "http://x"}}, "watches": [{"type": "nope"}]}`,
	} {
		p := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(p), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(p, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		name     string
		args     string // @ stands for the directory
		code     int
		out, err string // substrings; @ stands for the directory
		quiet    bool   // nothing on standard output
	}{
		{"valid", "@/good.json", 0, "Configuration is valid!\n", "", false},
		{"valid and quiet", "-quiet @/good.json", 0, "", "", true},
		{"directory of both formats", "@/dir", 0, "Configuration is valid!\n", "", false},
		{"warnings go to stderr", "@/warns.json", 0, "Configuration is valid!\n", "warning: @/warns.json:1:", false},
		{"warnings and quiet", "-quiet @/warns.json", 0, "", "", true},
		{"unknown key", "@/bad.json", 1, "", "Config validation failed: @/bad.json:1:", true},
		{"nearest key", "@/bad.json", 1, "", `did you mean "server"?`, true},
		{"JSON", "-format json @/bad.json", 1, `"Valid": false`, "", false},
		{"JSON, valid", "-format json @/good.json", 0, "\"Valid\": true,\n    \"Warnings\": [", "", false},
		{"definitions", "@/defs.json", 1, "", "2 problems in the configuration:\n  * @/defs.json:1:63: service: Invalid check: Interval must be > 0", true},
		{"a watch", "@/defs.json", 1, "", "@/defs.json:1:121: watch: ", true},
		{"unknown extension", "@/good.txt", 1, "", "unknown extension", true},
		{"format given", "-config-format hcl @/good.txt", 0, "Configuration is valid!\n", "", false},
		{"unknown format", "-config-format yaml @/good.txt", 1, "", `-config-format must be hcl or json, not "yaml"`, true},
		{"missing file", "@/nope.json", 1, "", "Config validation failed: @/nope.json: cannot read", true},
		{"no argument", "", 1, "", "Must specify at least one config file or directory\n", true},
	} {
		t.Run(c.name, func(t *testing.T) {
			here := func(s string) string { return strings.ReplaceAll(s, "@", filepath.ToSlash(dir)) }
			got := clitest.Do(t, NewCommand, clitest.Run{Args: append([]string{"validate"}, strings.Fields(here(c.args))...)})
			if got.Code != c.code {
				t.Errorf("exit code %d, want %d", got.Code, c.code)
			}
			if !strings.Contains(got.Out, here(c.out)) || (c.quiet && got.Out != "") {
				t.Errorf("standard output %q, want %q", got.Out, here(c.out))
			}
			onlyWarnings := !c.quiet && strings.HasPrefix(got.Err, "warning: ") // they depend on the host
			if !strings.Contains(got.Err, here(c.err)) || c.err == "" && got.Err != "" && !onlyWarnings {
				t.Errorf("standard error %q, want %q", got.Err, here(c.err))
			}
		})
	}
}

func TestCorrectServerHasNoWarnings(t *testing.T) {
	for _, servers := range []int{1, 3, 5} {
		file := filepath.Join(t.TempDir(), "server.json")
		text := fmt.Sprintf(`{"data_dir": "/tmp/ctl", "bind_addr": "127.0.0.1", "server": true, "bootstrap_expect": %d}`, servers)
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		want := clitest.Result{Out: "Configuration is valid!\n"}
		if got := clitest.Do(t, NewCommand, clitest.Run{Args: []string{"validate", file}}); got != want {
			t.Errorf("validate of %s: got %+v, want %+v", text, got, want)
		}
	}
}

// TestRejectsWhatTheAgentRejects checks files with which the agent exits at startup, and one that may be invalid only
// on this host.
func TestRejectsWhatTheAgentRejects(t *testing.T) {
	dir := t.TempDir()
	for _, c := range []struct{ name, text, problem string }{
		{"invalid bind_addr", `"bind_addr": "zz"`, `bind_addr: "zz" is not an IP address`},
		{"two in bind_addr", `"bind_addr": "127.0.0.1 127.0.0.2"`, "multiple addresses found"},
		{"a wildcard to advertise", `"advertise_addr": "0.0.0.0"`, "Advertise address cannot be 0.0.0.0"},
		{"invalid client_addr", `"client_addr": "zz"`, `client_addr: "zz" is not an IP address`},
		{"two listeners on one port", `"ports": {"http": 8600}`, "already configured for DNS"},
		{"two listeners on one port beside an unknown address", `"bind_addr": "0.0.0.0", "ports": {"http": 8301}, "client_addr": "0.0.0.0"`, "already configured for Serf"},
		{"a recursor that is everything", `"recursors": ["0.0.0.0"]`, "recursor address cannot be 0.0.0.0"},
		{"DNS on a socket", `"addresses": {"dns": "unix:///x"}`, "DNS address cannot be a unix socket"},
		{"HTTP on a socket that is a file", `"addresses": {"http": "unix://@/c.json"}`, "c.json exists and is not a socket"},
		{"data_dir that is a file", `"data_dir": "@/c.json"`, "c.json is not a directory"},
		{"a file of authorities that is missing", `"tls": {"defaults": {"ca_file": "/nope"}}`, "tls.internal_rpc.ca_file: open /nope"},
		{"nothing to verify with", `"server": true, "tls": {"internal_rpc": {"verify_incoming": true}}`, "requires a CA to verify certificates"},
		{"a check of no service", `"check": {"name": "a", "ttl": "1s", "service_id": "web"}`, `service "web" is not defined in any configuration file`},
		{"an interface that other machines have", `"bind_addr": "{{ GetInterfaceIP \"no0\" }}"`, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			file := filepath.Join(dir, "c.json")
			text := "{" + strings.ReplaceAll(c.text, "@", filepath.ToSlash(dir)) + "}"
			if !strings.Contains(text, "data_dir") {
				text = `{"data_dir": "` + filepath.ToSlash(dir) + `/data", ` + text[1:]
			}
			if !strings.Contains(text, "bind_addr") {
				text = `{"bind_addr": "127.0.0.1", ` + text[1:]
			}
			if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			got := clitest.Do(t, NewCommand, clitest.Run{Args: []string{"validate", file}})
			if rejected := got.Code != 0; rejected != (c.problem != "") || !strings.Contains(got.Err, c.problem) {
				t.Errorf("validate of %s: exit code %d, %s; want %q", text, got.Code, got.Err, c.problem)
			}
		})
	}
}

// TestShippedConfigurations validates the configurations that operators start with: the example directories, the
// packaged file, the one in the Kubernetes manifest, and every file shown in the guides.
func TestShippedConfigurations(t *testing.T) {
	const root = "../../../.."
	var paths []string
	for _, pattern := range []string{"configs/*/*.*", "configs/*/*/*.*", "scripts/packaging/*.json"} {
		found, err := filepath.Glob(filepath.Join(root, pattern))
		if err != nil || len(found) == 0 {
			t.Fatalf("nothing is %s (%v)", pattern, err)
		}
		for _, path := range found {
			if dir := filepath.Dir(path); filepath.Base(dir) != "packaging" {
				path = dir // as -config-dir names it
			}
			if !slices.Contains(paths, path) && filepath.Base(path) != "monitoring" { // for Prometheus and Grafana
				paths = append(paths, path)
			}
		}
	}
	shown := append(extractDocConfigs(t, filepath.Join(root, "docs")), kubernetesConfiguration(t, filepath.Join(root, "configs/deploy/kubernetes.yaml")))
	if len(paths) < 9 || len(shown) < 9 {
		t.Fatalf("only %d configurations and %d shown ones found", len(paths), len(shown))
	}
	for _, path := range append(paths, shown...) {
		t.Run(filepath.Base(path), func(t *testing.T) {
			got := clitest.Do(t, NewCommand, clitest.Run{Args: []string{"validate", path}})
			// Certificates are created by the operator.
			noCertificate := strings.Contains(got.Err, "Config validation failed: tls.") && strings.HasSuffix(got.Err, "/tls/consul-agent-ca.pem: no such file or directory\n")
			if got.Code != 0 && !noCertificate {
				t.Errorf("exit code %d: %s", got.Code, got.Err)
			}
		})
	}
}

// extractDocConfigs writes each JSON block in the guides and tutorials to its own file, named after the page.
func extractDocConfigs(t *testing.T, docs string) []string {
	t.Helper()
	block := regexp.MustCompile("(?ms)^ *```json\n(.*?)^ *```")
	dir := t.TempDir()
	var files []string
	for _, kind := range []string{"how-to", "tutorials"} {
		pages, err := filepath.Glob(filepath.Join(docs, kind, "*.md"))
		if err != nil {
			t.Fatal(err)
		}
		for _, page := range pages {
			text, err := os.ReadFile(page)
			if err != nil {
				t.Fatal(err)
			}
			for i, m := range block.FindAllStringSubmatch(string(text), -1) {
				name := filepath.Join(dir, fmt.Sprintf("%s-%d.json", strings.TrimSuffix(filepath.Base(page), ".md"), i+1))
				if err := os.WriteFile(name, []byte(m[1]), 0o600); err != nil {
					t.Fatal(err)
				}
				files = append(files, name)
			}
		}
	}
	return files
}

// kubernetesConfiguration writes the server configuration in a manifest to a file.
func kubernetesConfiguration(t *testing.T, manifest string) string {
	t.Helper()
	text, err := os.ReadFile(manifest)
	if err != nil {
		t.Fatal(err)
	}
	block := regexp.MustCompile(`(?m)^  server\.json: \|\n((?:    .*\n)+)`).FindSubmatch(text)
	if block == nil {
		t.Fatalf("%s has no server.json", manifest)
	}
	file := filepath.Join(t.TempDir(), "server.json")
	if err := os.WriteFile(file, block[1], 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}
