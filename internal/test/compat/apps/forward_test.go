package apps

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/hashicorp/consul/api"

	"github.com/ctl-sh/ctl/internal/test/testenv"
)

// TestIntegrationDnsmasq tests the section of docs/how-to/forward-dns.md about dnsmasq, which forwards queries
// for services, nodes and addresses to an agent.
func TestIntegrationDnsmasq(t *testing.T) {
	client := shared.client()
	dig := testenv.RequireProgram(t, "dig")
	dir := t.TempDir()
	registerService(t, client, &api.AgentServiceRegistration{Name: "forwarded", Port: 8080})
	host := shared.alloc.Loopback(1)[0]
	network := client.host()[:strings.LastIndex(client.host(), ".")] + ".0/24"
	// This block has no language on the page.
	conf := writeFile(t, dir, "dnsmasq.conf", howToCodeBlock(t, "forward-dns.md", "", 1,
		"127.0.0.1#8600", client.host()+"#8600", "192.168.16.0/23", network))
	p := startProcess(t, dir, testenv.RequireProgram(t, "dnsmasq"), "--keep-in-foreground", "--conf-file="+conf, "--port=53", "--listen-address="+host,
		"--bind-interfaces", "--no-resolv", "--no-hosts", "--user=root", "--pid-file="+dir+"/pid", "--log-facility=-")
	for _, q := range []struct{ kind, name, want string }{
		{"A", "forwarded.service.consul", client.host()},
		{"SRV", "forwarded.service.consul", "1 1 8080 " + client.name() + ".node.consul_cluster.consul."},
		{"A", client.name() + ".node.consul", client.host()},
		{"A", "nobody.service.consul", ""},
		{"PTR", reverseDNSName(client.host()), client.name() + ".node.consul_cluster.consul."},
	} {
		eventually(t, q.kind+" "+q.name, func() error {
			if err := p.checkAlive(); err != nil {
				t.Fatal(err)
			}
			got, err := runCommand(dig, "@"+host, "+short", "+tries=1", "+time=1", q.kind, q.name)
			if err == nil && got != q.want {
				err = fmt.Errorf("%q, want %q", got, q.want)
			}
			return err
		})
	}
}

// reverseDNSName returns the name of the PTR record for an IPv4 address.
func reverseDNSName(address string) string {
	ip := net.ParseIP(address).To4()
	return fmt.Sprintf("%d.%d.%d.%d.in-addr.arpa", ip[3], ip[2], ip[1], ip[0])
}
