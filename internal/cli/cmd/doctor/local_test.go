package doctor

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/ctl-sh/ctl/internal/cli/clitest"
	"github.com/ctl-sh/ctl/internal/test/agentproc"
)

var addresses agentproc.Allocator

// testHost is a host with its own address and the configuration of an agent n1.
type testHost struct {
	addr, dir, data string
}

// newTestHost writes the configuration with extra settings. The data directory does not exist yet, so that disk speed
// does not matter.
func newTestHost(t *testing.T, more string) testHost {
	t.Helper()
	p := testHost{addr: addresses.Loopback(1)[0], dir: t.TempDir(), data: filepath.Join(t.TempDir(), "data")}
	text := fmt.Sprintf(`{"node_name": "n1", "data_dir": %q, "bind_addr": %q, "client_addr": %q%s}`, p.data, p.addr, p.addr, more)
	if err := os.WriteFile(filepath.Join(p.dir, "agent.json"), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return p
}

func (p testHost) occupyPort(t *testing.T, port string) {
	t.Helper()
	l, err := net.Listen("tcp", p.addr+":"+port)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
}

// runDoctorLocally runs doctor with -config-dir; no agent listens at the configured address.
func (p testHost) runDoctorLocally(t *testing.T, args ...string) (report, int) {
	t.Helper()
	got := clitest.Do(t, NewCommand, clitest.Run{Args: append([]string{"doctor", "-o", "json", "-config-dir", p.dir}, args...)})
	var r report
	if err := json.Unmarshal([]byte(got.Out), &r); err != nil {
		t.Fatalf("exit code %d, standard error %q, output %q: %v", got.Code, got.Err, got.Out, err)
	}
	return r, got.Code
}

func TestLocalHostChecks(t *testing.T) {
	for _, c := range []struct {
		name          string
		more          string // part of the configuration
		prepare       func(t *testing.T, p testHost)
		found         string // %s is the address
		evidence, fix string // of the first finding
		unchecked     string
	}{
		{name: "all is free, and no agent runs", unchecked: "cluster state: Error querying the agent at http://%s:8500"},
		{
			name: "an unknown key", more: `, "servr": true`,
			found: "critical config/servr", evidence: "agent.json:1:", fix: "server", unchecked: "the configuration in ",
		},
		{
			name: "two problems", more: `, "log_level": "LOUD", "ports": {"http": 70000}`,
			found: "critical config/log_level, critical config/ports.http", evidence: "loud", unchecked: "the configuration in ",
		},
		{
			name: "a warning is a note", more: `, "server": true, "bootstrap_expect": 4`,
			found: "note config/bootstrap_expect", evidence: "agent.json:1:", unchecked: "cluster state: ",
		},
		{
			name: "an address of another machine", more: `, "addresses": {"http": "192.0.2.1"}`,
			found: "critical port/192.0.2.1:8500/tcp", evidence: "cannot assign", fix: "client_addr", unchecked: "cluster state: ",
		},
		{
			name: "a port of another program", prepare: func(t *testing.T, p testHost) { p.occupyPort(t, "8600") },
			found: "critical port/%s:8600/tcp", evidence: "address already in use", fix: "ports.dns", unchecked: "cluster state: ",
		},
		{
			name: "an invalid data directory", prepare: func(t *testing.T, p testHost) {
				if err := os.WriteFile(p.data, nil, 0o600); err != nil {
					t.Fatal(err)
				}
			},
			found: "critical config/data_dir", evidence: "is not a directory", fix: "Specify a writable directory", unchecked: "cluster state: ",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			p := newTestHost(t, c.more)
			if c.prepare != nil {
				c.prepare(t, p)
			}
			var args []string
			if strings.Contains(c.found, "critical config/") {
				// An invalid configuration yields no address. Another agent may run at the default one.
				args = []string{"-http-addr", p.addr + ":8500"}
			}
			r, code := p.runDoctorLocally(t, args...)
			here := func(s string) string { return strings.ReplaceAll(s, "%s", p.addr) }
			if got := r.findingNames(); got != here(c.found) {
				t.Fatalf("found %q, want %q: %+v", got, here(c.found), r.Findings)
			}
			exit := 0
			if strings.Contains(c.found, critical) {
				exit = 16
			}
			if code != exit || r.Healthy != (exit == 0) {
				t.Errorf("exit code %d, healthy %t", code, r.Healthy)
			}
			if all := strings.Join(r.Unchecked, "\n"); !strings.Contains(all, here(c.unchecked)) {
				t.Errorf("no %q in what was not checked: %s", here(c.unchecked), all)
			}
			if len(r.Findings) == 0 {
				return
			}
			if f := r.Findings[0]; !strings.Contains(strings.Join(f.Evidence, "\n"), c.evidence) || !strings.Contains(f.Fix, c.fix) || f.Summary == "" || f.Fix == "" {
				t.Errorf("got %+v", f)
			}
		})
	}
}

// TestPortsHeldByLocalAgent has ports in use while an agent responds.
func TestPortsHeldByLocalAgent(t *testing.T) {
	p := newTestHost(t, "")
	p.occupyPort(t, "8301")
	agentOf := func(name string) string {
		own := selfResponse(name, fmt.Sprintf(`"SerfBindAddrLAN":%q`, p.addr+":8301"), "true")
		return clitest.NewAgent(t, healthyResponses(responses{selfURL: own})).URL
	}
	if r, code := p.runDoctorLocally(t, "-http-addr", agentOf("n1")); code != 0 || len(r.Findings) > 0 {
		t.Errorf("its own: exit code %d, found %s", code, r.findingNames())
	}
	if r, code := p.runDoctorLocally(t, "-http-addr", agentOf("n2")); code != 16 || r.findingNames() != "critical port/"+p.addr+":8301/tcp" {
		t.Errorf("of an agent of another name: exit code %d, found %s", code, r.findingNames())
	}
}

// TestPortsHeldByUnidentifiedAgent checks ports in use by an HTTP API that does not allow reading the
// agent's name.
func TestPortsHeldByUnidentifiedAgent(t *testing.T) {
	p := newTestHost(t, "")
	p.occupyPort(t, "8301")
	agent := clitest.NewAgent(t, responses{selfURL: {Status: 403, Body: "Permission denied"}})
	l := loadLocalConfig([]string{p.dir})
	c := &clusterState{views: []*agentView{{address: l.httpAPIAddresses()[0], err: queryAgentError(t, agent.URL)}}}
	l.checkPortsAndDisk(c)
	if len(l.findings) > 0 || len(l.unchecked) != 1 || !strings.Contains(l.unchecked[0], "the agent's HTTP API rejected the request") {
		t.Errorf("found %+v, not checked %q", l.findings, l.unchecked)
	}
}

// queryAgentError returns the error from querying an agent that rejects the request.
func queryAgentError(t *testing.T, url string) error {
	t.Helper()
	o := &options{timeout: defaultTimeout}
	v := &agentView{address: url, url: url, http: http.DefaultClient}
	err := o.queryAgent(t.Context(), v)
	if err == nil {
		t.Fatal("it does not refuse")
	}
	return err
}

func TestInvalidConnectionFlags(t *testing.T) {
	p := newTestHost(t, "")
	got := clitest.Do(t, NewCommand, clitest.Run{Args: []string{"doctor", "-config-dir", p.dir, "-ca-file", "/no/such/file"}})
	if got.Code == 0 || got.Out != "" || !strings.Contains(got.Err, "/no/such/file") {
		t.Errorf("exit code %d, output %q, error %q", got.Code, got.Out, got.Err)
	}
}

func TestMissingCertificateFile(t *testing.T) {
	dir := t.TempDir()
	text := `{"data_dir": "/var/lib/ctl", "bind_addr": "127.0.0.1", "tls": {"defaults": {"ca_file": "/no/ca.pem"}}}`
	if err := os.WriteFile(filepath.Join(dir, "ctl.json"), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	if l := loadLocalConfig([]string{dir}); l.rt != nil || !strings.Contains(fmt.Sprint(l.findings), "/no/ca.pem") {
		t.Errorf("findings for a ca_file that does not exist: %+v, want one that names it", l.findings)
	}
}
