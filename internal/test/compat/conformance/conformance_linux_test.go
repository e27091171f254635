package conformance

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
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
	"github.com/ctl-sh/ctl/internal/test/testenv"
)

var runAll = flag.Bool("all", false, "run every test of tests.txt, not only the quick ones")

func TestMain(m *testing.M) {
	// Each test first polls its agent for two seconds, which leaves the CPUs free for others.
	if err := flag.Set("test.parallel", "8"); err != nil {
		panic(err)
	}
	os.Exit(m.Run())
}

// TestIntegrationOfficialClient runs each test in its own process and network namespace. Some have timeouts that are
// too short for a busy host, so a failed test is retried while no other test runs.
func TestIntegrationOfficialClient(t *testing.T) {
	s := prepareSuite(t)
	list := readTestList(t)
	s.checkListIsComplete(t, list)
	var running sync.RWMutex
	for _, l := range list {
		if !l.quick && !*runAll {
			continue
		}
		t.Run(l.pkg+"."+l.test, func(t *testing.T) {
			t.Parallel()
			out, err := s.runTest(t, l, running.RLocker())
			if l.missingFeature == "" && err != nil {
				out, err = s.runTest(t, l, &running)
			}
			switch {
			case l.missingFeature == "" && err != nil:
				t.Errorf("%v\n%s", err, noiseLines.ReplaceAll(out, nil))
			case l.missingFeature != "" && err == nil:
				t.Errorf("passes, but according to tests.txt it waits for %s: write `passes` there", l.missingFeature)
			}
		})
	}
}

// noiseLines matches agent log lines that do not explain failures.
var noiseLines = regexp.MustCompile(`(?m)^.*\[(DEBUG|INFO)\].*\n`)

// testEntry is a line of tests.txt.
type testEntry struct {
	pkg, test      string
	quick          bool
	missingFeature string // empty if the test passes
}

var entryPattern = regexp.MustCompile(`^(api|watch)\.(Test\w+) +(?:passes(, quick)?|waits for (.+))$`)

func readTestList(t *testing.T) []testEntry {
	t.Helper()
	text, err := os.ReadFile("tests.txt")
	must(t, err)
	var out []testEntry
	for l := range strings.Lines(string(text)) {
		if strings.HasPrefix(l, "#") {
			continue
		}
		m := entryPattern.FindStringSubmatch(strings.TrimSpace(l))
		if m == nil {
			t.Fatalf("tests.txt: %q does not have the format that the beginning of the file describes", l)
		}
		out = append(out, testEntry{pkg: m[1], test: m[2], quick: m[3] != "", missingFeature: m[4]})
	}
	return out
}

// suite is a directory with the compiled tests, the agent and its certificates.
type suite struct{ dir string }

func prepareSuite(t *testing.T) suite {
	t.Helper()
	runOrSkip(t, "make a network namespace, which takes root and iproute2", isolatedCommand("true"))
	s := suite{t.TempDir()}
	binary, err := agentproc.Build(t.Context(), s.dir, "")
	must(t, err)
	must(t, os.Symlink(binary, filepath.Join(s.dir, "consul"))) // the name that the tests use

	build := exec.Command("go", "test", "-c", "-vet=off", "-o", s.dir, "github.com/hashicorp/consul/api", "github.com/hashicorp/consul/api/watch")
	build.Dir = "suite" // a separate module
	runOrSkip(t, "download and compile the suite", build)
	s.writeCerts(t)
	return s
}

// checkListIsComplete fails for each test of the suite that is not in list.
func (s suite) checkListIsComplete(t *testing.T, list []testEntry) {
	t.Helper()
	for _, pkg := range []string{"api", "watch"} {
		names, err := exec.Command(filepath.Join(s.dir, pkg+".test"), "-test.list=^Test").Output()
		must(t, err)
		for name := range strings.FieldsSeq(string(names)) {
			if !slices.ContainsFunc(list, func(l testEntry) bool { return l.pkg == pkg && l.test == name }) {
				t.Errorf("%s.%s is missing from tests.txt", pkg, name)
			}
		}
	}
}

// runOrSkip runs a command that needs network access or privileges. With -all, a failure is never a reason to skip.
func runOrSkip(t *testing.T, what string, cmd *exec.Cmd) {
	t.Helper()
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("cannot %s: %w\n%s", what, err, out)
	}
	if *runAll {
		must(t, err)
	}
	testenv.Require(t, err)
}

// workDir returns the tests' working directory.
func (s suite) workDir() string { return filepath.Join(s.dir, "work") }

// writeCerts creates the files that the TLS tests read from ../test.
func (s suite) writeCerts(t *testing.T) {
	t.Helper()
	ca, err := certgen.NewCA(certgen.CAOptions{Validity: time.Hour})
	must(t, err)
	files := map[string][]byte{
		"client_certs/rootca.crt": ca.CertPEM,
		"hostname/CertAuth.crt":   ca.CertPEM,
		"ca_path/cert1.crt":       ca.CertPEM,
	}
	for name, role := range map[string]certgen.Role{
		"client_certs/server": certgen.Server,
		"client_certs/client": certgen.Client,
		"hostname/Alice":      certgen.Server,
	} {
		files[name+".crt"], files[name+".key"], err = ca.Issue(certgen.Options{
			Role: role, Datacenter: "dc1", Domain: "consul", DNSNames: []string{"consul.test"}, Validity: time.Hour})
		must(t, err)
	}
	must(t, os.Mkdir(s.workDir(), 0o700))
	for name, text := range files {
		path := filepath.Join(s.dir, "test", name)
		must(t, os.MkdirAll(filepath.Dir(path), 0o700))
		must(t, os.WriteFile(path, text, 0o600))
	}
}

// runTest runs one test while holding a lock, and returns its output. A test that skips itself counts
// as failed.
func (s suite) runTest(t *testing.T, l testEntry, lock sync.Locker) ([]byte, error) {
	t.Helper()
	lock.Lock()
	defer lock.Unlock()
	tmp, err := os.MkdirTemp("", "ctl") //nolint:usetesting // t.TempDir is too long for the path of a Unix socket
	must(t, err)
	defer os.RemoveAll(tmp)
	cmd := isolatedCommand(filepath.Join(s.dir, l.pkg+".test"), "-test.v", "-test.run=^"+l.test+"$", "-test.timeout=1m")
	cmd.Dir = s.workDir()
	cmd.Env = []string{"PATH=" + s.dir + ":" + os.Getenv("PATH"), "TMPDIR=" + tmp, agentproc.RaceEnv()}
	out, err := cmd.CombinedOutput()
	if bytes.Contains(out, []byte("no tests to run")) {
		t.Fatalf("the suite has no test %s: correct tests.txt", l.test)
	}
	if err == nil && !bytes.Contains(out, []byte("\n--- PASS: "+l.test+" ")) {
		err = errors.New("it skipped itself")
	}
	return out, err
}

// isolatedCommand returns a command that runs as PID 1 in new namespaces: it has its own loopback network, and all its
// child processes die with it.
func isolatedCommand(binary string, args ...string) *exec.Cmd {
	unshare := []string{"--net", "--pid", "--fork", "--kill-child", "--mount-proc"}
	if os.Geteuid() != 0 {
		unshare = append(unshare, "--map-root-user")
	}
	return exec.Command("unshare", slices.Concat(unshare, []string{"sh", "-c", `PATH=$PATH:/usr/sbin:/sbin ip link set lo up && exec "$@"`, "sh", binary}, args)...)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
