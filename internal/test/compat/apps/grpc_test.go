package apps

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

	"github.com/ctl-sh/ctl/internal/test/testenv"
)

var allLanguages = flag.Bool("languages", false, "test gRPC programs in Python and JavaScript, too, with packages from their registries")

// grpcApp is the command line that runs the example from docs/how-to/grpc.md in one language.
type grpcApp struct {
	language string
	argv     []string
	// env holds extra environment variables.
	env []string
}

// goApp builds the Go example and the binary for startSteadyClient, and checks that the page shows the example's
// source.
func goApp(t *testing.T, dir string) grpcApp {
	t.Helper()
	source, err := os.ReadFile("greeter/main.go")
	must(t, err)
	if page := howToCodeBlock(t, "grpc.md", "go", 0); page != string(source) {
		t.Error("docs/how-to/grpc.md shows another program than greeter/main.go")
	}
	return grpcApp{language: "Go", argv: []string{buildBinaries(t, dir, "greeter", ".", "./steady")}}
}

func pythonApp(t *testing.T, dir string) grpcApp {
	t.Helper()
	const python = "/usr/bin/python3" // the one that uses Debian's packages
	if _, err := runCommand(python, "-c", "import grpc"); err != nil {
		t.Fatalf("install python3-grpcio: %v", err)
	}
	return grpcApp{language: "Python", argv: []string{python, writeFile(t, dir, "greeter.py", howToCodeBlock(t, "grpc.md", "python", 0))}}
}

func javaScriptApp(t *testing.T, dir string) grpcApp {
	t.Helper()
	path := writeFile(t, dir, "greeter.js", howToCodeBlock(t, "grpc.md", "js", 0))
	if _, err := runCommand(testenv.RequireProgram(t, "npm"), "--prefix", dir, "install", "--ignore-scripts", "--no-audit", "--no-fund", "--loglevel=error",
		"@grpc/grpc-js@1.14.7", "@grpc/grpc-js-xds@1.14.1"); err != nil {
		t.Fatal(err)
	}
	return grpcApp{language: "JavaScript", argv: []string{testenv.RequireProgram(t, "node"), path}, env: []string{"GRPC_XDS_EXPERIMENTAL_RBAC=true"}}
}

// command returns the command that runs the application in the mesh.
func (p grpcApp) command(ctx context.Context, bootstrap string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, p.argv[0], append(slices.Clone(p.argv[1:]), args...)...)
	cmd.Env = append(append(os.Environ(), "GRPC_XDS_BOOTSTRAP="+bootstrap), p.env...)
	return cmd
}

// call calls a method of a service once.
func (p grpcApp) call(t *testing.T, bootstrap, service, method string) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	out, err := p.command(ctx, bootstrap, "call", service, method).CombinedOutput()
	if err != nil {
		return fmt.Errorf("%s calls %s: %w: %s", p.language, method, err, out)
	}
	return nil
}

// checkDenied returns nil if err says that an intention denied the request.
func checkDenied(err error) error {
	if err == nil {
		return errors.New("the call was allowed")
	}
	if text := err.Error(); !strings.Contains(text, "PermissionDenied") && !strings.Contains(text, "PERMISSION_DENIED") {
		return err
	}
	return nil
}

// joinMesh connects a service's gRPC applications to the mesh and returns the path of their bootstrap file.
func joinMesh(t *testing.T, service string) string {
	t.Helper()
	dir := t.TempDir() // short enough for a socket path, unless the test name is long
	cmd := exec.Command(shared.binary, "connect", "grpc", "-http-addr", shared.client().p.Spec.HTTPAddr(), "-dir", filepath.Join(dir, "x"), service)
	cmd.Dir = dir
	p := startCommand(t, cmd)
	bootstrap := filepath.Join(dir, "x", "bootstrap.json")
	eventually(t, "the files of "+service, func() error {
		if err := p.checkAlive(); err != nil {
			t.Fatal(err)
		}
		_, err := os.Stat(bootstrap)
		return err
	})
	return bootstrap
}

// grpcInstance is a running server.
type grpcInstance struct {
	*process
	id, address string
}

// serveGRPC starts and registers a server.
func serveGRPC(t *testing.T, p grpcApp, bootstrap string) grpcInstance {
	t.Helper()
	host := shared.client().host()
	ln, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	must(t, err)
	address := ln.Addr().(*net.TCPAddr)
	must(t, ln.Close())
	cmd := p.command(context.Background(), bootstrap, "serve", address.String())
	cmd.Dir = t.TempDir()
	i := grpcInstance{startCommand(t, cmd), fmt.Sprintf("api-%d", address.Port), address.String()}
	eventually(t, "the server in "+p.language+" accepts connections", func() error {
		if err := i.checkAlive(); err != nil {
			t.Fatal(err)
		}
		// Until a server has its configuration, it listens but closes all connections.
		conn, err := tls.Dial("tcp", address.String(), &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}})
		if err == nil {
			err = conn.Close()
		}
		return err
	})
	registerService(t, shared.client(), &api.AgentServiceRegistration{
		ID: i.id, Name: "api", Address: host, Port: address.Port, Connect: &api.AgentServiceConnect{Native: true},
	})
	return i
}

// steadyClient continuously sends requests to the service api.
type steadyClient struct{ *process }

func startSteadyClient(t *testing.T, dir, bootstrap string) steadyClient {
	t.Helper()
	cmd := grpcApp{argv: []string{filepath.Join(dir, "steady")}}.command(context.Background(), bootstrap, "api")
	cmd.Dir = t.TempDir()
	return steadyClient{startCommand(t, cmd)}
}

// awaitBackends waits until the latest requests have reached exactly these instances. It fails the test if any request
// failed.
func (s steadyClient) awaitBackends(t *testing.T, instances ...grpcInstance) {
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
		return s.checkAlive()
	})
}

// TestIntegrationGRPC tests docs/how-to/grpc.md: unmodified gRPC applications reach each other by name without a proxy,
// intentions apply per method, and no request fails while instances, certificates and the root certificate are
// replaced.
func TestIntegrationGRPC(t *testing.T) {
	dir := t.TempDir()
	apps := []grpcApp{goApp(t, dir)}
	if *allLanguages {
		apps = append(apps, pythonApp(t, dir), javaScriptApp(t, dir))
	}
	client := shared.client()
	configure := func(name string, n int, replace ...string) {
		t.Helper()
		_, err := runCommand(shared.binary, "config", "write", "-http-addr", client.p.Spec.HTTPAddr(), writeFile(t, dir, name, howToCodeBlock(t, "grpc.md", "hcl", n, replace...)))
		must(t, err)
	}
	configure("defaults.hcl", 2)
	t.Cleanup(func() {
		for _, kind := range []string{api.ServiceIntentions, api.ServiceDefaults} {
			_, err := client.api.ConfigEntries().Delete(kind, "api", nil)
			must(t, err)
		}
	})
	web, apiBootstrap := joinMesh(t, "web"), joinMesh(t, "api")
	var calls steadyClient
	var last *grpcInstance
	for _, server := range apps {
		i := serveGRPC(t, server, apiBootstrap)
		if last == nil {
			eventually(t, "a client finds the first server", func() error { return server.call(t, web, "api", "Check") })
			calls = startSteadyClient(t, dir, web)
			calls.awaitBackends(t, i)
		} else {
			calls.awaitBackends(t, *last, i)
			deregisterService(t, client, last.id)
			calls.awaitBackends(t, i)
			last.stop(os.Kill)
		}
		last = &i
		for _, p := range apps {
			must(t, p.call(t, web, "api", "List"))
		}
		// gRPC would reject the whole rule set because of a condition on the scheme.
		configure("intentions.hcl", 1, `Health/Check" }`, `Health/Check", header = [{ name = ":scheme", exact = "https" }] }`)
		for _, p := range apps {
			eventually(t, "an intention denies a method to the client in "+p.language, func() error { return checkDenied(p.call(t, web, "api", "List")) })
			must(t, p.call(t, web, "api", "Check"))
		}
		_, err := client.api.ConfigEntries().Delete(api.ServiceIntentions, "api", nil)
		must(t, err)

		// The next server gets a certificate from a new root, which the client does not know yet.
		before, err := os.ReadFile(filepath.Join(filepath.Dir(apiBootstrap), "certificate.pem"))
		must(t, err)
		_, err = runCommand(shared.binary, "connect", "ca", "rotate", "-http-addr", client.p.Spec.HTTPAddr())
		must(t, err)
		eventually(t, "the certificate is renewed", func() error {
			now, err := os.ReadFile(filepath.Join(filepath.Dir(apiBootstrap), "certificate.pem"))
			if err == nil && string(now) == string(before) {
				err = errors.New("it is the old one")
			}
			return err
		})
	}
	i := serveGRPC(t, apps[0], apiBootstrap)
	deregisterService(t, client, last.id)
	calls.awaitBackends(t, i)
}
