package tls

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/cli/clitest"
	"github.com/ctl-sh/ctl/internal/pki/certgen"
)

// runTLS runs ctl tls in the test's working directory.
func runTLS(t *testing.T, args ...string) clitest.Result {
	t.Helper()
	return clitest.Do(t, NewCommand, clitest.Run{Args: append([]string{"tls"}, args...)})
}

func mustRunTLS(t *testing.T, args ...string) clitest.Result {
	t.Helper()
	got := runTLS(t, args...)
	if got.Code != 0 {
		t.Fatalf("%q: exit code %d: %s%s", args, got.Code, got.Out, got.Err)
	}
	return got
}

func TestCreateAndInspect(t *testing.T) {
	t.Chdir(t.TempDir())
	if got := mustRunTLS(t, "ca", "create"); got.Out != "==> Saved consul-agent-ca.pem\n==> Saved consul-agent-ca-key.pem\n" {
		t.Errorf("ca create: %q", got.Out)
	}
	got := mustRunTLS(t, "cert", "create", "-server")
	if !strings.Contains(got.Out, "WARNING") || !strings.HasSuffix(got.Out, "==> Using consul-agent-ca.pem and consul-agent-ca-key.pem\n==> Saved dc1-server-consul-0.pem\n==> Saved dc1-server-consul-0-key.pem\n") {
		t.Errorf("cert create -server: %q", got.Out)
	}
	mustRunTLS(t, "cert", "create", "-server", "-node", "n7")
	if got := mustRunTLS(t, "cert", "create", "-client", "-dc", "dc2", "-additional-dnsname", "", "-additional-ipaddress", ""); strings.Contains(got.Out, "WARNING") || !strings.Contains(got.Out, "dc2-client-consul-0.pem") {
		t.Errorf("cert create -client: %q", got.Out)
	}
	mustRunTLS(t, "cert", "create", "-cli")
	modes := map[string]os.FileMode{}
	files, err := os.ReadDir(".")
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range files {
		info, err := f.Info()
		if err != nil {
			t.Fatal(err)
		}
		modes[f.Name()] = info.Mode().Perm()
	}
	for name, mode := range modes {
		want := os.FileMode(0o644)
		if strings.HasSuffix(name, "-key.pem") {
			want = 0o600
		}
		if mode != want {
			t.Errorf("%s has mode %v, want %v", name, mode, want)
		}
	}
	if len(modes) != 10 {
		t.Errorf("files: %v", modes)
	}
	got = mustRunTLS(t, "inspect", "-ca-file", "consul-agent-ca.pem", "dc1-server-consul-1.pem")
	for _, want := range []string{"server.dc1.consul, n7.server.dc1.consul, localhost", "127.0.0.1", "server in datacenter dc1", "verified against consul-agent-ca.pem", "ECDSA P-256"} {
		if !strings.Contains(got.Out, want) {
			t.Errorf("inspect does not say %q:\n%s", want, got.Out)
		}
	}
}

// TestDryRuns checks that a dry run reports the same errors and writes no file.
func TestDryRuns(t *testing.T) {
	t.Chdir(t.TempDir())
	if got := mustRunTLS(t, "ca", "create", "-dry-run"); got.Out != "Dry run, nothing was changed. Would create a CA for the domain consul, valid for 1825 days, in consul-agent-ca.pem and consul-agent-ca-key.pem\n" {
		t.Errorf("ca create: %q", got.Out)
	}
	if got := runTLS(t, "cert", "create", "-client", "-dry-run"); got.Code != 1 || !strings.HasPrefix(got.Err, "cannot read the CA certificate") {
		t.Errorf("cert create without an authority: %+v", got)
	}
	if got := mustRunTLS(t, "ca", "create", "-o", "name"); got.Out != "consul-agent-ca.pem\nconsul-agent-ca-key.pem\n" {
		t.Errorf("names of what was made: %q", got.Out)
	}
	if got := mustRunTLS(t, "cert", "create", "-client", "-dry-run"); !strings.HasSuffix(got.Out, "in dc1-client-consul-0.pem and dc1-client-consul-0-key.pem\n") {
		t.Errorf("cert create: %q", got.Out)
	}
	if got := runTLS(t, "ca", "create", "-dry-run"); got.Code != 1 || !strings.Contains(got.Err, "already exists") {
		t.Errorf("of files that are there: %+v", got)
	}
	if files, err := os.ReadDir("."); err != nil || len(files) != 2 {
		t.Errorf("files: %v, %v", files, err)
	}
}

func TestInspectFormats(t *testing.T) {
	t.Chdir(t.TempDir())
	mustRunTLS(t, "ca", "create", "-common-name", "test")
	got := mustRunTLS(t, "inspect", "-o", "table", "consul-agent-ca.pem")
	if !strings.HasPrefix(got.Out, "Source               #  Subject ") || !strings.Contains(got.Out, "consul-agent-ca.pem  1  CN=test") {
		t.Errorf("table: %s", got.Out)
	}
	got = mustRunTLS(t, "inspect", "-o", "go-template={{range .}}{{(index .Certificates 0).CA}}{{end}}", "consul-agent-ca.pem")
	if got.Out != "true" {
		t.Errorf("template: %q", got.Out)
	}
}

func TestBadInput(t *testing.T) {
	t.Chdir(t.TempDir())
	mustRunTLS(t, "ca", "create")
	mustRunTLS(t, "ca", "create", "-domain", "other")
	mustRunTLS(t, "ca", "create", "-domain", "strict", "-name-constraint", "-additional-name-constraint", "example")
	before := mustReadFile(t, "consul-agent-ca.pem")
	tests := []struct {
		name string
		args []string
		want string
	}{
		{"authority twice", []string{"ca", "create"}, "consul-agent-ca.pem already exists."},
		{"negative days", []string{"ca", "create", "-domain", "d", "-days", "-1"}, "-days must be a positive number"},
		{"domain with a slash", []string{"ca", "create", "-domain", "a/b"}, `-domain "a/b" is not`},
		{"no role", []string{"cert", "create"}, "Please provide either -server, -client, or -cli"},
		{"two roles", []string{"cert", "create", "-server", "-cli"}, "Please provide either -server, -client, or -cli"},
		{"node of the command line", []string{"cert", "create", "-cli", "-node", "x"}, "-node requires -server or -client"},
		{"wildcard as the node of a client", []string{"cert", "create", "-client", "-node", "*.x"}, "is not valid in a certificate name"},
		{"wildcard that matches the servers", []string{"cert", "create", "-client", "-additional-dnsname", "*.DC1.consul"}, "identifies a server"},
		{"no address", []string{"cert", "create", "-client", "-additional-ipaddress", "10.0.0"}, `"10.0.0" is not an IP address`},
		{"client that calls itself a server", []string{"cert", "create", "-client", "-additional-dnsname", "server.dc1.consul"}, "is not allowed in a -client certificate"},
		{"datacenter with a slash", []string{"cert", "create", "-server", "-dc", "a/b"}, "is not valid in a certificate name"},
		{"no such authority", []string{"cert", "create", "-server", "-domain", "gone"}, "gone-agent-ca.pem: no such file"},
		{"key of another authority", []string{"cert", "create", "-server", "-key", "other-agent-ca-key.pem"}, "does not match certificate"},
		{"outside of the constraints", []string{"cert", "create", "-client", "-domain", "strict", "-additional-dnsname", "www.test"}, "www.test"},
		{"inspect nothing", []string{"inspect"}, "specify at least one file"},
		{"inspect no file", []string{"inspect", "gone.pem"}, "no such file"},
		{"inspect a key", []string{"inspect", "consul-agent-ca-key.pem"}, "a private key but no certificate"},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			got := runTLS(t, tt.args...)
			if got.Code != 1 || !strings.Contains(got.Err, tt.want) {
				t.Errorf("exit code %d, want %q in:\n%s", got.Code, tt.want, got.Err)
			}
		})
	}
	if mustReadFile(t, "consul-agent-ca.pem") != before {
		t.Error("an authority was written over")
	}
	files, _ := filepath.Glob("dc1-*")
	if len(files) > 0 {
		t.Errorf("refused commands left %v", files)
	}
}

func mustReadFile(t *testing.T, name string) string {
	t.Helper()
	b, err := os.ReadFile(name)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestInspectReportsProblems(t *testing.T) {
	dir := t.TempDir()
	ca, err := certgen.NewCA(certgen.CAOptions{Validity: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	other, err := certgen.NewCA(certgen.CAOptions{Validity: time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	put := func(name string, parts ...[]byte) string {
		path := filepath.Join(dir, name)
		if err := os.WriteFile(path, slices.Concat(parts...), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	leaf := func(a *certgen.CA, from time.Time, life time.Duration) ([]byte, []byte) {
		c, k, err := a.Issue(certgen.Options{Role: certgen.Server, Datacenter: "dc1", Domain: "consul", NotBefore: from, Validity: life})
		if err != nil {
			t.Fatal(err)
		}
		return c, k
	}
	root := put("ca.pem", ca.CertPEM)
	good, goodKey := leaf(ca, time.Time{}, time.Hour)
	old, _ := leaf(ca, time.Now().Add(-2*time.Hour), time.Hour)
	early, _ := leaf(ca, time.Now().Add(time.Hour), time.Hour)
	foreign, foreignKey := leaf(other, time.Time{}, time.Hour)
	tests := []struct {
		name string
		args []string
		want []string // problems
	}{
		{"good", []string{"-ca-file", root, put("good.pem", good, goodKey)}, []string{}},
		{"expired", []string{put("old.pem", old)}, []string{"expired 1h"}},
		{"not yet valid", []string{put("early.pem", early)}, []string{"not yet valid"}},
		{"of another authority", []string{"-ca-file", root, put("foreign.pem", foreign)}, []string{"not issued by"}},
		{"key of another", []string{put("mixed.pem", good, foreignKey)}, []string{"does not match the certificate"}},
		{"for another name", []string{"-tls-server-name", "server.dc2.consul", put("name.pem", good)}, []string{"server.dc2.consul"}},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			got := runTLS(t, append([]string{"inspect", "-format", "json"}, tt.args...)...)
			var found []Finding
			if err := json.Unmarshal([]byte(got.Out), &found); err != nil || len(found) != 1 {
				t.Fatalf("%v in %s%s", err, got.Out, got.Err)
			}
			if (got.Code == 0) != (len(tt.want) == 0) || len(found[0].Problems) != len(tt.want) {
				t.Errorf("exit code %d, problems %v", got.Code, found[0].Problems)
			}
			for i, want := range tt.want {
				if i < len(found[0].Problems) && !strings.Contains(found[0].Problems[i], want) {
					t.Errorf("got %q, want %q", found[0].Problems[i], want)
				}
			}
			if strings.Contains(got.Out+got.Err, "PRIVATE") {
				t.Error("a key was shown")
			}
		})
	}
}

func TestFormatDuration(t *testing.T) {
	for d, want := range map[time.Duration]string{90 * time.Minute: "1h30m0s", 49 * time.Hour: "2 days", 365 * day: "365 days"} {
		if got := formatDuration(d); got != want {
			t.Errorf("%v: got %q", d, got)
		}
	}
}

func TestFileNamesKeepTheSpellingOfFlags(t *testing.T) {
	t.Chdir(t.TempDir())
	mustRunTLS(t, "ca", "create", "-domain", "Example.", "-days", "0", "-additional-name-constraint", "x")
	got := mustRunTLS(t, "cert", "create", "-server", "-domain", "Example.", "-dc", "DC_1")
	for _, want := range []string{"Using Example.-agent-ca.pem", "Saved DC_1-server-Example.-0.pem"} {
		if !strings.Contains(got.Out, want) {
			t.Errorf("got %q, want it to contain %q", got.Out, want)
		}
	}
}
