package apps

import (
	"encoding/csv"
	"fmt"
	"io"
	"maps"
	"net"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/ctl-sh/ctl/internal/test/testenv"
)

// startGreeter starts a TCP service that sends its own address and closes the connection.
func startGreeter(t *testing.T, host string) string {
	t.Helper()
	l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
	must(t, err)
	t.Cleanup(func() { l.Close() })
	address := l.Addr().String()
	go func() { // exits when the listener is closed
		for {
			conn, err := l.Accept()
			if err != nil {
				return
			}
			_, _ = io.WriteString(conn, address) // fails for HAProxy's health checks, which close the connection
			conn.Close()
		}
	}()
	return address
}

// backendServers returns the state of the servers that an HAProxy backend uses, by address.
func backendServers(socket, backend string) (map[string]string, error) {
	conn, err := net.DialTimeout("unix", socket, time.Second)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	if _, err := io.WriteString(conn, "show stat\n"); err != nil {
		return nil, err
	}
	rows, err := csv.NewReader(conn).ReadAll()
	if err != nil {
		return nil, err
	}
	column := func(name string) int { return slices.Index(rows[0], name) }
	state, addr := column("status"), column("addr")
	if state < 0 || addr < 0 {
		return nil, fmt.Errorf("columns %v", rows[0])
	}
	out := map[string]string{}
	for _, row := range rows[1:] {
		if row[0] == backend && !slices.Contains([]string{"FRONTEND", "BACKEND"}, row[1]) && !strings.HasPrefix(row[state], "MAINT") {
			out[row[addr]] = row[state]
		}
	}
	return out, nil
}

// TestIntegrationHAProxy tests docs/how-to/haproxy-by-dns.md: a backend tracks a service's SRV records and receives
// traffic while instances are added, removed and put in maintenance mode.
func TestIntegrationHAProxy(t *testing.T) {
	const service, slots = "mysql", 10 // as on the page
	client := shared.client()
	dir := t.TempDir()
	front := net.JoinHostPort(client.host(), "3307")
	socket := filepath.Join(dir, "stats")
	conf := writeFile(t, dir, "haproxy.cfg", "global\n    stats socket "+socket+"\n\ndefaults\n    timeout connect 2s\n    timeout client 5s\n    timeout server 5s\n\n"+
		howToCodeBlock(t, "haproxy-by-dns.md", "haproxy", 0, "127.0.0.1:8600", client.host()+":8600", "127.0.0.1:3307", front))
	p := startProcess(t, dir, testenv.RequireProgram(t, "haproxy"), "-f", conf, "-db")

	// The instances are on every node; half of them have their own address.
	type instance struct {
		a  *agent
		id string
	}
	running := map[string]instance{}
	grow := func(n int) {
		t.Helper()
		for i := len(running); i < n; i++ {
			a := shared.agents[i%len(shared.agents)]
			reg := &api.AgentServiceRegistration{ID: service + "-" + strconv.Itoa(i), Name: service}
			host := a.host()
			if i%2 == 1 {
				host = shared.alloc.Loopback(1)[0]
				reg.Address = host
			}
			at := startGreeter(t, host)
			_, port, err := net.SplitHostPort(at)
			must(t, err)
			reg.Port, err = strconv.Atoi(port)
			must(t, err)
			registerService(t, a, reg)
			running[at] = instance{a, reg.ID}
		}
	}
	// up waits until HAProxy uses n servers. All must be instances of the service and, if there are enough slots,
	// include every instance.
	up := func(what string, n int) []string {
		t.Helper()
		began := time.Now()
		var got map[string]string
		eventually(t, what, func() (err error) {
			if err := p.checkAlive(); err != nil {
				t.Fatal(err)
			}
			if got, err = backendServers(socket, service); err != nil {
				return err
			}
			if len(got) != n {
				return fmt.Errorf("%d servers, want %d: %v", len(got), n, got)
			}
			for at, state := range got {
				if _, ok := running[at]; !ok || state != "UP" {
					return fmt.Errorf("server %s is %s, ours: %t", at, state, ok)
				}
			}
			return nil
		})
		t.Logf("%s: after %v", what, time.Since(began))
		return slices.Sorted(maps.Keys(got))
	}
	// reached connects until each server has responded once. It fails if another server responds or
	// a connection fails.
	reached := func(want []string) {
		t.Helper()
		responded := map[string]bool{}
		for range 20 * len(want) {
			conn, err := net.DialTimeout("tcp", front, 2*time.Second)
			must(t, err)
			greeting, err := io.ReadAll(conn)
			conn.Close()
			if err != nil || !slices.Contains(want, string(greeting)) {
				t.Fatalf("%q answers, %v; want one of %v", greeting, err, want)
			}
			responded[string(greeting)] = true
			if len(responded) == len(want) {
				return
			}
		}
		t.Fatalf("only %v answered of %v", responded, want)
	}

	up("it starts without an instance", 0)
	grow(3)
	reached(up("three instances", 3))
	grow(12)
	reached(up("twelve instances, ten slots", slots))

	kept := slices.Sorted(maps.Keys(running))[0]
	for at, i := range running {
		if at != kept {
			must(t, i.a.api.Agent().ServiceDeregister(i.id))
			delete(running, at)
		}
	}
	reached(up("one instance", 1))
	one := running[kept]
	must(t, one.a.api.Agent().EnableServiceMaintenance(one.id, "upgrade"))
	up("the last is in maintenance", 0)
	must(t, one.a.api.Agent().DisableServiceMaintenance(one.id))
	reached(up("and back", 1))
}
