package programs

import (
	"context"
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"
)

var allLanguages = flag.Bool("languages", false, "test gRPC programs in Python and JavaScript, too, with packages from their registries")

// grpcProgram returns the command line of the program on docs/how-to/grpc.md in a language.
type grpcProgram struct {
	language string
	run      []string
	// env contains further environment variables.
	env []string
}

// goProgram builds the program and that of callSteadily, and checks that the page shows the first one.
func goProgram(t *testing.T, dir string) grpcProgram {
	t.Helper()
	source, err := os.ReadFile("greeter/main.go")
	must(t, err)
	if page := shown(t, "grpc.md", "go", 0); page != string(source) {
		t.Error("docs/how-to/grpc.md shows another program than greeter/main.go")
	}
	return grpcProgram{language: "Go", run: []string{built(t, dir, "greeter", ".", "./steady")}}
}

func pythonProgram(t *testing.T, dir string) grpcProgram {
	t.Helper()
	const python = "/usr/bin/python3" // the one that uses Debian's packages
	if _, err := output(python, "-c", "import grpc"); err != nil {
		t.Fatalf("install python3-grpcio: %v", err)
	}
	return grpcProgram{language: "Python", run: []string{python, write(t, dir, "greeter.py", shown(t, "grpc.md", "python", 0))}}
}

func scriptProgram(t *testing.T, dir string) grpcProgram {
	t.Helper()
	path := write(t, dir, "greeter.js", shown(t, "grpc.md", "js", 0))
	if _, err := output(tool(t, "npm"), "--prefix", dir, "install", "--ignore-scripts", "--no-audit", "--no-fund", "--loglevel=error",
		"@grpc/grpc-js@1.14.7", "@grpc/grpc-js-xds@1.14.1"); err != nil {
		t.Fatal(err)
	}
	return grpcProgram{language: "JavaScript", run: []string{tool(t, "node"), path}, env: []string{"GRPC_XDS_EXPERIMENTAL_RBAC=true"}}
}

// command returns the command that runs the program as a member of the mesh.
func (p grpcProgram) command(ctx context.Context, bootstrap string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, p.run[0], append(slices.Clone(p.run[1:]), args...)...)
	cmd.Env = append(append(os.Environ(), "GRPC_XDS_BOOTSTRAP="+bootstrap), p.env...)
	return cmd
}

// call calls a method of a service once.
func (p grpcProgram) call(t *testing.T, bootstrap, service, method string) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	out, err := p.command(ctx, bootstrap, "call", service, method).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s calls %s: %w: %s", p.language, method, err, out)
	}
	return nil
}

// denied returns nil if err is the refusal of a call by an intention.
func denied(err error) error {
	if err == nil {
		return errors.New("the call was allowed")
	}
	if text := err.Error(); !strings.Contains(text, "PermissionDenied") && !strings.Contains(text, "PERMISSION_DENIED") {
		return err
	}
	return nil
}

// member connects the programs of a service to the mesh, and returns the path of their bootstrap.
func member(t *testing.T, service string) string {
	t.Helper()
	dir := t.TempDir() // its path is short enough for a socket, unless the name of the test is long
	cmd := exec.Command(shared.binary, "connect", "grpc", "-http-addr", shared.client().p.Spec.HTTPAddr(), "-dir", filepath.Join(dir, "x"), service)
	cmd.Dir = dir
	p := background(t, cmd)
	bootstrap := filepath.Join(dir, "x", "bootstrap.json")
	eventually(t, "the files of "+service, func() error {
		if err := p.alive(); err != nil {
			t.Fatal(err)
		}
		_, err := os.Stat(bootstrap)
		return err
	})
	return bootstrap
}

// instance is a running server.
type grpcInstance struct {
	*program
	id, address string
}

// serveGRPC starts and registers a server.
func serveGRPC(t *testing.T, p grpcProgram, bootstrap string) grpcInstance {
	t.Helper()
	host := shared.client().host()
	ln, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	must(t, err)
	address := ln.Addr().(*net.TCPAddr)
	must(t, ln.Close())
	cmd := p.command(context.Background(), bootstrap, "serve", address.String())
	cmd.Dir = t.TempDir()
	i := grpcInstance{background(t, cmd), fmt.Sprintf("api-%d", address.Port), address.String()}
	eventually(t, "the server in "+p.language+" accepts connections", func() error {
		if err := i.alive(); err != nil {
			t.Fatal(err)
		}
		// Until a server has its configuration, it listens but closes all connections.
		conn, err := tls.Dial("tcp", address.String(), &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}}) //nolint:gosec // its clients verify it
		if err == nil {
			err = conn.Close()
		}
		return err
	})
	serve(t, shared.client(), &api.AgentServiceRegistration{
		ID: i.id, Name: "api", Address: host, Port: address.Port, Connect: &api.AgentServiceConnect{Native: true},
	})
	return i
}

// steadyCalls is a client that calls the service api all the time.
type steadyCalls struct{ *program }

func callSteadily(t *testing.T, dir, bootstrap string) steadyCalls {
	t.Helper()
	cmd := grpcProgram{run: []string{filepath.Join(dir, "steady")}}.command(context.Background(), bootstrap, "api")
	cmd.Dir = t.TempDir()
	return steadyCalls{background(t, cmd)}
}

// reach waits until the last calls have reached exactly these instances. It fails the test if a call has failed.
func (s steadyCalls) reach(t *testing.T, instances ...grpcInstance) {
	t.Helper()
	var want []string
	for _, i := range instances {
		want = append(want, i.address)
	}
	slices.Sort(want)
	eventually(t, "calls reach the instances", func() error {
		text, err := os.ReadFile(s.log)
		must(t, err)
		lines := strings.Split(string(text), "\n")
		for _, line := range lines {
			if strings.HasPrefix(line, "failed") {
				t.Fatal(line)
			}
		}
		last := slices.Clone(lines[max(0, len(lines)-51):max(0, len(lines)-1)])
		slices.Sort(last)
		if last = slices.Compact(last); !slices.Equal(last, want) {
			return fmt.Errorf("the last calls reached %v, want %v", last, want)
		}
		return s.alive()
	})
}

// TestGRPC tests docs/how-to/grpc.md: unmodified gRPC programs call each other by name without a proxy, intentions apply to
// each method, and no call fails while instances, certificates and the root certificate are replaced.
func TestGRPC(t *testing.T) {
	dir := t.TempDir()
	programs := []grpcProgram{goProgram(t, dir)}
	if *allLanguages {
		programs = append(programs, pythonProgram(t, dir), scriptProgram(t, dir))
	}
	client := shared.client()
	configure := func(name string, n int, replace ...string) {
		t.Helper()
		_, err := output(shared.binary, "config", "write", "-http-addr", client.p.Spec.HTTPAddr(), write(t, dir, name, shown(t, "grpc.md", "hcl", n, replace...)))
		must(t, err)
	}
	configure("defaults.hcl", 2)
	t.Cleanup(func() {
		for _, kind := range []string{api.ServiceIntentions, api.ServiceDefaults} {
			_, err := client.api.ConfigEntries().Delete(kind, "api", nil)
			must(t, err)
		}
	})
	web, own := member(t, "web"), member(t, "api")
	var calls steadyCalls
	var last *grpcInstance
	for _, server := range programs {
		i := serveGRPC(t, server, own)
		if last == nil {
			eventually(t, "a client finds the first server", func() error { return server.call(t, web, "api", "Check") })
			calls = callSteadily(t, dir, web)
			calls.reach(t, i)
		} else {
			calls.reach(t, *last, i)
			retire(t, client, last.id)
			calls.reach(t, i)
			last.stop(os.Kill)
		}
		last = &i
		for _, p := range programs {
			must(t, p.call(t, web, "api", "List"))
		}
		// gRPC would refuse all rules because of a condition for the scheme.
		configure("intentions.hcl", 1, `Health/Check" }`, `Health/Check", header = [{ name = ":scheme", exact = "https" }] }`)
		for _, p := range programs {
			eventually(t, "an intention denies a method to the client in "+p.language, func() error { return denied(p.call(t, web, "api", "List")) })
			must(t, p.call(t, web, "api", "Check"))
		}
		_, err := client.api.ConfigEntries().Delete(api.ServiceIntentions, "api", nil)
		must(t, err)

		// The next server has a certificate of a new root, which the client does not know yet.
		before, err := os.ReadFile(filepath.Join(filepath.Dir(own), "certificate.pem"))
		must(t, err)
		_, err = output(shared.binary, "connect", "ca", "rotate", "-http-addr", client.p.Spec.HTTPAddr())
		must(t, err)
		eventually(t, "the certificate is renewed", func() error {
			now, err := os.ReadFile(filepath.Join(filepath.Dir(own), "certificate.pem"))
			if err == nil && string(now) == string(before) {
				err = errors.New("it is the old one")
			}
			return err
		})
	}
	i := serveGRPC(t, programs[0], own)
	retire(t, client, last.id)
	calls.reach(t, i)
}
