package apps

import (
	"bufio"
	"flag"
	"fmt"
	"io"
	"os/exec"
	"syscall"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/test/testenv"
)

var denialTimeout = flag.Duration("denial", waitTimeout, "longest time until an intention ends a connection in TestIntegrationMySQLThroughProxies")

// TestIntegrationMySQLThroughProxies tests docs/how-to/service-mesh.md with a real server and client.
func TestIntegrationMySQLThroughProxies(t *testing.T) {
	m := newMySQL(t)
	client := shared.client()
	api := "-http-addr=http://" + client.p.Spec.HTTPAddr()
	host := `"address": "` + client.host() + `", "port": 3306,`
	// Without a port check, the proxy is discovered immediately.
	sidecar := `"sidecar_service": { "checks": [{"alias_service": "mysql"}], "proxy": {"local_service_address": "` + client.host() + `"} }`
	definition := howToCodeBlock(t, "service-mesh.md", "json", 0, `"port": 3306,`, host, `"sidecar_service": {}`, sidecar,
		"127.0.0.1:3306", client.host()+":3306")
	_, err := runCommand(shared.binary, "services", "register", api, writeFile(t, m.dir, "mysql.json", definition))
	must(t, err)
	t.Cleanup(func() { deregisterService(t, client, "mysql") })
	definition = howToCodeBlock(t, "service-mesh.md", "json", 1, `"local_bind_port"`, `"local_bind_address": "`+client.host()+`", "local_bind_port"`)
	_, err = runCommand(shared.binary, "services", "register", api, writeFile(t, m.dir, "shop.json", definition))
	must(t, err)
	t.Cleanup(func() { deregisterService(t, client, "shop") })
	m.start(t)
	for _, service := range []string{"mysql", "shop"} {
		cmd := exec.Command(shared.binary, "connect", "proxy", api, "-sidecar-for", service)
		cmd.Dir = t.TempDir() // receives its log
		p := startCommand(t, cmd)
		t.Cleanup(func() { p.stop(syscall.SIGTERM) })
	}
	args := []string{
		"--no-defaults", "--host=" + client.host(), "--port=3307", "--user=app", "--password=app", "--batch", "--skip-column-names",
	}
	mariadb := testenv.RequireProgram(t, "mariadb")
	query := func() error {
		got, err := runCommand(mariadb, append(args, "--execute=SELECT @@port + 1")...)
		if err == nil && got != "3307" {
			err = fmt.Errorf("the client got %q", got)
		}
		return err
	}
	eventually(t, "the server is reached through the proxies", query)

	open := exec.Command(mariadb, append(args, "--unbuffered", "--skip-reconnect")...)
	in, err := open.StdinPipe()
	must(t, err)
	out, err := open.StdoutPipe()
	must(t, err)
	must(t, open.Start())
	t.Cleanup(func() {
		_ = in.Close()
		_ = open.Wait() // exits with an error, because the connection was closed
	})
	_, err = io.WriteString(in, "SELECT 'connected';\n")
	must(t, err)
	line, err := bufio.NewReader(out).ReadString('\n')
	if line != "connected\n" {
		t.Fatalf("the client got %q, %v", line, err)
	}
	// A second client shows when the first one's connection is closed.
	threads := func() (string, error) {
		return runCommand(mariadb, "--no-defaults", "--socket="+m.dir+"/socket", "--user=root", "--batch", "--skip-column-names",
			"--execute=SELECT COUNT(*) FROM information_schema.processlist WHERE user = 'app'")
	}
	denied := time.Now()
	_, err = runCommand(shared.binary, "intention", "create", api, "-deny", "shop", "mysql")
	must(t, err)
	t.Cleanup(func() {
		_, err := runCommand(shared.binary, "intention", "delete", api, "shop", "mysql")
		must(t, err)
	})
	took := pollWithin(t, denied, *denialTimeout, "the open connection ends", func() error {
		n, err := threads()
		if err == nil && n != "0" {
			err = fmt.Errorf("%s connections of the client are open", n)
		}
		return err
	})
	t.Logf("the open connection has ended %v after the command for the intention was started", took)
	if err := query(); err == nil {
		t.Error("a denied client has reached the server")
	}
	_, err = runCommand(shared.binary, "intention", "create", api, "-replace", "shop", "mysql")
	must(t, err)
	eventually(t, "an allowed client reaches the server", query)
}
