package validate

import (
	"errors"
	"flag"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/cli/argv"
	"github.com/ctl-sh/ctl/internal/config"
	"github.com/ctl-sh/ctl/internal/config/cmdline"
	"github.com/ctl-sh/ctl/internal/pki/certgen"
	"github.com/ctl-sh/ctl/internal/util/hclfile"
	"github.com/spf13/cobra"
)

var update = flag.Bool("update", false, "rewrite the outcomes in the table of public configurations")

// TestPublicConfigurations loads configurations of public projects as an agent does, and compares
// the outcome with the table of the reference page, warning by warning. A configuration consists of
// all files in testdata/public with the same name: .json and .hcl files, and an .args file with
// command-line arguments, one per line.
func TestPublicConfigurations(t *testing.T) {
	page, err := filepath.Abs("../../../../docs/reference/public-configurations.md")
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	files := publicFiles(t)
	t.Chdir(t.TempDir()) // the configurations name certificates in certs/
	row := regexp.MustCompile("(?m)^(\\| `([a-z0-9-]+)` \\| (json|hcl|ansible|terraform|helm|compose) \\| .* \\|) (.*) \\|$")
	written := row.ReplaceAllStringFunc(string(text), func(line string) string {
		m := row.FindStringSubmatch(line)
		name, want := m[2], m[4]
		if files[name] == nil {
			t.Errorf("the table has %s, which is no file of testdata/public", name)
			return line
		}
		warnings, err := simulateAgentStart(t, files[name])
		for _, w := range warnings {
			if w.Where == (config.Origin{}) {
				t.Errorf("%s: a warning without a place: %v", name, w)
			}
		}
		got := formatOutcome(warnings, err)
		delete(files, name)
		if got != want && !*update {
			t.Errorf("%s\n got %s\nwant %s", name, got, want)
		}
		return m[1] + " " + got + " |"
	})
	for _, name := range slices.Sorted(maps.Keys(files)) {
		t.Errorf("the table lacks %s", name)
	}
	if *update {
		if err := os.WriteFile(page, []byte(written), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// publicFiles returns the files of testdata/public by their names up to the first dot.
func publicFiles(t *testing.T) map[string][]string {
	t.Helper()
	dir, err := filepath.Abs("testdata/public")
	if err != nil {
		t.Fatal(err)
	}
	paths, err := filepath.Glob(filepath.Join(dir, "*"))
	if err != nil || len(paths) == 0 {
		t.Fatalf("%d files in %s (%v)", len(paths), dir, err)
	}
	files := map[string][]string{}
	for _, path := range paths {
		name, _, _ := strings.Cut(filepath.Base(path), ".")
		files[name] = append(files[name], path)
	}
	return files
}

// simulateAgentStart performs all steps of `ctl agent` for its flags and files, up to opening a port.
func simulateAgentStart(t *testing.T, files []string) ([]config.Warning, error) {
	t.Helper()
	args := []string{"agent", "-data-dir=data"}
	for _, path := range files {
		if filepath.Ext(path) != ".args" {
			args = append(args, "-config-file="+path)
			continue
		}
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		args = append(args, strings.Split(strings.TrimSpace(string(text)), "\n")...)
	}
	root, agent := &cobra.Command{Use: "ctl"}, &cobra.Command{Use: "agent"}
	root.AddCommand(agent)
	argv.Prepare(root)
	flags := cmdline.Bind(agent.Flags())
	if err := agent.ParseFlags(argv.Rewrite(root, args)[1:]); err != nil {
		t.Fatalf("%v: %v", args, err)
	}
	c, warnings, err := flags.Load(hclfile.OS{})
	if err != nil {
		return warnings, err
	}
	makeCertificates(t, c)
	_, more, err := validateOnHost(c, config.Host{Addresses: singleAddressHost{}, Hostname: func() (string, error) { return "host", nil }, Stat: os.Stat})
	return append(warnings, more...), err
}

// makeCertificates writes the files certs/ca.pem, agent.pem and agent-key.pem for a server in c's datacenter and
// domain.
func makeCertificates(t *testing.T, c *config.Config) {
	t.Helper()
	ca, err := certgen.NewCA(certgen.CAOptions{Validity: 48 * time.Hour})
	if err != nil {
		t.Fatal(err)
	}
	cert, key, err := ca.Issue(certgen.Options{Role: certgen.Server, Datacenter: c.Datacenter, Domain: c.Domain, Validity: 24 * time.Hour})
	err = errors.Join(err, os.MkdirAll("certs", 0o700),
		os.WriteFile("certs/ca.pem", ca.CertPEM, 0o600),
		os.WriteFile("certs/agent.pem", cert, 0o600),
		os.WriteFile("certs/agent-key.pem", key, 0o600))
	if err != nil {
		t.Fatal(err)
	}
}

// formatOutcome formats the result of a start as in the table: the error that stops the agent, and the
// key of every warning.
func formatOutcome(warnings []config.Warning, err error) string {
	var parts []string
	if problems, ok := errors.AsType[config.Problems](err); ok {
		for _, p := range problems {
			what, _, _ := strings.Cut(p.What, ",")
			parts = append(parts, "rejected: `"+p.Key+"` "+what)
		}
	}
	var ignored, deprecated, advisory []string
	for _, w := range warnings {
		key := "`" + w.Key + "`"
		switch {
		case strings.Contains(w.Text, "no effect"), strings.Contains(w.Text, "ignored"), strings.Contains(w.Text, "ignoring"):
			ignored = append(ignored, key)
		case strings.Contains(w.Text, "deprecated"):
			deprecated = append(deprecated, key)
		default:
			advisory = append(advisory, key)
		}
	}
	for _, group := range []struct {
		title string
		keys  []string
	}{{"ignored", ignored}, {"deprecated", deprecated}, {"advisory", advisory}} {
		if len(group.keys) > 0 {
			parts = append(parts, group.title+": "+strings.Join(group.keys, ", "))
		}
	}
	if err == nil && len(parts) == 0 {
		return "no warnings"
	}
	return strings.Join(parts, "; ")
}

// singleAddressHost is a host with a single private address, which all templates return.
type singleAddressHost struct{}

func (singleAddressHost) Expand(template string) (string, error) {
	return regexp.MustCompile(`\{\{.*?\}\}`).ReplaceAllString(template, "10.0.0.9"), nil
}

func (singleAddressHost) PrivateIPv4() ([]netip.Addr, error) {
	return []netip.Addr{netip.AddrFrom4([4]byte{10, 0, 0, 9})}, nil
}

func (singleAddressHost) PublicIPv6() ([]netip.Addr, error) { return nil, nil }
