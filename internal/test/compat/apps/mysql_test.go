package apps

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/ctl-sh/ctl/internal/test/testenv"
)

// mysql is a MariaDB server with its own data directory.
type mysql struct {
	server  string // path of the binary
	dir     string
	host    string
	running *process
}

// newMySQL creates the data directory.
func newMySQL(t *testing.T) *mysql {
	t.Helper()
	m := &mysql{server: testenv.RequireProgram(t, "mariadbd"), dir: t.TempDir(), host: shared.client().host()}
	_, err := runCommand(testenv.RequireProgram(t, "mariadb-install-db"), "--no-defaults", "--user=root", "--datadir="+m.dir+"/data", "--auth-root-authentication-method=normal", "--skip-test-db")
	must(t, err)
	writeFile(t, m.dir, "init.sql", "CREATE USER IF NOT EXISTS app IDENTIFIED BY 'app';\nCREATE USER IF NOT EXISTS guest;\n")
	return m
}

// start starts the server and waits until it sends the MySQL greeting.
func (m *mysql) start(t *testing.T) {
	t.Helper()
	m.running = startProcess(t, m.dir, m.server, "--no-defaults", "--user=root", "--datadir="+m.dir+"/data", "--socket="+m.dir+"/socket",
		"--pid-file="+m.dir+"/pid", "--bind-address="+m.host, "--port=3306", "--init-file="+m.dir+"/init.sql",
		"--skip-name-resolve", "--max-connections=2000", "--innodb-buffer-pool-size=16M", "--innodb-log-file-size=8M", "--performance-schema=off")
	eventually(t, "MariaDB greets", func() error {
		if err := m.running.checkAlive(); err != nil {
			t.Fatal(err)
		}
		return m.checkGreeting()
	})
}

// checkGreeting fails unless the first packet is the protocol greeting: a three-byte length, a sequence number,
// protocol version 10, and the server version.
func (m *mysql) checkGreeting() error {
	conn, err := net.DialTimeout("tcp", net.JoinHostPort(m.host, "3306"), time.Second)
	if err != nil {
		return err
	}
	defer conn.Close()
	_ = conn.SetReadDeadline(time.Now().Add(time.Second)) // if this fails, so does the read
	buf := make([]byte, 256)
	n, err := conn.Read(buf)
	if err != nil {
		return err
	}
	if n < 6 || buf[4] != 10 || !strings.Contains(string(buf[5:n]), "MariaDB") {
		return fmt.Errorf("greeting %q", buf[:n])
	}
	return nil
}

// queryMySQL logs in as the passwordless user if n is 0, and otherwise sends a query. The mariadb client would need one
// process per connection. Source: MariaDB's documentation of its client/server protocol.
func queryMySQL(c net.Conn, n uint64) error {
	const protocol41, secureConnection, commandQuery, ok = 1 << 9, 1 << 15, 3, 0
	_ = c.SetDeadline(time.Now().Add(waitTimeout)) // if this fails, so does the read
	receive := func() ([]byte, error) {
		head := make([]byte, 4)
		if _, err := io.ReadFull(c, head); err != nil {
			return nil, err
		}
		packet := make([]byte, binary.LittleEndian.Uint32(head)&0xffffff)
		_, err := io.ReadFull(c, packet)
		return packet, err
	}
	request, sequence := fmt.Appendf([]byte{commandQuery}, "SET @n = %d", n), 0
	if n == 0 {
		if _, err := receive(); err != nil { // the greeting
			return err
		}
		request, sequence = binary.LittleEndian.AppendUint32(nil, protocol41|secureConnection), 1
		request = append(append(request, make([]byte, 28)...), "guest\x00\x00"...)
	}
	if _, err := c.Write(append(binary.LittleEndian.AppendUint32(nil, uint32(len(request)|sequence<<24)), request...)); err != nil {
		return err
	}
	resp, err := receive()
	if err == nil && (len(resp) == 0 || resp[0] != ok) {
		err = fmt.Errorf("MariaDB answered %q", resp)
	}
	return err
}

// checkDiscovery fails unless the agent returns exactly one healthy instance of the service (none if want is false)
// over DNS and HTTP.
func (a *agent) checkDiscovery(dig, service, port string, want bool) error {
	srv, err := runCommand(dig, "@"+a.host(), "-p", "8600", "+short", "+tries=1", "+time=1", "SRV", service+".service.consul")
	if err != nil {
		return err
	}
	rows, _, err := a.api.Health().Service(service, "", true, nil)
	if err != nil {
		return err
	}
	switch {
	case !want && (srv != "" || len(rows) != 0):
		return fmt.Errorf("still there: SRV %q, %d instances over HTTP", srv, len(rows))
	case want && (len(rows) != 1 || fmt.Sprint(rows[0].Service.Port) != port || !strings.HasPrefix(srv, "1 1 "+port+" ") || strings.Contains(srv, "\n")):
		return fmt.Errorf("SRV %q, %d instances over HTTP", srv, len(rows))
	}
	return nil
}

// awaitDiscoveryOnAllAgents waits until checkDiscovery passes on every agent, and fails if any takes longer than limit.
func awaitDiscoveryOnAllAgents(t *testing.T, from time.Time, limit time.Duration, service, port string, want bool) {
	t.Helper()
	dig := testenv.RequireProgram(t, "dig")
	took := make([]time.Duration, len(shared.agents))
	var wg sync.WaitGroup
	for i, a := range shared.agents {
		wg.Go(func() {
			ticker := time.NewTicker(minPollInterval)
			defer ticker.Stop()
			for {
				err := a.checkDiscovery(dig, service, port, want)
				if took[i] = time.Since(from); err == nil {
					return
				}
				if took[i] > limit {
					t.Errorf("%s: %v", a.name(), err)
					return
				}
				<-ticker.C
			}
		})
	}
	wg.Wait()
	for i, a := range shared.agents {
		if took[i] > limit {
			t.Errorf("%s finds %s (%t) after %v, more than %v", a.name(), service, want, took[i], limit)
		}
	}
	t.Logf("%s is found (%t) after %v; the bound is %v", service, want, took, limit)
	if t.Failed() {
		t.FailNow()
	}
}

// TestIntegrationMySQL tests docs/how-to/register-a-service.md with a real server: every agent returns it over
// DNS and HTTP while it runs, and not after it has stopped.
func TestIntegrationMySQL(t *testing.T) {
	m := newMySQL(t)
	client := shared.client()
	const interval = 2 * time.Second // the check interval on the page
	// The limit has a margin for busy hosts; the measured time is logged.
	const limit = interval + 10*time.Second
	definition := howToCodeBlock(t, "register-a-service.md", "json", 0, "127.0.0.1:3306", client.host()+":3306", `"interval": "2s"`, `"interval": "`+interval.String()+`"`)
	_, err := runCommand(shared.binary, "services", "register", "-http-addr=http://"+client.p.Spec.HTTPAddr(), writeFile(t, m.dir, "mysql.json", definition))
	must(t, err)
	t.Cleanup(func() { deregisterService(t, client, "mysql-1") })
	eventually(t, "the catalog has it", func() error {
		rows, _, err := client.api.Catalog().Service("mysql", "primary", nil)
		if err == nil && len(rows) != 1 {
			err = fmt.Errorf("%d instances", len(rows))
		}
		return err
	})
	awaitDiscoveryOnAllAgents(t, time.Now(), limit, "mysql", "3306", false) // the server does not run yet

	for _, signal := range []syscall.Signal{syscall.SIGKILL, syscall.SIGTERM} {
		m.start(t)
		awaitDiscoveryOnAllAgents(t, time.Now(), limit, "mysql", "3306", true)
		m.queryViaDNS(t, client)
		stoppedAt := time.Now()
		m.running.stop(signal)
		if signal == syscall.SIGTERM {
			stoppedAt = time.Now() // the server responds while it shuts down
		}
		t.Logf("the server ended by %v", signal)
		awaitDiscoveryOnAllAgents(t, stoppedAt, limit, "mysql", "3306", false)
	}
	m.start(t)
	awaitDiscoveryOnAllAgents(t, time.Now(), limit, "mysql", "3306", true)
}

// queryViaDNS sends a query with the MySQL client to the server that DNS returns.
func (m *mysql) queryViaDNS(t *testing.T, a *agent) {
	t.Helper()
	dig := testenv.RequireProgram(t, "dig")
	at := func(kind, name string) string {
		out, err := runCommand(dig, "@"+a.host(), "-p", "8600", "+short", kind, name)
		must(t, err)
		return out
	}
	srv := strings.Fields(at("SRV", "primary.mysql.service.consul"))
	if len(srv) != 4 {
		t.Fatalf("SRV %q", srv)
	}
	got, err := runCommand(testenv.RequireProgram(t, "mariadb"), "--no-defaults", "--host="+at("A", srv[3]), "--port="+srv[2], "--user=app", "--password=app", "--batch", "--skip-column-names", "--execute=SELECT @@port + 1")
	if err != nil || got != "3307" {
		t.Errorf("the client got %q, %v", got, err)
	}
}
