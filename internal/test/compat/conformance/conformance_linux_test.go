package conformance

import (
	"bytes"
	"errors"
	"flag"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/pki/certgen"
	"github.com/ctl-sh/ctl/internal/test/agentproc"
)

var all = flag.Bool("all", false, "run every test of tests.txt, not only the quick ones")

func TestMain(m *testing.M) {
	// Each test first polls its agent for two seconds, during which others can use the processors.
	if err := flag.Set("test.parallel", "8"); err != nil {
		panic(err)
	}
	os.Exit(m.Run())
}

// TestOfficialClient runs each test in its own process and network. Some of them have timeouts that
// are too short for a busy machine, so a failed test is repeated while no other one runs.
func TestOfficialClient(t *testing.T) {
	s := prepare(t)
	var running sync.RWMutex
	for _, l := range list(t) {
		if !l.quick && !*all {
			continue
		}
		t.Run(l.pkg+"."+l.test, func(t *testing.T) {
			t.Parallel()
			out, err := s.run(t, l, running.RLocker())
			if l.lacks == "" && err != nil {
				out, err = s.run(t, l, &running)
			}
			switch {
			case l.lacks == "" && err != nil:
				t.Errorf("%v\n%s", err, everyday.ReplaceAll(out, nil))
			case l.lacks != "" && err == nil:
				t.Errorf("passes, but according to tests.txt it waits for %s: write `passes` there", l.lacks)
			}
		})
	}
}

// everyday matches lines in the logs of agents that do not explain failures.
var everyday = regexp.MustCompile(`(?m)^.*\[(DEBUG|INFO)\].*\n`)

// listed is a line of tests.txt.
type listed struct {
	pkg, test string
	quick     bool
	lacks     string // missing capability; empty if the test passes
}

var line = regexp.MustCompile(`^(api|watch)\.(Test\w+) +(?:passes(, quick)?|waits for (.+))$`)

func list(t *testing.T) []listed {
	t.Helper()
	text, err := os.ReadFile("tests.txt")
	must(t, err)
	var out []listed
	for l := range strings.Lines(string(text)) {
		if strings.HasPrefix(l, "#") {
			continue
		}
		m := line.FindStringSubmatch(strings.TrimSpace(l))
		if m == nil {
			t.Fatalf("tests.txt: %q does not have the format that the beginning of the file describes", l)
		}
		out = append(out, listed{pkg: m[1], test: m[2], quick: m[3] != "", lacks: m[4]})
	}
	return out
}

// suite is a directory with the compiled tests, the agent and its certificates.
type suite struct{ dir string }

func prepare(t *testing.T) suite {
	t.Helper()
	need(t, "make a network namespace, which takes root and iproute2", isolated("true"))
	s := suite{t.TempDir()}
	program, err := agentproc.Build(t.Context(), s.dir, "")
	must(t, err)
	must(t, os.Symlink(program, filepath.Join(s.dir, "consul"))) // the name that the tests use

	build := exec.Command("go", "test", "-c", "-vet=off", "-o", s.dir, "github.com/hashicorp/consul/api", "github.com/hashicorp/consul/api/watch")
	build.Dir = "suite" // a separate module
	need(t, "download and compile the suite", build)
	s.certify(t)
	return s
}

// need runs a command that fails on a machine without network or privileges. The test is skipped
// then, except in CI and with -all, where it fails.
func need(t *testing.T, what string, cmd *exec.Cmd) {
	t.Helper()
	if out, err := cmd.CombinedOutput(); err != nil && !*all && os.Getenv("CI") != "true" {
		t.Skipf("cannot %s: %v\n%s", what, err, out)
	} else if err != nil {
		t.Fatalf("cannot %s: %v\n%s", what, err, out)
	}
}

// work returns the working directory of the tests.
func (s suite) work() string { return filepath.Join(s.dir, "work") }

// certify creates the files that tests of TLS read in ../test.
func (s suite) certify(t *testing.T) {
	t.Helper()
	ca, err := certgen.NewCA(certgen.CAOptions{Validity: time.Hour})
	must(t, err)
	files := map[string][]byte{"rootca.crt": ca.CertPEM}
	for _, role := range []certgen.Role{certgen.Server, certgen.Client} {
		files[string(role)+".crt"], files[string(role)+".key"], err = ca.Issue(certgen.Options{
			Role: role, Datacenter: "dc1", Domain: "consul", DNSNames: []string{"consul.test"}, Validity: time.Hour})
		must(t, err)
	}
	dir := filepath.Join(s.dir, "test", "client_certs")
	must(t, os.MkdirAll(dir, 0o700))
	must(t, os.Mkdir(s.work(), 0o700))
	for name, text := range files {
		must(t, os.WriteFile(filepath.Join(dir, name), text, 0o600))
	}
}

// run runs one test while holding a lock, and returns its output. A test that skips itself counts
// as failed.
func (s suite) run(t *testing.T, l listed, hold sync.Locker) ([]byte, error) {
	t.Helper()
	hold.Lock()
	defer hold.Unlock()
	cmd := isolated(filepath.Join(s.dir, l.pkg+".test"), "-test.v", "-test.run=^"+l.test+"$", "-test.timeout=1m")
	cmd.Dir = s.work()
	cmd.Env = []string{"PATH=" + s.dir + ":" + os.Getenv("PATH"), "TMPDIR=" + t.TempDir()}
	out, err := cmd.CombinedOutput()
	if bytes.Contains(out, []byte("no tests to run")) {
		t.Fatalf("the suite has no test %s: correct tests.txt", l.test)
	}
	if err == nil && !bytes.Contains(out, []byte("\n--- PASS: "+l.test+" ")) {
		err = errors.New("it skipped itself")
	}
	return out, err
}

// isolated returns a command that is the first process of new namespaces: it has its own loopback
// network, and all its child processes end with it.
func isolated(program string, args ...string) *exec.Cmd {
	unshare := []string{"--net", "--pid", "--fork", "--kill-child", "--mount-proc"}
	if os.Geteuid() != 0 {
		unshare = append(unshare, "--map-root-user")
	}
	return exec.Command("unshare", slices.Concat(unshare, []string{"sh", "-c", `PATH=$PATH:/usr/sbin:/sbin ip link set lo up && exec "$@"`, "sh", program}, args)...)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
