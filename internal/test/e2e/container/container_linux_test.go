package container

import (
	"archive/tar"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/ctl-sh/ctl/internal/test/agentproc"
	"github.com/ctl-sh/ctl/internal/test/chaos"
	"github.com/ctl-sh/ctl/internal/test/testenv"
)

var useDocker = flag.Bool("docker", false, "run the containers with Docker")

// waitTimeout bounds every wait.
const waitTimeout = 60 * time.Second

type testHost struct{ name, address string }

// hosts are the page's hosts, with the addresses it shows.
var hosts = []testHost{
	{"server01", "192.168.17.161"},
	{"server02", "192.168.16.197"},
	{"server03", "192.168.17.221"},
	{"client01", ""},
}

// testEnv holds a test's hosts.
type testEnv struct {
	*testing.T
	network chaos.Fabric
	dir     string
	env     [][]string // environment of each host's commands
}

// newTestEnv returns hosts without containers. Their docker command has the image.
func newTestEnv(t *testing.T) *testEnv {
	testenv.RequireNamespaces(t)
	network, err := chaos.NewFabric(len(hosts))
	if err != nil {
		t.Fatal(err)
	}
	s := &testEnv{T: t, network: network, dir: t.TempDir()}
	t.Cleanup(func() {
		if err := network.Close(); err != nil {
			t.Error(err)
		}
	})
	archive := s.buildImage()
	if *useDocker {
		s.startEngines(archive)
	} else {
		s.unpackImage(archive)
	}
	return s
}

// buildImage builds the image for this host's architecture and returns its path.
func (s *testEnv) buildImage() string {
	binDir := filepath.Join(s.dir, "programs", runtime.GOARCH)
	if err := os.MkdirAll(binDir, 0o755); err != nil {
		s.Fatal(err)
	}
	if _, err := agentproc.Build(s.Context(), binDir, ""); err != nil {
		s.Fatal(err)
	}
	s.runCommand(nil, "", "env", "CGO_ENABLED=0", "go", "build", "-o", binDir, "../../../../cmd/entrypoint")
	s.runCommand(nil, "", "go", "run", "-C", "../../../../scripts/tools", "./image", "-programs="+filepath.Dir(binDir), "-out="+s.dir)
	return filepath.Join(s.dir, "ctl-image-"+runtime.GOARCH+".tar")
}

// unpackImage extracts the image and installs testdata/docker.sh as the docker command that runs it.
func (s *testEnv) unpackImage(archive string) {
	var images []struct {
		Config string
		Layers []string
	}
	s.decodeArchiveFile(archive, "manifest.json", &images)
	var image struct {
		Config struct {
			User                 string
			Env, Entrypoint, Cmd []string
		}
	}
	s.decodeArchiveFile(archive, images[0].Config, &image)

	root, bin := filepath.Join(s.dir, "root"), filepath.Join(s.dir, "bin")
	for _, dir := range []string{filepath.Join(root, "proc"), filepath.Join(root, "dev"), bin} {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			s.Fatal(err)
		}
	}
	for _, layer := range images[0].Layers {
		s.runCommand(nil, "", "sh", "-c", `tar -xOf "$0" "$1" | tar --xattrs --xattrs-include='*' --numeric-owner -xzpf - -C "$2"`, archive, layer, root)
	}
	script, err := filepath.Abs("testdata/docker.sh")
	if err := errors.Join(err, os.Symlink(script, filepath.Join(bin, "docker"))); err != nil {
		s.Fatal(err)
	}
	for _, m := range hosts {
		s.env = append(s.env, append(slices.Clip(image.Config.Env),
			"PATH="+bin+":"+os.Getenv("PATH"), "ROOT="+root, "MACHINE="+m.name, "CONTAINERS="+filepath.Join(s.dir, m.name),
			"IMAGE_USER="+image.Config.User, "IMAGE_CMD="+strings.Join(image.Config.Cmd, " "), "IMAGE_ENTRYPOINT="+image.Config.Entrypoint[0]))
	}
	s.Cleanup(func() { // after a failure containers may still run
		running, _ := filepath.Glob(filepath.Join(s.dir, "*", "*", "pid")) // the pattern is valid
		for _, pid := range running {
			on := slices.IndexFunc(hosts, func(m testHost) bool { return m.name == filepath.Base(filepath.Dir(filepath.Dir(pid))) })
			s.runCommand(&on, "", "docker", "rm", "-f", filepath.Base(filepath.Dir(pid)))
		}
	})
}

// decodeArchiveFile decodes a JSON file in an archive.
func (s *testEnv) decodeArchiveFile(archive, name string, into any) {
	s.Helper()
	f, err := os.Open(archive)
	if err != nil {
		s.Fatal(err)
	}
	defer f.Close()
	for r := tar.NewReader(f); ; {
		header, err := r.Next()
		if err != nil {
			s.Fatalf("%s in %s: %v", name, archive, err)
		}
		if header.Name != name {
			continue
		}
		if err := json.NewDecoder(r).Decode(into); err != nil {
			s.Fatalf("%s in %s: %v", name, archive, err)
		}
		return
	}
}

// runCommand runs a command to completion, on one of the hosts unless hostIndex is nil.
func (s *testEnv) runCommand(hostIndex *int, stdin, name string, args ...string) string {
	s.Helper()
	ctx, cancel := context.WithTimeout(context.WithoutCancel(s.Context()), 3*waitTimeout) // cleanup runs commands too
	defer cancel()
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Stdin = strings.NewReader(stdin)
	// Use a file, because a pipe would stay open as long as the containers run.
	out, err := os.CreateTemp(s.dir, "output")
	if err != nil {
		s.Fatal(err)
	}
	defer out.Close()
	cmd.Stdout, cmd.Stderr = out, out
	start := cmd.Start
	if hostIndex != nil {
		cmd.Env = s.env[*hostIndex]
		start = func() error { return s.network.Spawn(*hostIndex, cmd) }
	} else {
		cmd.Env = append(os.Environ(), "MAKEFLAGS=")
	}
	err = start()
	if err == nil {
		err = cmd.Wait()
	}
	text, readErr := os.ReadFile(out.Name())
	if err := errors.Join(err, readErr); err != nil {
		s.Fatalf("%s %s%s: %v\n%s%s", name, strings.Join(args, " "), stdin, err, text, s.logTails())
	}
	return string(text)
}

// logTails returns the tail of each container's log.
func (s *testEnv) logTails() string {
	var out strings.Builder
	files, _ := filepath.Glob(filepath.Join(s.dir, "*", "*", "log")) // the pattern is valid
	for _, file := range files {
		text, err := os.ReadFile(file)
		fmt.Fprintf(&out, "\n%s: %v\n%s\n", file, err, text[max(0, len(text)-2000):])
	}
	return out.String()
}

// getJSON decodes a response from a host's agent.
func (s *testEnv) getJSON(hostIndex int, path string, into any) {
	s.Helper()
	resp, err := s.httpClient(hostIndex).Get("http://127.0.0.1:8500" + path)
	if err != nil {
		s.Fatal(err, s.logTails())
	}
	defer resp.Body.Close()
	if err := json.NewDecoder(resp.Body).Decode(into); err != nil || resp.StatusCode != http.StatusOK {
		s.Fatalf("%s: %s, %v", path, resp.Status, err)
	}
}

func (s *testEnv) httpClient(hostIndex int) *http.Client {
	return &http.Client{Timeout: waitTimeout, Transport: &http.Transport{DialContext: s.network.Dialer(hostIndex), DisableKeepAlives: true}}
}

var (
	blockPattern = regexp.MustCompile("(?ms)^```sh\n(.*?)^```$")
	stepPattern  = regexp.MustCompile(`(?m)^# on (\w+)\n((?:[^#].*\n)+)`)
)

// TestIntegrationPage runs the page's commands and checks the cluster that they start.
func TestIntegrationPage(t *testing.T) {
	s := newTestEnv(t)
	page, err := os.ReadFile("../../../../docs/how-to/containers.md")
	if err != nil {
		t.Fatal(err)
	}
	words := []string{"/srv/ctl", filepath.Join(s.dir, "srv")}
	for i, m := range hosts {
		if m.address != "" {
			words = append(words, m.address, s.network.BindAddr(i))
		}
	}
	replacer := strings.NewReplacer(words...)
	var last string
	for _, b := range blockPattern.FindAllStringSubmatch(string(page), -1) {
		steps := stepPattern.FindAllStringSubmatch(b[1], -1)
		if len(steps) == 0 || len(steps) != strings.Count(b[1], "# on ") {
			t.Fatalf("the commands of a block must follow \"# on\" and the name of a machine:\n%s", b[1])
		}
		for _, st := range steps {
			on := slices.IndexFunc(hosts, func(m testHost) bool { return m.name == st[1] })
			if on < 0 {
				t.Fatalf("the page names a machine %q, want one of %v", st[1], hosts)
			}
			last = s.runCommand(&on, replacer.Replace(st[2]), "bash", "-e")
		}
	}
	for _, m := range hosts { // the last command lists the members
		if !regexp.MustCompile(m.name + ` .* alive `).MatchString(last) {
			t.Errorf("%s is not an alive member:\n%s", m.name, last)
		}
	}

	const client = 3
	req, err := http.NewRequestWithContext(t.Context(), http.MethodPut, "http://127.0.0.1:8500/v1/kv/colour", strings.NewReader("blue"))
	if err != nil {
		t.Fatal(err)
	}
	resp, err := s.httpClient(client).Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	if body, err := io.ReadAll(resp.Body); err != nil || strings.TrimSpace(string(body)) != "true" {
		t.Errorf("a write through the client: %s, %q, %v", resp.Status, body, err)
	}
	for i, m := range hosts {
		var self struct{ DebugConfig map[string]any }
		s.getJSON(i, "/v1/agent/self", &self)
		if got, want := self.DebugConfig["DataDir"], "/consul/data"; got != want {
			t.Errorf("%s keeps its data in %v, want %v", m.name, got, want)
		}
		if got := fmt.Sprint(self.DebugConfig["DNSRecursors"]); i == client && got != "[1.1.1.1]" {
			t.Errorf("%s forwards DNS to %s, want the address in CONSUL_LOCAL_CONFIG", m.name, got)
		}
	}
	dns, err := s.network.Dialer(client)(t.Context(), "tcp", "127.0.0.1:53")
	if err != nil {
		t.Fatalf("the client does not serve DNS on port 53: %v", err)
	}
	dns.Close()
	var stat unix.Stat_t
	if err := unix.Stat(filepath.Join(s.dir, "srv", "node-id"), &stat); err != nil || stat.Uid != 100 {
		t.Errorf("server03 must keep its data in the directory of the machine, as user 100: user %d, %v", stat.Uid, err)
	}
	for i := range slices.Backward(hosts) { // the client first: without servers it would take a few seconds to exit
		s.runCommand(&i, "docker stop ctl\ndocker rm ctl\n", "bash", "-e")
	}
	if *useDocker {
		t.Run("compose", func(t *testing.T) { s.testCompose() })
	}
}
